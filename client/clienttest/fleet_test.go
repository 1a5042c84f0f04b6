package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/clienttest"
)

var errJob = errors.New("the job failed")

// fleet has workers of the mailbox shop.jobs, each with a client of its own.
type fleet struct {
	box
	cluster *clienttest.Cluster
	from    string // the mailbox or a pattern
}

func failingJob(*client.Message) error { return errJob }

// withFleets runs a test for workers that name the mailbox, and for workers with a wildcard.
func withFleets(t *testing.T, failures uint64, test func(*testing.T, fleet)) {
	for _, from := range []string{"shop.jobs", "shop.*"} {
		t.Run(from, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
				test(t, fleet{newBox(t, cluster, "shop.jobs", client.FailuresSetting(failures)), cluster, from})
			})
		})
	}
}

// start starts a worker, and returns the count of its deliveries. A job that does not fail takes some time.
func (f fleet) start(instance string, handlers int, takes time.Duration, job func(*client.Message) error,
) *atomic.Int32 {
	got, _ := f.startOn(f.connect(instance), handlers, takes, job)
	return got
}

func (f fleet) connect(instance string) *client.Client {
	o := f.cluster.Identity("billing")
	o.Instance, o.Quiet = instance, true
	return f.cluster.Connect(o)
}

// startOn is like start for a client that may have other workers, as a sidecar has.
func (f fleet) startOn(c *client.Client, handlers int, takes time.Duration, job func(*client.Message) error,
) (got *atomic.Int32, stop func()) {
	return f.startHandler(c, handlers, func(*client.Message) time.Duration { return takes }, job)
}

// startHandler is like startOn for jobs of different lengths.
func (f fleet) startHandler(c *client.Client, handlers int, takes func(*client.Message) time.Duration,
	job func(*client.Message) error, opts ...client.SubscribeOption,
) (got *atomic.Int32, stop func()) {
	got = new(atomic.Int32)
	ctx, cancel := context.WithCancel(f.t.Context())
	var worker sync.WaitGroup
	f.t.Cleanup(worker.Wait)
	worker.Go(func() {
		c.Work(ctx, f.from, func(handling context.Context, m *client.Message) error {
			got.Add(1)
			if err := job(m); err != nil {
				return err
			}
			select {
			case <-time.After(takes(m)):
			case <-ctx.Done():
				return client.NackWith(nil, client.Interrupted())
			case <-handling.Done():
				return handling.Err()
			}
			return nil
		}, append(opts, client.Concurrency(handlers))...)
	})
	time.Sleep(100 * time.Millisecond)
	return got, func() {
		cancel()
		worker.Wait()
	}
}

func goodJob(*client.Message) error { return nil }

func (f fleet) sendJobs(n int, apart time.Duration) {
	for range n {
		f.send()
		time.Sleep(apart)
	}
}

// sendKeyed sends jobs with some ordering keys in turn, or with none.
func (f fleet) sendKeyed(n, keys int) {
	for i := range n {
		if keys == 0 {
			f.send()
		} else {
			f.send(client.OrderKey(fmt.Sprint(i % keys)))
		}
	}
}

func (b box) show() client.Mailbox {
	m, err := b.owner.ShowMailbox(b.t.Context(), b.name)
	if err != nil {
		b.t.Fatal(err)
	}
	return m
}

func (f fleet) countDead() uint64 { return f.show().Dead }

// countUndone counts the messages that nobody has acknowledged.
func (b box) countUndone() uint64 {
	m := b.show()
	return m.Ready + m.Leased + m.Parked + m.Behind + m.Dead
}

func (b box) set(settings ...client.Setting) {
	b.t.Helper()
	_, err := b.owner.SetMailbox(b.t.Context(), b.name, settings...)
	noError(b.t, err)
}

func TestEqualWorkersGetEqualShares(t *testing.T) {
	for _, workers := range []int{2, 4} {
		t.Run(fmt.Sprint(workers), func(t *testing.T) {
			withFleets(t, 5, func(t *testing.T, f fleet) {
				var shares []*atomic.Int32
				for range workers {
					shares = append(shares, f.start("equal", 32, time.Hour, goodJob))
				}
				check := func(when string) {
					for i, share := range shares {
						if n := share.Swap(0); n < 3 || n > 5 {
							t.Errorf("%s, worker %d got %d jobs instead of about 4", when, i, n)
						}
					}
				}
				f.sendJobs(4*workers, 70*time.Millisecond)
				check("one by one")
				for range 4 * workers {
					f.send(client.After(time.Second))
				}
				time.Sleep(3 * time.Second)
				check("all at once")
			})
		})
	}
}

