package clienttest_test

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/clienttest"
)

// A sender beyond the rate of a grant waits. All its messages are stored, once and in their order.
func TestLimitedSenderKeepsItsOrder(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		shop := cluster.Client("shop")
		if _, err := shop.CreateMailbox(ctx, "orders"); err != nil {
			t.Fatal(err)
		}
		limits := admin.GrantLimits{Messages: admin.Rate{Count: 1500, PerSeconds: 1}}
		spec := admin.GrantSpec{Subject: "*", Actions: "send", Resource: ">", Limits: &limits}
		if g, _, err := admin.New(cluster.Client("admin")).EnsureGrant(ctx, spec); g.Limits != limits {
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
	})
}

// However often a client repeats a message, the rate counts it once.
func TestRateCountsAMessageOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		shop, operator := cluster.Client("shop"), cluster.Admin()
		fine := newBox(t, cluster, "b.fine")
		full := newBox(t, cluster, "b.full", client.MaxMessagesSetting(1), client.OpensSetting(client.OpensAll))
		newBox(t, cluster, "b.paused", client.PauseSetting(true, false), client.OpensSetting(client.OpensAll))
		full.send()
		limits := admin.GrantLimits{Messages: admin.Rate{Count: 20, PerSeconds: 86400}}
		spec := admin.GrantSpec{Subject: "shop", Actions: "send", Resource: "b.*", Limits: &limits}
		if _, _, err := admin.New(operator).EnsureGrant(t.Context(), spec); err != nil {
			t.Fatal(err)
		}
		body, large := make([]byte, 8<<10), make([]byte, 1<<20+1) // two pieces
		// The application's repetitions under a key stand in for as many of the client's own as a test has no time for.
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
			var calls sync.WaitGroup
			for _, name := range []string{"b.full", "b.paused"} {
				calls.Go(func() { shop.Send(ctx, name, body, client.Key("alone")) })
			}
			calls.Go(func() { shop.Fanout(ctx, []string{"b.full", "b.paused"}, body, client.Key("shared")) })
			calls.Go(func() { shop.SendReader(ctx, "b.paused", bytes.NewReader(large), client.Key("pieces")) })
			calls.Go(func() {
				batch := shop.Sender("b.full")
				for _, key := range []string{"1", "2", "3", "4", "5", "6"} {
					batch.Send(ctx, body, client.Key(key))
				}
				batch.Flush(ctx)
			})
			calls.Wait()
			cancel()
		}
		end := cluster.Inject(clienttest.Fault{On: clienttest.Send, LoseAnswer: true, Times: 3})
		fine.send()
		if lost := end(); lost != 3 {
			t.Fatalf("%d answers were lost", lost)
		}
		for range 20 - 13 {
			fine.send()
		}
		// At most twelve more can go, because some of the refused messages may never have reached the node.
		var err error
		for i := 0; i < 13 && err == nil; i++ {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err = shop.Send(ctx, "b.fine", body)
			cancel()
		}
		if err == nil {
			t.Error("the rate has not limited anything")
		}
	})
}
