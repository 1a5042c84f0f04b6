package outbox

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/client"
)

// One transaction makes about this many copies at most, with about this many bytes, or else the copies of one row.
const (
	maxCopies    = 8192
	maxCopyBytes = 16 << 20
)

// loadMissingSubscribers gives the lane of each topic the mailboxes for which copies from before the last repair wait,
// with their IDs. Each gets further copies until a listing shows it, or it has no copy left. A subscriber that a
// restore has undone thus misses no later row.
func (t *term) loadMissingSubscribers(tx transaction) error {
	rows := tx.query(`SELECT DISTINCT ON (topic, destination) topic, destination, mailbox_id
		FROM {schema}.outbox WHERE topic IS NOT NULL AND created_at < $1`, t.repairedAt)
	var topic, mailbox string
	var id []byte
	_, err := pgx.ForEachRow(rows, []any{&topic, &mailbox, &id}, func() error {
		t.mu.Lock()
		defer t.mu.Unlock()
		l := t.findLaneLocked(topic)
		if l.missing == nil {
			l.missing = map[string][]byte{}
		}
		l.missing[mailbox] = slices.Clone(id)
		return nil
	})
	return err
}

// copyToSubscribers replaces the leading rows of a topic by a copy for each subscriber. The copies keep the number and
// the token, and their lanes check each owner. The rows were read before the listing, so no subscriber misses one.
func (l *lane) copyToSubscribers(rows []*row) error {
	ctx, stop := context.WithTimeout(l.stopping, requestTimeout)
	defer stop()
	listed, skipped, err := l.client.CheckSubscribers(ctx, l.destination, l.Owners...)
	if l.RequireAll && len(skipped) > 0 {
		err = explainSkipped(skipped)
	}
	if err != nil {
		return &stall{rows[0], err}
	} else if err := l.checkIncarnation(); err != nil {
		return err
	}
	mailboxes, ids, err := l.addMissingSubscribers(listed)
	if err != nil {
		return err
	}
	skipped = slices.DeleteFunc(skipped, func(s client.FanoutResult) bool {
		return slices.Contains(mailboxes, s.Mailbox)
	})
	mustStoreSkips := len(skipped) > 0 && !l.areSkipsStored(skipped)
	bytes := 0
	for i, r := range rows {
		if bytes += len(r.body) * len(mailboxes); i > 0 && (bytes > maxCopyBytes || i*len(mailboxes) >= maxCopies) {
			rows = rows[:i]
			break
		}
	}
	err = l.write(func(tx transaction) error {
		if len(rows[0].body)*len(mailboxes) > maxCopyBytes {
			tx.timeout.Stop()
		}
		copies, err := tx.exec(`
			WITH copied AS (DELETE FROM {schema}.outbox WHERE `+chosenRowsSQL+` RETURNING *)
			INSERT INTO {schema}.outbox (destination, mailbox_id, topic, id, token, created_at, task, `+contentColumns+`)
			OVERRIDING SYSTEM VALUE SELECT s.name, s.mailbox_id, $1, id, token, created_at, task, `+contentColumns+`
			FROM copied, unnest($4::text[], $5::bytea[]) AS s (name, mailbox_id)`,
			chooseRows(l.destination, rows, mailboxes, ids)...)
		if err == nil && copies < int64(len(rows)*len(mailboxes)) {
			err = tx.checkRowsAreGone(l.destination, rows)
		}
		if err != nil || !mustStoreSkips {
			return err
		}
		return tx.updateHistory(func(s *state) bool {
			s.addSkips(l.destination, skipped)
			return true
		})
	})
	if err != nil {
		return err
	}
	if mustStoreSkips {
		l.storedSkips, l.skipsStoredAt = listMailboxes(skipped), time.Now()
	}
	l.metrics.skipped.Add(float64(len(rows) * len(skipped)))
	l.advancePast(rows[len(rows)-1])
	l.limit = min(l.limit, max(maxCopies/len(mailboxes), minBatchRows))
	return nil
}

// addMissingSubscribers returns the names and IDs of the mailboxes that get copies.
func (l *lane) addMissingSubscribers(listed []client.Subscriber) (mailboxes []string, ids [][]byte, err error) {
	for _, s := range listed {
		delete(l.missing, s.Mailbox)
		mailboxes, ids = append(mailboxes, s.Mailbox), append(ids, s.ID[:])
	}
	if len(l.missing) == 0 {
		return mailboxes, ids, nil
	}
	var left []string
	err = l.read(func(r *batch) {
		r.queue(`SELECT ARRAY (SELECT name FROM unnest($1::text[]) AS name WHERE (
			SELECT true FROM {schema}.outbox WHERE destination = name AND topic = $2 LIMIT 1
		))`, slices.Collect(maps.Keys(l.missing)), l.destination).
			QueryRow(func(row pgx.Row) error { return row.Scan(&left) })
	})
	missing := map[string][]byte{}
	for _, mailbox := range left {
		missing[mailbox] = l.missing[mailbox]
		mailboxes, ids = append(mailboxes, mailbox), append(ids, missing[mailbox])
	}
	l.missing = missing
	return mailboxes, ids, err
}
