package push_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/backend"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/wire"
)

func TestSignedPushAndRotation(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills.eu")
		h := w.hook(nil).start()
		w.push("bills.>", h)
		old := w.secret()
		w.send("bills.eu", "\x00\xff", client.Header("Trace-ID", "7"))
		r := h.await(1)[0]
		if r.Method != "POST" || r.RequestURI != "/hook?key=hunter2" || r.Kind != "Message" ||
			r.Header.Get("Content-Type") != "application/json" ||
			r.Mailbox != "bills.eu" || r.Sender != "shop" || !r.Signed || string(r.Content) != "\x00\xff" ||
			r.Headers["Trace-ID"] != "7" || r.BodyBytes != 2 || !r.verifies(old) ||
			!strings.HasPrefix(r.InboxKey, "bills.eu shop ") || !strings.HasPrefix(r.StepOrigin, "s1.") {
			w.Fatalf("%s %v\n%s", r.RequestURI, r.Header, r.payload)
		}
		if r.payload = []byte(strings.Replace(string(r.payload), `"shop"`, `"bank"`, 1)); r.verifies(old) {
			w.Error("the signature does not cover the sender")
		}

		w.create("bills.us") // a pattern covers mailboxes that are created later
		next := "whsec_" + strings.Repeat("next", 8) + "\n"
		for i, step := range []struct {
			file      string
			old, next bool
		}{{old + next, true, true}, {"whsec_half", true, true}, {next, false, true}} {
			w.check(os.WriteFile(w.secretFile, []byte(step.file), 0o600))
			time.Sleep(6 * time.Second)
			w.send("bills.us", "rotating")
			if r := h.await(i + 2)[i+1]; r.verifies(old) != step.old || r.verifies(next) != step.next {
				w.Errorf("step %d: %v", i, r.Header)
			}
		}
		w.awaitOnlyDead("bills.eu", 0)
		w.awaitOnlyDead("bills.us", 0)
	})
}

func TestEachWebhookHasItsOwnSecret(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills")
		w.create("orders")
		bills, orders := w.hook(nil).start(), w.hook(nil).start()
		w.push("bills", bills, func(c *sidecar.Config) {
			c.Push.Destinations = append(c.Push.Destinations, "orders="+orders.url)
			c.Push.SecretFor = []string{"orders=" + w.secretFile + "2"}
		})
		own, err := os.ReadFile(w.secretFile + "2")
		w.check(err)
		w.send("bills", "a")
		w.send("orders", "b")
		a, b := bills.await(1)[0], orders.await(1)[0]
		if !a.verifies(w.secret()) || a.verifies(string(own)) || !b.verifies(string(own)) || b.verifies(w.secret()) {
			w.Errorf("the signatures are %v and %v", a.Header, b.Header)
		}
	})
}

