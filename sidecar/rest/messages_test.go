package rest_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/test/harness"
)

func TestMessages(t *testing.T) {
	run(t, map[string]func(*testing.T, fixture){
		"bodies": testBodies, "options": testOptions, "from Go": testFromGo, "time": testDelayAndTTL,
		"order": testOrder, "batch": testBatch, "long poll": testLongPoll, "nack": testNack, "extend": testExtend,
		"reply": testReply, "large": testLarge, "peek": testPeek, "mailboxes": testMailboxes,
		"signed": testSigned, "keys-last": testKeysLast,
	})
}

func randomText(n int) string {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(b)
	return string(b)
}

// A body stays the same bytes, even if its content type says JSON. The sizes cross the buffer of the base64 encoder.
func testBodies(t *testing.T, f fixture) {
	f.billing.create("bodies", "")
	sent := []string{
		`{"n": 12345678901234567890.10, "n": 1}`, `{"broken`, "", "\x00\xff\r\n", randomText(24_001),
		randomText(24_575), randomText(100_000), randomText(envelope.MaxBodyBytes),
	}
	for _, body := range sent {
		equal(t, "body_bytes", f.shop.send("bodies", body, asJSON...).BodyBytes, len(body))
	}
	got := f.billing.receive("bodies", len(sent))
	for i, m := range got {
		if string(m.Body) != sent[i] || m.Body == nil || m.BodyBytes != len(sent[i]) || m.BodyURL != "" {
			t.Errorf("message %d has changed: %.60q", i, m.Body)
		}
		if f.billing.call(200, "GET /v1/messages/"+m.Handle+"/body", "").text != sent[i] {
			t.Errorf("the download of message %d differs", i)
		}
	}
	equal(t, "sender", list(got[0].Sender, got[0].Attempt, got[0].Mailbox), list("shop", 1, "bodies"))
	equal(t, "acks", len(f.billing.settle(200, "ack", "", got...).Items), len(sent))
	equal(t, "reason", f.billing.call(200, "POST /v1/mailboxes/bodies/receive", "").Empty, "nothing")
}

func testOptions(t *testing.T, f fixture) {
	if _, err := f.native.CreateMailbox(t.Context(), "options"); err != nil {
		t.Fatal(err)
	}
	header := []string{
		"Content-Type", "text/csv; charset=utf-8", "Idempotency-Key", "order-17", "Sealmq-Priority", "high",
		"Sealmq-Reply-To", "shop.replies", "Sealmq-Correlation", "00ff", "Sealmq-Header", "Tenant=a=b+c",
		"sealmq-header", "tenant=x%2Cy%25, city=Z%C3%BCrich,raw=é, empty=",
	}
	first := f.shop.send("options", "a,b", header...)
	again := f.shop.send("options", "a,b", header...)
	equal(t, "the repeated send", list(first.Duplicate, again.Duplicate, again.ID), list(false, true, first.ID))
	says(t, f.shop.call(409, "POST /v1/mailboxes/options/messages", "other", header...), "id_conflict", "was stored")

	m := mustReceive(t, f.native, "options")
	equal(t, "the options", list(m.ID, m.ContentType, m.Priority, m.ReplyTo, m.Correlation, m.Headers),
		list(first.ID, "text/csv; charset=utf-8", client.PriorityHigh, "shop.replies", []byte{0, 255},
			map[string]string{"Tenant": "a=b+c", "tenant": "x,y%", "city": "Zürich", "raw": "é", "empty": ""}))
}

// A Go sender may put any text into a header. It must stay inside the JSON.
func testFromGo(t *testing.T, f fixture) {
	f.billing.create("go.a", "")
	const hostile = "a\r\nSet-Cookie: b\"},{\\"
	sent := mustSend(t, f.native, "go.a", "<p>", client.Header("X", hostile), client.ContentType("text/html"),
		client.WithPriority(client.PriorityLow), client.ReplyTo("native"), client.Correlation([]byte{1}))
	m := f.billing.receive("go.%3E", 1)[0]
	equal(t, "the message", list(m.Mailbox, m.ID, m.Headers["X"], m.ContentType, m.Priority, m.ReplyTo, m.Correlation),
		list("go.a", sent.ID, hostile, "text/html", "low", "native", "01"))
	h := f.billing.call(200, "GET /v1/messages/"+m.Handle+"/body", "").header
	equal(t, "the headers of the download", list(h["Content-Type"], h["X-Content-Type-Options"], h["Cache-Control"]),
		"[[application/octet-stream] [nosniff] [no-store]]")
}