func TestBrokenWorkerKillsNoGoodJob(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		for range 3 {
			f.start("healthy", 1, 3*time.Second, goodJob)
		}
		var repaired atomic.Bool
		// The pauses begin with the first lease of retries. It has all that are due together, which is a random number.
		firstRetry := sync.OnceValue(time.Now)
		var paced atomic.Int32
		f.start("broken", 1, 0, func(m *client.Message) error {
			if repaired.Load() {
				return nil
			}
			// Late tries are not paced, because they do not count.
			if m.Failures == 1 && time.Since(firstRetry()) > 50*time.Millisecond {
				paced.Add(1)
			}
			return errJob
		})
		f.sendJobs(60, 0)
		time.Sleep(30 * time.Second)
		if n := paced.Load(); n != 5 {
			t.Errorf("the broken worker got %d more retries, not one each after 1, 2, 4, 8 and 8 seconds", n)
		}
		list, err := admin.New(f.owner).Connections(t.Context(), admin.ConnectionFilter{Mailbox: f.name})
		if err != nil || len(list.Items) != 4 {
			t.Fatal(list, err)
		}
		for _, c := range list.Items {
			if (c.Instance == "broken") != (c.Receiver.Failures > 0) {
				t.Errorf("a receiver is listed as %+v", c)
			}
		}
		repaired.Store(true)
		time.Sleep(10 * time.Second)
		if m, err := f.owner.ShowMailbox(t.Context(), f.name); err != nil || m.Dead+m.Ready > 0 {
			t.Errorf("after the repair, %d are dead and %d are ready: %v", m.Dead, m.Ready, err)
		}
	})
}

// No pace could save a job that waits behind a long one.
func TestOnlyAHealthyWorkerEndsALastTry(t *testing.T) {
	withFleets(t, 3, func(t *testing.T, f fleet) {
		const bad = 2
		f.start("healthy", 1, 12*time.Second, func(m *client.Message) error {
			if m.Seq == bad {
				return errJob
			}
			return nil
		})
		f.sendJobs(1, time.Second)
		got := f.start("broken", 1, 0, failingJob)
		f.sendJobs(2, 5*time.Second)
		if dead := f.countDead(); dead != 0 || got.Load() <= 4 {
			t.Errorf("%d are dead after %d deliveries to the broken worker", dead, got.Load())
		}
		time.Sleep(time.Minute)
		if f.countDead() != 1 || f.countUndone() != 1 {
			t.Errorf("not only the bad message is left, as a dead letter: %+v", f.show())
		}
	})
}

// The leader knows nothing of a new connection, as after a failover. The restart of a node causes two failovers.
func TestWaitingJobsSurviveNewConnectionsOfABrokenWorker(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		f.start("healthy", 1, time.Hour, goodJob)
		f.sendJobs(6, 0)
		for range 3 {
			f.start("broken", 1, 0, failingJob)
			time.Sleep(20 * time.Second)
		}
		if dead := f.countDead(); dead != 0 {
			t.Errorf("%d good jobs are dead", dead)
		}
	})
}

// Each worker has a colleague that is healthy but busy, so the node would restrain it if it seemed broken.
func TestBadMessagesSlowNoWorker(t *testing.T) {
	for name, result := range map[string]func(seq uint64) error{
		"half bad":    func(seq uint64) error { return []error{errJob, nil}[seq/8%2] },
		"not now":     func(uint64) error { return client.NotNow(time.Hour) },
		"never again": func(uint64) error { return client.NeverAgain(errJob) },
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
				f := fleet{newBox(t, cluster, "shop.jobs"), cluster, "shop.jobs"}
				f.start("busy", 1, time.Hour, goodJob)
				f.sendJobs(1, time.Second)
				var fresh atomic.Int32
				f.start("tested", 1, 0, func(m *client.Message) error {
					if m.Attempt == 1 {
						fresh.Add(1)
					}
					return result(m.Seq)
				})
				if f.sendJobs(48, 50*time.Millisecond); fresh.Load() != 48 {
					t.Errorf("the worker got %d of 48 messages", fresh.Load())
				}
			})
		})
	}
}