// The body of each message says how the webhook answers.
func TestAnswers(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills", client.FailuresSetting(2))
		elsewhere := w.hook(nil).start()
		var healthy atomic.Bool
		h := w.hook(func(out http.ResponseWriter, r *request) {
			how, number, _ := strings.Cut(r.text(), " ")
			status, _ := strconv.Atoi(number)
			if healthy.Load() {
				return
			}
			out.Header().Set("Location", elsewhere.url)
			switch how {
			case "plain":
				http.Error(out, "no\r\n\x1bconfidential", status)
			case "endless":
				out.WriteHeader(status)
				for part := strings.Repeat("x", 1024); r.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
					io.WriteString(out, part)
				}
			case "stalled":
				out.WriteHeader(status)
				out.(http.Flusher).Flush()
				r.linger(time.Hour)
			case "hang":
				r.linger(time.Hour)
			case "headers":
				out.Header().Set("X-Long", strings.Repeat("x", 1<<17))
			case "garbage", "crash":
				conn, _, _ := out.(http.Hijacker).Hijack()
				defer conn.Close()
				if how == "garbage" {
					io.WriteString(conn, "confidential\r\n")
				}
			}
		}).start()
		s := w.push("bills", h, func(c *sidecar.Config) { c.Push.Timeout = 3 * time.Second })
		errorTexts := map[string]string{ // empty if the message is acknowledged
			"plain 200": "", "plain 204": "", "plain 299": "", "endless 200": "", "stalled 202": "",
			"plain 404":   "webhook 1 answered 404 Not Found: no confidential",
			"plain 410":   "answered 410 Gone",
			"plain 502":   "answered 502 Bad Gateway",
			"plain 302":   "redirects are not followed",
			"plain 307":   "redirects are not followed",
			"endless 500": "answered 500 Internal Server Error: xxxx",
			"hang":        "did not answer within 3s",
			"headers":     "without a valid answer",
			"garbage":     "confidential",
			"crash":       "without a valid answer",
		}
		for body := range errorTexts {
			if body != "crash" && body != "plain 200" {
				w.send("bills", body)
			}
		}
		w.awaitOnlyDead("bills", 9)
		w.send("bills", "plain 200") // Without an answer between them, "hang" and "crash" would be an outage.
		w.awaitOnlyDead("bills", 9)
		w.send("bills", "crash")
		w.awaitOnlyDead("bills", 10)
		dead := w.stored("bills")
		for body, want := range errorTexts {
			got, m := h.got(body), dead[body]
			_, number, _ := strings.Cut(body, " ")
			status, _ := strconv.Atoi(number)
			switch {
			case want == "" && m == nil && len(got) == 1:
			case want == "" || m == nil || m.LastError == nil || len(got) != 2:
				w.Errorf("%s: %d requests, and the dead letter %+v", body, len(got), m)
			case !strings.Contains(m.LastError.Text, want) || int(m.LastError.Code) != status:
				w.Errorf("%s: the last error is %+v, want %q", body, m.LastError, want)
			case got[0].Header.Get("webhook-id") != got[1].Header.Get("webhook-id") || !got[1].verifies(w.secret()) ||
				got[0].LastTry || !got[1].LastTry || got[1].Failures != 1 || got[1].at.Sub(got[0].at) < time.Second/2:
				w.Errorf("%s: the retry after %v is %s", body, got[1].at.Sub(got[0].at), got[1].payload)
			}
		}
		if len(elsewhere.got()) > 0 {
			w.Error("a redirect was followed")
		}
		done := w.metric(s, "messages_total", `result="done",`)
		failed := w.metric(s, "messages_total", `result="failed",`)
		if done != 5 || failed != 20 || w.metric(s, "running", "") != 0 || w.metric(s, "seconds_count", "") != 25 {
			w.Errorf("the metrics count %v done and %v failed", done, failed)
		}
		_, metrics := s.Do("GET", "/metrics", nil)
		for _, private := range []string{"confidential", "hunter2", "bills", strings.TrimSpace(w.secret())} {
			if strings.Contains(s.Log()+string(metrics), private) || !strings.Contains(s.Log(), "answered 404") {
				w.Errorf("%q is in the metrics or the log, or the failure is not:\n%s", private, s.Log())
			}
		}

		healthy.Store(true)
		for _, m := range dead {
			_, err := w.billing.Requeue(w.Context(), "bills", m.Seq)
			w.check(err)
		}
		w.awaitOnlyDead("bills", 0)
	})
}

func TestNotNowCountsNoFailure(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills", client.FailuresSetting(1))
		h := w.hook(func(out http.ResponseWriter, r *request) {
			switch {
			case r.text() == "429" && r.Attempt == 1:
				out.Header().Set("Retry-After", "20")
				http.Error(out, "slow down", http.StatusTooManyRequests)
			case r.text() == "503" && r.Attempt <= 3:
				out.WriteHeader(http.StatusServiceUnavailable)
			}
		}).start()
		w.push("bills", h)
		w.send("bills", "429")
		w.send("bills", "503")
		h.await(5)
		e := w.stored("bills")["429"].LastError
		if e == nil || !strings.HasSuffix(e.Text, "Too Many Requests: slow down") {
			w.Errorf("the last error is %+v", e)
		}
		w.awaitOnlyDead("bills", 0)
		for body, want := range map[string][]time.Duration{"429": {20}, "503": {1, 2, 4}} {
			for i, got := 0, h.got(body); i < len(want); i++ {
				if late := got[i+1].at.Sub(got[i].at) - want[i]*time.Second; late < 0 || late > time.Second {
					w.Errorf("%s: retry %d is %v late", body, i+1, late)
				}
			}
		}
	})
}

