package outbox

import (
	"cmp"
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

// Numbers commit out of order, so a poll cannot go on from the highest one. Starting from the lowest would read every
// dead row that an old transaction keeps. A poll therefore looks up the transactions that have ended since the last.

// pollSQL returns the range of new rows for each destination. $1 is the snapshot of the last poll.
const pollSQL = `
	WITH new AS MATERIALIZED (
		SELECT destination, id FROM {schema}.outbox
		WHERE xid >= pg_snapshot_xmax($1::text::pg_snapshot) AND xid < pg_snapshot_xmax(pg_current_snapshot())
		UNION ALL
		SELECT destination, id FROM {schema}.outbox WHERE xid = ANY (ARRAY (
			SELECT ended FROM pg_snapshot_xip($1::text::pg_snapshot) AS ended
			WHERE pg_visible_in_snapshot(ended, pg_current_snapshot())
		))
	)
	SELECT destination, min(id), max(id) FROM new GROUP BY destination`

// firstSnapshot is a snapshot that has seen no transaction.
const firstSnapshot = "1:1:"

// keepPolling passes all waiting rows to their lanes, and then the new ones, until the term ends or the relay stops.
func (t *term) keepPolling() error {
	if err := t.adoptRows(); err != nil {
		return err
	}
	snapshot, err := t.poll(t.stopping, firstSnapshot)
	for lastCleanUp := time.Now(); err == nil && beat.Sleep(t.stopping, t.Poll) == nil; {
		if err := cmp.Or(t.checkIncarnation(), t.checkCluster()); err != nil {
			return err
		}
		ctx, stop := context.WithTimeout(t.stopping, statementTimeout)
		snapshot, err = t.poll(ctx, snapshot)
		stop()
		if time.Since(lastCleanUp) > time.Minute {
			t.forgetIdleLanes()
			lastCleanUp = time.Now()
		}
	}
	return err
}

// adoptRows prepares the rows that were there before the term. Rows from a dump can have the transaction IDs of another
// server, which no snapshot would show yet.
func (t *term) adoptRows() error {
	return t.db.transact(t.stopping, func(tx transaction) error {
		if err := t.lockTerm(tx); err != nil {
			return err
		}
		if err := cmp.Or(tx.closeAttempts(""), tx.allowLongScans()); err != nil {
			return err
		}
		_, err := tx.exec(`UPDATE {schema}.outbox SET xid = pg_current_xact_id()
			WHERE NOT pg_visible_in_snapshot(xid, pg_current_snapshot())`)
		if err != nil {
			return err
		}
		return t.loadMissingSubscribers(tx)
	})
}

// poll wakes the lanes with rows that the last snapshot could not see, and returns its own snapshot. It does not check
// the term, because renewals make that row slow to read behind an old transaction.
func (t *term) poll(ctx context.Context, last string) (snapshot string, err error) {
	err = t.db.readSnapshot(ctx, func(r *snapshotRead) {
		// The IDs of transactions can repeat after a restart or a failover.
		r.queue(`SELECT pg_current_snapshot()::text WHERE pg_postmaster_start_time() = $1
			AND pg_snapshot_xmax(pg_current_snapshot()) >= pg_snapshot_xmax($2::text::pg_snapshot)`, t.serverStart, last).
			QueryRow(func(row pgx.Row) error { return endTermIfNoRow(row.Scan(&snapshot)) })
		r.queue(pollSQL, last).Query(func(rows pgx.Rows) error {
			var destination string
			var first, last int64
			_, err := pgx.ForEachRow(rows, []any{&destination, &first, &last}, func() error {
				t.wakeLane(destination, span{first, last + 1, snapshot})
				return nil
			})
			return err
		})
	})
	return snapshot, err
}
