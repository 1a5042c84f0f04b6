package rest_test

import (
	"cmp"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/test/harness"
)

func TestFailures(t *testing.T) {
	run(t, map[string]func(*testing.T, fixture){
		"unknown outcome": testUnknownOutcome, "refusals": testRefusals, "permissions": testPermissions,
		"resumed upload": testResumedUpload, "lost download": testLostDownload, "lost answer": testLostAnswer,
		"untrusted sender": testUntrustedSender, "expired": testRequeuedAfterTTL, "gap": testAfterGap,
	})
}

func timeout(d time.Duration) func(*sidecar.Config) { return func(c *sidecar.Config) { c.Timeout = d } }

// A caller that got 503 for a stored message would send it again, and store it twice.
func testUnknownOutcome(t *testing.T, f fixture) {
	f.billing.create("unknown", "")
	const send = "POST /v1/mailboxes/unknown/messages"
	s := start(t, f.cluster, "shop", timeout(300*time.Millisecond))
	// On a busy machine, the short timeout can end a request before it is sent. The outcome is then definite.
	untilSent := func(path, body string, header ...string) (d document) {
		harness.Eventually(t, "a request is sent in time", func() bool {
			answer, content := s.Do("POST", strings.TrimPrefix(path, "POST "), strings.NewReader(body), header...)
			d = decode(t, answer.StatusCode, path, answer, content)
			return !strings.Contains(d.text, `"outcome":"definite"`) || d.Failed == 2 && d.Items[1].Error.Status == 504
		})
		return d
	}
	end := f.cluster.Inject(clienttest.Fault{On: clienttest.Send, LoseAnswer: true})
	p := untilSent(send, "keyed", "Idempotency-Key", "k")
	equal(t, "with a key", list(p.Status, p.Outcome, p.Retryable, p.header["Retry-After"]), "[504 unknown true []]")
	says(t, p, "timeout", "same idempotency key")
	d := untilSent("POST /v1/mailboxes/unknown/batch",
		`{"messages":[{"text":"keyed","idempotency_key":"k"},{"text":"plain"}]}`, asJSON...)
	if len(d.Items) != 2 || d.Failed != 2 {
		t.Fatalf("the batch: %s", d.text)
	}
	p = *d.Items[1].Error
	equal(t, "without a key", list(p.Status, p.Outcome, p.Retryable), "[504 unknown false]")
	says(t, p, "timeout", "may create a duplicate")
	end()
	f.shop.send("unknown", "keyed", "Idempotency-Key", "k")
	equal(t, "the stored messages", bodies(f.billing.receive("unknown", 2)), "[keyed plain]")
}

func testRefusals(t *testing.T, f fixture) {
	f.billing.create("full", `"max-messages":"1"`)
	f.billing.create("paused", `"pause":"send"`)
	f.shop.send("full", "")
	for _, name := range []string{"full", "paused"} {
		p := f.shop.call(429, "POST /v1/mailboxes/"+name+"/messages", "")
		equal(t, name, list(p.Code, p.Outcome, p.Retryable, p.header["Retry-After"] != nil),
			list(name, "definite", true, true))
	}
	says(t, f.shop.call(404, "POST /v1/mailboxes/absent/messages", ""), "not_found", "PUT /v1/mailboxes/")
	says(t, f.shop.call(404, "POST /v1/mailboxes/absent/receive", ""), "not_found")
	says(t, f.shop.call(404, "GET /v1/mailboxes/absent", ""), "not_found")
}

// The hint must have the command that the operator needs, without placeholders.
func testPermissions(t *testing.T, f fixture) {
	f.billing.create("private", "")
	s := start(t, f.cluster, "guest")
	f.cluster.RemoveGrants("guest")
	for request, grant := range map[string]string{
		"POST /v1/mailboxes/private/messages": "guest send private",
		"POST /v1/mailboxes/private/receive":  "guest manage private",
		"GET /v1/mailboxes/private":           "guest stat private",
		"GET /v1/mailboxes/private/messages":  "guest stat",
		"PUT /v1/mailboxes/own":               "guest manage own",
	} {
		says(t, s.call(403, request, ""), "permission_denied", "sealmq grant add "+grant)
	}
}

func testResumedUpload(t *testing.T, f fixture) {
	f.billing.create("resumed", `"opens":"large"`)
	body := randomText(3 << 20)
	c := f.shop.begin("POST /v1/mailboxes/resumed/messages", "Idempotency-Key: scan\r\nContent-Length: 3145728\r\n")
	io.WriteString(c, body[:5<<19])
	harness.Eventually(t, "a piece is stored", func() bool {
		return strings.Contains(f.billing.show("resumed").text, "upload_bytes")
	})
	c.CloseWrite()
	c.problem(400)
	if d := f.shop.send("resumed", body, "Idempotency-Key", "scan"); d.ResumedBytes == 0 {
		t.Errorf("the upload was not resumed: %s", d.text)
	}
	if f.billing.call(200, "GET "+f.billing.receive("resumed", 1)[0].BodyURL, "").text != body {
		t.Error("the body differs")
	}
}

