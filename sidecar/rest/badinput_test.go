package rest_test

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/sidecar/sidecartest"
	"github.com/sealmq/sealmq/wire"
)

func TestBadInput(t *testing.T) {
	run(t, map[string]func(*testing.T, fixture){
		"tokens": testTokens, "invalid": testInvalid, "oversized": testOversized, "truncated": testTruncated,
		"slow": testSlow, "line breaks": testLineBreaks, "handles": testHandles,
	})
}

// guard leases a message in a new mailbox. At the end of the test, the mailbox must contain only this message, and its
// lease must still be valid.
func guard(t *testing.T, f fixture, mailbox string) document {
	f.billing.create(mailbox, `"opens":"large"`)
	f.shop.send(mailbox, "precious")
	m := f.billing.receive(mailbox, 1)[0]
	t.Cleanup(func() {
		box := f.billing.show(mailbox)
		equal(t, "ready, leased, delayed and dead", list(box.Ready, box.Leased, box.Delayed, box.Dead), "[0 1 0 0]")
		f.billing.settle(200, "ack", "", m)
	})
	return m
}

// Every route of the OpenAPI file needs the token, except for the probes.
func testTokens(t *testing.T, f fixture) {
	s, m := f.billing, guard(t, f, "tokens")
	fill := strings.NewReplacer("{name}", "tokens", "{pattern}", "tokens", "{handle}", m.Handle, "{seq}", "1")
	requests := append(operations(t, s), "GET /", "GET /livez/../metrics", "GET /livez/", "POST /livez")
	for _, request := range requests {
		if request == "GET /livez" || request == "GET /readyz" {
			s.call(200, request, "", "Authorization", "")
			continue
		}
		for _, wrong := range []string{"", "Bearer " + f.shop.Token} {
			p := s.call(401, fill.Replace(request), `{"handles":["`+m.Handle+`"]}`, "Authorization", wrong)
			says(t, p, "bad_token", "--token-file")
			equal(t, "the challenge", p.header["Www-Authenticate"], "[Bearer]")
		}
	}
	for _, wrong := range []string{
		"Bearer", s.Token, "Basic " + s.Token, "Bearer " + s.Token[1:], "Bearer " + s.Token + "0",
	} {
		s.call(401, "GET /metrics", "", "Authorization", wrong)
	}
	s.call(401, "GET /metrics?access_token="+s.Token, "", "Authorization", "")
	s.call(401, "GET /metrics", "", "Authorization", "Bearer "+s.Token, "Authorization", "Bearer other")
	s.call(200, "GET /metrics", "", "Authorization", "bearer "+s.Token)
	says(t, s.call(403, "POST /v1/mailboxes/tokens/messages", "", "Origin", "null"), "origin_refused")
}

// secret stands for a value that no error, log line or metric may repeat.
const secret = "s3cr3t"

