package outbox

import (
	"context"
	"time"
)

// command runs an operator's change of the rows or the history. It ends the relay's term, so that no lane goes on from
// a position that the change has made void.
func (d *Database) command(ctx context.Context, change func(transaction, *state) error) error {
	return d.transact(ctx, func(tx transaction) error {
		if err := tx.allowLongScans(); err != nil {
			return err
		}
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
		_, err = tx.exec(`UPDATE {schema}.outbox_state SET term = gen_random_uuid(), history = $1`, s.history)
		return err
	})
}

// Selection chooses rows. Its zero value chooses all.
type Selection struct {
	Destination string // a mailbox, or a topic with its copies
	ID          int64
}

// selectionSQL selects the rows of a [Selection], whose fields are the first two arguments.
const selectionSQL = `($1 = '' OR $1 IN (destination, topic)) AND ($2::bigint = 0 OR id = $2)`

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
				owner = CASE WHEN NOT $3 THEN owner END, owner_key = CASE WHEN NOT $3 THEN owner_key END,
				owner_since = CASE WHEN NOT $3 THEN owner_since END
			WHERE `+selectionSQL+` AND CASE WHEN `+orphanedSQL+` THEN $4 ELSE held OR $3 AND owner IS NOT NULL END`,
			rows.Destination, rows.ID, may.Owner, may.Mailbox)
		return err
	})
	return changed, err
}

// Dropped counts the rows that [Database.Drop] has deleted.
type Dropped struct{ Waiting, Sent int64 }

// Drop deletes the selected rows, whether they wait or were sent. With onlyHeld, it deletes only held ones.
func (d *Database) Drop(ctx context.Context, rows Selection, onlyHeld bool) (n Dropped, err error) {
	err = d.command(ctx, func(tx transaction, _ *state) (err error) {
		n.Waiting, err = tx.exec(`DELETE FROM {schema}.outbox WHERE `+selectionSQL+`
			AND (NOT $3 OR held OR `+orphanedSQL+`)`, rows.Destination, rows.ID, onlyHeld)
		if err == nil && !onlyHeld {
			n.Sent, err = tx.exec(`DELETE FROM {schema}.outbox_sent WHERE `+selectionSQL, rows.Destination, rows.ID)
		}
		return err
	})
	return n, err
}

// Resent describes the rows that wait again after [Database.Resend].
type Resent struct {
	Rows int64
	// PrunedUntil is the time until which rows were already pruned, if that is within the chosen period.
	PrunedUntil time.Time
}

// Resend makes the rows that were sent since a time wait again, for one destination unless that is empty.
func (d *Database) Resend(ctx context.Context, since time.Time, destination string) (resent Resent, err error) {
	err = d.command(ctx, func(tx transaction, s *state) error {
		if s.hasPrunedSince(since) {
			resent.PrunedUntil = s.prunedUntil
		}
		resent.Rows, err = tx.moveSentBack(since, destination)
		return err
	})
	return resent, err
}

// AcceptLoss clears the loss that [Status] reports, and returns it. It is zero if there was none.
func (d *Database) AcceptLoss(ctx context.Context) (loss Period, err error) {
	err = d.command(ctx, func(_ transaction, s *state) error {
		loss, s.history.Loss = s.history.Loss, Period{}
		return nil
	})
	return loss, err
}

// AcceptTarget lets the relays send to the target that one of them has refused, and repeats the rows that were sent
// since a time. It returns that target, which is zero if there was none.
func (d *Database) AcceptTarget(ctx context.Context, since time.Time) (target Target, repeated int64, err error) {
	err = d.command(ctx, func(tx transaction, s *state) error {
		if target = s.history.Offered; target == (Target{}) {
			return nil
		}
		s.history.Left = nil
		err := tx.moveToTarget(s, target, since)
		repeated = s.history.Repair.Rows
		return err
	})
	return target, repeated, err
}
