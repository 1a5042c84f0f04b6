package outbox

import (
	"cmp"
	"errors"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/manage/fail"
)

const (
	pruneEvery     = time.Minute
	pruneBatchRows = 2000
)

// keepPruning removes what must not stay, until the relay stops. If the database refuses that, the rows still leave.
func (t *term) keepPruning() {
	var from time.Time           // Dead rows before this need not be read again.
	var retryPause time.Duration // zero unless the last pass has failed
	for t.stopping.Err() == nil {
		err := t.expireStuckRows()
		if !errors.Is(err, errTermEnded) {
			err = errors.Join(err, t.giveUpRows(), t.pruneSentRows(&from), t.scrubKeptRows())
		}
		if t.stopping.Err() != nil {
			return
		}
		if errors.Is(err, errTermEnded) {
			t.end(errTermEnded)
			return
		}
		if err != nil && retryPause == 0 {
			p := fail.Explain(err)
			t.Log.Warn("old rows cannot be deleted", "code", p.Code, "error", p.Message, "hint", p.Hint)
		}
		t.breakDeadLocks(t.stopping, err)
		t.storeTroubleOfPart(pruning, err)
		retryPause = min(max(2*retryPause, time.Second), pruneEvery)
		if err == nil {
			retryPause = 0
		}
		beat.Sleep(t.stopping, cmp.Or(retryPause, pruneEvery))
	}
}

// pruneSentRows deletes the sent rows that are older than Keep. It does nothing while the cluster is in trouble,
// because a restore may follow.
func (t *term) pruneSentRows(from *time.Time) error {
	for t.stopping.Err() == nil && t.client.Health().Err == nil && t.checkIncarnation() == nil {
		pruned, err := t.pruneBatch(from)
		if err != nil || pruned < pruneBatchRows {
			return err
		}
	}
	return nil
}

// pruneBatch deletes the oldest sent rows, and advances from. Both the cluster's clock and the database's must find a
// row old enough.
func (t *term) pruneBatch(from *time.Time) (pruned int, err error) {
	var last *time.Time
	err = t.write(func(tx transaction) error {
		var lastSent *time.Time
		err := tx.queryRow(`
			WITH pruned AS (
				DELETE FROM {schema}.outbox_sent WHERE ctid = ANY (ARRAY (
					SELECT ctid FROM {schema}.outbox_sent
					WHERE sent_at >= $1 AND sent_at < least($2, now()) - $3::interval ORDER BY sent_at LIMIT $4
				)) RETURNING sent_at, expired
			)
			SELECT count(*), max(sent_at), max(sent_at) FILTER (WHERE NOT expired) FROM pruned`,
			*from, t.client.ClusterTime(), t.Keep, pruneBatchRows).Scan(&pruned, &last, &lastSent)
		if err != nil || pruned == 0 {
			return err
		}
		_, err = tx.exec(`UPDATE {schema}.outbox_state SET pruned_until = greatest(pruned_until, $1)`, lastSent)
		return err
	})
	if err == nil && pruned > 0 {
		*from = *last
	}
	return pruned, err
}
