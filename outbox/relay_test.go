package outbox

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	. "github.com/sealmq/sealmq/test/fixture"
)

const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

// loginAs creates a role that can log in, and returns its URL.
func (o *tables) loginAs(role string) string {
	o.exec(`CREATE ROLE "` + role + `" LOGIN PASSWORD 'secret-word'`)
	address, _ := url.Parse(o.url)
	address.User = url.UserPassword(role, "secret-word")
	return address.String()
}

func TestRestrictedRolesSendEveryColumnThroughAPooler(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	app := &tables{Database: openDatabase(t, s.loginAs("The app")), tb: t}
	pooled := postgres.Server(t).StartPooler(t, s.loginAs("relay"))
	if done := Try(s.Init(ctx, Roles{"The app", "relay"})).In(t); done != (Installed{}) {
		t.Error("the tables were created twice")
	}
	app.exec(`BEGIN; INSERT INTO {schema}.outbox (destination, body) VALUES ('box', 'undone'); ROLLBACK`)
	app.exec(`INSERT INTO {schema}.outbox (destination, body, delay, ttl) VALUES ('box', 'later', '1h', '3h')`)
	app.exec(`INSERT INTO {schema}.outbox (destination, body, ttl) VALUES ('box', 'expired', '1m')`)
	s.exec(`UPDATE {schema}.outbox SET created_at = created_at - interval '30m'`)
	app.exec(`INSERT INTO {schema}.outbox (destination, body, content_type, headers, priority, traceparent, tracestate)
		VALUES ('box', 'full', 'text/plain', '{"tenant": "ü"}', 'urgent', $1, 'a=b')
		RETURNING destination, id, token, created_at`, traceparent)
	app.exec(`INSERT INTO {schema}.inbox (key) VALUES ('k') ON CONFLICT DO NOTHING`)
	startRelay(t, openDatabase(t, pooled), s.connectSender(), slog.New(slog.DiscardHandler))
	s.awaitBacklog("")

	m := s.expect("box", "full")[0]
	if m.ContentType != "text/plain" || m.Priority != client.PriorityUrgent || m.Headers["tenant"] != "ü" ||
		m.Headers["traceparent"] != traceparent || m.Headers["tracestate"] != "a=b" ||
		!strings.HasPrefix(m.InboxKey(), "box sender t-") {
		t.Errorf("%+v", m)
	}
	later := Try(client.Collect(s.Owner.Peek(ctx, client.PeekFilter{Mailbox: "box"}))).In(t)
	if len(later) != 1 || time.Until(later[0].Until).Round(10*time.Minute) != 30*time.Minute ||
		time.Until(later[0].Expires).Round(10*time.Minute) != 150*time.Minute {
		t.Errorf("the delay and the TTL do not count from the INSERT: %+v", later)
	}
	if expired := s.status().Expired; expired != 1 {
		t.Errorf("%d rows count as expired", expired)
	}
	for _, sql := range []string{
		`SELECT body FROM {schema}.outbox`, `SELECT FROM {schema}.outbox_sent`,
		`INSERT INTO {schema}.outbox (destination, body, topic) VALUES ('box', '', '>')`,
	} {
		if _, err := app.pool.Exec(ctx, qualify(sql, app.schema)); err == nil {
			t.Errorf("the application may run %s", sql)
		}
	}
}

func TestAFIFOQueueGetsTheOrderingKeyAsItsGroup(t *testing.T) {
	s := newSite(t, "box", "box.fifo")
	s.insert("box", "a1")
	s.insert("box.fifo", "a1 2")
	for _, headers := range []string{`{"sqs:group": "own"}`, `{"full": "` + strings.Repeat("x", 1015) + `"}`} {
		s.exec(`INSERT INTO {schema}.outbox (destination, body, order_key, headers) VALUES ('box.fifo', 'a', 'a', $1)`,
			headers)
	}
	s.startRelay()
	s.awaitBacklog("")
	var groups []string
	for _, m := range append(s.expect("box", "a1"), s.take("box.fifo", 4)...) {
		groups = append(groups, m.Mailbox+" "+string(m.Body)+":"+m.Headers["sqs:group"])
	}
	slices.Sort(groups)
	if got := strings.Join(groups, ", "); got != "box a1:, box.fifo 2:, box.fifo a1:a, box.fifo a:, box.fifo a:own" {
		t.Errorf("the groups are %s", got)
	}
}

