package outbox

import (
	"errors"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
)

// backUp waits until all rows are sent, creates a backup, and returns the options that restore it.
func (s *site) backUp() rebuild.RestoreOptions {
	s.awaitBacklog("")
	s.BackUp()
	return s.RestoreOptions(1)
}

// restore replaces the cluster by a backup. The relay is stopped afterwards.
func (s *site) restore(from rebuild.RestoreOptions) {
	s.relay.stop()
	s.Kill()
	from.Dir = s.T.TempDir()
	s.Site, _ = s.Site.Restore(from)
	s.Site.Open("n1")
}

func TestRestoreIsRepairedBeforeNewerRows(t *testing.T) {
	s := newSite(t, "box")
	s.startRelay()
	s.insert("box", "a1")
	s.expect("box", "a1")
	older := s.backUp()
	s.ageSentRows(time.Hour)
	s.insert("box", "a2")
	s.expect("box", "a2")
	newer := s.backUp()
	s.insert("box", "a3")
	lost := s.expect("box", "a3")[0]
	s.awaitBacklog("")

	s.restore(newer)
	s.insert("box", "a4")
	s.startRelay()
	if again := s.expect("box", "a3 a4")[0]; again.InboxKey() != lost.InboxKey() {
		t.Errorf("the inbox key %q has become %q", lost.InboxKey(), again.InboxKey())
	}
	s.awaitBacklog("")
	if r := s.status().Repair; r.Rows != 2 || !r.Exact || !r.RecoveryPoint.Equal(newer.From.Backup.List.Time()) {
		t.Errorf("only a2 and a3 are within the margin, but the repair is %+v", r)
	}

	s.restore(older)
	s.insert("box", "a5")
	s.startRelay()
	s.expect("box", "a2 a3 a4 a5")
	if status := s.status(); status.Repair.Rows != 3 || status.Loss != (Period{}) {
		t.Errorf("%+v", status)
	}
}

func TestRepairBeginsWhereTheBackupMayEnd(t *testing.T) {
	left := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	h := history{Left: map[uint64]time.Time{1: left}}
	for name, c := range map[string]struct {
		restore client.Restore
		want    time.Time
	}{
		"a served incarnation": {client.Restore{From: 1, RecoveryPoint: left.Add(-time.Hour)}, left.Add(-time.Hour)},
		"that lived on":        {client.Restore{From: 1, RecoveryPoint: left.Add(time.Hour)}, left},
		"another incarnation":  {restore: client.Restore{From: 2, RecoveryPoint: left}},
		"an unknown point":     {restore: client.Restore{From: 1}},
	} {
		if !c.want.IsZero() {
			c.want = c.want.Add(-RepairMargin)
		}
		if got := h.findFirstMissing(c.restore); !got.Equal(c.want) {
			t.Errorf("%s: the repair begins at %v, not %v", name, got, c.want)
		}
	}
}

func TestPrunedRowsThatABackupMayLackAreALoss(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	s.startRelay()
	backup := s.backUp()
	s.insert("box", "a1")
	s.awaitBacklog("")
	s.ageSentRows(2 * time.Hour)
	s.insert("box", "a2")
	s.awaitBacklog("")
	s.ageSentRows(DefaultKeep - time.Hour)
	s.relay.stop()
	s.startRelay()
	Eventually(t, "the prune", func() bool { return s.count("{schema}.outbox_sent") == 1 })
	if s.count("{schema}.outbox_sent WHERE id = 2") != 1 {
		t.Fatal("the younger row was pruned")
	}

	// The rows are older than this backup.
	s.restore(backup)
	s.startRelay()
	Eventually(t, "the repair", func() bool { return !s.status().Repair.At.IsZero() })
	if status := s.status(); status.Loss != (Period{}) || status.Repair.Rows != 0 {
		t.Errorf("%+v", status)
	}

	// Nothing is known about this one.
	s.restore(backup)
	s.exec(`UPDATE {schema}.outbox_state SET history = history - 'left'`)
	s.startRelay()
	s.expect("box", "a2")
	loss := s.status().Loss
	if !loss.From.IsZero() || time.Since(loss.Until).Round(time.Hour) != DefaultKeep+time.Hour {
		t.Errorf("the loss is %+v", loss)
	}
	if accepted := Try(s.AcceptLoss(ctx)).In(t); accepted != loss || s.status().Loss != (Period{}) {
		t.Errorf("%+v is accepted", accepted)
	}
}

func TestAnotherClusterWaitsForAPerson(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	s.startRelay()
	s.insert("box", "a1")
	s.awaitBacklog("")
	s.relay.stop()
	known := s.status().Target
	for _, other := range []Target{
		{"another", known.Incarnation, known.Service}, {known.Cluster, known.Incarnation + 1, known.Service},
		{known.Cluster, known.Incarnation, "another"},
	} {
		s.exec(`UPDATE {schema}.outbox_state SET history = $1`, history{Target: other})
		if term, err := s.relay.beginTerm(ctx); term != nil || !errors.Is(err, errOtherTarget) {
			t.Errorf("after %+v, the relay begins with %v", other, err)
		}
	}
	s.exec(`UPDATE {schema}.outbox_state SET holder = gen_random_uuid(), lease_until = now() + interval '1m'`)
	if _, err := s.relay.beginTerm(ctx); !errors.Is(err, errOtherTarget) {
		t.Errorf("a standby for another service gets %v", err)
	}
	s.exec(`UPDATE {schema}.outbox_state SET holder = NULL`)
	s.insert("box", "a2")
	accepted := Try(s.AcceptTarget(ctx, time.Time{})).In(t)
	if accepted != (Accepted{Target: known}) || s.status().Offered != (Target{}) {
		t.Errorf("%+v", accepted)
	}
	s.startRelay()
	s.expect("box", "a1 a2")
}

