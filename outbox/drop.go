package outbox

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/wire"
)

// Dropped counts the rows that [Database.Drop] has deleted.
type Dropped struct{ Waiting, Sent int64 }

// Drop deletes the selected rows, whether they wait or were sent. With onlyHeld, it deletes only held ones.
func (d *Database) Drop(ctx context.Context, rows Selection, onlyHeld bool) (n Dropped, err error) {
	if onlyHeld {
		err = d.command(ctx, func(tx transaction, _ *state) (err error) {
			n.Waiting, err = tx.exec(`DELETE FROM {schema}.outbox WHERE `+selectionSQL+` AND (held OR `+orphanedSQL+`)`,
				rows.listArguments()...)
			return err
		})
		return n, err
	}
	// The long scans come first, and lock only the selected rows. The command then finds the rows that have moved
	// between the tables meanwhile, and the held ones, whose deletion ends the term.
	n, recent, err := d.dropWithoutLock(ctx, rows)
	if err != nil {
		return n, err
	}
	var rest Dropped
	err = d.command(ctx, func(tx transaction, s *state) (err error) {
		if rows.ID == 0 && rows.OrderKey == "" {
			delete(s.history.Skipped, rows.Destination)
			delete(s.history.Troubles, rows.Destination)
		}
		rest.Waiting, err = tx.exec(`DELETE FROM {schema}.outbox WHERE `+selectionSQL, rows.listArguments()...)
		if err != nil {
			return err
		}
		if rest.Sent, err = tx.dropSent(rows, recent); err != nil {
			return err
		}
		return tx.checkKeptRowsAreGone(selectionSQL+` AND sent_at >= $4`, rows.listArguments(recent)...)
	})
	return Dropped{n.Waiting + rest.Waiting, n.Sent + rest.Sent}, err
}

// dropWithoutLock deletes the selected rows that are at rest. A row that it misses waits, or is sent after recent.
func (d *Database) dropWithoutLock(ctx context.Context, rows Selection) (n Dropped, recent time.Time, err error) {
	err = d.runLongWork(ctx, func(tx transaction) error {
		s, err := tx.readState("")
		if err != nil {
			return err
		}
		recent = s.now.Add(-RepairMargin)
		n.Waiting, err = tx.exec(`DELETE FROM {schema}.outbox WHERE ctid = ANY (ARRAY (
			SELECT ctid FROM {schema}.outbox WHERE `+selectionSQL+` AND NOT held FOR UPDATE SKIP LOCKED
		))`, rows.listArguments()...)
		return err
	})
	if err != nil {
		return n, recent, err
	}
	err = d.runLongWork(ctx, func(tx transaction) (err error) {
		if n.Sent, err = tx.dropSent(rows, time.Time{}); err != nil {
			return err
		}
		return tx.checkKeptRowsAreGone(selectionSQL+` AND sent_at < $4`, rows.listArguments(recent)...)
	})
	return n, recent, err
}

func (t transaction) dropSent(rows Selection, since time.Time) (int64, error) {
	return t.exec(`DELETE FROM {schema}.outbox_sent WHERE `+selectionSQL+` AND sent_at >= $4`,
		rows.listArguments(since)...)
}

// ListMatching returns the destinations that match a pattern and have waiting or kept rows, sorted by name. A narrower
// topic matches too. For the name of a mailbox, it returns nothing. Unless orderKey is empty, only its rows count.
func (d *Database) ListMatching(ctx context.Context, pattern, orderKey string) (names []string, err error) {
	wildcard := strings.IndexAny(pattern, "*>")
	if wildcard < 0 {
		return nil, nil
	}
	err = d.runLongWork(ctx, func(tx transaction) (err error) {
		names, err = pgx.CollectRows(tx.query(`
			SELECT DISTINCT destination FROM (
				SELECT destination, order_key FROM {schema}.outbox UNION ALL
				SELECT destination, order_key FROM {schema}.outbox_sent
			) AS all_rows WHERE starts_with(destination, $1) AND ($2 = '' OR order_key = $2) ORDER BY destination`,
			pattern[:wildcard], orderKey), pgx.RowTo[string])
		return err
	})
	return slices.DeleteFunc(names, func(name string) bool { return !wire.Matches(pattern, name) }), err
}