func testDelayAndTTL(t *testing.T, f fixture) {
	f.billing.create("timed", "")
	due := f.shop.send("timed", "later", "Sealmq-Delay", "10m").DueAt
	if in := due.Sub(f.cluster.Now()); in < 8*time.Minute || in > 11*time.Minute {
		t.Errorf("the message is due in %v", in)
	}
	f.shop.send("timed", "short-lived", "Sealmq-TTL", "5m", "Sealmq-Delay", "3m")
	f.billing.receive("timed", 0)
	f.cluster.Advance(11 * time.Minute)
	equal(t, "after 11 minutes", bodies(f.billing.receive("timed", 1)), "[later]")
	p := f.shop.call(400, "POST /v1/mailboxes/timed/messages", "", "Sealmq-TTL", "1h", "Sealmq-Delay", "1d")
	says(t, p, "bad_request", "before it is due")
}

func testOrder(t *testing.T, f fixture) {
	f.billing.create("ordered", "")
	for _, body := range []string{"a1", "a2", "a3", "b1"} {
		f.shop.send("ordered", body, "Sealmq-Order-Key", body[:1])
	}
	f.shop.send("ordered", "urgent", "Sealmq-Priority", "urgent")
	first := f.billing.receive("ordered", 3)
	equal(t, "the first delivery", bodies(first), "[urgent a1 b1]")
	f.billing.settle(200, "ack", "", first...)
	rest := f.billing.call(200, "POST /v1/mailboxes/ordered/receive?max=9&per_key=9&wait=1m&lease=1h", "").Items
	equal(t, "the second delivery", bodies(rest), "[a2 a3]")
	says(t, f.billing.settle(409, "ack", "", rest[1]), "predecessor_failed")
	f.billing.settle(200, "ack", "", rest...)
}

func testBatch(t *testing.T, f fixture) {
	f.billing.create("batch", "")
	const path = "POST /v1/mailboxes/batch/batch"
	binary := randomText(1024)
	d := f.shop.call(200, path, `{"messages":[
		{"body":"`+base64.StdEncoding.EncodeToString([]byte(binary))+`","idempotency_key":"k","content_type":"a/b",
			"headers":{"Name":"x,y%"},"priority":"high","reply_to":"shop","correlation":"0a","ttl":"1d"},
		{"text":"é\n","order_key":"o"}, {"body":""}, {"text":"later","delay":"1d"}]}`, asJSON...)
	got := f.billing.receive("batch", 3)
	equal(t, "the bodies", bodies(got), []string{binary, "é\n", ""})
	m := got[0]
	equal(t, "the options", list(m.ID, m.Seq, m.ContentType, m.Headers, m.Priority, m.ReplyTo, m.Correlation),
		list(d.Items[0].ID, d.Items[0].Seq, "a/b", "map[Name:x,y%]", "high", "shop", "0a"))
	equal(t, "due_at is absent", list(d.Items[2].DueAt.IsZero(), d.Items[3].DueAt.IsZero()), list(true, false))

	d = f.shop.call(207, path, `{"messages":[{"text":"other","idempotency_key":"k"},{"text":"new"}]}`, asJSON...)
	equal(t, "a partial failure", list(d.Failed, d.Items[0].OK, d.Items[0].Error.Status, d.Items[1].OK),
		list(1, false, 409, true))
	equal(t, "its other message", bodies(f.billing.receive("batch", 1)), "[new]")
	says(t, f.shop.call(404, "POST /v1/mailboxes/absent/batch", `{"messages":[{"text":""},{"text":""}]}`, asJSON...),
		"not_found")
}

