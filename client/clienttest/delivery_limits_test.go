package clienttest_test

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/wire"
)

func TestMaxLeasedHoldsForAllWorkers(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		f.set(client.MaxLeasedSetting(3))
		var shares []*atomic.Int32
		for range 2 {
			shares = append(shares, f.start("worker", 8, 2*time.Second, goodJob))
		}
		wantBegun := func(want int32) {
			t.Helper()
			if got := shares[0].Load() + shares[1].Load(); got != want {
				t.Fatalf("%d jobs have begun, want %d", got, want)
			}
		}
		f.sendJobs(20, 0)
		time.Sleep(time.Second)
		wantBegun(3)
		var why client.Empty
		if f.receive(0, client.WhyEmpty(&why)); why != wire.EmptyMaxLeased {
			t.Errorf("a receive is empty because of %q", why)
		}
		time.Sleep(2 * time.Second)
		wantBegun(6)
		f.set(client.MaxLeasedSetting(0))
		time.Sleep(200 * time.Millisecond)
		wantBegun(19) // All sixteen handlers are busy.
	})
}

func TestDeliveryRateHoldsForAllWorkers(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		f.set(client.DeliveryRateSetting(5, time.Second))
		var mu sync.Mutex
		var begun []time.Time
		for range 3 { // Their jobs are long, so a worker that is not woken in time lowers the rate.
			f.start("worker", 8, 4*time.Second, func(*client.Message) error {
				mu.Lock()
				defer mu.Unlock()
				begun = append(begun, time.Now())
				return nil
			})
		}
		f.sendJobs(51, 0)
		time.Sleep(11 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		if len(begun) != 51 {
			t.Fatalf("%d of 51 jobs have begun", len(begun))
		}
		if took := begun[50].Sub(begun[0]); took < 9900*time.Millisecond || took > 10500*time.Millisecond {
			t.Errorf("the jobs began within %v", took)
		}
	})
}

func TestRaisedRateAppliesAtOnce(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		f.set(client.DeliveryRateSetting(1, time.Hour))
		got := f.start("worker", 1, 0, goodJob)
		f.sendJobs(30, 0)
		for _, step := range []struct {
			perMinute uint64
			want      int32
		}{{60, 1}, {0, 6}, {0, 30}} {
			if time.Sleep(4500 * time.Millisecond); got.Load() != step.want {
				t.Fatalf("%d jobs have begun, want %d", got.Load(), step.want)
			}
			f.set(client.DeliveryRateSetting(step.perMinute, time.Minute))
		}
	})
}

func TestRemovedRateWakesAllWorkers(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		f.set(client.DeliveryRateSetting(1, time.Hour))
		f.sendJobs(200, 0)
		var shares []*atomic.Int32
		for range 4 {
			shares = append(shares, f.start("worker", 1, time.Second, goodJob))
		}
		time.Sleep(5 * time.Second)
		f.set(client.DeliveryRateSetting(0, 0))
		time.Sleep(5 * time.Second)
		for i, got := range shares {
			if got.Load() < 4 {
				t.Errorf("worker %d has begun %d jobs", i, got.Load())
			}
		}
	})
}

