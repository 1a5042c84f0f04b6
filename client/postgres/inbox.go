package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/internal/errs"
)

// HandleOnce calls handle in a transaction that also records m in the inbox, and commits it unless handle fails, panics
// or nacks m. If m is recorded already, it returns nil without calling handle. Return its result from the worker's
// handler, which then acknowledges m after the commit.
//
// If the inbox has another body under m's idempotency key, the error has [client.CodeIDConflict], and makes m a dead
// letter; see [client.Message.InboxTag].
//
// handle cannot commit, and the call fails if handle has ended the transaction. handle sends onward with [Send], and
// never with a client: a restore of the cluster can undo such a send, and the inbox would then skip m.
//
// If the database or the pool fails before handle has begun, or has not answered by the deadline of ctx, the error
// postpones m for ten seconds without a failure, like [client.NotNow]. So it does if another transaction has recorded
// m, and does not end within 100 ms. A wrong call, as without the table or its grant, is a failure.
//
// Give the worker a [client.TimeLimit]. The transaction ends with ctx. If ctx has a deadline, the database also ends
// the transaction when that has been idle for so long, which frees the locks of a worker that has lost its machine.
func HandleOnce(ctx context.Context, db Pool, m *client.Message, handle func(*sql.Tx) error, opts ...Option) error {
	return runOnce(ctx, m, collectOptions(opts), func() (transaction, func() error, error) {
		tx, err := db.BeginTx(ctx, nil)
		return sqlTransaction{tx}, func() error { return handle(tx) }, err
	})
}

// HandleOncePgx is [HandleOnce] for a *pgxpool.Pool. handle gets a pgx.Tx.
func HandleOncePgx[T PgxTx[Tag, Result], Tag any, Result PgxRow](ctx context.Context, pool PgxPool[T],
	m *client.Message, handle func(T) error, opts ...Option,
) error {
	return runOnce(ctx, m, collectOptions(opts), func() (transaction, func() error, error) {
		tx, err := pool.Begin(ctx)
		return pgxTransaction[Tag, Result]{tx}, func() error { return handle(tx) }, err
	})
}

// runOnce begins a transaction, and ends it after it has handled the message in it or found a duplicate.
func runOnce(ctx context.Context, m *client.Message, o options,
	begin func() (tx transaction, handle func() error, err error),
) error {
	if m == nil {
		return errs.New(client.CodeBadRequest, nil, "the message is nil")
	}
	if err := ctx.Err(); err != nil { // The job has used up its time, and not the database.
		return err
	}
	tx, handle, err := begin()
	if err != nil {
		return o.judgeEarlyError(ctx, err)
	}
	defer tx.rollBack(ctx)
	handler := func(context.Context, *client.Message) error { return handle() }
	return client.Once(inbox{tx, m, o})(handler)(ctx, m) // Once turns a nack into an error.
}

func setIsolation(ctx context.Context, tx transaction, level sql.IsolationLevel) error {
	switch level {
	case sql.LevelDefault:
		return nil
	case sql.LevelReadUncommitted, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable:
		return tx.exec(ctx, "SET TRANSACTION ISOLATION LEVEL "+level.String())
	}
	return errs.New(client.CodeConfig, nil, "PostgreSQL has no isolation level %v", level)
}

// inbox is a [client.OnceStore] for one message, under its inbox key.
type inbox struct {
	tx transaction
	m  *client.Message
	options
}

// Do implements [client.OnceStore].
func (in inbox) Do(ctx context.Context, _ string, handle func(context.Context) error) error {
	isNew, err := in.prepareJob(ctx)
	if err != nil {
		return in.judgeEarlyError(ctx, err)
	} else if !isNew {
		return in.refuseOtherBody(ctx)
	}
	if err := handle(ctx); isEarlyCommit(err) {
		return explainUnfinished(err)
	} else if err != nil {
		return err
	}
	if err := in.tx.exec(ctx, allowCommitSQL); err != nil {
		return explainUnfinished(err)
	}
	if err := in.tx.commit(ctx); err != nil {
		return fmt.Errorf("committing the transaction of the handler: %w", err)
	}
	return nil
}

const (
	earlyCommit = "the handler must leave the commit to HandleOnce"
	// A COMMIT runs the query of such a cursor. That fails, so the inbox's row cannot commit with a part of the work.
	forbidCommitSQL = "DECLARE sealmq_inbox CURSOR WITH HOLD FOR SELECT current_setting('" + earlyCommit + "')"
	// It fails if the transaction has failed or has ended, even if the handler has begun another.
	allowCommitSQL = "CLOSE sealmq_inbox"
)

// prepareJob runs the statements that precede the handler, and reports whether the message is new.
func (in inbox) prepareJob(ctx context.Context) (isNew bool, err error) {
	if err := setIsolation(ctx, in.tx, in.isolation); err != nil {
		return false, err
	}
	if isNew, err := in.claimKey(ctx); err != nil || !isNew {
		return false, err
	}
	return true, in.tx.exec(ctx, forbidCommitSQL)
}

func isEarlyCommit(err error) bool {
	return findState(err) == stateUnknownObject && strings.Contains(err.Error(), earlyCommit)
}