func testLongPoll(t *testing.T, f fixture) {
	f.billing.create("poll", "")
	waiting := func(n int) func() bool {
		gauge := fmt.Sprintf("\nsealmq_sidecar_receives %d\n", n)
		return func() bool { return strings.Contains(f.billing.call(200, "GET /metrics", "").text, gauge) }
	}
	poll := func(ctx context.Context, body io.Reader) <-chan string {
		got := make(chan string, 1)
		r, _ := http.NewRequestWithContext(ctx, "POST", f.billing.URL+"/v1/mailboxes/poll/receive?wait=1m", body)
		r.Header.Set("Authorization", "Bearer "+f.billing.Token)
		if body != nil {
			r.TransferEncoding = []string{"chunked"}
		}
		go func() {
			defer close(got)
			if answer, err := f.billing.HTTP.Do(r); err == nil {
				content, _ := io.ReadAll(answer.Body)
				got <- string(content)
			}
		}()
		harness.Eventually(t, "the receive waits", waiting(1))
		return got
	}
	// A caller that has gone must get no message, even if it has sent an empty body in chunks.
	ctx, cancel := context.WithCancel(t.Context())
	gone := poll(ctx, io.MultiReader())
	cancel()
	<-gone
	harness.Eventually(t, "the receive has ended", waiting(0))

	got := poll(t.Context(), nil)
	f.shop.send("poll", "abc")
	if answer := <-got; !strings.Contains(answer, `"body":"YWJj"`) || !strings.Contains(answer, `"attempt":1,`) {
		t.Errorf("the long poll got %s", answer)
	}
	equal(t, "reason", f.billing.call(200, "POST /v1/mailboxes/poll/receive?wait=1ms", "").Empty, "leased")
}

func testRejectWaits(t *testing.T, f fixture) {
	s := f.billing
	s.create("reject", `"backoff":"1h","backoff-max":"1h"`)
	f.shop.send("reject", "one")
	s.settle(200, "nack", `,"fail":true,"delay":"0s"`, s.receive("reject", 1)...)
	for _, options := range []string{`,"fail":true`, `,"fail":true,"reason":"why"`} {
		s.settle(200, "nack", options, s.receive("reject", 1)...)
		f.cluster.Advance(30 * time.Minute)
		s.receive("reject", 0)
		f.cluster.Advance(31 * time.Minute)
	}
	m := s.receive("reject", 1)[0]
	equal(t, "the failures", list(m.Failures), "[3]")
	s.settle(200, "ack", "", m)
}

func testNack(t *testing.T, f fixture) {
	s := f.billing
	s.create("nack", `"failures":"2"`)
	f.shop.send("nack", "one")
	m := s.receive("nack", 1)[0]
	for _, step := range []struct{ options, want string }{
		{`,"release":true`, "[1 0 false]"}, {"", "[2 0 false]"}, {`,"delay":"1h"`, "[3 0 false]"},
		{`,"fail":true,"delay":"1h"`, "[4 1 true]"},
	} {
		if s.settle(200, "nack", step.options, m); strings.Contains(step.options, "delay") {
			s.receive("nack", 0)
			f.cluster.Advance(61 * time.Minute)
		}
		m = s.receive("nack", 1)[0]
		equal(t, "the counts after "+step.options, list(m.Attempt, m.Failures, m.LastTry), step.want)
	}
	s.settle(200, "nack", `,"fail":true,"reason":"no such order"`, m)
	testRejectWaits(t, f)
	f.shop.send("nack", "two")
	s.settle(200, "nack", `,"final":true`, s.receive("nack", 1)...)
	dead := s.call(200, "GET /v1/mailboxes/nack/messages?state=dead", "").Items
	if equal(t, "the dead letters", bodies(dead), "[one two]"); len(dead) > 0 {
		equal(t, "the last error", dead[0].LastError.Text, "no such order")
	}
}

func testExtend(t *testing.T, f fixture) {
	s := f.billing
	s.create("extend", "")
	f.shop.send("extend", "kept")
	f.shop.send("extend", "lost")
	got := s.receive("extend", 2)
	if left := got[0].LeaseEndsAt.Sub(f.cluster.Now()); left < 55*time.Minute || left > time.Hour {
		t.Errorf("a lease of an hour ends in %v", left)
	}
	s.settle(200, "extend", `,"lease":"3h"`, got[0])
	f.cluster.Advance(2 * time.Hour)
	again := s.receive("extend", 1)
	equal(t, "the redelivery", bodies(again), "[lost]")
	d := s.settle(207, "ack", "", got...)
	equal(t, "the results", list(d.Failed, d.Items[0].OK, d.Items[1].Code, d.Items[1].Handle),
		list(1, true, "lease_lost", got[1].Handle))
	s.Restart() // A handle needs no state in the sidecar.
	s.settle(200, "ack", "", again...)
}

