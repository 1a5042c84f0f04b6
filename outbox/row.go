package outbox

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sqsgroup"
)

// A row is a waiting message.
type row struct {
	id    int64
	token [16]byte
	// version is the transaction that has last written the row, and dataKey is nil unless it was read encrypted.
	version uint32
	dataKey *int32

	body, headers                   []byte
	contentType, orderKey, priority string
	traceparent, tracestate         string
	delayLeft, ttlLeft              *float64 // in seconds, when the row was read

	resentAt   *time.Time
	topic      string // of a copy
	isUntitled bool   // a copy that waits for a title
	mailboxID  []byte
	owner      client.BoundOwner // zero before the first send, except for the name in an untitled copy
	problem    string
}

// rowOverheadBytes is about the memory of a row without its body and headers.
const rowOverheadBytes = 512

// rowColumns are the columns that scanRow reads. A repeat must not restart the delay or the TTL, so both count from the
// INSERT.
const rowColumns = `id, token, body, headers::text, coalesce(content_type, ''), coalesce(order_key, ''),
	coalesce(priority, ''), coalesce(traceparent, ''), coalesce(tracestate, ''),
	date_part('epoch', delay) - date_part('epoch', now() - created_at), ` + ttlLeftSQL + `,
	coalesce(topic, ''), mailbox_id, coalesce(owner, ''), owner_key, owner_since, coalesce(problem, ''),
	version, data_key, resent_at, untitled_since IS NOT NULL`

const ttlLeftSQL = `date_part('epoch', ttl) - date_part('epoch', now() - created_at)`

func scanRow(from pgx.CollectableRow) (*row, error) {
	r := new(row)
	var key []byte
	var since *time.Time
	err := from.Scan(&r.id, &r.token, &r.body, &r.headers, &r.contentType, &r.orderKey, &r.priority, &r.traceparent,
		&r.tracestate, &r.delayLeft, &r.ttlLeft, &r.topic, &r.mailboxID, &r.owner.Name, &key, &since, &r.problem,
		&r.version, &r.dataKey, &r.resentAt, &r.isUntitled)
	copy(r.owner.Key[:], key)
	if since != nil {
		r.owner.Since = *since
	}
	return r, err
}

func (r *row) hasExpired() bool { return r.ttlLeft != nil && *r.ttlLeft <= 0 }

var priorities = map[string]client.Priority{
	"low": client.PriorityLow, "high": client.PriorityHigh, "urgent": client.PriorityUrgent,
}

// collectHeaders returns the headers with which the row is sent to a mailbox.
func (r *row) collectHeaders(mailbox string) (client.Headers, error) {
	var headers client.Headers
	if len(r.headers) > 0 && json.Unmarshal(r.headers, &headers) != nil {
		return nil, &client.Error{Code: client.CodeBadRequest, Detail: "headers must be an object of strings"}
	}
	set := func(name, value string) {
		if value == "" {
			return
		}
		if headers == nil {
			headers = client.Headers{}
		}
		headers[name] = value
	}
	set("traceparent", r.traceparent)
	set("tracestate", r.tracestate)
	// Receivers do not learn an ordering key, so a FIFO queue gets it as a header too. If SQS does not allow it as a
	// group, or there is no room, the sidecar derives a group from the key's hash.
	isFIFO := strings.HasSuffix(mailbox, sqsgroup.FIFOSuffix)
	if isFIFO && headers[sqsgroup.Header] == "" && sqsgroup.IsValidID(r.orderKey) {
		if set(sqsgroup.Header, r.orderKey); envelope.CheckHeaders(headers) != nil {
			delete(headers, sqsgroup.Header)
		}
	}
	return headers, nil
}

