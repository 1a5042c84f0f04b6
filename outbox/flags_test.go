package outbox

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/harness"
)

func (s *site) startRelayWith(change func(*Relay)) running {
	return startRelay(s.T, s.Database, s.connectSender(), slog.New(slog.NewTextHandler(s.T.Output(), nil)), change)
}

func embed(r *Relay) { r.IsEmbedded = true }

func (s *site) awaitHolder(r running) {
	held := fmt.Sprintf(`{schema}.outbox_state WHERE holder = '%x'`, r.id)
	s.T.Helper()
	if !harness.Poll(func() bool { return s.count(held) == 1 }) {
		s.T.Fatal("the relay has not got the lease")
	}
}

// keepRowsOfAges leaves a sent row for each number of days, in falling order, and no relay.
func (s *site) keepRowsOfAges(r running, days ...int) {
	s.T.Helper()
	for range days {
		s.insert("box", "a")
	}
	s.awaitBacklog("")
	r.stop()
	s.exec(`UPDATE {schema}.outbox_sent SET sent_at = now() - ($1::int[])[id] * interval '1 day'`, days)
}

func (s *site) awaitKeptRows(n int) {
	s.T.Helper()
	harness.Poll(func() bool { return s.count("{schema}.outbox_sent") <= n })
	if kept := s.count("{schema}.outbox_sent"); kept != n {
		s.T.Fatalf("%d rows are kept, not %d", kept, n)
	}
}

func TestEmbeddedRelayYieldsToASeparateOneAndObeysItsFlags(t *testing.T) {
	s := newSite(t, "box")
	embedded := s.startRelayWith(embed)
	s.awaitHolder(embedded)
	separate := s.startRelayWith(func(r *Relay) {
		r.Keep, r.Owners, r.RequireAll = 30*24*time.Hour, []string{"partner"}, true
	})
	s.awaitHolder(separate)
	embedded.stop()
	s.keepRowsOfAges(separate, 31, 29, 1)

	s.startRelayWith(embed)
	s.awaitKeptRows(2)
	if s.count(`{schema}.outbox_state WHERE history->'flags' @> '{"owners": ["partner"], "require_all": true}'`) != 1 {
		t.Error("the embedded relay has replaced the flags")
	}
}

func TestEmbeddedRelayOfANewOutboxKeepsRowsForTheDefaultTime(t *testing.T) {
	s := newSite(t, "box")
	s.keepRowsOfAges(s.startRelayWith(embed), 8, 6)
	s.startRelayWith(embed)
	s.awaitKeptRows(1)
}

func TestEmbeddedRelayShortensNoRetentionThatIsNotStored(t *testing.T) {
	s := newSite(t, "box")
	s.keepRowsOfAges(s.startRelayWith(func(*Relay) {}), 400, 8, 1)
	s.exec(`UPDATE {schema}.outbox_state SET history = history - 'flags' - 'scrubbed_until'`)
	isWarned := func() bool {
		return slices.ContainsFunc(s.status().Hazards, func(n Notice) bool { return n.Code == "keep_unknown" })
	}

	s.startRelayWith(embed)
	// The scrub follows the prune.
	if !harness.Poll(func() bool { return s.count(`{schema}.outbox_state WHERE history ? 'scrubbed_until'`) == 1 }) {
		t.Fatal("the relay has not looked for old rows")
	}
	s.awaitKeptRows(3)
	if !isWarned() {
		t.Error("the status has no warning")
	}
	s.startRelay()
	s.awaitKeptRows(1)
	if isWarned() {
		t.Error("the warning stays")
	}
}

func TestRelayOfAnotherServiceDoesNotDisturbAnEmbeddedOne(t *testing.T) {
	s := newSite(t, "box")
	embedded := s.startRelayWith(func(r *Relay) { r.IsEmbedded, r.Lease = true, time.Hour })
	s.awaitHolder(embedded)
	stranger := startRelay(t, s.Database, s.Owner, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if !harness.Poll(func() bool {
		trouble := stranger.trouble.Load()
		return trouble != nil && *trouble != "starting"
	}) {
		t.Fatal("the stranger has no trouble")
	}
	s.awaitHolder(embedded)
	if offered := s.status().Offered; offered != (Target{}) {
		t.Errorf("the status offers %+v", offered)
	}
}