// A download that fails in the middle must not look complete.
func testLostDownload(t *testing.T, f fixture) {
	f.billing.create("download", `"opens":"large"`)
	f.shop.send("download", randomText(2<<20))
	m := f.billing.receive("download", 1)[0]
	end := f.cluster.Inject(clienttest.Fault{On: clienttest.Piece, Code: client.CodeLeaseLost})
	says(t, f.billing.call(409, "GET "+m.BodyURL, ""), "lease_lost")
	end()
	equal(t, "the length of the next download", len(f.billing.call(200, "GET "+m.BodyURL, "").text), 2<<20)
}

// brokenWriter stands for a connection that fails when the answer is flushed.
type brokenWriter struct{ *httptest.ResponseRecorder }

func (brokenWriter) FlushError() error { return io.ErrClosedPipe }

// Messages that did not reach the caller are available again at once, and have not used an attempt.
func testLostAnswer(t *testing.T, f fixture) {
	f.billing.create("lost", "")
	f.shop.send("lost", "hello")
	r, w := httptest.NewRequest("POST", "/v1/mailboxes/lost/receive?lease=1h&wait=1m", nil), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+f.billing.Token)
	if f.billing.Handler().ServeHTTP(brokenWriter{w}, r); !strings.Contains(w.Body.String(), "handle") {
		t.Fatalf("the receive has got no message: %s", w.Body)
	}
	equal(t, "the attempt", f.billing.receive("lost", 1)[0].Attempt, 1)
}

func testUntrustedSender(t *testing.T, f fixture) {
	f.billing.create("untrusted", "")
	context, err := client.LoadContext(f.cluster.ContextOf("billing"))
	if err != nil {
		t.Fatal(err)
	}
	pins, err := client.OpenPins(filepath.Join(context.IdentityDir(""), "pins.toml"))
	if err != nil {
		t.Fatal(err)
	}
	other, err := envelope.NewIdentity("impostor")
	if err != nil {
		t.Fatal(err)
	}
	if _, err = pins.Add("impostor", other.PublicKey(), ""); cmp.Or(err, pins.Sync()) != nil {
		t.Fatal("cannot pin the key", err)
	}
	f.billing.Restart()
	mustSend(t, f.cluster.Client("impostor"), "untrusted", secret)
	says(t, f.billing.call(409, "POST /v1/mailboxes/untrusted/receive", ""), "key_changed", "sealmq trust")
	says(t, f.billing.call(409, "GET /v1/mailboxes/untrusted/messages/1/body", ""), "key_changed")
	page := f.billing.call(200, "GET /v1/mailboxes/untrusted/messages", "")
	if len(page.Items) != 1 || page.Items[0].Body != nil || !strings.Contains(page.text, "key_changed") {
		t.Errorf("the message must stay in the mailbox, unopened: %s", page.text)
	}
}

func testRequeuedAfterTTL(t *testing.T, f fixture) {
	s := f.billing
	s.create("requeued", "")
	f.shop.send("requeued", "late", "Sealmq-TTL", "10m")
	s.settle(200, "nack", `,"final":true`, s.receive("requeued", 1)...)
	f.cluster.Advance(2 * time.Hour)
	if _, err := f.cluster.Client("billing").Requeue(t.Context(), "requeued", 1); err != nil {
		t.Fatal(err)
	}
	says(t, s.call(409, "POST /v1/mailboxes/requeued/receive", ""), "expired", "expired=true")
	f.cluster.Advance(2 * time.Minute)
	got := s.call(200, "POST /v1/mailboxes/requeued/receive?expired=true&wait=1m&lease=1h", "").Items
	equal(t, "the messages", bodies(got), "[late]")
	s.settle(200, "ack", "", got...)
}

func testAfterGap(t *testing.T, f fixture) {
	s := f.billing
	s.create("gap", `"order":"strict","max-messages":"2","overflow":"drop-oldest"`)
	for _, body := range []string{"create", "pay", "ship"} {
		f.shop.send("gap", body)
	}
	for _, want := range []bool{true, false} {
		got := s.call(200, "POST /v1/mailboxes/gap/receive?wait=1m&lease=1h", "")
		equal(t, "the mark", strings.Contains(got.text, `"after_gap":true`), want)
		s.settle(200, "ack", "", got.Items...)
	}
}

func TestClusterDown(t *testing.T) {
	t.Parallel()
	cluster := clienttest.Start(t)
	cluster.ContextOf("shop")
	cluster.Kill()
	s := start(t, cluster, "shop", timeout(50*time.Millisecond))
	s.call(200, "GET /livez", "")
	if p := s.call(503, "GET /readyz", ""); strings.Contains(p.text, "127.0.0.1") {
		t.Errorf("a probe, which needs no token, names a node: %s", p.text)
	}
	for _, request := range []string{
		"POST /v1/mailboxes/a/messages", "POST /v1/mailboxes/a/receive", "PUT /v1/mailboxes/a",
	} {
		p := s.call(503, request, "")
		equal(t, request, list(p.Outcome, p.Retryable, p.header["Retry-After"]), "[definite true [1]]")
	}
	cluster.Revive()
	harness.Eventually(t, "the sidecar is ready", func() bool {
		answer, _ := s.Do("GET", "/readyz", nil)
		return answer.StatusCode == http.StatusOK
	})
	if metrics := s.call(200, "GET /metrics", "").text; !strings.Contains(metrics, `route="send",status="503"} 1`) {
		t.Errorf("the metrics do not count the send:\n%s", metrics)
	}
}