func testInvalid(t *testing.T, f fixture) {
	s, m := f.billing, guard(t, f, "patients")
	const box = "/v1/mailboxes/patients"
	const send, batch, receive = "POST " + box + "/messages", "POST " + box + "/batch", "POST " + box + "/receive"
	handles := `{"handles":["` + m.Handle + `"]`
	// The valid first message of a batch must not be stored either.
	second := func(message string) string { return `{"messages":[{"text":"valid"},` + message + `]}` }
	for _, c := range []struct {
		request, body, header string
		status                int
		says                  string
	}{
		{"GET /v1/mailbox/patients", "", "", 404, "GET /v1/mailboxes/{name}"},
		{"GET " + box + "/receive", "", "", 405, "-X POST"},
		{"PATCH " + box, "", "", 405, "PUT or GET or DELETE"},
		{"POST /v1/mailboxes/Patients/messages", "", "", 400, "a-z, 0-9"},
		{"POST /v1/mailboxes/patients.*/messages", "", "", 400, "not the name of a mailbox"},
		{"POST /v1/mailboxes//receive", "", "", 400, "name is empty"},
		{"GET " + box + "/messages/0/body", "", "", 400, "integer from 1"},

		{send + "?delay=5s", "", "", 400, "Sealmq-Delay"},
		{send, "", "Sealmq-Dealy: 5s", 400, `unknown header "Sealmq-Dealy"`},
		{send, "", "Sealmq_Delay: 5s", 400, "unknown header"},
		{send, "", "Sealmq-Delay: 5", 400, "such as 90s"},
		{send, "", "Sealmq-Delay: -5s", 400, "from 0s to 400d"},
		{send, "", "Sealmq-TTL: 59s", 400, "from 1m to 400d"},
		{send, "", "Sealmq-Priority: " + secret, 400, "one of low, normal, high, urgent"},
		{send, "", "Sealmq-Priority: high\nSealmq-Priority: low", 400, "given twice"},
		{send, "", "Sealmq-Priority: high\nSealmq-Order-Key: " + secret, 400, "both an ordering key and a priority"},
		{send, "", "Sealmq-Correlation: " + secret, 400, "hexadecimal"},
		{send, "", "Sealmq-Reply-To: " + secret + "!", 400, "not the name of a mailbox"},
		{send, "", "Idempotency-Key: ", 400, "is empty"},
		{send, "", "Idempotency-Key: " + strings.Repeat(secret, 50), 400, "more than 255 bytes"},
		{send, "", "Content-Type: é" + secret, 400, "ASCII"},
		{send, "x", "Content-Encoding: gzip", 415, "Content-Encoding"},
		{send, "", "Sealmq-Header: a=1," + secret, 400, "%2C"},
		{send, "", "Sealmq-Header: a=%" + secret, 400, "%25"},
		{send, "", "Sealmq-Header: a=1\nSealmq-Header: a=2", 400, "repeats"},
		{send, "", "Sealmq-Header: " + secret + " a=1", 400, "printable ASCII"},
		{send, "", "Sealmq-Header: a=%ff", 400, "UTF-8"},
		{send, "", "Sealmq-Header: a=" + strings.Repeat(secret, 200), 400, "maximum is 1024"},

		{topic("patients.%3E.a"), "", "", 400, "not a mailbox name or a pattern"},
		{topic("*"), "", "Sealmq-Owner: " + secret + ".*", 400, "not the name of a service"},
		{topic("*"), "", "Sealmq-Owner: billing,", 400, "is empty"},
		{topic("*") + "?owner=billing", "", "", 400, "Sealmq-Owner"},
		{topic("*"), "", "Sealmq-Priority: high\nSealmq-Order-Key: k", 400, "both an ordering key and a priority"},
		{send, "", "Sealmq-Owner: billing,shop", 400, "not the name of a service"},

		{receive + "?wait=20", "", "", 400, "such as 20s"},
		{receive + "?wait=61s", "", "", 400, "from 0s to 1m"},
		{receive + "?max=101", "", "", 400, "from 1 to 100"},
		{receive + "?lease=13h", "", "", 400, "from 1s to 12h"},
		{receive + "?max=1;wait=1s", "", "", 400, "malformed"},
		{receive, `{"max":10}`, "", 400, "query parameters wait, max"},
		{"GET " + box + "/messages?state=gone", "", "", 400, "one of ready"},

		{"POST /v1/ack", handles + "}", "Content-Type: application/x-www-form-urlencoded", 415, "--json"},
		{"POST /v1/ack", "", "", 400, "no body"},
		{"POST /v1/ack", handles, "", 400, "not valid JSON"},
		{"POST /v1/ack", handles + "}{}", "", 400, "the end of the document"},
		{"POST /v1/ack", `{}`, "", 400, "handles is missing"},
		{"POST /v1/ack", `{"handles":[]}`, "", 400, "handles is empty"},
		{"POST /v1/ack", handles + `,"delay":"1s"}`, "", 400, `unknown field "delay"`},
		{"POST /v1/ack", handles + `,"handles":["x"]}`, "", 400, "given twice"},
		{"POST /v1/ack", `{"handles":` + strings.Repeat("[", 200_000), "", 400, "handles[0] must be a string"},
		{"POST /v1/ack", strings.Repeat(`{"handles":`, 20_000), "", 400, "handles must be an array"},
		{"POST /v1/ack", `{"handles":["x"` + strings.Repeat(`,"x"`, 1000) + `]}`, "", 400, "more than 1000 items"},
		{"POST /v1/nack", handles + `,"release":true,"fail":true}`, "", 400, "cannot be combined"},
		{"POST /v1/nack", handles + `,"final":true,"delay":"1s"}`, "", 400, "cannot be combined"},
		{"POST /v1/nack", handles + `,"delay":13}`, "", 400, "delay must be a string"},
		{"POST /v1/extend", handles + `,"lease":"10ms"}`, "", 400, "from 1s to 12h"},

		{batch, second(`{"text":""}`), "Content-Type: application/json\nIdempotency-Key: " + secret, 400,
			"the field idempotency_key"},
		{batch, second(`{}`), "", 400, "in messages[1], exactly one"},
		{batch, second(`{"text":"","body":""}`), "", 400, "exactly one"},
		{batch, second(`{"body":"` + secret + `!"}`), "", 400, "messages[1].body must be a string in standard base64"},
		{batch, second(`{"text":{"a":"` + secret + `"}}`), "", 400, "encode it as a string"},
		{batch, second(`{"text":"\ud800"}`), "", 400, "Unicode"},
		{batch, second(`{"text":"","Delay":"1s"}`), "", 400, "The fields are: body, text"},
		{batch, second(`{"text":"","headers":{"` + secret + `":1}}`), "", 400, "headers[0] must be a string"},
		{batch, second(`{"text":""}` + strings.Repeat(`,{"text":""}`, 99)), "", 400, "more than 100 items"},

		{"PUT " + box, `{"lease":"1m"}`, "", 400, "The fields are: settings, signed"},
		{"PUT " + box, `{"settings":{"leese":"1m"}}`, "", 400, "lease, failures"},
		{"PUT " + box, `{"settings":{"failures":5}}`, "", 400, "as strings"},
		{"PUT " + box, `{"settings":{"lease":"soon"}}`, "", 400, "not a duration"},
		{"PUT " + box, `{"settings":{"lease":"13h"}}`, "", 400, "lease"},
	} {
		var header []string
		for line := range strings.Lines(cmp.Or(c.header, "Content-Type: application/json")) {
			name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
			header = append(header, name, value)
		}
		p := s.call(c.status, c.request, c.body, header...)
		says(t, p, map[int]string{
			400: "bad_request", 404: "no_route", 405: "method_not_allowed", 415: "unsupported_media_type",
		}[c.status], c.says)
		if strings.Contains(p.text, secret) || p.Outcome != "definite" || p.Retryable {
			t.Errorf("%s %s: %s", c.request, c.header, p.text)
		}
	}
	told := s.Log() + s.call(200, "GET /metrics", "").text
	for _, private := range []string{secret, s.Token, m.Handle, "patients"} {
		if strings.Contains(told, private) {
			t.Errorf("the log or the metrics contain %q", private)
		}
	}
}

