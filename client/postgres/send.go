package postgres

import (
	"context"
	"database/sql"
	"encoding/json"
	"maps"

	"go.opentelemetry.io/otel/trace"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/tracecontext"
)

// Send adds a message to the outbox. It is sent if and only if tx commits. The span of OpenTelemetry in ctx becomes the
// parent of the receiver's, unless the message's headers have a traceparent.
//
// An invalid message is refused with [client.CodeBadRequest] before any statement, so the transaction can go on. Roll
// it back after any other error, such as [client.CodeConfig] for a missing table or grant.
func Send(ctx context.Context, tx Tx, m Message, opts ...Option) error {
	o := collectOptions(opts)
	statement, args, err := m.prepareInsert(ctx, o)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, statement, args...)
	return o.explainError(err, "outbox")
}

// SendPgx is [Send] for a pgx.Tx.
func SendPgx[Tag any, Result PgxRow](ctx context.Context, tx PgxTx[Tag, Result], m Message, opts ...Option) error {
	o := collectOptions(opts)
	statement, args, err := m.prepareInsert(ctx, o)
	if err != nil {
		return err
	}
	_, err = tx.Exec(ctx, statement, avoidSimpleProtocol(tx, args)...)
	return o.explainError(err, "outbox")
}

// insertSQL has only parameters of the types that all drivers pass alike.
const insertSQL = `INSERT INTO {schema}.outbox
	(destination, body, order_key, content_type, headers, delay, ttl, priority)
VALUES ($1, $2, nullif($3, ''), nullif($4, ''), nullif($5, '')::jsonb,
	nullif($6::bigint, 0) * interval '1 microsecond', nullif($7::bigint, 0) * interval '1 microsecond', $8)`

// prepareInsert checks the message, and returns the statement that adds it, and its arguments.
func (m *Message) prepareInsert(ctx context.Context, o options) (statement string, args []any, err error) {
	if o.isolation != sql.LevelDefault {
		return "", nil, errs.New(client.CodeConfig, nil, "a send cannot change the isolation level of its transaction")
	}
	if err := m.check(); err != nil {
		return "", nil, err
	}
	headers, err := m.encodeHeaders(ctx)
	if err != nil {
		return "", nil, err
	}
	body := m.Body
	if body == nil { // It would be NULL.
		body = []byte{}
	}
	return o.qualify(insertSQL), []any{
		m.To, body, m.OrderKey, m.ContentType, headers, m.Delay.Microseconds(), m.TTL.Microseconds(),
		m.Priority.String(),
	}, nil
}

// encodeHeaders returns the headers with the trace of ctx as JSON, or "" if there are none. Like a client, it leaves
// out a trace for which the headers have no room.
func (m *Message) encodeHeaders(ctx context.Context) (string, error) {
	headers := findTrace(ctx).AddTo(maps.Clone(m.Headers))
	if len(headers) == 0 {
		return "", nil
	}
	text, err := json.Marshal(headers)
	return string(text), err
}

// findTrace returns the W3C trace context of the span in ctx.
func findTrace(ctx context.Context) tracecontext.Trace {
	span := trace.SpanContextFromContext(ctx)
	if !span.IsValid() {
		return tracecontext.Trace{}
	}
	parent := "00-" + span.TraceID().String() + "-" + span.SpanID().String() + "-" + span.TraceFlags().String()
	return tracecontext.Parse(parent, span.TraceState().String())
}