func testReply(t *testing.T, f fixture) {
	f.billing.create("prices", "")
	if _, err := f.native.CreateMailbox(t.Context(), "native.replies"); err != nil {
		t.Fatal(err)
	}
	answered := make(chan string)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		m, err := f.native.Request(ctx, "prices", []byte("tea"), client.ReplyTo("native.replies"))
		if err != nil {
			m = &client.Message{Body: []byte(err.Error())}
		}
		answered <- fmt.Sprintf("%s %s %v", m.Body, m.ContentType, m.Headers)
	}()
	path := "POST /v1/messages/" + f.billing.receive("prices", 1)[0].Handle + "/reply"
	says(t, f.billing.call(413, path, randomText(envelope.MaxBodyBytes+1)), "too_large", "A reply is limited")
	d := f.billing.call(200, path, "3", "Content-Type", "text/plain", "Sealmq-Header", "unit=EUR")
	equal(t, "the reply", list(d.Mailbox, <-answered), list("native.replies", "3 text/plain map[unit:EUR]"))

	f.shop.create("shop.replies", "")
	asked := f.shop.send("prices", "milk", "Sealmq-Reply-To", "shop.replies")
	f.shop.send("prices", "no reply, please")
	got := f.billing.receive("prices", 2)
	f.billing.call(200, "POST /v1/messages/"+got[0].Handle+"/reply", "2")
	equal(t, "the correlation", f.shop.receive("shop.replies", 1)[0].Correlation, asked.ID)
	says(t, f.billing.call(400, "POST /v1/messages/"+got[1].Handle+"/reply", ""), "bad_request", "no reply-to")
}

func testLarge(t *testing.T, f fixture) {
	s, body := f.billing, randomText(2<<20+5)
	s.create("large", "")
	says(t, f.shop.call(413, "POST /v1/mailboxes/large/messages", body), "too_large", "opens=large")
	s.call(200, "PUT /v1/mailboxes/large", `{"settings":{"opens":"large"}}`, asJSON...)

	// A reader of unknown length makes the request chunked.
	answer, content := f.shop.Do("POST", "/v1/mailboxes/large/messages", io.MultiReader(strings.NewReader(body)),
		"Sealmq-Header", "name=scan")
	sent := decode(t, 200, "the upload", answer, content)
	equal(t, "the upload", list(sent.BodyBytes, sent.Pieces > 1), list(len(body), true))
	f.shop.send("large", "small")
	if s.call(200, "GET /v1/mailboxes/large/messages/"+sent.Seq+"/body", "").text != body {
		t.Error("the peeked body differs")
	}
	got := s.receive("large", 2)
	m := got[0]
	equal(t, "the message", list(m.Body == nil, m.BodyBytes, m.Headers, string(got[1].Body)),
		list(true, len(body), "map[name:scan]", "small"))
	if s.call(200, "GET "+m.BodyURL, "").text != body {
		t.Error("the downloaded body differs")
	}
	s.settle(200, "ack", "", got...)
	says(t, s.call(409, "GET "+m.BodyURL, ""), "lease_lost")
	says(t, s.call(404, "GET /v1/mailboxes/large/messages/"+sent.Seq+"/body", ""), "not_found")

	if _, err := f.native.CreateMailbox(t.Context(), "large.go",
		client.With(client.OpensSetting(client.OpensLarge))); err != nil {
		t.Fatal(err)
	}
	f.shop.send("large.go", body)
	r := mustReceive(t, f.native, "large.go").Open(t.Context())
	defer r.Close()
	if read, err := io.ReadAll(r); err != nil || !bytes.Equal(read, []byte(body)) {
		t.Errorf("the Go client has read %d bytes, %v", len(read), err)
	}
}