// A connection sends requests that the HTTP client of Go would refuse to send.
type connection struct {
	*net.TCPConn
	s       service
	request string
}

// begin sends the head of a request. header has lines that end with \r\n.
func (s service) begin(request, header string) connection {
	s.t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(s.URL, "http://"))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(2 * time.Minute))
	fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n%s\r\n", request, s.Token, header)
	return connection{conn.(*net.TCPConn), s, request}
}

func (c connection) response() *http.Response {
	c.s.t.Helper()
	answer, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		c.s.t.Fatalf("%s: %v", c.request, err)
	}
	return answer
}

func (c connection) problem(status int) document {
	c.s.t.Helper()
	return checked(c.s.t, status, c.request, c.response())
}

// checked does for an answer what the transport does for the others.
func checked(t *testing.T, status int, request string, answer *http.Response) document {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	if err := sidecartest.Spec(t).Check(httptest.NewRequest(method, path, nil), answer); err != nil {
		t.Errorf("%s: %v", request, err)
	}
	content, _ := io.ReadAll(answer.Body)
	return decode(t, status, request, answer, content)
}

const jsonLine = "Content-Type: application/json\r\n"

func testOversized(t *testing.T, f fixture) {
	s, m := f.billing, guard(t, f, "oversized")
	s.call(200, "PUT /v1/mailboxes/oversized", `{"settings":{"max-bytes":"4MiB"}}`, asJSON...)
	// The answer comes although the body never does.
	const terabyte = "Content-Length: 1099511627776\r\n"
	for _, request := range []string{
		"POST /v1/ack", "POST /v1/mailboxes/oversized/batch", "PUT /v1/mailboxes/oversized",
		"POST /v1/messages/" + m.Handle + "/reply",
	} {
		c := s.begin(request, jsonLine+terabyte)
		says(t, c.problem(413), "too_large")
		c.Close()
	}
	c := s.begin("POST /v1/mailboxes/oversized/messages", terabyte)
	io.WriteString(c, randomText(wire.BodyBytes+1))
	says(t, c.problem(413), "too_large", "max-bytes")
	c.Close()

	endless := io.MultiReader(strings.NewReader(`{"handles":["x"]`), spaces{})
	answer, content := s.Do("POST", "/v1/ack", endless, asJSON...)
	says(t, decode(t, 413, "an endless body", answer, content), "too_large")

	// This client reads only after it has written more than the sockets can buffer.
	c = s.begin("POST /v1/mailboxes/oversized/batch", jsonLine+"Content-Length: 12582912\r\n")
	began := time.Now()
	if _, err := io.CopyN(c, spaces{}, 12<<20); err == nil {
		c.problem(413)
	} else if time.Since(began) < time.Second { // The sidecar does not wait longer, which a busy machine may need.
		t.Errorf("the client cannot finish its request: %v", err)
	}

	c = s.begin("POST /v1/mailboxes/oversized/messages", "Sealmq-Header: a="+strings.Repeat("x", 40<<10)+"\r\n")
	equal(t, "the status for huge headers", c.response().StatusCode, 431)
}

