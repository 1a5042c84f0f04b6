package clienttest_test

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

// Each test here stalls a mailbox, does what the first cause in its explanation says, and expects the good jobs to end.

var advisedCommand = regexp.MustCompile(`sealmq mailbox (set|retry) shop\.jobs\S* (--all|(?: ?[a-z-]+=[\w/]+)+)`)

func (f fleet) explain() []api.Finding {
	f.t.Helper()
	d, err := ops.ExplainMailbox(f.t.Context(), f.owner, f.name)
	noError(f.t, err)
	return d.Causes
}

// followAdvice checks the first cause, and runs the commands of its advice, with more in place of MORE or RATE. It
// returns the options with which the advice has a worker restarted.
func (f fleet) followAdvice(cause, more string) (restartWith []client.SubscribeOption) {
	f.t.Helper()
	causes := f.explain()
	if len(causes) == 0 || causes[0].ID != cause {
		f.t.Fatalf("the first cause is not %s: %+v", cause, causes)
	}
	placeholders := strings.NewReplacer("MORE", more, "RATE", more)
	for _, command := range advisedCommand.FindAllStringSubmatch(causes[0].Next, -1) {
		if command[1] == "retry" {
			_, err := ops.RetryNow(f.t.Context(), f.owner, f.name, nil)
			noError(f.t, err)
		} else if !strings.HasSuffix(command[2], "=TIME") {
			settings, err := parse.Settings(strings.Fields(placeholders.Replace(command[2])))
			noError(f.t, err)
			f.set(settings...)
		}
	}
	if strings.Contains(causes[0].Next, "TimeLimit") {
		restartWith = append(restartWith, client.TimeLimit(5*time.Second))
	}
	return restartWith
}

func (f fleet) wantUndoneAfter(d time.Duration, want uint64) {
	f.t.Helper()
	if time.Sleep(d); f.countUndone() != want {
		f.t.Fatalf("%d jobs are not done, want %d: %+v", f.countUndone(), want, f.explain())
	}
}

// startHanging starts a worker whose first jobs run until they are cancelled.
func (f fleet) startHanging(handlers int, hanging uint64, opts ...client.SubscribeOption) (stop func()) {
	_, stop = f.startHandler(f.connect("hanging"), handlers, func(m *client.Message) time.Duration {
		if m.Seq <= hanging {
			return time.Hour
		}
		return 0
	}, goodJob, opts...)
	return stop
}

func TestAdviceOnJobsThatHang(t *testing.T) {
	withFleets(t, 20, func(t *testing.T, f fleet) {
		stop := f.startHanging(2, 4)
		f.sendJobs(4+20, 0)
		f.wantUndoneAfter(time.Minute, 24)
		opts := f.followAdvice("receiver_stuck", "")
		stop()
		f.startHanging(2, 4, opts...)
		f.wantUndoneAfter(time.Minute, 4)
	})
}

func TestAdviceOnABadJobBesideAStuckWorker(t *testing.T) {
	withFleets(t, 4, func(t *testing.T, f fleet) {
		stop := f.startHanging(1, 1)
		f.sendJobs(1, time.Second)
		f.start("failing", 1, 0, failingJob)
		f.sendJobs(1, time.Minute)
		causes := f.explain()
		if len(causes) < 2 || !strings.Contains(causes[0].Evidence, "until its TTL") ||
			!strings.Contains(causes[0].Next, "sealmq peek shop.jobs 2") ||
			causes[1].ID != "receiver_stuck" || causes[1].Severity != "note" {
			t.Fatalf("the bad job is not named first, or the long one is blamed: %+v", causes)
		}
		stop()
		f.followAdvice("receiver_failing", "")
		// The delays go on doubling from those of the spared tries, of which the first minute can have six.
		if time.Sleep(10 * time.Minute); f.countDead() != 2 {
			t.Errorf("%d jobs are dead: %+v", f.countDead(), f.explain())
		}
	})
}

func TestAdviceOnAWorkerThatWaitsToIsolate(t *testing.T) {
	withFleets(t, 20, func(t *testing.T, f fleet) {
		f.send(client.After(20 * time.Second))
		f.send()
		for range 2 {
			f.receive(1, client.Lease(time.Second))
			time.Sleep(6 * time.Second)
		}
		noError(t, f.receive(1)[0].Nack(t.Context(), client.Delay(20*time.Second)))
		stop := f.startHanging(2, 1)
		time.Sleep(25 * time.Second)
		f.sendJobs(5, 0)
		f.wantUndoneAfter(time.Second, 7)
		f.followAdvice("suspect_waits", "")
		f.wantUndoneAfter(30*time.Second, 7)
		opts := f.followAdvice("suspect_waits", "")
		stop()
		f.startHanging(2, 1, opts...)
		f.wantUndoneAfter(30*time.Second, 1)
	})
}

