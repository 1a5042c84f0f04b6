package rest_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/sealmq/sealmq/sidecar/rest"
)

func TestWork(t *testing.T) {
	run(t, map[string]func(*testing.T, fixture){
		"verdicts": testVerdicts, "crash": testCrash, "grace": testGrace, "sidecar stops": testSidecarStops,
		"time limit": testTimeLimit, "ignored time limit": testIgnoredTimeLimit,
	})
}

// A worker reads the stream of the route work, and checks each line against the OpenAPI file.
type worker struct {
	service
	path   string
	answer *http.Response
	lines  *bufio.Scanner
	schema *openapi3.Schema
}

func (s service) work(mailbox, query string) *worker {
	s.t.Helper()
	file, err := openapi3.NewLoader().LoadFromData(rest.OpenAPI())
	if err != nil {
		s.t.Fatal(err)
	}
	request, _ := http.NewRequestWithContext(s.t.Context(), "POST", s.URL+"/v1/mailboxes/"+mailbox+"/work"+query, nil)
	request.Header.Set("Authorization", "Bearer "+s.Token)
	answer, err := s.HTTP.Do(request)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { answer.Body.Close() })
	w := &worker{s, "", answer, bufio.NewScanner(answer.Body), file.Components.Schemas["WorkEvent"].Value}
	w.path = "POST /v1/workers/" + w.next("WorkerStarted").Worker
	return w
}

// next returns the next line that is not a heartbeat.
func (w *worker) next(kind string) document {
	w.t.Helper()
	event := w.readLine()
	for event.Kind == "Heartbeat" {
		event = w.readLine()
	}
	if event.Kind != kind {
		w.t.Fatalf("got %q, want a line of the kind %s", w.lines.Text(), kind)
	}
	return event
}

func (w *worker) readLine() (event document) {
	w.t.Helper()
	var value any
	if !w.lines.Scan() || json.Unmarshal(w.lines.Bytes(), &event) != nil {
		w.t.Fatalf("got %q (%v), want a line of JSON", w.lines.Text(), w.lines.Err())
	}
	json.Unmarshal(w.lines.Bytes(), &value)
	if err := w.schema.VisitJSON(value); err != nil {
		w.t.Errorf("the OpenAPI file does not allow %s: %v", w.lines.Text(), err)
	}
	return event
}

func (w *worker) finish(status int, job document, fields string) document {
	w.t.Helper()
	body := fmt.Sprintf(`{"results":[{"handle":%q,%s}]}`, job.Message.Handle, fields)
	return w.call(status, w.path+"/results", body, asJSON...)
}

func testVerdicts(t *testing.T, f fixture) {
	s := f.billing
	s.create("verdicts", `"backoff":"100ms"`)
	s.send("verdicts", "")
	w := s.work("verdicts", "")
	job := w.next("Job")
	says(t, w.finish(400, job, `"verdict":"done","delay":"1s"`), "bad_request", "delay")
	says(t, w.finish(400, job, `"verdict":"not_now"`), "bad_request", "needs a delay")
	var failures []int
	for _, fields := range []string{
		`"verdict":"not_now","delay":"1ms"`, `"verdict":"failed"`, `"verdict":"interrupted"`,
	} {
		equal(t, "ignored results", w.finish(200, job, fields).Ignored, 0)
		equal(t, "ignored repeats", w.finish(200, job, `"verdict":"done"`).Ignored, 1)
		job = w.next("Job")
		failures = append(failures, job.Message.Failures)
	}
	equal(t, "the failures and the attempt", list(failures, job.Message.Attempt), "[[0 1 1] 4]")
	w.call(200, w.path+"/stop", "")
	w.finish(200, job, `"verdict":"never_again","reason":"`+secret+`"`)
	equal(t, "the error", w.next("WorkerEnded").Error, nil)
	says(t, w.finish(409, job, `"verdict":"done"`), "lease_lost", "worker has ended")
	dead := s.call(200, "GET /v1/mailboxes/verdicts/messages?state=dead", "").Items
	equal(t, "the last error", dead[0].LastError.Text, secret)
	equal(t, "the reason in the log", strings.Contains(s.Log(), secret), false)
}

