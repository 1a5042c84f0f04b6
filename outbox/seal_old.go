package outbox

import (
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/manage/fail"
)

// Relays of version 1 have kept their rows unencrypted. A batch of these has about this many rows or bytes at most.
const oldBatchRows, oldBatchBytes = 256, 1 << 20

// sealOldRows encrypts the kept rows that are still readable, and ends when none is left. It pauses for as long as it
// works.
func (t *term) sealOldRows() {
	var from time.Time
	var hasFailed bool
	for isDone := t.areKeptRowsSealed; !isDone && t.stopping.Err() == nil; {
		began := time.Now()
		var err error
		isDone, err = t.sealOldBatch(&from)
		pause := time.Since(began)
		if t.stopping.Err() != nil {
			return
		} else if errors.Is(err, errTermEnded) {
			t.end(err)
			return
		}
		if (err != nil) != hasFailed {
			t.storeTroubleOfPart(sealing, err)
		}
		if err != nil && !hasFailed {
			p := fail.Explain(err)
			t.Log.Warn("kept rows cannot be encrypted", "code", p.Code, "error", p.Message, "hint", p.Hint)
		}
		if hasFailed = err != nil; hasFailed {
			pause += maxPause
		}
		beat.Sleep(t.stopping, pause)
	}
}

// An oldRow is a readable row of outbox_sent.
type oldRow struct {
	row
	place, destination string
	sentAt             time.Time
}

// readOldBatch reads the first readable rows since a time. It may pass many encrypted ones, so it has no timeout, and
// does not lock the term.
func (t *term) readOldBatch(from time.Time) (rows []*oldRow, err error) {
	err = t.db.transact(t.stopping, func(tx transaction) error {
		tx.timeout.Stop()
		rows, err = pgx.CollectRows(tx.query(`
			SELECT place::text, destination, sent_at, coalesce(topic, ''), token, body, headers::text,
				coalesce(content_type, ''), coalesce(traceparent, ''), coalesce(tracestate, '')
			FROM (
				SELECT *, sum(octet_length(body)) OVER (ORDER BY sent_at ROWS UNBOUNDED PRECEDING) AS bytes FROM (
					SELECT ctid AS place, * FROM {schema}.outbox_sent
					WHERE sent_at >= $1 AND data_key IS NULL AND NOT expired ORDER BY sent_at LIMIT $2
				) AS next
			) AS counted WHERE bytes - octet_length(body) < $3 ORDER BY sent_at`, from, oldBatchRows, oldBatchBytes),
			func(from pgx.CollectableRow) (*oldRow, error) {
				r := new(oldRow)
				return r, from.Scan(&r.place, &r.destination, &r.sentAt, &r.topic, &r.token, &r.body, &r.headers,
					&r.contentType, &r.traceparent, &r.tracestate)
			})
		return err
	})
	return rows, err
}

// sealOldBatch encrypts the first readable rows since a time, and advances that to the first of them. A row that the
// UPDATE misses is thus in the next batch too.
func (t *term) sealOldBatch(from *time.Time) (isDone bool, err error) {
	rows, err := t.readOldBatch(*from)
	if err != nil {
		return false, err
	} else if len(rows) == 0 {
		err = t.write(func(tx transaction) error {
			return tx.updateHistory(func(s *state) bool {
				s.history.AreKeptRowsSealed = true
				return true
			})
		})
		return err == nil, err
	}
	*from = rows[0].sentAt
	places, tokens, bodies := make([]string, len(rows)), make([][16]byte, len(rows)), make([][]byte, len(rows))
	for i, r := range rows {
		places[i], tokens[i] = r.place, r.token
		if bodies[i], err = t.keys.sealRow(nil, &r.row, r.destination); err != nil {
			return false, err
		}
	}
	const (
		position = `array_position($1::text[], ctid::text)`
		chosen   = `ctid = ANY ($1::text[]::tid[]) AND token = ($2::uuid[])[` + position + `] AND data_key IS NULL`
	)
	return false, t.write(func(tx transaction) error {
		_, err := tx.exec(`UPDATE {schema}.outbox_sent SET body = ($3::bytea[])[`+position+`], data_key = $4,
			content_type = NULL, headers = NULL, traceparent = NULL, tracestate = NULL WHERE `+chosen,
			places, tokens, bodies, t.keys.newest)
		if err != nil {
			return err
		}
		return tx.checkNoneLeft(errNotUpdated, `{schema}.outbox_sent WHERE `+chosen, places, tokens)
	})
}
