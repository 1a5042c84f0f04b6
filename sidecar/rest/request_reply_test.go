package rest_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/test/harness"
)

func TestRequestReply(t *testing.T) {
	run(t, map[string]func(*testing.T, fixture){
		"callers": testCallers, "errors": testRequestErrors, "late replies": testLateReplies,
		"full subscriber": testFullSubscriber,
	})
}

func testCallers(t *testing.T, f fixture) {
	f.billing.create("echo", "")
	f.shop.create("shop.echoes", "")
	var calls sync.WaitGroup
	defer calls.Wait()
	sent := []string{"", "tea", randomText(100_000)}
	for _, body := range sent {
		calls.Go(func() {
			d := f.shop.call(200, "POST /v1/mailboxes/echo/request?timeout=2m", body,
				"Sealmq-Reply-To", "shop.echoes", "Sealmq-Header", "unit=EUR", "Sealmq-Owner", "billing")
			equal(t, "the reply", list(d.Mailbox, d.Sender, d.Headers["unit"], d.Body != nil, string(d.Body) == body),
				list("shop.echoes", "billing", "EUR", true, true))
		})
	}
	for _, m := range f.billing.receive("echo", len(sent)) {
		f.billing.call(200, "POST /v1/messages/"+m.Handle+"/reply", string(m.Body),
			"Sealmq-Header", "unit="+m.Headers["unit"])
	}
	calls.Wait()
	left := f.shop.show("shop.echoes")
	equal(t, "the replies that are left", left.Ready+left.Leased+left.Delayed, 0)
}

func testRequestErrors(t *testing.T, f fixture) {
	f.billing.create("silent", "")
	f.shop.create("shop.silence", "")
	const path, replyTo = "POST /v1/mailboxes/silent/request", "Sealmq-Reply-To"
	says(t, f.shop.call(400, path, "x"), "bad_request", replyTo)
	says(t, f.shop.call(400, path, "x", replyTo, "silent"), "bad_request")
	says(t, f.shop.call(400, path+"?timeout=0s", "x", replyTo, "shop.silence"), "bad_request", "timeout")
	for _, header := range []string{"Idempotency-Key", "Sealmq-Correlation"} {
		says(t, f.shop.call(400, path, "x", replyTo, "shop.silence", header, "7f"), "bad_request")
	}
	says(t, f.shop.call(404, path, "x", replyTo, "shop.missing"), "not_found", "reply mailbox")
	says(t, f.shop.call(409, path, "x", replyTo, "shop.silence", "Sealmq-Owner", "native"), "key_changed")
	says(t, f.shop.call(413, path, randomText(envelope.MaxBodyBytes+1), replyTo, "shop.silence"), "too_large")
	equal(t, "the stored requests", f.billing.show("silent").Ready, 0)

	var p document
	harness.Eventually(t, "a request is stored within its timeout", func() bool {
		answer, content := f.shop.Do("POST", "/v1/mailboxes/silent/request?timeout=1s", strings.NewReader("x"),
			replyTo, "shop.silence")
		p = decode(t, answer.StatusCode, path, answer, content)
		return p.Status != 503
	})
	equal(t, "without a reply", list(p.Status, p.Code, p.Outcome, p.Retryable), list(504, "timeout", "unknown", false))
}

// A reply expires soon after its caller's wait, whether it is sent by the handle or with the correlation ID.
func testLateReplies(t *testing.T, f fixture) {
	f.billing.create("slow", "")
	if _, err := f.native.CreateMailbox(t.Context(), "native.late"); err != nil {
		t.Fatal(err)
	}
	caller := f.cluster.Client("native")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var call sync.WaitGroup
	call.Go(func() { _, _ = caller.Request(ctx, "slow", nil, client.ReplyTo("native.late")) })
	m := f.billing.receive("slow", 1)[0]
	caller.Close() // Otherwise its last receive would remove the replies.
	call.Wait()
	f.billing.call(200, "POST /v1/messages/"+m.Handle+"/reply", "by handle")
	f.billing.send("native.late", "by correlation", "Sealmq-Correlation", m.Correlation)
	var expireSoon []bool
	for stored, err := range f.native.Peek(t.Context(), client.PeekFilter{Mailbox: "native.late"}) {
		if err != nil {
			t.Fatal(err)
		}
		expireSoon = append(expireSoon, time.Until(time.Time(api.StoredItemOf(stored).ExpiresAt)) < 10*time.Minute)
	}
	equal(t, "the replies expire soon", expireSoon, []bool{true, true})
}

func testFullSubscriber(t *testing.T, f fixture) {
	f.shop.create("crowded.audit", "")
	f.shop.call(200, "PUT /v1/mailboxes/crowded.audit", `{"settings":{"max-messages":"1"}}`, asJSON...)
	f.shop.call(200, "POST /v1/topics/crowded.*/messages", "first")
	says(t, f.shop.call(429, "POST /v1/topics/crowded.*/messages", "second"), "full", "crowded.audit")
}
