package clienttest_test

import (
	"fmt"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

// Small batches share requests and large ones go alone. Neither overtakes the other.
func TestSendsToManyMailboxesKeepTheirOrder(t *testing.T) {
	t.Parallel()
	c, ctx := clienttest.Start(t).Client("a"), t.Context()
	senders := make([]*client.Sender, 4)
	for i := range senders {
		name := fmt.Sprint("a.box", i)
		sure(c.CreateMailbox(ctx, name))
		senders[i] = c.Sender(name)
		sure(senders[i].Send(ctx, nil).Wait(ctx))
	}
	var all []*client.Pending
	for i := range 400 {
		size := 10
		if i%9 == 0 {
			size = 130 << 10 // a batch of its own
		}
		all = append(all, senders[i%len(senders)].Send(ctx, make([]byte, size)))
	}
	for i, p := range all {
		if sent := sure(p.Wait(ctx)); sent.Seq != uint64(i/len(senders)+2) {
			t.Fatalf("message %d has number %d", i, sent.Seq)
		}
	}
}