// appendOptions appends the options with which the row is sent. It fails only for a row that has bypassed the trigger.
func (r *row) appendOptions(options []client.SendOption, mailbox string) ([]client.SendOption, error) {
	if r.resentAt != nil {
		options = append(options, client.ResentToken(r.token, *r.resentAt))
	} else {
		options = append(options, client.InboxToken(r.token))
	}
	headers, err := r.collectHeaders(mailbox)
	if err != nil {
		return nil, err
	}
	if len(headers) > 0 {
		options = append(options, client.WithHeaders(headers))
	}
	if r.contentType != "" {
		options = append(options, client.ContentType(r.contentType))
	}
	if r.orderKey != "" {
		options = append(options, client.OrderKey(r.orderKey))
	}
	if priority, isSet := priorities[r.priority]; isSet {
		options = append(options, client.WithPriority(priority))
	}
	if r.delayLeft != nil {
		options = append(options, client.After(durationOf(*r.delayLeft)))
	}
	if r.ttlLeft != nil {
		options = append(options, client.TTL(max(durationOf(*r.ttlLeft), time.Minute)))
	}
	return options, nil
}

// durationOf converts seconds that are left, without an overflow.
func durationOf(seconds float64) time.Duration {
	const century = 100 * 365 * 24 * 3600
	return time.Duration(min(max(seconds, 0), century) * float64(time.Second))
}

// chosenRowsSQL selects rows by the first three arguments, which chooseRows returns. Numbers repeat after a restore of
// the database, but tokens do not.
const chosenRowsSQL = `destination = $1 AND id = ANY ($2) AND token = ANY ($3)`

func chooseRows(destination string, rows []*row, more ...any) []any {
	ids, tokens := listKeys(rows)
	return append([]any{destination, ids, tokens}, more...)
}

func listKeys(rows []*row) (ids []int64, tokens [][16]byte) {
	ids, tokens = make([]int64, len(rows)), make([][16]byte, len(rows))
	for i, r := range rows {
		ids[i], tokens[i] = r.id, r.token
	}
	return ids, tokens
}

// unchangedRowsSQL is like chosenRowsSQL, but leaves out the rows that were updated since the lane has read them. It
// has four arguments, which chooseUnchangedRows returns. No later update can have the version of any of the rows.
const unchangedRowsSQL = chosenRowsSQL + ` AND xmin = ANY ($4)`

func chooseUnchangedRows(destination string, rows []*row, more ...any) []any {
	versions := make([]uint32, len(rows))
	for i, r := range rows {
		versions[i] = r.version
	}
	return append(chooseRows(destination, rows, slices.Compact(versions)), more...)
}

// keepExpiredSQL ends a statement that has deleted expired rows as "moved". They are only counted, so they lose their
// content. The time of the move follows.
const keepExpiredSQL = `INSERT INTO {schema}.outbox_sent
		(destination, body, ttl, id, token, created_at, topic, task, expired, sent_at)
	SELECT destination, '', ttl, id, token, created_at, topic, task, true, `

// keepSentSQL is like keepExpiredSQL for sent rows. $7 is the data key, $8 the cluster's time, and the values of
// bindingColumns follow. A repair chooses rows by sent_at, so that is the later of both clocks.
const keepSentSQL = `INSERT INTO {schema}.outbox_sent
		(destination, topic, ` + readableColumns + `, body, data_key, expired, sent_at, ` + bindingColumns + `)
	SELECT destination, topic, ` + readableColumns + `, ` + sealedBodySQL + `,
		$7, false, greatest($8, now()), $9, $10, $11, $12 FROM moved`

// moveRows deletes rows as "moved", for a statement that inserts a number of rows for each. Its arguments begin at $5.
//
// If somebody has updated one of them, the term ends, and the next one reads the row again. A mailbox that has stored
// another body meanwhile refuses it, so that it is held.
func (t transaction) moveRows(destination string, rows []*row, insert string, each int, more ...any) error {
	if len(rows) == 0 {
		return nil
	}
	const move = `WITH moved AS (DELETE FROM {schema}.outbox WHERE ` + unchangedRowsSQL + ` RETURNING *) `
	inserted, err := t.exec(move+insert, chooseUnchangedRows(destination, rows, more...)...)
	if err != nil || inserted == int64(len(rows)*each) {
		return err
	}
	// Somebody else may have deleted the missing rows.
	err = t.checkNoneLeft(errNotDeleted, `{schema}.outbox WHERE `+unchangedRowsSQL,
		chooseUnchangedRows(destination, rows)...)
	if err != nil {
		return err
	}
	return t.checkNoneLeft(errTermEnded, `{schema}.outbox WHERE `+chosenRowsSQL, chooseRows(destination, rows)...)
}