func TestAdviceOnJobsThatKeepComingBack(t *testing.T) {
	for cause, result := range map[string]error{"handed_back": client.NotNow(time.Second), "receiver_failing": errJob} {
		t.Run(cause, func(t *testing.T) {
			withFleets(t, 1000, func(t *testing.T, f fleet) {
				f.set(client.MaxBackOffSetting(time.Second), client.RetryInTurnsSetting(false))
				f.start("worker", 1, 0, func(m *client.Message) error {
					if time.Sleep(time.Second); m.Seq <= 5 {
						return result
					}
					return nil
				})
				f.sendJobs(5+10, 0)
				f.wantUndoneAfter(40*time.Second, 15)
				f.followAdvice(cause, "")
				f.wantUndoneAfter(30*time.Second, 5)
			})
		})
	}
}

func TestAdviceOnABackoffWhoseCauseIsGone(t *testing.T) {
	for cause, x := range map[string]struct {
		keys     int
		recovers bool // The worker has acknowledged another job since.
	}{"receiver_failing": {3, false}, "order_retry": {3, true}, "failing": {0, true}} {
		t.Run(cause, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
				f := fleet{newBox(t, cluster, "shop.jobs", client.FirstBackOffSetting(time.Hour)), cluster, "shop.jobs"}
				var repaired atomic.Bool
				f.start("worker", 1, 0, func(*client.Message) error {
					if repaired.Load() {
						return nil
					}
					return errJob
				})
				f.sendKeyed(9, x.keys)
				time.Sleep(10 * time.Second)
				repaired.Store(true)
				if x.recovers {
					f.send()
				}
				f.wantUndoneAfter(time.Second, 9)
				if causes := f.explain(); cause == "order_retry" && causes[1].ID == cause {
					t.Errorf("each key has a finding: %+v", causes)
				}
				f.followAdvice(cause, "")
				f.wantUndoneAfter(time.Second, 0)
			})
		})
	}
}

func TestAdviceOnLimits(t *testing.T) {
	for cause, x := range map[string]struct {
		limit client.Setting
		more  string
	}{
		"max_leased":    {client.MaxLeasedSetting(1), "20"},
		"delivery_rate": {client.DeliveryRateSetting(1, time.Minute), "20/s"},
	} {
		t.Run(cause, func(t *testing.T) {
			withFleets(t, 5, func(t *testing.T, f fleet) {
				f.set(x.limit)
				f.start("worker", 20, 10*time.Second, goodJob)
				f.sendJobs(20, 0)
				f.wantUndoneAfter(15*time.Second, 19)
				f.followAdvice(cause, x.more)
				f.wantUndoneAfter(12*time.Second, 0)
			})
		})
	}
}

func TestAdviceOnALimitThatRetriesUseUp(t *testing.T) {
	for cause, limit := range map[string]client.Setting{
		"max_leased": client.MaxLeasedSetting(1), "delivery_rate": client.DeliveryRateSetting(2, time.Second),
	} {
		t.Run(cause, func(t *testing.T) {
			withFleets(t, 5, func(t *testing.T, f fleet) {
				f.set(limit, client.RetryInTurnsSetting(false))
				f.start("worker", 4, 0, func(m *client.Message) error {
					if m.Seq > 12 {
						return nil
					}
					time.Sleep(450 * time.Millisecond)
					return client.NotNow(4 * time.Second)
				})
				f.sendJobs(12+10, 0)
				for range 10 {
					f.wantUndoneAfter(4300*time.Millisecond, 22)
					if first := f.explain()[0]; strings.Contains(first.Next, "MORE") {
						t.Fatalf("the first advice is to raise the limit: %+v", first)
					}
				}
				f.followAdvice(cause, "")
				f.wantUndoneAfter(15*time.Second, 12)
			})
		})
	}
}