func TestRowsForAMailboxThatARestoreHasUndoneAreHeld(t *testing.T) {
	s, ctx := newSite(t, "t.old"), t.Context()
	s.startRelay()
	backup := s.backUp()
	s.Create("t.young", "erased")
	s.insert("erased", "a1")
	s.insert("t.>", "a1")
	s.awaitBacklog("")

	s.restore(backup)
	s.Create("erased")
	s.insert("erased", "a2 b1")
	s.insert("t.>", "a2")
	s.startRelay()
	s.expect("t.old", "a1 a2")
	s.expect("erased", "b1")
	s.awaitBacklog("erased 1 waiting 1 held mailbox_replaced t.young 1 waiting 1 held mailbox_missing")

	if n := Try(s.Retry(ctx, Selection{}, Consent{})).In(t); n > 0 {
		t.Errorf("%d rows that may have been erased are released unasked", n)
	}
	s.Create("t.young")
	s.insert("t.>", "a3")
	s.expect("t.old", "a3")
	Try(s.Retry(ctx, Selection{Destination: "t.young"}, Consent{Mailbox: true})).In(t)
	s.expect("t.young", "a1 a2 a3")
	Try(s.Drop(ctx, Selection{Destination: "erased"}, true)).In(t)
	s.expect("erased", "a2")
}

func TestRepeatsWaitWhileARestoreShowsAnEarlierKey(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	s.startRelay()
	s.insert("box", "a1")
	s.awaitBacklog("")
	beforeRekey := s.backUp()
	s.relay.stop()
	s.Rekey()
	s.Owner = s.Connect(SiteOwner, pki.Service)
	s.startRelay()
	s.insert("box", "a2")
	s.awaitBacklog("")

	s.restore(beforeRekey)
	s.startRelay()
	s.awaitBacklog("box 1 waiting 0 held other_owner")
	Try(s.Owner.EnsureMailboxes(ctx, client.MailboxSpec{Name: "box"})).In(t)
	s.expect("box", "a1 a2")
}

func TestOwnerIsOnRecordIfTheRelayDiesDuringASend(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	s.insert("box", "a1 a2")
	dying := NewRelay(s.Database, s.connectSender(), Config{Lease: time.Minute})
	term := Try(dying.beginTerm(ctx)).In(t)
	term.ctx = ctx
	former := Try(dying.client.Bind(ctx, "box")).In(t)
	former.Owner.Key[0]++
	Check(t, term.write((&attempt{destination: "box", binding: former, rows: []*row{{id: 2}}}).open))
	dying.releaseLease(ctx)
	s.startRelay()
	s.awaitBacklog("box 1 waiting 0 held other_owner")
	s.expect("box", "a1")
	if left := s.count("{schema}.outbox_attempts"); left > 0 {
		t.Errorf("%d attempts are left", left)
	}
}

// A node can claim a restore, and show a mailbox under any key.
func TestRepeatsGoToNoStranger(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	s.startRelay()
	s.insert("box", "a1")
	s.awaitBacklog("")
	s.relay.stop()
	Check(t, s.Owner.DeleteMailbox(ctx, "box"))
	Check(t, harness.Grant(ctx, s.Admin, s.Dir, "other", "manage", "box"))
	s.Owner = s.Connect("other", pki.Service)
	s.Create("box")
	Try(s.Resend(ctx, time.Now().Add(-time.Hour), "")).In(t)
	s.startRelay()
	s.awaitBacklog("box 0 waiting 1 held mailbox_replaced")
	Try(s.Retry(ctx, Selection{}, Consent{Mailbox: true})).In(t)
	s.awaitBacklog("box 1 waiting 0 held other_owner")
	s.expect("box", "")
	Try(s.Retry(ctx, Selection{Destination: "box"}, Consent{Owner: true})).In(t)
	s.expect("box", "a1")
}

func TestSubscriberThatLeavesAfterARepairGetsNoCopies(t *testing.T) {
	s := newSite(t, "t.stays", "t.leaves")
	s.startRelay()
	backup := s.backUp()
	s.insert("t.>", "a1")
	s.awaitBacklog("")
	s.restore(backup)
	s.startRelay()
	s.expect("t.leaves", "a1")
	s.awaitBacklog("")
	Check(t, s.Owner.DeleteMailbox(t.Context(), "t.leaves"))
	s.insert("t.>", "a2")
	s.expect("t.stays", "a1 a2")
	s.awaitBacklog("")
}

func TestNumbersStayBehindTheKeptRowsAfterATruncate(t *testing.T) {
	s := newSite(t, "box")
	s.startRelay()
	backup := s.backUp()
	s.insert("box", "a1 a2")
	s.awaitBacklog("")
	s.exec(`TRUNCATE {schema}.outbox RESTART IDENTITY`)
	Eventually(t, "the sequence", func() bool { return s.count("{schema}.outbox_id_seq WHERE last_value = 2") == 1 })
	s.restore(backup)
	s.insert("box", "a3")
	s.startRelay()
	s.expect("box", "a1 a2 a3")
}