func testPeek(t *testing.T, f fixture) {
	s := f.billing
	s.create("peek", "")
	f.shop.send("peek", "a")
	f.shop.send("peek", "b", "Sealmq-Delay", "1d")
	f.shop.send("peek", randomText(envelope.MaxBodyBytes))
	f.shop.send("peek", "d")
	page := func(query string) document { return s.call(200, "GET /v1/mailboxes/peek/messages?"+query, "") }
	first := page("max=2")
	second := page("after=" + first.Next)
	third := page("after=" + second.Next)
	equal(t, "the pages", list(bodies(first.Items), len(second.Items), bodies(third.Items), third.Next),
		"[[a b] 1 [d] 0]")
	equal(t, "by state", bodies(page("state=delayed,dead").Items), "[b]")
	metadata := page("metadata=true").Items
	equal(t, "metadata", list(len(metadata), metadata[0].State, metadata[0].Sender), list(4, "ready", ""))
	equal(t, "the attempt after peeking", s.receive("peek", 3)[0].Attempt, 1)

	f.cluster.Grant("shop", "stat", "peek")
	if other := f.shop.call(200, "GET /v1/mailboxes/peek/messages?max=1", "").Items[0]; other.Body != nil {
		t.Errorf("another service has read %q", other.Body)
	}
	f.shop.call(403, "GET /v1/mailboxes/peek/messages/1/body", "")
}

func testMailboxes(t *testing.T, f fixture) {
	s := f.billing
	s.call(201, "PUT /v1/mailboxes/box", "")
	s.call(200, "PUT /v1/mailboxes/box", `{"settings":{"ttl":"2d","failures":"5"}}`, asJSON...)
	d := s.call(200, "PUT /v1/mailboxes/box", `{"settings":{"lease":"1m"}}`, asJSON...)
	equal(t, "the settings", list(d.Settings["life"], d.Settings["failures"], d.Settings["lease"]), "[2d 5 1m]")
	f.shop.send("box", "")
	equal(t, "the mailbox", list(s.show("box").Ready, s.show("box").Settings), list(1, d.Settings))

	var all []string
	for name, value := range d.Settings {
		all = append(all, fmt.Sprintf("%q:%q", name, value))
	}
	s.create("box.copy", strings.Join(all, ","))
	equal(t, "a copy of the settings", s.show("box.copy").Settings, d.Settings)

	says(t, f.shop.call(409, "PUT /v1/mailboxes/box", ""), "exists")
	s.call(201, "PUT /v1/mailboxes/box.signed", `{"signed":true}`, asJSON...)
	s.call(200, "PUT /v1/mailboxes/box.signed", `{"signed":true}`, asJSON...)
	s.call(409, "PUT /v1/mailboxes/box", `{"signed":true}`, asJSON...)
}

func testKeysLast(t *testing.T, f fixture) {
	s := f.billing
	set := func(status int, mailbox, settings string) document {
		return s.call(status, "PUT /v1/mailboxes/"+mailbox, `{"settings":{`+settings+`}}`, asJSON...)
	}
	const lasting = `"ttl":"200d","keys-last":"ttl"`
	equal(t, "a new mailbox", set(201, "lasting", lasting).Settings["keys-last"], "ttl")
	equal(t, "the same request again", set(200, "lasting", lasting).Settings["keys-last"], "ttl")
	equal(t, "after another change", set(200, "lasting", `"ttl":"300d"`).Settings["keys-last"], "ttl")
	equal(t, "turned off", set(200, "lasting", `"keys-last":"30d"`).Settings["keys-last"] == "ttl", false)
	s.create("lasting.later", "")
	equal(t, "the default", set(200, "lasting", `"keys-last":"default"`).Settings["keys-last"], "1y")
	for _, status := range []int{201, 200} {
		local := set(status, "lasting.local", `"keys":"local","keys-last":"default"`)
		equal(t, "the default with local keys", local.Settings["keys-last"], "30d")
	}
	says(t, set(400, "lasting.later", `"keys-last":"ttl"`), "bad_request", "TTL above 30 days")
	equal(t, "an existing mailbox", set(200, "lasting.later", lasting).Settings["keys-last"], "ttl")
}

func testSigned(t *testing.T, f fixture) {
	f.billing.create("names", "")
	f.shop.send("names", "signed")
	for _, request := range []string{
		"GET /v1/mailboxes/names/messages", "POST /v1/mailboxes/names/receive?max=2&wait=1m",
	} {
		d := f.billing.call(200, request, "")
		equal(t, request, list(bodies(d.Items), d.Items[0].Signed), "[[signed] true]")
	}
}
