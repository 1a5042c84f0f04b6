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
	if h.Left == nil {
		h.Left = map[uint64]time.Time{}
	}
	h.Left[known.Incarnation] = s.now
	err := t.moveToTarget(s, target, h.findFirstMissing(restore))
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

// moveToTarget makes the rows that were sent since a time wait again for a new target, and notes the pruned ones as a
// loss.
func (t transaction) moveToTarget(s *state, target Target, since time.Time) error {
	h := &s.history
	rows, err := t.moveSentBack(since, "")
	h.Target, h.Offered, h.Repair = target, Target{}, Repair{At: s.now, Rows: rows}
	if s.hasPrunedSince(since) {
		if !h.Loss.Until.IsZero() {
			since = earlier(since, h.Loss.From)
		}
		h.Loss = Period{since, s.prunedUntil}
	}
	return err
}

// hasPrunedSince reports whether a row that was sent at or after a time has been pruned.
func (s *state) hasPrunedSince(t time.Time) bool {
	return !s.prunedUntil.IsZero() && !s.prunedUntil.Before(t)
}

// moveSentBack makes the rows that were sent since a time wait again, for one destination unless that is empty. They
// keep their numbers, so they precede all newer rows. The caller must end the present term.
func (t transaction) moveSentBack(since time.Time, destination string) (rows int64, err error) {
	if err := t.allowLongScans(); err != nil {
		return 0, err
	}
	return t.exec(`
		WITH moved AS (
			DELETE FROM {schema}.outbox_sent
			WHERE sent_at >= $1 AND NOT expired AND ($2 = '' OR $2 IN (destination, topic)) RETURNING *
		)
		INSERT INTO {schema}.outbox (`+keptColumns+`, `+bindingColumns+`)
		OVERRIDING SYSTEM VALUE SELECT `+keptColumns+`, `+bindingColumns+` FROM moved`, since, destination)
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