func explainUnfinished(cause error) error {
	e := errs.New(client.CodeBadRequest, cause, "the transaction of the handler has failed or has ended")
	e.Hint = "Let errors of the database pass or use a savepoint, and leave the commit to HandleOnce"
	return e
}

// postponeFor is how long a message waits whose inbox cannot be used.
const postponeFor = 10 * time.Second

// wrongCallState matches the SQLSTATE of invalid data, a constraint, and a missing schema, table, column or grant.
var wrongCallState = regexp.MustCompile(`^(22|23|3F|42)`)

// judgeEarlyError returns what an error means that has come before the handler. Unless the call is wrong or was
// cancelled, it postpones the message.
func (o options) judgeEarlyError(ctx context.Context, err error) error {
	state := findState(err)
	if errors.Is(err, client.CodeConfig) || wrongCallState.MatchString(state) || ctx.Err() == context.Canceled {
		return o.explainError(err, "inbox")
	}
	cause, hint := errs.ErrInboxUnavailable, "Check the database, and the pool's address, password and size"
	switch state {
	case stateLockNotAvailable, stateNotSerializable, stateDeadlock: // The last two need another transaction too.
		cause = errs.ErrInboxLocked
		hint = "If its worker has lost its machine, that lasts until PostgreSQL ends the transaction"
	}
	e := errs.New(client.CodeUnavailable, fmt.Errorf("%w: %w", cause, err), "")
	e.Hint = hint
	return client.NackWith(e, client.Delay(postponeFor))
}

// claimSQL inserts the key $1, and returns 1 if it is new. Its short lock timeout applies to that INSERT alone. Unless
// $2 is 0, the transaction may be idle for $2 milliseconds, or for less if the database says so. Each step reads the
// result of the one before, which orders them, so that one round trip is enough.
//
// A new key gets the second row $3, unless that is empty: the key, a space and the inbox tag. Both have one handled_at.
const claimSQL = `WITH former AS MATERIALIZED (SELECT current_setting('lock_timeout') AS timeout),
limited AS MATERIALIZED (SELECT set_config('lock_timeout', '100ms', true) FROM former),
added AS (INSERT INTO {schema}.inbox (key) SELECT $1::text FROM limited ON CONFLICT DO NOTHING RETURNING 1),
tagged AS (INSERT INTO {schema}.inbox (key) SELECT key FROM added, nullif($3::text, '') AS key WHERE key IS NOT NULL
	ON CONFLICT DO NOTHING)
SELECT n, set_config('lock_timeout', timeout, true), set_config('idle_in_transaction_session_timeout', coalesce(least(
	nullif($2::bigint, 0),
	nullif(1000 * extract(epoch FROM current_setting('idle_in_transaction_session_timeout')::interval), 0)
), 0)::bigint::text, true)
FROM former, (SELECT count(*) AS n FROM added) AS counted`

// otherTagsSQL counts the tag rows of the key $1 that are not $2. One from another time is left over from a deleted
// key. It cannot be a part of claimSQL, whose snapshot lacks the rows of a transaction that it has waited for.
const otherTagsSQL = `SELECT count(*) FROM {schema}.inbox AS known JOIN {schema}.inbox AS tagged
	ON tagged.key > known.key || ' ' AND tagged.key < known.key || '!' AND tagged.handled_at = known.handled_at
WHERE known.key = $1::text AND tagged.key <> $2::text`

// nameTagRow returns the row that records the message's inbox tag, or "" if it has none.
func (in inbox) nameTagRow() string {
	if tag := in.m.InboxTag(); tag != "" {
		return in.m.InboxKey() + " " + tag
	}
	return ""
}

// refuseOtherBody returns an error if the known key was recorded with another tag. Without two tags, it cannot tell.
func (in inbox) refuseOtherBody(ctx context.Context) error {
	tagRow := in.nameTagRow()
	if tagRow == "" {
		return nil
	}
	var others int64
	if err := in.tx.queryRow(ctx, in.qualify(otherTagsSQL), in.m.InboxKey(), tagRow).Scan(&others); err != nil {
		return in.judgeEarlyError(ctx, err)
	} else if others == 0 {
		return nil
	}
	e := errs.New(client.CodeIDConflict, nil, "the inbox has handled another body under this idempotency key")
	e.Hint = "If the message is new work, send it under a new key. Then discard this dead letter"
	return client.NeverAgain(e)
}

// claimKey inserts the key into the inbox, and reports whether it is new.
func (in inbox) claimKey(ctx context.Context) (isNew bool, err error) {
	var added int64
	var ignored string
	row := in.tx.queryRow(ctx, in.qualify(claimSQL), in.m.InboxKey(), findIdleMillis(ctx), in.nameTagRow())
	err = row.Scan(&added, &ignored, &ignored)
	return added > 0, err
}

// findIdleMillis returns how long the transaction may be idle, or 0 if ctx has no deadline. It cannot commit after that
// deadline, so no grace period is needed.
func findIdleMillis(ctx context.Context) int64 {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	return min(max(time.Until(deadline).Milliseconds(), 0)+1000, math.MaxInt32)
}