// consumeLikeSQS deletes the messages for which succeeds is true, and leaves the others to their visibility timeout.
func (f fleet) consumeLikeSQS(succeeds func(*client.Message) bool) {
	c := f.connect("sqs")
	var consumer sync.WaitGroup
	f.t.Cleanup(consumer.Wait)
	consumer.Go(func() {
		for ctx := f.t.Context(); ctx.Err() == nil; {
			got, _ := c.Receive(ctx, f.name, client.SQSRules(), client.Max(10), client.Wait(20*time.Second))
			for _, m := range got {
				if succeeds(m) {
					m.Ack(ctx)
				}
			}
		}
	})
}

// queueSettings are those of a mailbox that the SQS API has created.
var queueSettings = append(client.BackOffSetting(100*time.Millisecond, 100*time.Millisecond),
	client.FailuresSetting(1_000_000))

func TestAdviceOnFailedSQSMessagesThatKeepTheirPlaces(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		f := fleet{box: newBox(t, cluster, "shop.jobs", queueSettings...), cluster: cluster}
		f.set(client.MaxLeasedSetting(5))
		f.sendJobs(5+50, 0)
		f.consumeLikeSQS(func(m *client.Message) bool { return m.Seq > 5 })
		f.wantUndoneAfter(10*time.Second, 55)
		if first := f.explain()[0]; strings.Contains(first.Next, "max-leased=MORE") {
			t.Errorf("the advice is to raise the limit: %+v", first)
		}
		f.followAdvice("max_leased", "10/s")
		f.wantUndoneAfter(10*time.Second, 5)
	})
}

// startStalledFIFOQueue returns a queue whose first message always fails, and holds up the two others.
func startStalledFIFOQueue(t *testing.T, cluster *clienttest.Cluster) fleet {
	f := fleet{box: newBox(t, cluster, "shop.jobs.fifo", queueSettings...), cluster: cluster}
	f.sendKeyed(3, 1)
	f.consumeLikeSQS(func(m *client.Message) bool { return m.Seq > 1 })
	f.wantUndoneAfter(100*time.Second, 3)
	return f
}

func TestAdviceOnABadMessageOfAFIFOQueue(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		f := startStalledFIFOQueue(t, cluster)
		f.followAdvice("order_retry", "")
		f.wantUndoneAfter(65*time.Minute, 3)
		if first := f.explain()[0]; !strings.Contains(first.Next, "sealmq dead discard shop.jobs.fifo 1") {
			t.Fatalf("after an hour: %+v", first)
		}
		sure(f.owner.DiscardDead(t.Context(), f.name, 1))
		f.wantUndoneAfter(time.Second, 0)
	})
}

// Such a dead letter would be overtaken, or would never reach the queue that the policy names.
func TestNoAdviceMakesADeadLetterThatHoldsNoGroup(t *testing.T) {
	for name, change := range map[string]func(fleet){
		"on-dead=continue": func(f fleet) {
			f.set(client.Setting{Setting: wire.SettingOnDead, Value: wire.OnDeadContinue})
		},
		"a redrive policy": func(f fleet) {
			labels := map[string]string{"sqs.RedrivePolicy": "x.fifo after 9"}
			sure(0, f.owner.ReplaceLabels(f.t.Context(), f.name, labels))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
				f := startStalledFIFOQueue(t, cluster)
				change(f)
				causes := f.explain()
				if causes[0].ID != "order_retry" || strings.Contains(causes[0].Next, "failures=") {
					t.Errorf("the causes are %+v", causes)
				}
			})
		})
	}
}

func TestExplainBlamesOnlyWhatLimitsAMailbox(t *testing.T) {
	for name, x := range map[string]struct {
		perHour uint64
		takes   time.Duration
		never   string
	}{
		"a low rate":    {12, 20 * time.Second, "no_progress"},
		"a slow worker": {360, 15 * time.Second, "delivery_rate"},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
				f := fleet{newBox(t, cluster, "shop.jobs", client.TargetAgeSetting(time.Minute)), cluster, "shop.jobs"}
				f.set(client.DeliveryRateSetting(x.perHour, time.Hour))
				f.start("worker", 1, x.takes, goodJob)
				f.sendJobs(30, 0)
				for range 25 {
					time.Sleep(12700 * time.Millisecond)
					if causes := f.explain(); slices.ContainsFunc(causes, func(c api.Finding) bool {
						return c.ID == x.never
					}) {
						t.Fatalf("the causes are %+v", causes)
					}
				}
			})
		})
	}
}