// Ten messages take an hour and a half at this rate.
func TestRateIsJudgedByTheExpiryOfTheMessages(t *testing.T) {
	for name, x := range map[string]struct {
		prepare func(fleet)
		tooLow  bool
	}{
		"enough time": {func(f fleet) { f.sendJobs(10, 0) }, false},
		"a TTL that was raised later": {func(f fleet) {
			f.set(client.TTLSetting(time.Hour))
			f.sendJobs(10, 0)
			f.set(client.TTLSetting(oneDay))
		}, true},
		"the sender's TTL": {func(f fleet) { f.sendWith(10, client.TTL(time.Hour)) }, true},
		"a delay":          {func(f fleet) { f.sendWith(10, client.After(time.Hour)) }, true},
		"a short TTL beside scheduled messages": {func(f fleet) {
			f.set(client.TTLSetting(7 * oneDay))
			f.send(client.TTL(5 * time.Minute))
			f.sendWith(10, client.After(2*oneDay))
		}, false},
		"a short TTL beside scheduled messages of one key": {func(f fleet) {
			f.set(client.TTLSetting(7 * oneDay))
			f.send(client.TTL(5 * time.Minute))
			f.sendWith(10, client.After(2*oneDay), client.OrderKey("k"))
		}, false},
		"a schedule that the rate can follow": {func(f fleet) {
			f.set(client.TTLSetting(7 * oneDay))
			for i := range time.Duration(10) {
				f.send(client.After((i+1)*time.Hour), client.TTL((i+1)*time.Hour+5*time.Minute))
			}
		}, false},
		"an old dead letter": {func(f fleet) {
			f.send()
			sure(0, f.receive(1)[0].Nack(f.t.Context(), client.Final()))
			f.cluster.Advance(3 * time.Hour)
			f.sendJobs(10, 0)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
				f := fleet{box: newBox(t, cluster, "shop.jobs", client.TTLSetting(2*time.Hour)), cluster: cluster}
				x.prepare(f)
				shown := sure(f.owner.SetMailbox(t.Context(), f.name, client.DeliveryRateSetting(6, time.Hour)))
				troubles := sure(f.owner.ExplainMailbox(t.Context(), f.name)).Troubles
				warning := shown.CheckDeliveryRate()
				if (warning != nil) != x.tooLow || (troubles&wire.TroubleRateTooLow != 0) != x.tooLow {
					t.Errorf("the warning is %v, and the troubles are %v", warning, troubles.Names())
				}
			})
		})
	}
}

func (f fleet) sendWith(n int, options ...client.SendOption) {
	for range n {
		f.send(options...)
	}
}

func TestRepliesPassALimitWithoutDelay(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		prices, shop := createReplyMailboxes(t, cluster)
		sure(shop.SetMailbox(ctx, "shop.answers", client.MaxLeasedSetting(1)))
		var asking sync.WaitGroup
		for range 6 {
			asking.Go(func() { sure(shop.Request(ctx, "prices", nil, client.ReplyTo("shop.answers"))) })
		}
		time.Sleep(time.Second)
		began := time.Now()
		for _, m := range sure(prices.Receive(ctx, "prices", client.Max(6))) {
			asking.Go(func() { sure(m.Reply(ctx, nil)) })
		}
		if asking.Wait(); time.Since(began) >= time.Second {
			t.Errorf("the replies took %v of virtual time", time.Since(began))
		}
	})
}

func TestRateThatLetsABacklogExpireIsReported(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		f := fleet{box: newBox(t, cluster, "shop.jobs", client.TTLSetting(time.Hour))}
		f.sendJobs(10, 0)
		o, warnings := cluster.Identity("billing"), new(atomic.Int32)
		o.OnEvent = func(e client.Event) {
			if e.Kind == client.EventWarning && strings.Contains(e.Err.Error(), "delivery-rate=5/h") {
				warnings.Add(1)
			}
		}
		f.owner = cluster.Connect(o)
		for i, perHour := range []uint64{20, 5} {
			f.set(client.DeliveryRateSetting(perHour, time.Hour))
			time.Sleep(time.Second)
			c, err := f.owner.ExplainMailbox(t.Context(), f.name)
			n := int(warnings.Load())
			if err != nil || n != i || c.Troubles != wire.TroubleRateTooLow*wire.Troubles(i) {
				t.Errorf("at %d an hour: %d warnings, the troubles %v, %v", perHour, n, c.Troubles.Names(), err)
			}
		}
	})
}

func TestBadLimitsAreRefused(t *testing.T) {
	t.Parallel()
	b := newBox(t, startInMemory(t), "shop.jobs")
	for _, s := range []client.Setting{
		client.MaxLeasedSetting(120_001), client.DeliveryRateSetting(1, 2*time.Hour), client.DeliveryRateSetting(1, 0),
		client.DeliveryRateSetting(1, -time.Second), client.DeliveryRateSetting(2, time.Microsecond),
	} {
		_, err := b.owner.SetMailbox(t.Context(), b.name, s)
		wantCode(t, err, client.CodeBadRequest)
		if !strings.Contains(err.Error(), s.Setting.String()+" must be from 1") {
			t.Error(err)
		}
	}
}