// A consumer that forwards a message with its group would be refused.
func TestAKeyThatSQSRefusesDoesNotBecomeAGroup(t *testing.T) {
	for key, isGroup := range map[string]bool{
		"ann@example.com": true, strings.Repeat("x", 128): true,
		"Ann Smith": false, "Müller": false, "a\x01b": false, strings.Repeat("x", 129): false,
	} {
		headers := Try((&row{orderKey: key}).collectHeaders("box.fifo")).In(t)
		if group, isSet := headers["sqs:group"]; isSet != isGroup || isSet && group != key {
			t.Errorf("the key %q gives the headers %v", key, headers)
		}
	}
}

func TestRowsThatCommitLateAreSentInTheirOrder(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	s.startRelay()
	late := Try(s.pool.Begin(ctx)).In(t)
	defer late.Rollback(ctx)
	insertLate := func(word string) {
		Try(late.Exec(ctx, qualify(insertSQL, s.schema), "box", []byte(word), word)).In(t)
	}
	insertLate("a1")
	s.insert("box", "b1")
	insertLate("a2")
	s.insert("box", "b2")
	s.expect("box", "b1 b2")
	var snapshot string
	Check(t, s.pool.QueryRow(ctx, `SELECT pg_current_snapshot()::text`).Scan(&snapshot))
	s.awaitBacklog("")
	s.relay.stop()
	Check(t, late.Commit(ctx))

	// A lane that has passed b1 must not find a2 before a poll has told it of a1.
	term := Try(s.relay.beginTerm(ctx)).In(t)
	term.ctx = ctx
	l := &lane{term: term, destination: "box", rest: span{3, 5, snapshot}, limit: 10}
	if rows := Try(l.readBatch()).In(t); len(rows) > 0 {
		t.Errorf("the lane reads %q", rows[0].body)
	}
	s.relay.releaseLease(ctx)
	s.startRelay()
	s.expect("box", "a1 a2")

	late = Try(s.pool.Begin(ctx)).In(t)
	defer late.Rollback(ctx)
	insertLate("a3")
	s.insert("box", "b3")
	s.expect("box", "b3")
	Check(t, late.Commit(ctx))
	s.expect("box", "a3")
}

func TestRowsFromTheDumpOfAnotherServerAreSent(t *testing.T) {
	s := newSite(t, "box")
	s.insert("box", "a1")
	s.exec(`UPDATE {schema}.outbox SET xid = '9000000000'`)
	s.insert("box", "a2")
	s.startRelay()
	s.expect("box", "a1 a2")
}

func TestMailboxInTroubleHoldsOnlyItsOwnRows(t *testing.T) {
	s, ctx := newSite(t, "t.full", "t.free"), t.Context()
	Try(s.Owner.SetMailbox(ctx, "t.full", client.MaxMessagesSetting(1))).In(t)
	s.insert("t.>", "a1 a2 a3")
	s.startRelay()
	s.expect("t.free", "a1 a2 a3")
	s.awaitBacklog("t.full 2 waiting 0 held full")
	s.expect("t.full", "a1 a2 a3")

	s.insert("absent", "a1")
	s.insert("nobody.>", "a1")
	s.awaitBacklog("absent 1 waiting 0 held not_found nobody.> 1 waiting 0 held not_found")
	s.Create("absent", "nobody.else")
	s.expect("absent", "a1")
	s.expect("nobody.else", "a1")
}

func TestHopelessRowHoldsItsKeyOrItsStrictMailbox(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	Try(s.Owner.CreateMailbox(ctx, "strict", client.With(client.StrictOrderSetting(true)))).In(t)
	var log bytes.Buffer
	for _, mailbox := range []string{"box", "strict"} {
		s.insert(mailbox, "a1 a2 a3 b1 1")
	}
	s.exec(`UPDATE {schema}.outbox SET delay = '30 days' WHERE body = 'a2'`) // That is beyond the mailbox's TTL.
	relay := startRelay(t, s.Database, s.connectSender(), slog.New(slog.NewTextHandler(&log, nil)))
	s.awaitBacklog("box 1 waiting 1 held bad_request strict 3 waiting 1 held bad_request")
	s.insert("strict", "b2")
	s.insert("box", "a4 b2")
	s.expect("box", "a1 b1 1 b2")
	s.expect("strict", "a1")
	s.awaitBacklog("box 2 waiting 1 held bad_request strict 4 waiting 1 held bad_request")

	s.exec(`UPDATE {schema}.outbox SET delay = NULL WHERE destination = 'box'`)
	if n := Try(s.Retry(ctx, Selection{Destination: "box"}, Consent{})).In(t); n != 1 {
		t.Errorf("%d rows are retried", n)
	}
	s.insert("box", "a5")
	s.expect("box", "a2 a3 a4 a5")
	if n := Try(s.Drop(ctx, Selection{Destination: "strict"}, true)).In(t); n != (Dropped{Waiting: 1}) {
		t.Errorf("%+v are dropped", n)
	}
	s.expect("strict", "a3 b1 1 b2")
	relay.stop()
	if text := log.String(); !strings.Contains(text, "held") || strings.Contains(text, "a2") ||
		strings.Contains(text, "strict") {
		t.Errorf("the log is:\n%s", text)
	}
}