// A proxy whose application is down accepts connections, and answers at once.
func TestOverloadSlowsPushingDown(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills")
		sender := w.shop.Sender("bills")
		for range 200 {
			sender.Send(w.Context(), nil)
		}
		w.check(sender.Flush(w.Context()))
		var healthy atomic.Bool
		h := w.hook(func(out http.ResponseWriter, _ *request) {
			if !healthy.Load() {
				out.WriteHeader(http.StatusBadGateway)
			}
		}).start()
		w.push("bills", h, func(c *sidecar.Config) { c.Push.Concurrency = 2 })
		time.Sleep(5 * time.Second)
		if n := len(h.got()); n == 0 || n > 20 {
			w.Errorf("%d requests in 5 seconds", n)
		}
		healthy.Store(true)
		began := time.Now()
		if w.awaitOnlyDead("bills", 0); time.Since(began) > 10*time.Second {
			w.Errorf("the backlog took %v", time.Since(began))
		}
	})
}

func TestRefusedConnectionsCostNothing(t *testing.T) {
	simulate(t, func(w *world) {
		h := w.hook(nil)
		s := w.push("bills", h)
		paused := func(want float64) func() bool { return func() bool { return w.metric(s, "paused", "") == want } }
		harness.Eventually(w.T, "the pause", paused(1))
		h.start()
		harness.Eventually(w.T, "a warning", func() bool {
			return strings.Contains(s.Log(), "until the mailbox exists")
		})
		w.create("bills", client.FailuresSetting(1))
		harness.Eventually(w.T, "the end of the pause", paused(0))

		h.server.Close()
		time.Sleep(time.Second)
		for i := range 20 {
			w.send("bills", fmt.Sprint(i), client.OrderKey(fmt.Sprint(i%2)))
		}
		harness.Eventually(w.T, "the second pause", paused(1))
		released := w.metric(s, "messages_total", `result="released",`)
		time.Sleep(20 * time.Second)
		for body, m := range w.stored("bills") {
			if m.Attempts+m.Failures > 0 || m.State == client.StateLeased {
				w.Errorf("message %s: %+v", body, m)
			}
		}
		if now := w.metric(s, "messages_total", `result="released",`); now != released || now == 0 {
			w.Errorf("%v messages were released before the pause, and %v by its end", released, now)
		}
		h.start()
		w.awaitOnlyDead("bills", 0)
		harness.Eventually(w.T, "the end of the second pause", paused(0))
		if got := h.got(); len(got) != 20 || slices.ContainsFunc(got, func(r *request) bool { return r.Attempt != 1 }) {
			w.Errorf("%d requests, or one is not a first attempt", len(got))
		}
		if log := s.Log(); !strings.Contains(log, "connection refused") || strings.Contains(log, "hunter2") ||
			strings.Contains(log, "bills") {
			w.Error(log)
		}
	})
}

// During a deploy, the old process finishes its requests while nothing accepts new ones.
func TestPauseAbortsNoRequest(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills", client.FailuresSetting(1), client.LeaseSetting(10*time.Second))
		h := w.hook(func(_ http.ResponseWriter, r *request) {
			if r.text() == "slow" {
				r.linger(35 * time.Second)
			}
		}).start()
		w.push("bills", h, func(c *sidecar.Config) { c.Push.Timeout = time.Minute })
		w.send("bills", "slow")
		h.await(1)
		go h.server.Shutdown(w.Context())
		time.Sleep(time.Second)
		w.send("bills", "next")
		time.Sleep(30 * time.Second)
		h.start()
		if w.awaitOnlyDead("bills", 0); len(h.got()) != 2 {
			w.Errorf("%d requests for two messages", len(h.got()))
		}
	})
}