func TestPostponedJobsTakeTurns(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		const postponed = 5
		var good atomic.Int32
		f.start("worker", 1, 0, func(m *client.Message) error {
			if time.Sleep(time.Second); m.Seq <= postponed {
				return client.NotNow(time.Second)
			}
			good.Add(1)
			return nil
		})
		f.sendJobs(postponed+20, 0)
		if time.Sleep(35 * time.Second); good.Load() != 20 {
			t.Fatalf("by default, %d of 20 good jobs are done", good.Load())
		}
		f.set(client.RetryInTurnsSetting(false))
		f.sendJobs(20, 0)
		if time.Sleep(time.Minute); good.Load() != 20 {
			t.Fatalf("oldest first, %d good jobs have passed", good.Load()-20)
		}
		f.set(client.RetryInTurnsSetting(true))
		if time.Sleep(30 * time.Second); good.Load() != 40 {
			t.Errorf("in turns, %d of 40 good jobs are done", good.Load())
		}
	})
}

func TestRetryNow(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		f := fleet{newBox(t, cluster, "shop.jobs", client.FirstBackOffSetting(5*time.Minute)), cluster, "shop.jobs"}
		var mu sync.Mutex
		var done []uint64
		f.start("worker", 1, 0, func(m *client.Message) error {
			if m.Attempt == 1 {
				return errJob
			}
			mu.Lock()
			defer mu.Unlock()
			if done = append(done, m.Seq); m.Failures != 1 || m.Attempt != 2 {
				t.Errorf("message %d has %d failures in attempt %d", m.Seq, m.Failures, m.Attempt)
			}
			return nil
		})
		f.sendJobs(3, 0)
		f.send(client.After(time.Hour))
		time.Sleep(time.Second)
		check := func(n int, err error, want int, wantDone ...uint64) {
			t.Helper()
			time.Sleep(time.Second)
			mu.Lock()
			defer mu.Unlock()
			if err != nil || n != want || !slices.Equal(done, wantDone) {
				t.Errorf("%d were retried, and %v are done: %v", n, done, err)
			}
		}
		_, err := f.owner.RetryAllNow(t.Context(), "shop.none")
		wantCode(t, err, client.CodeNotFound)
		n, err := f.owner.RetryNow(t.Context(), f.name)
		check(n, err, 0)
		n, err = f.owner.RetryNow(t.Context(), f.name, 4, 2, 2, 0, 99)
		check(n, err, 1, 2)
		n, err = f.owner.RetryAllNow(t.Context(), f.name)
		check(n, err, 2, 2, 1, 3)
	})
}

func TestMailboxWhoseDeliveriesAllFailIsInTrouble(t *testing.T) {
	withFleets(t, 20, func(t *testing.T, f fleet) {
		var repaired atomic.Bool
		f.start("worker", 1, 0, func(*client.Message) error {
			if repaired.Load() {
				return nil
			}
			return errJob
		})
		f.sendJobs(3, 0)
		after := func(d time.Duration, want wire.Troubles) {
			t.Helper()
			time.Sleep(d)
			if c, err := f.owner.ExplainMailbox(t.Context(), f.name); err != nil || c.Troubles != want {
				t.Errorf("the troubles are %v, want %v: %v", c.Troubles.Names(), want.Names(), err)
			}
		}
		after(50*time.Second, 0)
		after(20*time.Second, wire.TroubleFailing)
		repaired.Store(true)
		f.send()
		after(time.Second, 0)
	})
}

func TestLongJobAfterFailuresIsNoTrouble(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		f := fleet{newBox(t, cluster, "shop.jobs"), cluster, "shop.jobs"}
		f.start("worker", 1, time.Hour, func(m *client.Message) error {
			if m.Failures < 2 {
				return errJob
			}
			return nil
		})
		f.sendJobs(1, 2*time.Minute)
		if c, err := f.owner.ExplainMailbox(t.Context(), f.name); err != nil || c.Troubles != 0 {
			t.Errorf("the troubles are %v: %v", c.Troubles.Names(), err)
		}
	})
}