func TestFleetThatFailsAlikeIsNotRestrained(t *testing.T) {
	withFleets(t, 2, func(t *testing.T, f fleet) {
		for range 2 {
			f.start("failing", 1, 0, failingJob)
		}
		f.sendJobs(50, 10*time.Millisecond)
		time.Sleep(2 * time.Second)
		if dead := f.countDead(); dead != 50 {
			t.Errorf("%d of 50 bad messages are dead", dead)
		}
	})
}

// A worker proves its recovery with an ack, so it needs a message even if all that are left have failed often.
func TestFleetRecoversFromASharedOutage(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		var recovered atomic.Bool
		var done [4]atomic.Int32
		for i := range done {
			f.start("worker", 1, 0, func(m *client.Message) error {
				if m.Failures < 2 {
					return errJob
				}
				if recovered.Swap(true) { // One worker is ahead of the others.
					time.Sleep(time.Second)
				}
				done[i].Add(1)
				return nil
			})
		}
		f.sendJobs(40, 0)
		time.Sleep(time.Minute)
		for i := range done {
			if n := done[i].Load(); n < 5 {
				t.Errorf("worker %d has done %d of 40 jobs", i, n)
			}
		}
	})
}

// A worker that hangs or only postpones has no failures, so it seems healthier than any other.
func TestFleetRecoversBesideAWorkerThatFinishesNothing(t *testing.T) {
	for name, keys := range map[string]int{"plain": 0, "ordered": 3} {
		for other, job := range map[string]func(*client.Message) error{
			"stuck": goodJob, "postponing": func(*client.Message) error { return client.NotNow(time.Second) },
		} {
			t.Run(name+" "+other, func(t *testing.T) {
				withFleets(t, 5, func(t *testing.T, f fleet) {
					f.set(client.MaxBackOffSetting(2 * time.Second))
					f.start(other, 1, time.Hour, job)
					f.sendJobs(1, time.Second)
					var recovered atomic.Bool
					for range 2 {
						f.start("worker", 4, 0, func(m *client.Message) error {
							if recovered.Load() {
								return nil
							} else if m.LastTry {
								t.Errorf("a failing worker got the last try of message %d", m.Seq)
							}
							return errJob
						})
					}
					f.sendKeyed(18, keys)
					time.Sleep(45 * time.Second)
					recovered.Store(true)
					f.sendKeyed(10, keys)
					time.Sleep(10 * time.Second)
					if n := f.countUndone(); n > 1 {
						t.Errorf("%d jobs are not done: %+v", n, f.show())
					}
				})
			})
		}
	}
}

// A worker that names the mailbox hears of a message first. Here it is always idle, and finishes nothing.
func TestWildcardWorkerGetsRetriesBesideANamedOne(t *testing.T) {
	for name, job := range map[string]func(*client.Message) error{
		"broken": failingJob, "postponing": func(*client.Message) error { return client.NotNow(time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
				f := fleet{newBox(t, cluster, "shop.jobs"), cluster, "shop.jobs"}
				f.set(client.MaxBackOffSetting(2 * time.Second))
				for range 2 {
					f.start(name, 4, 0, job)
				}
				fleet{f.box, cluster, "shop.*"}.start("healthy", 4, 0, goodJob)
				f.sendJobs(5, 3*time.Second)
				f.wantUndoneAfter(time.Minute, 0)
			})
		})
	}
}

// The workers of a sidecar share its connection. The broken one also subscribes again and again.
func TestBrokenWorkerKillsNoGoodJobOnASharedConnection(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		f.set(client.FirstBackOffSetting(200 * time.Millisecond))
		sidecar := f.connect("sidecar")
		for range 3 {
			f.startOn(sidecar, 1, 500*time.Millisecond, goodJob)
		}
		f.sendJobs(60, 0)
		for range 10 {
			_, stop := f.startOn(sidecar, 1, 0, failingJob)
			time.Sleep(2 * time.Second)
			stop()
		}
		time.Sleep(time.Minute) // A job's delay has doubled with each of its tries in those 20 seconds.
		if m := f.show(); f.countUndone() > 0 {
			t.Errorf("good jobs are left: %+v", m)
		}
		list, err := admin.New(f.owner).Connections(t.Context(), admin.ConnectionFilter{Mailbox: f.name})
		if err != nil || len(list.Items) != 1 || list.Items[0].Receiver.Failures > 0 {
			t.Errorf("after the broken worker has stopped, the receivers are %+v, %v", list, err)
		}
	})
}

