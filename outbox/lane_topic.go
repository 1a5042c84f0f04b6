package outbox

import (
	"context"
	"maps"
	"slices"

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
		FROM {schema}.outbox WHERE topic IS NOT NULL AND untitled_since IS NULL AND created_at < $1`, t.repairedAt)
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

// insertCopiesSQL makes the copies of moved rows. $8 and $9 are the names and IDs of the subscribers. $10 to $13 are
// those of the mailboxes without a title, their owners and the causes. Their copies are encrypted with the key $7.
const insertCopiesSQL = `
	INSERT INTO {schema}.outbox (destination, mailbox_id, topic, ` + readableColumns + `,
		body, content_type, headers, traceparent, tracestate, data_key, owner, untitled_since, problem, problem_detail)
	OVERRIDING SYSTEM VALUE
	SELECT s.name, s.mailbox_id, $1, ` + readableColumns + `,
		body, content_type, headers, traceparent, tracestate, NULL, NULL, NULL, NULL, NULL
	FROM moved, unnest($8::text[], $9::bytea[]) AS s (name, mailbox_id)
	UNION ALL
	SELECT s.name, s.mailbox_id, $1, ` + readableColumns + `,
		` + sealedBodySQL + `, NULL, NULL, NULL, NULL, $7::integer, s.owner, now(), '` + problemNoTitle + `', s.cause
	FROM moved, unnest($10::text[], $11::bytea[], $12::text[], $13::text[]) AS s (name, mailbox_id, owner, cause)`

// copyToSubscribers replaces the leading rows of a topic by a copy for each matching mailbox. The copies keep the
// number and the token, and their lanes check each owner. The rows were read before the listing, so no subscriber
// misses one.
func (l *lane) copyToSubscribers(rows []*row) error {
	ctx, stop := context.WithTimeout(l.stopping, requestTimeout)
	defer stop()
	listed, err := l.client.MatchTopic(ctx, l.destination, l.Owners...)
	untitled := slices.DeleteFunc(slices.Clone(listed), func(m client.Match) bool { return m.Err == nil })
	if l.RequireAll && len(untitled) > 0 {
		err = explainSkipped(untitled)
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
	each, bytes := len(mailboxes)+len(untitled), 0
	for i, r := range rows {
		if bytes += len(r.body) * each; i > 0 && (bytes > maxCopyBytes || i*each >= maxCopies) {
			rows = rows[:i]
			break
		}
	}
	isLarge := len(rows[0].body)*each > maxCopyBytes
	var sealed sealedRows
	if len(untitled) > 0 {
		if sealed, err = l.keys.sealRows(rows, l.destination); err != nil {
			return err
		}
	}
	values := append([]any{sealed.contents, sealed.offsets, sealed.key, mailboxes, ids}, listMatchValues(untitled)...)
	err = l.write(func(tx transaction) error {
		if isLarge {
			tx.timeout.Stop()
		}
		return tx.moveRows(l.destination, rows, insertCopiesSQL, each, values...)
	})
	if err != nil {
		return err
	}
	l.metrics.skipped.Add(float64(len(rows) * len(untitled)))
	l.advancePast(rows[len(rows)-1])
	l.limit = min(l.limit, max(maxCopies/each, minBatchRows))
	return nil
}

// listMatchValues returns the names, the IDs and the owners of mailboxes without a title, and the causes.
func listMatchValues(untitled []client.Match) []any {
	var names, owners, causes []string
	var ids [][]byte
	for _, m := range untitled {
		_, cause := describeProblem(m.Err)
		names, ids = append(names, m.Mailbox), append(ids, m.ID[:])
		owners, causes = append(owners, m.Owner), append(causes, cause)
	}
	return []any{names, ids, owners, causes}
}

// addMissingSubscribers returns the names and IDs of the mailboxes that get copies and need not wait for a title.
func (l *lane) addMissingSubscribers(listed []client.Match) (mailboxes []string, ids [][]byte, err error) {
	for _, m := range listed {
		delete(l.missing, m.Mailbox)
		if m.Err == nil {
			mailboxes, ids = append(mailboxes, m.Mailbox), append(ids, m.ID[:])
		}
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
