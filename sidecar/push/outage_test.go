package push_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/test/harness"
)

func TestPushingResumesBesideASlowRequest(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills", client.FailuresSetting(1))
		var running atomic.Int32
		h := w.hook(func(_ http.ResponseWriter, r *request) {
			defer running.Add(-1)
			if running.Add(1) > 2 {
				w.Error("the requests exceed the concurrency")
			}
			d, _ := time.ParseDuration(r.text())
			r.linger(d)
		}).start()
		s := w.push("bills", h, func(c *sidecar.Config) { c.Push.Timeout, c.Push.Concurrency = time.Minute, 2 })
		w.send("bills", "20s")
		h.await(1)
		go h.server.Shutdown(w.Context())
		time.Sleep(time.Second)
		for range 10 {
			w.send("bills", "50ms")
		}
		time.Sleep(3 * time.Second)
		if w.metric(s, "paused", "") != 1 || !strings.Contains(s.Log(), "pushing is paused") {
			w.Error("the pause is not reported")
		}
		h.start()
		time.Sleep(6 * time.Second)
		if n := len(h.got()); n != 11 || w.metric(s, "paused", "") != 0 {
			w.Errorf("%d requests, or the pause is still reported", n)
		}
		w.awaitOnlyDead("bills", 0)
	})
}

// A forwarder accepts connections while its target is down. It then closes them, lets them hang, or answers itself.
func TestOutageBehindAForwarder(t *testing.T) {
	for name, tt := range map[string]struct {
		hang   time.Duration
		status int
	}{
		"closed": {}, "hanging": {hang: time.Hour},
		"bad gateway": {status: http.StatusBadGateway}, "gateway timeout": {status: http.StatusGatewayTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.create("bills", client.FailuresSetting(2))
				var healthy atomic.Bool
				h := w.hook(func(out http.ResponseWriter, r *request) {
					switch {
					case healthy.Load():
					case tt.status != 0:
						out.WriteHeader(tt.status)
					default:
						r.linger(tt.hang)
						panic(http.ErrAbortHandler)
					}
				}).start()
				for i := range 10 {
					w.send("bills", fmt.Sprint(i))
				}
				s := w.push("bills", h, func(c *sidecar.Config) { c.Push.Timeout = 2 * time.Second })
				for range 6 {
					if time.Sleep(4 * time.Second); w.metric(s, "paused", "") != 1 {
						w.Error("the pause is not reported")
					}
				}
				if failed := w.metric(s, "messages_total", `result="failed",`); failed != 1 {
					w.Errorf("%v failures were counted", failed)
				}
				healthy.Store(true)
				w.awaitOnlyDead("bills", 0)
				if time.Sleep(time.Second); w.metric(s, "paused", "") != 0 {
					w.Error("the pause is still reported")
				}
			})
		})
	}
}

// Several poison messages in a row look like an outage, until the webhook answers another message.
func TestPoisonMessagesDoNotKeepPushingPaused(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills", client.FailuresSetting(3))
		h := w.hook(func(_ http.ResponseWriter, r *request) {
			if r.text() == "poison" {
				panic(http.ErrAbortHandler)
			}
		}).start()
		for range 4 {
			w.send("bills", "poison")
		}
		w.push("bills", h, func(c *sidecar.Config) { c.Push.Concurrency = 1 })
		time.Sleep(20 * time.Second)
		harness.Eventually(w.T, "the dead letters", func() bool {
			w.send("bills", "healthy")
			time.Sleep(time.Second)
			m, err := w.billing.ShowMailbox(w.Context(), "bills")
			return err == nil && m.Dead == 4
		})
		w.awaitOnlyDead("bills", 4)
	})
}

func TestExpiredMessagesArePushedOnRequest(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills")
		w.send("bills", "late", client.TTL(time.Minute))
		got, err := w.billing.Receive(w.Context(), "bills", client.Wait(time.Minute))
		w.check(err)
		w.check(got[0].Nack(w.Context(), client.Final()))
		w.cluster.Advance(time.Hour)
		requeued, err := w.billing.Requeue(w.Context(), "bills", got[0].Seq)
		if w.check(err); requeued.Expired != 1 {
			w.Fatalf("%+v", requeued)
		}
		h := w.hook(nil).start()
		w.push("bills", h, func(c *sidecar.Config) { c.Push.Expired = true })
		h.await(1)
		w.awaitOnlyDead("bills", 0)
	})
}

func TestBrokenReplicaKillsNoGoodMessage(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills", client.FailuresSetting(3))
		alone := func(c *sidecar.Config) { c.Push.Concurrency = 1 }
		w.push("bills", w.hook(func(_ http.ResponseWriter, r *request) { r.linger(3 * time.Second) }).start(), alone)
		broken := w.hook(func(out http.ResponseWriter, _ *request) { out.WriteHeader(http.StatusNotFound) }).start()
		w.push("bills", broken)
		for range 5 {
			w.send("bills", "good")
		}
		broken.await(4)
		w.awaitOnlyDead("bills", 0)
	})
}
