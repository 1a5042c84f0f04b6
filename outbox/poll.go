package outbox

import (
	"cmp"
	"slices"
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
	snapshot, err := t.sweep()
	for sweptAt := time.Now(); err == nil && beat.Sleep(t.stopping, t.Poll) == nil; {
		if err := cmp.Or(t.checkIncarnation(), t.checkCluster()); err != nil {
			return err
		}
		snapshot, err = t.poll(snapshot)
		if err == nil && time.Since(sweptAt) > t.sweepEvery {
			t.forgetIdleLanes()
			snapshot, err = t.sweep()
			sweptAt = time.Now()
		}
	}
	return err
}

// allowBacklogScans lets a transaction read all waiting rows. It keeps a timeout, because the lease can be renewed on
// other connections while this one is silent.
func (t *term) allowBacklogScans(tx transaction) error {
	err := tx.allowLongScans()
	tx.timeout.Reset(t.db.timeout << t.timedOutTerms)
	return err
}

// adoptRows prepares the rows that were there before the term.
func (t *term) adoptRows() error {
	return t.db.transact(t.stopping, func(tx transaction) error {
		if err := t.lockTerm(tx); err != nil {
			return err
		}
		if err := t.allowBacklogScans(tx); err != nil {
			return err
		}
		if err := tx.closeAttempts(""); err != nil {
			return err
		}
		return t.loadMissingSubscribers(tx)
	})
}

// sweep wakes the lanes of all waiting rows, and returns the snapshot for the next poll. It is the first poll of a
// term. Later, it finds the rows that came by a dump or by replication, or were changed while the triggers were off.
func (t *term) sweep() (snapshot string, err error) {
	var hazards []Notice
	var restrictions string
	err = t.db.transact(t.stopping, func(tx transaction) (err error) {
		if err := tx.checkRowSecurity(restriction.preventsWork); err != nil {
			return err
		}
		if err := t.allowBacklogScans(tx); err != nil {
			return err
		}
		// No snapshot shows the transaction IDs that another server has reached before this one.
		_, err = tx.exec(`UPDATE {schema}.outbox SET xid = pg_current_xact_id()
			WHERE NOT pg_visible_in_snapshot(xid, pg_current_snapshot())`)
		if err != nil {
			return err
		}
		if err := advanceSequence(tx); err != nil {
			return err
		}
		if restrictions, err = tx.describeRestrictions(); err != nil {
			return err
		}
		hazards, err = tx.listHazards()
		return err
	})
	if err != nil {
		return "", err
	}
	t.logNewHazards(appendRestrictions(hazards, restrictions))
	t.storeRestrictions(restrictions)
	return t.wakeAllLanes()
}

// storeRestrictions passes a warning to the status, which may run as another role. If that fails, the next sweep does.
func (t *term) storeRestrictions(warning string) {
	t.write(func(tx transaction) error {
		return tx.updateHistory(func(s *state) bool {
			isNew := s.history.RowSecurity != warning
			s.history.RowSecurity = warning
			return isNew
		})
	})
}

func (t *term) logNewHazards(hazards []Notice) {
	for _, h := range hazards {
		if !slices.Contains(t.hazards, h) {
			t.Log.Warn("a setting of the database endangers the rows", "code", h.Code, "hint", h.Text)
		}
	}
	t.hazards = hazards
}

// advanceSequence keeps new rows behind the waiting and the kept ones, if a TRUNCATE or a move to another server has
// set the numbers back.
func advanceSequence(tx transaction) error {
	_, err := tx.exec(`SELECT setval($1::text::regclass, max(id))
		FROM (
			(SELECT id FROM {schema}.outbox_sent ORDER BY sent_at DESC LIMIT 10000)
			UNION ALL SELECT id FROM {schema}.outbox
		) AS newest
		HAVING max(id) > (SELECT last_value - (NOT is_called)::int FROM {schema}.outbox_id_seq)`,
		tx.schema+".outbox_id_seq")
	return err
}

// wakeAllLanes reads the whole backlog.
func (t *term) wakeAllLanes() (snapshot string, err error) {
	err = t.db.transact(t.stopping, func(tx transaction) error {
		if err := t.allowBacklogScans(tx); err != nil {
			return err
		}
		if err := tx.queryRow(`SELECT pg_current_snapshot()::text`).Scan(&snapshot); err != nil {
			return err
		}
		rows := tx.query(`SELECT destination, min(id), max(id) FROM {schema}.outbox GROUP BY destination`)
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