func TestOrderAndConcurrencyAcrossAFailover(t *testing.T) {
	simulateWith(t, clienttest.Options{Nodes: 3}, func(w *world) {
		w.create("bills")
		var mu sync.Mutex
		var running, most int
		accepted := map[string][]int{}
		h := w.hook(func(out http.ResponseWriter, r *request) {
			key, number, _ := strings.Cut(r.text(), " ")
			n, _ := strconv.Atoi(number)
			mu.Lock()
			running++
			most = max(most, running)
			mu.Unlock()
			time.Sleep(100 * time.Millisecond)
			mu.Lock()
			defer mu.Unlock()
			if running--; n == 1 && r.Failures == 0 {
				out.WriteHeader(http.StatusInternalServerError)
			} else {
				accepted[key] = append(accepted[key], n)
			}
		}).start()
		for i := range 20 {
			w.send("bills", fmt.Sprint(i%5, " ", i/5), client.OrderKey(fmt.Sprint(i%5)))
		}
		w.push("bills", h, func(c *sidecar.Config) { c.Push.Concurrency = 3 })
		h.await(12)
		w.cluster.Failover()
		w.awaitOnlyDead("bills", 0)
		for key := range 5 {
			if got := slices.Compact(accepted[fmt.Sprint(key)]); !slices.Equal(got, []int{0, 1, 2, 3}) || most != 3 {
				w.Errorf("key %d arrived as %v, with %d requests at a time", key, got, most)
			}
		}
	})
}

func TestLargeBodies(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills", client.FailuresSetting(1), client.OpensSetting(client.OpensLarge))
		large := func(name string, size int) string { return name + strings.Repeat(" ", size-len(name)-1) + "!" }
		const limit = 1<<20 + 100_000
		h := w.hook(nil).start()
		w.push("bills", h, func(c *sidecar.Config) { c.Push.MaxBody, c.Push.Timeout = limit, 3*time.Second })

		end := w.cluster.Inject(clienttest.Fault{On: clienttest.Piece, Code: client.CodeUnavailable})
		w.send("bills", large("fits", limit))
		time.Sleep(40 * time.Second) // the cluster's outage is not the webhook's failure
		end()
		r := h.await(1)[0]
		if string(r.Content) != large("fits", limit) || r.BodyBytes != limit || r.Failures != 0 ||
			r.ContentLength != int64(len(r.payload)) {
			w.Errorf("a body of %d bytes after %d failures", len(r.Content), r.Failures)
		}
		if !r.verifies(w.secret()) {
			w.Error("the signature is wrong")
		}
		w.send("bills", large("too large", limit+1))
		w.awaitOnlyDead("bills", 1)
		m := w.stored("bills")["too large"]
		if len(h.got()) != 1 || !strings.Contains(m.LastError.Text, "--push-max-body") {
			w.Errorf("%d requests, and the last error %+v", len(h.got()), m.LastError)
		}
	})
}

// If a push kept a part of --memory until its answer, a webhook that sends through the sidecar would wait for itself.
func TestWebhookSendsThroughItsSidecar(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills", client.FailuresSetting(1))
		w.create("paid")
		h := w.hook(nil)
		s := w.push("bills", h, func(c *sidecar.Config) { c.Memory = backend.MinMemory })
		const size = 100 << 10
		// Other requests leave the memory for one such body, but not for two.
		for _, others := range []int64{backend.MinMemory / 6, backend.MinMemory/6 - size*3/2} {
			release, err := s.Backend().Reserve(w.Context(), others)
			w.check(err)
			defer release()
		}
		h.answer = func(out http.ResponseWriter, r *request) {
			if _, err := s.Backend().Upload(r.Context(), "paid", bytes.NewReader(r.Content), size); err != nil {
				out.WriteHeader(http.StatusInternalServerError)
			}
		}
		h.start()
		w.send("bills", strings.Repeat("x", size))
		if w.awaitOnlyDead("bills", 0); len(w.stored("paid")) != 1 {
			w.Error("the webhook has sent nothing")
		}
	})
}