func TestRowThatBypassedTheTriggerIsHeld(t *testing.T) {
	s := newSite(t, "box")
	s.insert("box", "a1 a2 b1")
	s.exec(`ALTER TABLE {schema}.outbox DISABLE TRIGGER ALL`)
	s.exec(`UPDATE {schema}.outbox SET headers = '[1]', ttl = '100000 years' WHERE body = 'a1'`)
	s.startRelay()
	s.expect("box", "b1")
	s.awaitBacklog("box 1 waiting 1 held bad_request")
}

func TestLargeRowsAreReadInBoundedBatches(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	s.exec(`INSERT INTO {schema}.outbox (destination, body) SELECT 'box', repeat('x', 1048576)::bytea
		FROM generate_series(1, 8)`)
	relay := NewRelay(s.Database, s.connectSender(), Config{Lease: time.Minute})
	term := Try(relay.beginTerm(ctx)).In(t)
	term.ctx = ctx
	l := &lane{term: term, destination: "box", rest: span{1, 9, "4000000000:4000000000:"}, limit: maxBatchRows}
	if rows := Try(l.readBatch()).In(t); len(rows) != 2 {
		t.Errorf("a batch has %d MiB", len(rows))
	}
	relay.releaseLease(ctx)
	s.startRelay()
	s.take("box", 8)
}

func TestDeposedRelayChangesNothing(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	frozen := NewRelay(s.Database, s.connectSender(), Config{Lease: time.Minute})
	term := Try(frozen.beginTerm(ctx)).In(t)
	term.ctx = ctx
	s.insert("box", "a1")
	s.startRelay()
	Eventually(t, "a ready standby", func() bool { return s.relay.trouble.Load() == nil })
	if s.count("{schema}.outbox") != 1 {
		t.Error("a replica has worked without the lease")
	}
	s.exec(`UPDATE {schema}.outbox_state SET lease_until = now()`)
	s.expect("box", "a1")
	l := &lane{term: term, destination: "box", rest: span{1, 2, "1:1:"}}
	_, read := l.readBatch()
	for _, err := range []error{read, l.setAsideExpired(nil)} {
		if !errors.Is(err, errTermEnded) {
			t.Errorf("the deposed relay gets %v", err)
		}
	}
}

// A dump that is loaded into the same server brings back rows whose transactions every later poll has seen.
func TestRelayNoticesThatItsTablesWentBack(t *testing.T) {
	s := newSite(t, "box")
	s.startRelay()
	s.insert("box", "a1")
	s.expect("box", "a1")
	s.exec(`INSERT INTO {schema}.outbox (destination, body, xid) VALUES ('box', 'from-the-dump', '3');
		UPDATE {schema}.outbox_state SET lease_until = lease_until - interval '1ms'`)
	s.expect("box", "from-the-dump")
}

func TestResendAndDrop(t *testing.T) {
	s, ctx := newSite(t, "t.one", "t.two"), t.Context()
	s.startRelay()
	s.insert("t.>", "a1")
	s.awaitBacklog("")
	s.ageSentRows(time.Hour)
	s.insert("t.>", "a2")
	s.awaitBacklog("")
	s.relay.stop()
	if resent := Try(s.Resend(ctx, time.Now().Add(-time.Minute), "t.one")).In(t); resent != (Resent{Rows: 1}) {
		t.Errorf("%+v", resent)
	}
	s.awaitBacklog("t.one 1 waiting 0 held")
	if n := Try(s.Drop(ctx, Selection{Destination: "t.one"}, false)).In(t); n != (Dropped{1, 1}) ||
		s.count("{schema}.outbox_sent") != 2 {
		t.Errorf("%+v are dropped", n)
	}
	Try(s.Resend(ctx, time.Now().Add(-2*time.Hour), "t.>")).In(t)
	s.startRelay()
	s.awaitBacklog("")
	s.expect("t.two", "a1 a2 a1 a2")
}

