package clienttest_test

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

// A sender beyond the rate of a grant waits. All its messages are stored, once and in their order.
func TestLimitedSenderKeepsItsOrder(t *testing.T) {
	cluster, ctx := clienttest.Start(t), t.Context()
	shop := cluster.Client("shop")
	if _, err := shop.CreateMailbox(ctx, "orders"); err != nil {
		t.Fatal(err)
	}
	limits := client.GrantLimits{Messages: client.Rate{Count: 1500, PerSeconds: 1}}
	spec := client.GrantSpec{Subject: "*", Actions: "send", Resource: ">", Limits: &limits}
	if g, _, err := cluster.Client("admin").EnsureGrant(ctx, spec); g.Limits != limits {
		t.Fatalf("%+v, %v", g, err)
	}
	began, sender := time.Now(), shop.Sender("orders")
	var all []*client.Pending
	for range 3750 {
		all = append(all, sender.Send(ctx, []byte("order")))
	}
	for i, p := range all {
		if sent, err := p.Wait(ctx); err != nil || sent.Seq != uint64(i+1) {
			t.Fatalf("message %d: %+v, %v", i+1, sent, err)
		}
	}
	if took := time.Since(began); took < 1400*time.Millisecond {
		t.Errorf("they took only %v", took)
	}
}
