package clienttest_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// createReplyMailboxes returns the responder and the caller.
func createReplyMailboxes(t *testing.T, cluster *clienttest.Cluster) (prices, shop *client.Client) {
	prices, shop = cluster.Client("prices"), cluster.Client("shop")
	sure(prices.CreateMailbox(t.Context(), "prices"))
	sure(shop.CreateMailbox(t.Context(), "shop.answers"))
	return prices, shop
}

func TestReplicasShareAMailboxForAnswers(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		cluster := clienttest.Start(inMemory{t})
		ctx, stop := context.WithCancel(t.Context())
		prices, _ := createReplyMailboxes(t, cluster)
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
						began := time.Now()
						m, err := c.Request(ctx, "prices", []byte(question), client.ReplyTo("shop.answers"))
						if err != nil || string(m.Body) != question {
							t.Errorf("%s: %v, %v", question, m, err)
						} else if took := time.Since(began); m.Attempt != 1 || took >= time.Second {
							t.Errorf("%s: attempt %d came after %v of virtual time", question, m.Attempt, took)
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

func TestOnlyALateReplyToRequestExpiresEarly(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		prices, shop := createReplyMailboxes(t, cluster)
		sure(shop.CreateMailbox(ctx, "shop.audit"))
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := shop.Request(brief, "prices", nil, client.ReplyTo("shop.answers"))
		wantCode(t, err, client.CodeTimeout)
		sure(shop.Send(ctx, "prices", nil, client.ReplyTo("shop.answers"), client.Correlation([]byte("mine"))))
		time.Sleep(5 * time.Second) // The caller stops receiving.

		requests := sure(prices.Receive(ctx, "prices", client.Max(2)))
		sure(requests[0].Reply(ctx, []byte("late")))
		sure(requests[0].Reply(ctx, []byte("own TTL"), client.TTL(time.Hour)))
		sure(requests[1].Reply(ctx, []byte("no Request")))
		sure(prices.Send(ctx, "shop.audit", []byte("passed on"), client.Correlation(requests[0].Correlation)))
		cluster.Advance(15 * time.Minute)

		if ready := sure(shop.ShowMailbox(ctx, "shop.answers")).Ready; ready != 2 {
			t.Errorf("%d replies are left", ready)
		}
		var left []string
		for _, m := range sure(shop.Receive(ctx, "shop.>", client.Max(9))) {
			left = append(left, string(m.Body))
		}
		if slices.Sort(left); !slices.Equal(left, []string{"no Request", "own TTL", "passed on"}) {
			t.Errorf("left are %q", left)
		}
	})
}

// Only the leader's memory says whom a reply is reserved for.
func TestReplyOutlastsItsReservation(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		prices, shop := createReplyMailboxes(t, cluster)
		var asking sync.WaitGroup
		defer asking.Wait()
		asking.Go(func() {
			m, err := shop.Request(ctx, "prices", nil, client.ReplyTo("shop.answers"))
			if err != nil || string(m.Body) != "tea" {
				t.Errorf("%v, %v", m, err)
			}
		})
		request := sure(prices.Receive(ctx, "prices", client.Wait(time.Minute)))[0]
		sure(shop.SetMailbox(ctx, "shop.answers", client.PauseSetting(false, true)))
		sure(request.Reply(ctx, []byte("tea")))
		cluster.Restart()
		sure(shop.SetMailbox(ctx, "shop.answers", client.PauseSetting(false, false)))
	})
}

func TestMailboxWithKeepRetainsReplies(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		prices, shop := createReplyMailboxes(t, cluster)
		sure(shop.SetMailbox(ctx, "shop.answers", client.KeepSetting(oneDay)))
		var serving sync.WaitGroup
		serving.Go(func() { sure(sure(prices.Receive(ctx, "prices", client.Wait(time.Minute)))[0].Reply(ctx, nil)) })
		sure(shop.Request(ctx, "prices", nil, client.ReplyTo("shop.answers")))
		serving.Wait()
		cluster.Advance(time.Hour)
		if kept := sure(client.Collect(shop.Replay(ctx, "shop.answers", client.ReplayOptions{}))); len(kept) != 1 {
			t.Errorf("%d replies are retained", len(kept))
		}
	})
}
