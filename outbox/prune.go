package outbox

import (
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	pruneEvery     = time.Minute
	pruneBatchRows = 2000
)

// keepPruning deletes the sent rows that are older than Keep, until the relay stops. It pauses while the cluster is in
// trouble, because a restore may follow.
func (t *term) keepPruning() {
	var from time.Time // Dead rows before this need not be read again.
	for t.stopping.Err() == nil {
		pruned := 0
		if t.client.Health().Err == nil && t.checkIncarnation() == nil {
			var err error
			if pruned, err = t.pruneBatch(&from); err != nil {
				t.end(err)
			}
		}
		if pruned < pruneBatchRows {
			if err := t.expireHeldRows(); err != nil {
				t.end(err)
			}
			beat.Sleep(t.stopping, pruneEvery)
		}
	}
}

// expireHeldRows sets aside the held rows whose TTL has passed, which no lane reads. If there are any, the tables'
// trigger ends the term, and the rows behind them go on.
func (t *term) expireHeldRows() error {
	var expired int64
	err := t.write(func(tx transaction) (err error) {
		expired, err = tx.exec(`
			WITH moved AS (DELETE FROM {schema}.outbox WHERE held AND ` + ttlLeftSQL + ` <= 0 RETURNING *)
			INSERT INTO {schema}.outbox_sent (` + keptColumns + `, sent_at, expired)
			SELECT ` + keptColumns + `, now(), true FROM moved`)
		return err
	})
	if err != nil || expired == 0 {
		return err
	}
	t.metrics.expired.Add(float64(expired))
	return errTermEnded
}

// pruneBatch deletes the oldest sent rows, and advances from. Both the cluster's clock and the database's must find a
// row old enough.
func (t *term) pruneBatch(from *time.Time) (pruned int, err error) {
	err = t.write(func(tx transaction) error {
		var last, lastSent *time.Time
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
		*from = *last
		_, err = tx.exec(`UPDATE {schema}.outbox_state SET pruned_until = greatest(pruned_until, $1)`, lastSent)
		return err
	})
	return pruned, err
}
