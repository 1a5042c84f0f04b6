package clienttest_test

import (
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

// Any number of processes of a service may start and send to one mailbox.
func TestEveryReplicaMaySend(t *testing.T) {
	t.Parallel()
	cluster := clienttest.Start(t)
	if _, err := cluster.Client("billing").CreateMailbox(t.Context(), "billing"); err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		replica, err := client.Connect(t.Context(), client.FromContext(cluster.Context))
		if err != nil {
			t.Fatal(err)
		}
		_, err = replica.Send(t.Context(), "billing", []byte("x"))
		replica.Close()
		if err != nil {
			t.Fatalf("replica %d: %v", i+1, err)
		}
	}
}