func TestResendDeliversWithinTheDeduplicationWindow(t *testing.T) {
	s := newSite(t, "box")
	s.startRelay()
	s.insert("box", "a1")
	first := s.expect("box", "a1")[0]
	for range 2 {
		s.awaitBacklog("")
		Try(s.Resend(t.Context(), time.Now().Add(-time.Hour), "")).In(t)
		if again := s.expect("box", "a1")[0]; again.InboxKey() != first.InboxKey() {
			t.Errorf("the inbox key %q has become %q", first.InboxKey(), again.InboxKey())
		}
	}
}

func TestDropTakesAnOrderingKey(t *testing.T) {
	s := newSite(t, "box", "other")
	s.startRelay()
	s.insert("box", "a1 b1 1")
	s.insert("other", "a1")
	s.awaitBacklog("")
	s.relay.stop()
	s.insert("box", "a2 b2")
	n := Try(s.Drop(t.Context(), Selection{Destination: "box", OrderKey: "a"}, false)).In(t)
	if n != (Dropped{1, 1}) || s.count("{schema}.outbox_sent") != 3 || s.count("{schema}.outbox WHERE id = 6") != 1 {
		t.Errorf("%+v are dropped", n)
	}
}

func fetch(r *Relay, path string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	r.Handler().ServeHTTP(answer, httptest.NewRequestWithContext(context.Background(), http.MethodGet, path, nil))
	return answer
}

func TestRelayWithoutAClusterIsNotReadyAndYieldsTheLease(t *testing.T) {
	s := newSite(t, "box")
	s.startRelay()
	s.insert("box", "a1")
	s.expect("box", "a1")
	s.awaitBacklog("")
	if code := fetch(s.relay.Relay, "/readyz").Code; code != http.StatusOK {
		t.Errorf("/readyz is %d", code)
	}
	s.Kill()
	s.insert("box", "a2")
	Eventually(t, "the end of the lease", func() bool { return !s.status().HasRelay })
	metrics := fetch(s.relay.Relay, "/metrics").Body.String()
	if fetch(s.relay.Relay, "/readyz").Code != http.StatusServiceUnavailable ||
		fetch(s.relay.Relay, "/livez").Code != http.StatusOK ||
		!strings.Contains(metrics, "sealmq_outbox_waiting_rows 1\n") ||
		!strings.Contains(metrics, "sealmq_outbox_active 0\n") {
		t.Errorf("the probes are wrong, or the metrics:\n%s", metrics)
	}
	Check(t, s.Start("n1"))
	s.expect("box", "a2")
}

func TestKeyKeepsItsOrderWhenItsHeldRowGoesWithoutACommand(t *testing.T) {
	for name, change := range map[string]string{
		"deleted":  `DELETE FROM {schema}.outbox WHERE held`,
		"rekeyed":  `UPDATE {schema}.outbox SET order_key = 'z' WHERE held`,
		"rerouted": `UPDATE {schema}.outbox SET destination = 'other' WHERE held`,
		"expired":  `UPDATE {schema}.outbox SET created_at = now() - interval '41 days' WHERE held`,
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "box")
			s.insert("box", "a1 a2 b1")
			s.exec(`UPDATE {schema}.outbox SET delay = '30 days', ttl = '40 days' WHERE body = 'a1'`)
			s.startRelay()
			s.expect("box", "b1")
			s.awaitBacklog("box 1 waiting 1 held bad_request")
			s.exec(change)
			s.insert("box", "a3")
			if name == "expired" { // A relay looks at its start, and then each minute.
				s.relay.stop()
				s.startRelay()
			}
			s.expect("box", "a2 a3")
		})
	}
}

// A connection that is open but silent must not keep a relay, or its readiness, for ever.
func TestRelayGivesUpASilentConnection(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	db := openDatabase(t, s.url)
	db.timeout = time.Second
	relay := startRelay(t, db, s.connectSender(), slog.New(slog.DiscardHandler))
	Eventually(t, "readiness", func() bool { return relay.trouble.Load() == nil })
	silence := Try(s.pool.Begin(ctx)).In(t)
	defer silence.Rollback(ctx)
	Try(silence.Exec(ctx, qualify(`LOCK TABLE {schema}.outbox_state`, s.schema))).In(t)
	Eventually(t, "the timeout", func() bool { return relay.trouble.Load() != nil })
	if term, err := relay.beginTerm(ctx); term != nil || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a term begins with %v", err)
	}
	Check(t, silence.Rollback(ctx))
	s.insert("box", "a1")
	s.expect("box", "a1")
}
