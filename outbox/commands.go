package outbox

import (
	"context"
	"maps"
	"time"
)

// runLongWork runs a transaction of an operator, which may take its time.
func (d *Database) runLongWork(ctx context.Context, work func(transaction) error) error {
	return d.transact(ctx, func(tx transaction) error {
		if err := tx.allowLongScans(); err != nil {
			return err
		}
		if err := tx.allowLongWaits(); err != nil {
			return err
		}
		if err := tx.checkRowSecurity(restriction.preventsWork); err != nil {
			return err
		}
		return work(tx)
	})
}

// command runs an operator's change of the rows or the history. It ends the relay's term, so that no lane goes on from
// a position that the change has made void.
func (d *Database) command(ctx context.Context, change func(transaction, *state) error) error {
	return d.runLongWork(ctx, func(tx transaction) error {
		// The lanes' shared locks would keep overtaking a lock of the row.
		if _, err := tx.exec(`LOCK TABLE {schema}.outbox_state IN EXCLUSIVE MODE`); err != nil {
			return err
		}
		s, err := tx.readState("")
		if err != nil {
			return err
		}
		if err := tx.closeAttempts(""); err != nil {
			return err
		}
		if err := change(tx, &s); err != nil {
			return err
		}
		stored, err := tx.exec(`UPDATE {schema}.outbox_state SET term = gen_random_uuid(), history = $1`, s.history)
		if err == nil && stored == 0 {
			return tx.explainMissingState()
		}
		return err
	})
}

// DescribeRowSecurity returns a warning if a command may have missed hidden rows, and otherwise "".
func (d *Database) DescribeRowSecurity(ctx context.Context) (warning string, err error) {
	err = d.transact(ctx, func(tx transaction) (err error) {
		warning, err = tx.describeRestrictions()
		return err
	})
	return warning, err
}

// Selection chooses rows. Its zero value chooses all.
type Selection struct {
	Destination string // a mailbox, or a topic with its copies
	ID          int64
	OrderKey    string
}

func (s Selection) listArguments(more ...any) []any {
	return append([]any{s.Destination, s.ID, s.OrderKey}, more...)
}

// selectionSQL selects the rows of a [Selection], whose fields are the first three arguments. For a mailbox, the
// planner drops the comparison with the topic, and can use the primary key of outbox.
const selectionSQL = `($1 = '' OR destination = $1 OR topic = $1 AND $1 ~ '[*>]') AND ($2::bigint = 0 OR id = $2)
	AND ($3 = '' OR order_key = $3)`

// orphanedSQL selects the rows for a mailbox that a lane has found missing or replaced. That includes those which
// are not held themselves, because they came behind a held row.
const orphanedSQL = `(mailbox_id IS NOT NULL AND (destination, mailbox_id) IN (
	SELECT DISTINCT destination, mailbox_id FROM {schema}.outbox
	WHERE held AND problem IN ('` + problemMissing + `', '` + problemReplaced + `')))`

// Consent says what a retry may do beyond releasing rows.
type Consent struct {
	// Mailbox releases the rows of a missing or replaced mailbox too, for the one that has its name.
	Mailbox bool
	// Owner lets all selected rows go to an owner that is not the heir of their first one.
	Owner bool
}

// Retry releases held rows, and returns the number of rows that it has changed.
func (d *Database) Retry(ctx context.Context, rows Selection, may Consent) (changed int64, err error) {
	err = d.command(ctx, func(tx transaction, _ *state) (err error) {
		changed, err = tx.exec(`
			UPDATE {schema}.outbox SET held = false, problem = NULL, problem_detail = NULL,
				mailbox_id = CASE WHEN `+orphanedSQL+` THEN NULL ELSE mailbox_id END,
				owner = CASE WHEN NOT $4 THEN owner END, owner_key = CASE WHEN NOT $4 THEN owner_key END,
				owner_since = CASE WHEN NOT $4 THEN owner_since END
			WHERE `+selectionSQL+` AND CASE WHEN `+orphanedSQL+` THEN $5 ELSE held OR $4 AND owner IS NOT NULL END`,
			rows.listArguments(may.Owner, may.Mailbox)...)
		return err
	})
	return changed, err
}

