package postgres

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/internal/errs"
)

// HandleOnce calls handle in a transaction that also records m in the inbox, and commits it unless handle fails, panics
// or nacks m. If m is recorded already, it returns nil without calling handle. Return its result from the worker's
// handler, which then acknowledges m after the commit.
//
// handle must not end the transaction. It sends onward with [Send], and never with a client: a restore of the cluster
// can undo such a send, and the inbox would then skip m.
//
// If another transaction has recorded m and not ended, HandleOnce waits for 100 ms. It then returns an error that
// postpones m for ten seconds without a failure, like [client.NotNow].
//
// Give the worker a [client.TimeLimit]. The transaction ends with ctx. If ctx has a deadline, the database also ends
// the transaction when that has been idle for so long, which frees the locks of a worker that has lost its machine.
func HandleOnce(ctx context.Context, db Pool, m *client.Message, handle func(*sql.Tx) error, opts ...Option) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	return runOnce(ctx, sqlTransaction{tx}, m, func() error { return handle(tx) }, collectOptions(opts))
}

// HandleOncePgx is [HandleOnce] for a *pgxpool.Pool. handle gets a pgx.Tx.
func HandleOncePgx[T PgxTx[Tag, Result], Tag any, Result PgxRow](ctx context.Context, pool PgxPool[T],
	m *client.Message, handle func(T) error, opts ...Option,
) error {
	tx, err := pool.Begin(ctx)
	if err != nil {
		return err
	}
	return runOnce(ctx, pgxTransaction[Tag, Result]{tx}, m, func() error { return handle(tx) }, collectOptions(opts))
}

// runOnce ends a new transaction, after it has handled the message in it or found a duplicate.
func runOnce(ctx context.Context, tx transaction, m *client.Message, handle func() error, o options) error {
	defer tx.rollBack(ctx)
	if m == nil {
		return errs.New(client.CodeBadRequest, nil, "the message is nil")
	}
	if err := setIsolation(ctx, tx, o.isolation); err != nil {
		return err
	}
	handler := func(context.Context, *client.Message) error { return handle() }
	return client.Once(inbox{tx, m.InboxKey(), o})(handler)(ctx, m) // Once turns a nack into an error.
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
	tx  transaction
	key string
	options
}

// Do implements [client.OnceStore].
func (in inbox) Do(ctx context.Context, _ string, handle func(context.Context) error) error {
	isNew, err := in.claimKey(ctx)
	if err != nil || !isNew {
		return err
	}
	if err := handle(ctx); err != nil {
		return err
	}
	// The drivers report the commit of a transaction that has failed or has ended as an error.
	if err := in.tx.commit(ctx); err != nil {
		return fmt.Errorf("committing the transaction of the handler: %w", err)
	}
	return nil
}

// claimSQL inserts the key $1, and returns 1 if it is new. Its short lock timeout applies to that INSERT alone. Unless
// $2 is 0, the transaction may be idle for $2 milliseconds, or for less if the database says so. Each step reads the
// result of the one before, which orders them, so that one round trip is enough.
const claimSQL = `WITH former AS MATERIALIZED (SELECT current_setting('lock_timeout') AS timeout),
limited AS MATERIALIZED (SELECT set_config('lock_timeout', '100ms', true) FROM former),
added AS (INSERT INTO {schema}.inbox (key) SELECT $1::text FROM limited ON CONFLICT DO NOTHING RETURNING 1)
SELECT n, set_config('lock_timeout', timeout, true), set_config('idle_in_transaction_session_timeout', coalesce(least(
	nullif($2::bigint, 0),
	nullif(1000 * extract(epoch FROM current_setting('idle_in_transaction_session_timeout')::interval), 0)
), 0)::bigint::text, true)
FROM former, (SELECT count(*) AS n FROM added) AS counted`

// lockedKeyDelay is how long a message waits whose key another transaction has locked.
const lockedKeyDelay = 10 * time.Second

// claimKey inserts the key into the inbox, and reports whether it is new.
func (in inbox) claimKey(ctx context.Context) (isNew bool, err error) {
	var added int64
	var ignored string
	err = in.tx.queryRow(ctx, in.qualify(claimSQL), in.key, findIdleMillis(ctx)).Scan(&added, &ignored, &ignored)
	switch findState(err) {
	case stateLockNotAvailable, stateNotSerializable, stateDeadlock: // The last two need another transaction too.
		locked := errs.New(client.CodeUnavailable, fmt.Errorf("%w: %w", errs.ErrInboxLocked, err), "")
		locked.Hint = "If its worker has lost its machine, that lasts until PostgreSQL ends the transaction"
		return false, client.NackWith(locked, client.Delay(lockedKeyDelay))
	}
	return added > 0, explainError(err, "inbox")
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