type spaces struct{}

func (spaces) Read(p []byte) (int, error) { return copy(p, strings.Repeat(" ", len(p))), nil }

// No part of a body may be taken for the whole, even if that part is valid.
func testTruncated(t *testing.T, f fixture) {
	s, m := f.billing, guard(t, f, "truncated")
	const send, chunked = "POST /v1/mailboxes/truncated/messages", "Transfer-Encoding: chunked\r\n"
	large, ack := randomText(2<<20), `{"handles":["`+m.Handle+`"]}`
	for _, c := range []struct{ request, header, body string }{
		{send, "Content-Length: 10\r\n", "12345"},
		{send, chunked, "5\r\n12345\r\n"},
		{send, chunked, "5\r\n12345\r\nnot a chunk\r\n"},
		{send, chunked, "8000\r\n" + large[:0x8000] + "\r\n"},
		{send, "Content-Length: 3000000\r\n", large},
		{"POST /v1/ack", jsonLine + "Content-Length: 1000\r\n", ack},
		{"POST /v1/ack", jsonLine + chunked, fmt.Sprintf("%x\r\n%s\r\n", len(ack), ack)},
	} {
		conn := s.begin(c.request, c.header)
		io.WriteString(conn, c.body)
		conn.CloseWrite()
		says(t, conn.problem(400), "bad_request", "incomplete", "again")
	}
}

// The tests of package sidecar check that a slow client meets a deadline. This test checks what it is told.
func testSlow(t *testing.T, f fixture) {
	s := f.billing
	guard(t, f, "slow")
	for _, c := range []struct {
		request, start string
		length         int64
	}{
		{"POST /v1/ack", "{", 100},
		{"POST /v1/mailboxes/slow/messages", "a", -1},
		{"POST /v1/mailboxes/slow/messages", randomText(wire.BodyBytes + 100), 2 << 20},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		r := httptest.NewRequest(method, path,
			io.MultiReader(strings.NewReader(c.start), iotest.ErrReader(os.ErrDeadlineExceeded)))
		r.Header.Set("Authorization", "Bearer "+s.Token)
		r.Header.Set("Content-Type", "application/json")
		r.ContentLength = c.length
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		says(t, checked(t, 408, c.request, w.Result()), "request_timeout", "too slowly")
	}
}

