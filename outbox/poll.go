package outbox

import (
	"cmp"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

// A relay that is idle waits for rows in the database, so that a lone row leaves at once. One that is busy pauses
// between its polls, because small batches would slow the application down.
const (
	// idlePauses is how often an idle poll pauses in the function outbox_poll. That adds up to DefaultPoll.
	idlePauses = 10
	// pausePerRow gives the pause after a poll that has found rows, up to DefaultPoll.
	pausePerRow = 2 * time.Millisecond
)

// keepPolling passes all waiting rows to their lanes, and then the new ones, until the term ends or the relay stops.
func (t *term) keepPolling() error {
	if err := t.adoptRows(); err != nil {
		return err
	}
	snapshot, err := t.sweep()
	var found int64
	for sweptAt := time.Now(); err == nil; {
		pause, pauses := t.pacePoll(found)
		if beat.Sleep(t.stopping, pause) != nil {
			break
		}
		if err := cmp.Or(t.checkIncarnation(), t.checkCluster()); err != nil {
			return err
		}
		snapshot, found, err = t.poll(snapshot, pauses)
		if err == nil && time.Since(sweptAt) > t.sweepEvery {
			t.forgetIdleLanes()
			snapshot, err = t.sweep()
			sweptAt = time.Now()
		}
	}
	return err
}

// pacePoll returns the pause before the next poll, and how often that may pause in the database. found is about the
// number of rows in the last one. The only connection must stay free for the lanes.
func (t *term) pacePoll(found int64) (pause time.Duration, pauses int) {
	if t.Poll > 0 || t.db.slotsLeft.Load() == 1 {
		return cmp.Or(t.Poll, DefaultPoll), 0
	}
	return time.Duration(min(found, int64(DefaultPoll/pausePerRow))) * pausePerRow, idlePauses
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
		if err := t.releaseReadableRows(tx); err != nil {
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
		var destination string
		var first, last int64
		rows := tx.query(`SELECT destination, min(id), max(id) FROM {schema}.outbox GROUP BY destination`)
		_, err := pgx.ForEachRow(rows, []any{&destination, &first, &last}, func() error {
			t.wakeLane(destination, span{first, last + 1, snapshot})
			return nil
		})
		return err
	})
	return snapshot, err
}

// pollSQL selects no row unless the server has run since $3. The IDs of transactions can repeat after a restart or a
// failover.
const pollSQL = `SELECT seen::text, destinations, firsts, lasts FROM {schema}.outbox_poll($1::text::pg_snapshot, $2)
	WHERE pg_postmaster_start_time() = $3
		AND pg_snapshot_xmax(pg_current_snapshot()) >= pg_snapshot_xmax($1::text::pg_snapshot)`

// poll wakes the lanes with rows that the last snapshot could not see. It returns its own snapshot, and the size of the
// range of their numbers. It does not check the term, because renewals make that row slow to read behind an old
// transaction.
func (t *term) poll(last string, pauses int) (snapshot string, found int64, err error) {
	var destinations []string
	var firsts, lasts []int64
	// A relay that stops lets the poll end, because cancelling a statement costs the connection.
	err = t.db.runBatch(t.ctx, "READ COMMITTED READ ONLY", func(b *batch) {
		b.queue(pollSQL, last, pauses, t.serverStart).QueryRow(func(row pgx.Row) error {
			return endTermIfNoRow(row.Scan(&snapshot, &destinations, &firsts, &lasts))
		})
	})
	if err != nil || len(destinations) == 0 {
		return snapshot, 0, err
	}
	for i, destination := range destinations {
		t.wakeLane(destination, span{firsts[i], lasts[i] + 1, snapshot})
	}
	return snapshot, slices.Max(lasts) - slices.Min(firsts) + 1, nil
}