// The lease of the open job ends long before its hour is over. A release would not count as a crash.
func testCrash(t *testing.T, f fixture) {
	s := f.billing
	s.create("crash", `"lease-expiry":"failure"`)
	s.send("crash", "open")
	s.send("crash", "prefetched")
	w := s.work("crash", "?lease=1h")
	w.next("Job")
	w.answer.Body.Close()
	failures := map[string]int{}
	for _, m := range s.receive("crash", 2) {
		failures[string(m.Body)] = m.Failures
	}
	equal(t, "the failures", failures, "map[open:1 prefetched:0]")
}

func testGrace(t *testing.T, f fixture) {
	s := f.billing
	s.create("grace", "")
	s.send("grace", "")
	w := s.work("grace", "?grace=0s")
	job := w.next("Job")
	w.call(200, w.path+"/stop", "")
	equal(t, "the cancelled job", w.next("JobCancelled").Handle, job.Message.Handle)
	w.finish(200, job, `"verdict":"failed"`)
	w.next("WorkerEnded")
	m := s.receive("grace", 1)[0]
	equal(t, "the attempt and the failures", list(m.Attempt, m.Failures), "[2 0]")
}

func testTimeLimit(t *testing.T, f fixture) {
	s := f.billing
	s.create("limit.a", `"failures":"1"`)
	for _, wrong := range []string{"-1s", "5", "soon", "1us"} {
		says(t, s.call(400, "POST /v1/mailboxes/limit.a/work?time_limit="+wrong, ""), "bad_request", "time_limit")
	}
	w := s.work("limit.*", "?time_limit=500ms&grace=1h")
	for _, fields := range []string{
		`"verdict":"done"`, `"verdict":"not_now","delay":"1h"`, `"verdict":"failed","reason":"` + secret + `"`,
		`"verdict":"interrupted"`,
	} {
		s.send("limit.a", "")
		job := w.next("Job")
		cancelled := w.next("JobCancelled")
		equal(t, "the cancelled job", list(cancelled.Handle, cancelled.Overdue), list(job.Message.Handle, true))
		w.finish(200, job, fields)
	}
	w.call(200, w.path+"/stop", "")
	equal(t, "the error", w.next("WorkerEnded").Error, nil)
	var left []string
	for _, m := range s.call(200, "GET /v1/mailboxes/limit.a/messages?state=ready,leased,delayed,dead", "").Items {
		left = append(left, fmt.Sprint(m.Seq, " ", m.State))
		if m.State == "dead" {
			text := m.LastError.Text
			equal(t, "the limit and the reason in "+text,
				list(strings.Contains(text, "500ms"), strings.Contains(text, secret)), list(true, m.Seq == "3"))
		}
	}
	equal(t, "the messages", left, "[2 delayed 3 dead 4 dead]")
	equal(t, "the reason in the log", strings.Contains(s.Log(), secret), false)
	s.work("limit.a", "?time_limit=none")
}

func testIgnoredTimeLimit(t *testing.T, f fixture) {
	s := f.billing
	s.create("ignored", `"failures":"1"`)
	s.send("ignored", "")
	w := s.work("ignored", "?time_limit=500ms&grace=2s")
	w.next("Job")
	w.next("JobCancelled")
	ending := w.next("WorkerEnded").Error
	equal(t, "the code, and whether to start again", list(ending.Code, ending.Retryable), "[timeout false]")
	equal(t, "the dead letters", s.show("ignored").Dead, 1)
}

func testSidecarStops(t *testing.T, f fixture) {
	s := start(t, f.cluster, "stopping")
	s.create("stops", `"lease-expiry":"failure"`)
	s.send("stops", "")
	busy, idle := s.work("stops", "?lease=1h"), s.work("none.*", "")
	busy.next("Job")
	s.Restart()
	equal(t, "the end of an idle worker", idle.next("WorkerEnded").Error.Code, "shutting_down")
	m := s.receive("stops", 1)[0]
	equal(t, "the attempt and the failures", list(m.Attempt, m.Failures), "[2 0]")
}