func testLineBreaks(t *testing.T, f fixture) {
	s := f.billing
	guard(t, f, "breaks")
	const send, batch = "POST /v1/mailboxes/breaks/messages", "POST /v1/mailboxes/breaks/batch"
	for _, encoded := range []string{"a=1%0D%0Ab: 2", "a=1%0A", "a=%00", "a=%C2%85"} {
		says(t, s.call(400, send, "", "Sealmq-Header", encoded), "bad_request", "line break")
	}
	s.call(400, send, "", "Sealmq-Header", "a%0Ab=1")
	for _, field := range []string{`"headers":{"a":"1\r\nb: 2"}`, `"headers":{"a\n":""}`, `"content_type":"a/b\r\n"`} {
		s.call(400, batch, `{"messages":[{"text":"",`+field+`}]}`, asJSON...)
	}
	// net/http refuses these before the API sees them.
	for _, line := range []string{"Sealmq-Header: a=1\rb\r\n", "Sealmq-Header: a=1\nb\r\n"} {
		equal(t, fmt.Sprintf("the status for %q", line), s.begin(send, line).response().StatusCode, 400)
	}
}

func testHandles(t *testing.T, f fixture) {
	s, m := f.billing, guard(t, f, "handles")
	forged := func(change func(*client.Handle)) document {
		h, _ := client.ParseHandle(m.Handle)
		change(&h)
		return document{Handle: wire.JoinHandle(wire.EncodeHandle(h), strings.Repeat("A", 16))}
	}
	s.create("handles.old", "")
	f.shop.send("handles.old", "", "Sealmq-Reply-To", "shop")
	stale := s.receive("handles.old", 1)[0]
	s.settle(200, "nack", "", stale)
	current := s.receive("handles.old", 1)[0]
	s.create("handles.gone", "")
	f.shop.send("handles.gone", "")
	gone := s.receive("handles.gone", 1)[0]
	if err := f.cluster.Client("billing").DeleteMailbox(t.Context(), "handles.gone"); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		what   string
		by     service
		m      document
		status int
		code   string
		// A reply and a download need only that the message is leased. The cluster does not tell under which handle.
		readable bool
	}{
		{"not a handle", s, document{Handle: "17"}, 400, "bad_request", false},
		{"cut short", s, document{Handle: m.Handle[:len(m.Handle)-4]}, 400, "bad_request", false},
		{"of another service", f.shop, m, 403, "permission_denied", false},
		{"of an earlier delivery", s, stale, 409, "lease_lost", true},
		{"of another lease", s, forged(func(h *client.Handle) { h.Lease[0]++ }), 409, "lease_lost", true},
		{"of another message", s, forged(func(h *client.Handle) { h.Seq++ }), 409, "lease_lost", false},
		{"from before a restore", s, forged(func(h *client.Handle) { h.Incarnation-- }), 409, "lease_lost", false},
		{"of a deleted mailbox", s, gone, 404, "mailbox_gone", false},
	} {
		t.Run(c.what, func(t *testing.T) {
			by := service{c.by.Sidecar, t}
			for _, verb := range []string{"extend", "nack", "ack"} {
				says(t, by.settle(c.status, verb, "", c.m), c.code)
			}
			if c.readable {
				return
			}
			for method, path := range map[string]string{"GET": "/body", "POST": "/reply"} {
				answer, content := by.Do(method, "/v1/messages/"+c.m.Handle+path, nil)
				if answer.StatusCode != c.status { // The sidecar may not know the mailbox of the handle.
					says(t, decode(t, 409, path, answer, content), "lease_lost")
				}
			}
		})
	}
	says(t, s.settle(400, "ack", "", document{Handle: "17"}), "bad_request", "the field handle")
	d := s.settle(207, "ack", "", stale, document{Handle: "17"})
	equal(t, "different failures", list(d.Failed, d.Items[0].Code, d.Items[1].Code), "[2 lease_lost bad_request]")
	s.settle(200, "ack", "", current)
}
