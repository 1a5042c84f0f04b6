package outbox

import "time"

// A row whose TTL has passed can never be sent, so its content must not stay. A lane sees to the rows that it reaches,
// and this file to all others.

// expireStuckRows sets aside the expired rows that no lane reaches, because they are held, or wait behind a held row
// or a stall. If one was held, the term ends, and the rows behind it go on.
func (t *term) expireStuckRows() error {
	var expired, held int64
	err := t.write(func(tx transaction) error {
		if err := tx.allowLongScans(); err != nil {
			return err
		}
		// A lane has a minute to record a row that it has sent just in time.
		return tx.queryRow(`
			WITH moved AS (
				DELETE FROM {schema}.outbox WHERE ctid = ANY (ARRAY (
					SELECT ctid FROM {schema}.outbox WHERE `+ttlLeftSQL+` <= CASE WHEN held THEN 0 ELSE -60 END
					FOR UPDATE SKIP LOCKED
				)) RETURNING *
			), kept AS (`+keepExpiredSQL+`now() FROM moved)
			SELECT count(*), count(*) FILTER (WHERE held) FROM moved`).Scan(&expired, &held)
	})
	if err != nil {
		return err
	}
	t.metrics.expired.Add(float64(expired))
	if held > 0 {
		return errTermEnded
	}
	return nil
}

// scrubShare keeps the scans for expired content to about this share of the time.
const scrubShare = 20

// scrubKeptRows deletes the sent rows whose TTL has passed, and empties the expired rows that a relay of 0.6.0 has kept
// whole. No index has the TTL, so it reads all rows since the oldest one that has yet to expire. That can take long,
// and is right in any term, so it does not lock the term.
func (t *term) scrubKeptRows() error {
	began := time.Now()
	if began.Before(t.nextScrubAt) {
		return nil
	}
	var next time.Time
	err := t.db.transact(t.stopping, func(tx transaction) error {
		tx.timeout.Stop()
		s, err := tx.readState("")
		if err != nil {
			return err
		}
		_, err = tx.exec(`UPDATE {schema}.outbox_sent
			SET body = '', content_type = NULL, headers = NULL, order_key = NULL, traceparent = NULL, tracestate = NULL
			WHERE expired AND (octet_length(body) > 0
				OR num_nonnulls(content_type, headers, order_key, traceparent, tracestate) > 0)`)
		if err != nil {
			return err
		}
		// As in pruning, both the cluster's clock and the database's must find a row old enough.
		return tx.queryRow(`
			WITH timed AS MATERIALIZED (
				SELECT ctid AS place, sent_at, ttl <= least($2, now()) - created_at AS is_over FROM {schema}.outbox_sent
				WHERE sent_at >= least($1, now()) AND NOT expired AND ttl < sent_at - created_at + $3::interval
			), deleted AS (
				DELETE FROM {schema}.outbox_sent WHERE ctid = ANY (ARRAY (SELECT place FROM timed WHERE is_over))
			)
			SELECT least(min(sent_at), now() - $4::interval) FROM timed WHERE NOT is_over`,
			s.history.ScrubbedUntil, t.client.ClusterTime(), t.Keep, 2*transactionTimeout).Scan(&next)
	})
	if err != nil {
		return err
	}
	t.nextScrubAt = began.Add(scrubShare * time.Since(began))
	return t.write(func(tx transaction) error {
		return tx.updateHistory(func(s *state) bool {
			s.history.ScrubbedUntil = next
			return true
		})
	})
}
