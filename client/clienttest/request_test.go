package clienttest_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func TestReplicasShareAMailboxForAnswers(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx, stop := context.WithCancel(t.Context())
		prices := cluster.Client("prices")
		for name, owner := range map[string]*client.Client{"prices": prices, "shop.answers": cluster.Client("shop")} {
			if _, err := owner.CreateMailbox(ctx, name); err != nil {
				t.Fatal(err)
			}
		}
		var serving, asking sync.WaitGroup
		defer serving.Wait()
		defer stop()
		serving.Go(func() {
			prices.Subscribe(ctx, "prices", func(ctx context.Context, m *client.Message) error {
				_, err := m.Reply(ctx, m.Body)
				return err
			}, client.Concurrency(8))
		})
		for replica := range 4 {
			c, err := client.Connect(ctx, client.FromContext(cluster.Context).As("shop"))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			for caller := range 3 {
				asking.Go(func() {
					for n := range 3 {
						question := fmt.Sprint(replica, caller, n)
						m, err := c.Request(ctx, "prices", []byte(question), client.ReplyTo("shop.answers"))
						if err != nil || string(m.Body) != question {
							t.Errorf("%s: %v, %v", question, m, err)
						}
					}
				})
			}
		}
		asking.Wait()
		if box, err := prices.ShowMailbox(ctx, "shop.answers"); err != nil || box.Ready+box.Leased+box.Parked > 0 {
			t.Errorf("%+v, %v", box, err)
		}
	})
}
