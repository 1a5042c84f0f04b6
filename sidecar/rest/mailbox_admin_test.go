package rest_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/sidecar"
)

func TestStoredMessages(t *testing.T) {
	run(t, map[string]func(*testing.T, fixture){
		"dead letters": testDeadLetters, "replay": testReplay, "mailboxes": testMailboxAdmin,
		"time of delivery": testDeliverAt, "deployment token": testDeploymentToken, "retry now": testRetryNow,
	})
}

func testDeadLetters(t *testing.T, f fixture) {
	s := f.billing
	s.create("dead", "")
	s.send("dead", "a")
	s.send("dead", "b")
	s.settle(200, "nack", `,"final":true`, s.receive("dead", 2)...)
	says(t, s.call(400, "POST /v1/mailboxes/dead/dead/discard", `{"seqs":[]}`, asJSON...), "bad_request", "seqs")
	moved := s.call(200, "POST /v1/mailboxes/dead/dead/requeue", `{"seqs":["1","1","9"]}`, asJSON...)
	equal(t, "requeued and missing", list(moved.Messages, moved.Missing), "[1 1]")
	moved = s.call(200, "POST /v1/mailboxes/dead/dead/discard", `{"seqs":["1","2"]}`, asJSON...)
	equal(t, "discarded and missing", list(moved.Messages, moved.Missing), "[1 1]")
	equal(t, "what is left", bodies(s.receive("dead", 1)), "[a]")
}

func testRetryNow(t *testing.T, f fixture) {
	s, route := f.billing, "POST /v1/mailboxes/retry/retry"
	s.create("retry", "")
	s.send("retry", "a")
	s.send("retry", "b")
	s.settle(200, "nack", `,"delay":"1h"`, s.receive("retry", 2)...)
	for _, body := range []string{`{}`, `{"seqs":[]}`, `{"all":false}`, `{"all":true,"seqs":["1"]}`} {
		says(t, s.call(400, route, body, asJSON...), "bad_request", "seqs")
	}
	some := s.call(200, route, `{"seqs":["2","2","9"]}`, asJSON...)
	equal(t, "retried and missing", list(some.Messages, some.Missing), "[1 1]")
	equal(t, "all others", s.call(200, route, `{"all":true}`, asJSON...).Messages, 1)
	equal(t, "what is ready", bodies(s.receive("retry", 2)), "[a b]")
}

func testReplay(t *testing.T, f fixture) {
	s, route := f.billing, "GET /v1/mailboxes/log/replay"
	s.create("log", "")
	for _, body := range []string{"a", "b", "c"} {
		s.send("log", body)
	}
	first := s.call(200, route+"?max=2", "")
	rest := s.call(200, route+"?max=2&wait=1m&from="+first.Cursor, "")
	equal(t, "the pages", list(bodies(first.Items), first.More, bodies(rest.Items), rest.More),
		"[[a b] true [c] false]")
	end := s.call(200, route+"?wait=10ms&from="+rest.Cursor, "")
	equal(t, "the page at the end", list(len(end.Items), end.Cursor), list(0, rest.Cursor))
	equal(t, "a replay by time", len(s.call(200, route+"?since=2000-01-01T00:00:00Z", "").Items), 3)
	says(t, s.call(400, route+"?since=2000-01-01T00:00:00Z&from=1", ""), "bad_request", "since")

	s.settle(200, "ack", "", s.receive("log", 3)...)
	says(t, s.call(404, route+"?strict=true&from=1", ""), "position_gone", "position 4")
}

func testMailboxAdmin(t *testing.T, f fixture) {
	s := f.billing
	s.create("listed.a", "")
	s.create("listed.b", "")
	first := s.call(200, "GET /v1/mailboxes?pattern=listed.*&max=1", "")
	rest := s.call(200, "GET /v1/mailboxes?pattern=listed.*&max=1&after="+first.Next, "")
	equal(t, "the pages", list(first.Items[0].Name, rest.Items[0].Name, rest.Next), "[listed.a listed.b ]")

	s.send("listed.a", "ready")
	s.send("listed.a", "delayed", "Sealmq-Delay", "1h")
	says(t, s.call(400, "POST /v1/mailboxes/listed.a/purge", ""), "bad_request", "no body")
	equal(t, "purged", s.call(200, "POST /v1/mailboxes/listed.a/purge", `{"states":["delayed"]}`, asJSON...).Removed, 1)
	equal(t, "ready", s.show("listed.a").Ready, 1)
	s.call(200, "DELETE /v1/mailboxes/listed.a", "")
	equal(t, "what is left", len(s.call(200, "GET /v1/mailboxes?pattern=listed.*", "").Items), 1)
}

func testDeliverAt(t *testing.T, f fixture) {
	s, at := f.billing, time.Now().Add(time.Hour)
	s.create("later", "")
	header := []string{"Sealmq-Deliver-At", at.Format(time.RFC3339), "Sealmq-Compress", "false"}
	equal(t, "the error of the due time", s.send("later", "", header...).DueAt.Sub(at).Abs() < time.Minute, true)
	p := s.call(400, "POST /v1/mailboxes/later/messages", "", append(header, "Sealmq-Delay", "1s")...)
	says(t, p, "bad_request", "cannot be combined")
}

// Every route that a later version adds is closed to a deployment token.
func testDeploymentToken(t *testing.T, f fixture) {
	const token = "a-token-that-only-declares-mailboxes"
	s := start(t, f.cluster, "deployed", func(c *sidecar.Config) { c.DeployTokens = []string{token} })
	var open []string
	for _, request := range operations(t, s) {
		method, path, _ := strings.Cut(request, " ")
		if answer, _ := s.Do(method, path, nil, "Authorization", "Bearer "+token); answer.StatusCode != 403 {
			open = append(open, request)
		}
	}
	slices.Sort(open)
	equal(t, "the open routes", open,
		"[GET /livez GET /readyz GET /v1/mailboxes/{name} GET /v1/openapi.json PUT /v1/mailboxes/{name}]")
}