// Beside a healthier worker, a reject without a delay must not come back at once, and NeverAgain still counts.
func TestLateTryOfAFailingWorker(t *testing.T) {
	withFleets(t, 4, func(t *testing.T, f fleet) {
		f.start("busy", 1, time.Hour, goodJob)
		f.sendJobs(1, time.Second)
		var final atomic.Bool
		got := f.start("failing", 1, 0, func(m *client.Message) error {
			switch {
			case final.Load():
				return client.NeverAgain(errJob)
			case m.Failures < 2:
				return errJob
			}
			return m.Nack(t.Context(), client.Fail(402), client.Delay(0), client.Cause(errJob))
		})
		f.sendJobs(1, 20*time.Second)
		if n := got.Load(); n != 5 || f.countDead() > 0 {
			t.Errorf("%d deliveries in 20 seconds, and %d dead letters", n, f.countDead())
		}
		final.Store(true)
		time.Sleep(20 * time.Second)
		for m, err := range f.owner.DeadMessages(t.Context(), client.DeadFilter{Mailbox: f.name}) {
			if err != nil || m.Failures != 3 {
				t.Errorf("the dead letter is %+v, %v", m, err)
			}
		}
		if f.countDead() != 1 {
			t.Error("NeverAgain has made no dead letter")
		}
	})
}

func TestSparedRetriesBackOff(t *testing.T) {
	withFleets(t, 3, func(t *testing.T, f fleet) {
		f.set(client.BackOffSetting(time.Second, 2*time.Minute)...)
		_, stopBusy := f.startOn(f.connect("busy"), 1, 24*time.Hour, goodJob)
		f.sendJobs(1, time.Second)
		runs := make(chan time.Time, 1000)
		f.start("failing", 1, 0, func(m *client.Message) error {
			if m.Seq == 1 {
				return client.NotNow(time.Hour)
			}
			runs <- time.Now()
			if m.Attempt >= 4 && m.Attempt <= 6 {
				return client.NotNow(time.Second)
			}
			return errJob
		})
		f.send()
		wantDelays := func(seconds ...time.Duration) {
			t.Helper()
			last := <-runs
			for i, want := range seconds {
				next := <-runs
				if got := next.Sub(last); got < want*time.Second*3/4 || got > want*time.Second+100*time.Millisecond {
					t.Fatalf("delay %d is %v, want about %d s", i+1, got, want)
				}
				last = next
			}
		}
		wantDelays(1, 2, 4, 1, 1, 1, 8, 16, 32, 64, 120, 120)

		// A requeued message begins again with the first delay.
		time.Sleep(time.Second)
		stopBusy()
		time.Sleep(3 * time.Minute)
		for len(runs) > 0 {
			<-runs
		}
		if n, err := f.owner.Requeue(t.Context(), f.name, 2); n.Messages != 1 || err != nil {
			t.Fatalf("%+v, %v", n, err)
		}
		wantDelays(1, 2)
	})
}

func TestSuspectsOccupyOneWorker(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		const suspects = 12
		f.sendJobs(suspects, 0)
		for range 2 {
			f.receive(suspects, client.Max(suspects), client.Lease(time.Second))
			time.Sleep(6 * time.Second)
		}
		var ordinary atomic.Int32
		for range 2 {
			f.start("worker", 8, 0, func(m *client.Message) error {
				if m.Seq <= suspects {
					<-t.Context().Done()
				}
				ordinary.Add(1)
				return nil
			})
		}
		if f.sendJobs(10, 200*time.Millisecond); ordinary.Load() != 10 {
			t.Errorf("%d of 10 ordinary jobs are done", ordinary.Load())
		}
		list, err := admin.New(f.owner).Connections(t.Context(), admin.ConnectionFilter{Mailbox: f.name})
		if err != nil || len(list.Items) != 2 || list.Items[0].Receiver.Isolating == list.Items[1].Receiver.Isolating {
			t.Errorf("the receivers are %+v, %v", list, err)
		}
	})
}
