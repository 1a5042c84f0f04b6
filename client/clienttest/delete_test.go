package clienttest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/wire"
)

// While one request deletes the first messages of a key, a receiver could take one that the next request names.
func TestReceiverGetsNoMessageOfAKeyThatIsBeingDeleted(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		b, ctx := newBox(t, cluster, "keyed"), t.Context()
		var seqs []uint64
		for i := range wire.BatchItems + 2 {
			b.send(client.OrderKey("k"))
			seqs = append(seqs, uint64(i+1))
		}
		if err := sure(b.owner.Receive(ctx, "keyed"))[0].Nack(ctx, client.Final()); err != nil {
			t.Fatal(err)
		}
		received := make(chan []*client.Message)
		go func() {
			got, _ := b.owner.Receive(ctx, "keyed", client.Wait(10*time.Second))
			received <- got
		}()
		time.Sleep(time.Second)
		d := sure(b.owner.DeleteMessages(ctx, "keyed", slices.Clone(seqs), client.DeleteOptions{}))
		if got := <-received; d.Messages != len(seqs) || len(got) > 0 {
			t.Errorf("deleted %+v of %d, and received %d", d, len(seqs), len(got))
		}
	})
}
