package outbox

import (
	"cmp"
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

// keepPolling passes all waiting rows to their lanes, and then the new ones, until the term ends or the relay stops.
func (t *term) keepPolling() error {
	if err := t.adoptRows(); err != nil {
		return err
	}
	snapshot, err := t.wakeAllLanes()
	for lastCleanUp := time.Now(); err == nil && beat.Sleep(t.stopping, t.Poll) == nil; {
		if err := cmp.Or(t.checkIncarnation(), t.checkCluster()); err != nil {
			return err
		}
		snapshot, err = t.poll(snapshot)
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
		if err := tx.allowLongScans(); err != nil {
			return err
		}
		if err := tx.closeAttempts(""); err != nil {
			return err
		}
		_, err := tx.exec(`UPDATE {schema}.outbox SET xid = pg_current_xact_id()
			WHERE NOT pg_visible_in_snapshot(xid, pg_current_snapshot())`)
		if err != nil {
			return err
		}
		if err := advanceSequence(tx); err != nil {
			return err
		}
		return t.loadMissingSubscribers(tx)
	})
}

// advanceSequence keeps new rows behind the kept ones, if a TRUNCATE or a move to another server has set the numbers
// back.
func advanceSequence(tx transaction) error {
	_, err := tx.exec(`SELECT setval($1::text::regclass, max(id))
		FROM (SELECT id FROM {schema}.outbox_sent ORDER BY sent_at DESC LIMIT 10000) AS newest
		HAVING max(id) > (SELECT last_value - (NOT is_called)::int FROM {schema}.outbox_id_seq)`,
		tx.schema+".outbox_id_seq")
	return err
}

// wakeAllLanes is the first poll of a term. It reads the whole backlog.
func (t *term) wakeAllLanes() (snapshot string, err error) {
	err = t.db.transact(t.stopping, func(tx transaction) error {
		if err := tx.allowLongScans(); err != nil {
			return err
		}
		if err := tx.queryRow(`SELECT pg_current_snapshot()::text`).Scan(&snapshot); err != nil {
			return err
		}
		rows, _ := tx.Query(tx.ctx, qualify(`SELECT destination, min(id), max(id) FROM {schema}.outbox
			GROUP BY destination`, tx.schema))
		return t.wakeLanes(rows, snapshot)
	})
	return snapshot, err
}

// wakeLanes wakes the lane of each destination in the result of a poll.
func (t *term) wakeLanes(rows pgx.Rows, snapshot string) error {
	var destination string
	var first, last int64
	_, err := pgx.ForEachRow(rows, []any{&destination, &first, &last}, func() error {
		t.wakeLane(destination, span{first, last + 1, snapshot})
		return nil
	})
	return err
}

// poll wakes the lanes with rows that the last snapshot could not see, and returns its own snapshot. It does not check
// the term, because renewals make that row slow to read behind an old transaction.
func (t *term) poll(last string) (snapshot string, err error) {
	err = t.db.readSnapshot(t.stopping, func(r *snapshotRead) {
		// The IDs of transactions can repeat after a restart or a failover.
		r.queue(`SELECT pg_current_snapshot()::text WHERE pg_postmaster_start_time() = $1
			AND pg_snapshot_xmax(pg_current_snapshot()) >= pg_snapshot_xmax($2::text::pg_snapshot)`,
			t.serverStart, last).QueryRow(func(row pgx.Row) error { return endTermIfNoRow(row.Scan(&snapshot)) })
		r.queue(pollSQL, last).Query(func(rows pgx.Rows) error { return t.wakeLanes(rows, snapshot) })
	})
	return snapshot, err
}