func TestStop(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills", client.FailuresSetting(1))
		h := w.hook(func(_ http.ResponseWriter, r *request) {
			d, _ := time.ParseDuration(r.text())
			if r.linger(d); r.text() == "2s" {
				panic(http.ErrAbortHandler) // the application was stopped too
			}
		}).start()
		s := w.push("bills", h, func(c *sidecar.Config) { c.Grace = 5 * time.Second })
		for _, body := range []string{"2s", "3s", "1h"} {
			w.send("bills", body)
		}
		h.await(3)
		stopped, stop := context.WithCancel(w.Context())
		stop()
		time.AfterFunc(time.Second, func() { w.shop.Send(w.Context(), "bills", []byte("0s")) })
		began := time.Now()
		w.check(s.Run(stopped))
		left := w.stored("bills")
		if len(left) != 3 || left["3s"] != nil || len(h.got()) != 3 || time.Since(began) > 8*time.Second {
			w.Errorf("after %v and %d requests, the mailbox has %v", time.Since(began), len(h.got()), left)
		}
		for body, m := range left {
			if m.State != client.StateReady || m.Failures > 0 || (m.Attempts == 0) != (body == "0s") {
				w.Errorf("message %s: %+v", body, m)
			}
		}
	})
}

func TestReplyByHandleAndRekey(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills", client.FailuresSetting(1))
		_, err := w.shop.CreateMailbox(w.Context(), "replies")
		w.check(err)
		h := w.hook(nil)
		var dir string
		s := w.push("bills", h, func(c *sidecar.Config) { dir = filepath.Dir(c.IdentityFile) })
		h.answer = func(_ http.ResponseWriter, r *request) {
			if r.text() == "slow" {
				r.linger(20 * time.Second)
			} else if _, _, err := s.Backend().Reply(r.Context(), r.Handle, r.Content); err != nil {
				w.Error(err)
			}
		}
		h.start()
		ask := func(c *client.Client, text string) {
			reply, err := c.Request(w.Context(), "bills", []byte(text), client.ReplyTo("replies"))
			if err != nil || string(reply.Body) != text {
				w.Fatalf("%s: %v\n%s", text, err, s.Log())
			}
			w.awaitOnlyDead("bills", 0)
		}
		ask(w.shop, "before")
		w.send("bills", "slow")
		h.await(2)

		next, err := rekey.Begin(dir, "billing")
		w.check(err)
		_, err = rekey.HandOver(w.Context(), w.billing, w.cluster.Identity("billing"), next)
		w.check(err)
		_, err = rekey.Finish(dir, next)
		w.check(err)
		time.Sleep(2 * time.Second)
		ask(w.cluster.Client("shop"), "after")
		if got := h.got(); len(got) != 3 || got[2].at.Sub(got[1].at) > 10*time.Second {
			w.Errorf("%d requests, or the last one has waited for the slow one", len(got))
		}
	})
}

func TestPushedMessageReportsAGap(t *testing.T) {
	simulate(t, func(w *world) {
		w.create("bills", client.Setting{Setting: wire.SettingMaxMessages, Value: 2},
			client.Setting{Setting: wire.SettingOverflow, Value: wire.OverflowDropOldest})
		for _, body := range []string{"create", "pay", "ship"} {
			w.send("bills", body, client.OrderKey("17"))
		}
		h := w.hook(nil).start()
		w.push("bills", h)
		for _, r := range h.await(2) {
			if strings.Contains(string(r.payload), `"after_gap":true`) != (r.text() == "pay") {
				w.Errorf("the payload is %s", r.payload)
			}
		}
	})
}

// A queue from the SQS API never gives up on a message, and has the shortest backoff.
func TestEndlessRetriesAreReported(t *testing.T) {
	simulate(t, func(w *world) {
		const backoff, warning = 100 * time.Millisecond, "has failed many times"
		w.create("bills", append(client.BackOffSetting(backoff, backoff), client.FailuresSetting(1_000_000))...)
		h := w.hook(func(out http.ResponseWriter, _ *request) { out.WriteHeader(http.StatusBadRequest) }).start()
		s := w.push("bills", h)
		w.send("bills", "refused")
		if h.await(20); strings.Contains(s.Log(), warning) {
			w.Errorf("the default number of failures is reported:\n%s", s.Log())
		}
		if h.await(110); strings.Count(s.Log(), warning) != 1 {
			w.Errorf("the log has:\n%s", s.Log())
		}
	})
}
