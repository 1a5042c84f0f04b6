package outbox

import (
	"testing"
	"time"

	. "github.com/sealmq/sealmq/test/fixture"
)

// renameService makes the sent rows those of another service, and lets the relay offer its own.
func (s *site) renameService() {
	s.awaitBacklog("")
	s.relay.stop()
	s.exec(`UPDATE {schema}.outbox_state SET history = jsonb_set(history, '{target,service}', '"former"')`)
	s.startRelay()
	Eventually(s.T, "the offer", func() bool { return s.status().Offered != Target{} })
}

func TestAcceptCountsTheRowsThatCanTakeEffectTwice(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	s.startRelay()
	s.insert("box", "a1")
	s.awaitBacklog("")
	s.ageSentRows(time.Hour)
	s.insert("box", "a2")
	for _, c := range []struct {
		name, change    string
		since           time.Time
		warned          int64
		repeated, twice int64
	}{
		{name: "only the service"},
		{name: "with a time", since: time.Now().Add(-time.Minute), repeated: 1, twice: 1},
		{name: "the cluster too", warned: 2, repeated: 2, twice: 2,
			change: `UPDATE {schema}.outbox_state SET history = jsonb_set(history, '{target,cluster}', '"other"')`},
		{name: "a row that was under way", warned: 1, twice: 1,
			change: `INSERT INTO {schema}.outbox (destination, body, owner) VALUES ('absent', '', 'owner')`},
	} {
		s.renameService()
		s.exec(c.change)
		warned := s.status().Twice
		if a := Try(s.AcceptTarget(ctx, c.since)).In(t); warned != c.warned || a.Repeated != c.repeated ||
			a.Twice != c.twice {
			t.Errorf("%s: the status warns of %d rows, and the result is %+v", c.name, warned, a)
		}
	}
}

func TestRestoreRepeatsNoRowOfAFormerServiceUnasked(t *testing.T) {
	s, ctx := newSite(t, "box", "other"), t.Context()
	s.startRelay()
	backup := s.backUp()
	s.insert("box", "a1")
	s.insert("other", "a1")
	s.renameService()
	Try(s.AcceptTarget(ctx, time.Time{})).In(t)
	s.insert("box", "b1")
	s.awaitBacklog("")

	s.restore(backup)
	s.startRelay()
	s.expect("box", "b1")
	s.awaitBacklog("")
	status := s.status()
	if status.Lacking != 2 || status.IsPruned || status.Repair.Rows != 1 || status.Loss == (Period{}) {
		t.Fatalf("%+v", status)
	}
	if resent := Try(s.Resend(ctx, status.LackingFrom, "box")).In(t); resent.Twice != 1 || s.status().Lacking != 1 {
		t.Errorf("%+v are resent, and the status is %+v", resent, s.status())
	}
	s.expect("box", "a1 b1")
	Try(s.Resend(ctx, status.LackingFrom, "other")).In(t)
	s.expect("other", "a1")
	if loss := s.status().Loss; loss != (Period{}) {
		t.Errorf("after the resend, the loss is %+v", loss)
	}
}

func TestResendLeavesTheLossOfPrunedRows(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	s.startRelay()
	backup := s.backUp()
	s.insert("box", "a1 a2")
	s.renameService()
	Try(s.AcceptTarget(ctx, time.Time{})).In(t)
	s.restore(backup)
	s.startRelay()
	Eventually(t, "the repair", func() bool { return s.status().Lacking == 2 })
	s.exec(`WITH pruned AS (DELETE FROM {schema}.outbox_sent WHERE id = 1 RETURNING sent_at)
		UPDATE {schema}.outbox_state SET pruned_until = (SELECT sent_at FROM pruned)`)
	Try(s.Resend(ctx, time.Now().Add(-time.Hour), "")).In(t)
	s.expect("box", "a2")
	if status := s.status(); status.Loss == (Period{}) || !status.IsPruned || status.Lacking != 0 {
		t.Errorf("%+v", status)
	}
}