// Resent describes the rows that wait again after [Database.Resend].
type Resent struct {
	Rows  int64
	Twice int64 // of these, those that a former service has sent
	// Unreadable counts those that the last relay had no key for, and Expired those whose TTL has passed.
	Unreadable, Expired int64
	HasRelay            bool
	// PrunedUntil is the time until which rows were already pruned, if that is within the chosen period.
	PrunedUntil time.Time
}

// Resend makes the rows that were sent since a time wait again, for one destination unless that is empty. That ends a
// loss which consists of kept rows only.
func (d *Database) Resend(ctx context.Context, since time.Time, destination string) (resent Resent, err error) {
	err = d.command(ctx, func(tx transaction, s *state) error {
		if s.hasPrunedSince(since) {
			resent.PrunedUntil = s.prunedUntil
		}
		former, err := tx.countKeptRows(Period{since, s.history.findFormerEnd()}, destination)
		if err != nil {
			return err
		}
		resent.Twice, resent.HasRelay = former.count, s.isLeased
		err = tx.queryRow(`SELECT count(*) FILTER (WHERE data_key IS NOT NULL AND data_key NOT IN (`+openKeysSQL+`)),
			count(*) FILTER (WHERE `+ttlLeftSQL+` <= 0) FROM {schema}.outbox_sent WHERE `+keptSinceSQL,
			since, destination).Scan(&resent.Unreadable, &resent.Expired)
		if err != nil {
			return err
		}
		resent.Rows, err = tx.moveSentBack(since, destination, true)
		if err != nil || former.count == 0 {
			return err
		}
		return tx.narrowLoss(s)
	})
	return resent, err
}

// narrowLoss reduces the loss to the pruned rows, if none of its kept rows is left.
func (t transaction) narrowLoss(s *state) error {
	loss := &s.history.Loss
	lacking, err := t.countLackingRows(&s.history)
	switch {
	case err != nil || lacking.count > 0:
	case s.hasPrunedSince(loss.From):
		loss.Until = earlier(loss.Until, s.prunedUntil)
	default:
		*loss = Period{}
	}
	return err
}

// AcceptLoss clears the losses that [Status] reports. It returns their period, which is zero if there was none.
func (d *Database) AcceptLoss(ctx context.Context) (loss Period, err error) {
	err = d.command(ctx, func(_ transaction, s *state) error {
		loss = s.history.Loss
		for _, skip := range s.history.Skipped {
			loss = loss.extend(Period{skip.From, skip.Until})
		}
		s.history.Loss, s.history.Skipped = Period{}, nil
		return nil
	})
	return loss, err
}

// Accepted is the result of [Database.AcceptTarget].
type Accepted struct {
	Target   Target // zero if no relay has refused one
	Repeated int64
	Twice    int64 // the repeated and waiting rows that another service may have sent already
}

// AcceptTarget lets the relays send to the target that one of them has refused, and repeats the rows that were sent
// since a time. If that is zero, it repeats all kept rows, or none if only the service has changed.
func (d *Database) AcceptTarget(ctx context.Context, since time.Time) (a Accepted, err error) {
	err = d.command(ctx, func(tx transaction, s *state) (err error) {
		h := &s.history
		known := h.Target
		if a = (Accepted{Target: h.Offered}); a.Target == (Target{}) {
			return nil
		}
		if a.Twice, err = tx.countTwice(h, since); err != nil {
			return err
		}
		if !known.HasClusterOf(a.Target) {
			maps.DeleteFunc(h.Left, func(key uint64, _ time.Time) bool { return key != formerServices })
		}
		h.Target, h.Offered = a.Target, Target{}
		if !known.HasClusterOf(a.Target) || !since.IsZero() {
			s.notePrunedRows(since)
			if err := tx.repeatRows(s, since); err != nil {
				return err
			}
			a.Repeated = h.Repair.Rows
		}
		if known.Service == a.Target.Service {
			return nil
		}
		return tx.markKeptRowsAsFormer(h)
	})
	return a, err
}
