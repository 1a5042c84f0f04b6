package outbox

import (
	"time"

	"github.com/sealmq/sealmq/client"
)

// RepairMargin is how long before a recovery point the repeated rows begin. It covers differences between clocks.
const RepairMargin = 5 * time.Minute

// followTarget brings the history up to date with a relay's target, and repairs a restore. It reports false if a person
// must accept the target first. The caller has locked the state, and stores the history.
func (t transaction) followTarget(s *state, target Target, restore client.Restore) (bool, error) {
	h := &s.history
	known := h.Target
	switch {
	case known == Target{}, known == target:
		h.Target, h.Offered = target, Target{}
		return true, nil
	case !known.leadsTo(target):
		h.Offered = target
		return false, nil
	}
	h.setLeft(known.Incarnation, s.now)
	h.Target, h.Offered = target, Target{}
	err := t.repairRestore(s, h.findFirstMissing(restore))
	h.Repair.RecoveryPoint, h.Repair.Exact = restore.RecoveryPoint, restore.Exact
	return true, err
}

// findFirstMissing returns the time from which a backup may lack the sent rows, or zero if it may lack any.
//
// An incarnation that the relays have served got all earlier rows too, by its own repair. It got none after they left
// it. Nothing is known about any other incarnation, which may have begun with a much older backup.
func (h *history) findFirstMissing(restore client.Restore) time.Time {
	left, served := h.Left[restore.From]
	if !served || restore.RecoveryPoint.IsZero() {
		return time.Time{}
	}
	return earlier(left, restore.RecoveryPoint).Add(-RepairMargin)
}

// repairRestore repeats the rows that the present service has sent since a time. The pruned rows of that period are a
// loss, and so are those of former services until a person resends them.
func (t transaction) repairRestore(s *state, since time.Time) error {
	if err := t.allowLongScans(); err != nil {
		return err
	}
	s.notePrunedRows(since)
	former, err := t.countKeptRows(Period{since, s.history.findFormerEnd()}, "")
	if err != nil {
		return err
	}
	if former.count > 0 {
		s.history.Loss = s.history.Loss.extend(former.sent)
		since = former.sent.Until.Add(time.Microsecond)
	}
	return t.repeatRows(s, since)
}

// repeatRows makes the rows that were sent since a time wait again for a new target.
func (t transaction) repeatRows(s *state, since time.Time) error {
	rows, err := t.moveSentBack(since, "", false)
	s.history.Repair = Repair{At: s.now, Rows: rows}
	return err
}

// notePrunedRows adds the pruned rows that were sent since a time to the loss.
func (s *state) notePrunedRows(since time.Time) {
	if s.hasPrunedSince(since) {
		s.history.Loss = s.history.Loss.extend(Period{since, s.prunedUntil})
	}
}

// hasPrunedSince reports whether a row that was sent at or after a time has been pruned.
func (s *state) hasPrunedSince(t time.Time) bool {
	return !s.prunedUntil.IsZero() && !s.prunedUntil.Before(t)
}

// keptSinceSQL selects the kept rows since $1 that can be sent again, for the destination $2 unless that is empty.
const keptSinceSQL = `sent_at >= $1 AND NOT expired AND ($2 = '' OR $2 IN (destination, topic))`

// moveSentBack makes the rows that were sent since a time wait again, for one destination unless that is empty. They
// keep their numbers, so they precede all newer rows. A mailbox stores those of a resend even if it remembers them.
// The caller must allow long scans, and end the present term.
func (t transaction) moveSentBack(since time.Time, destination string, isResend bool) (rows int64, err error) {
	rows, err = t.exec(`
		WITH moved AS (DELETE FROM {schema}.outbox_sent WHERE `+keptSinceSQL+` RETURNING *)
		INSERT INTO {schema}.outbox (`+keptColumns+`, `+bindingColumns+`, resent_at) OVERRIDING SYSTEM VALUE
		SELECT `+keptColumns+`, `+bindingColumns+`, CASE WHEN $3 THEN now() ELSE resent_at END FROM moved`,
		since, destination, isResend)
	if err != nil {
		return 0, err
	}
	return rows, t.checkKeptRowsAreGone(keptSinceSQL, since, destination)
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
