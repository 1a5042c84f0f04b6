package outbox

import (
	"context"
	"errors"
	"io/fs"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/sealmq/sealmq/manage/fail"
)

const (
	maxConnections = 8
	connectTimeout = 10 * time.Second
	// transactionTimeout ends a transaction whose connection has gone silent.
	transactionTimeout = 30 * time.Second
)

// planSettings are in effect in every transaction. The size of a queue changes faster than its statistics, so they
// leave the planner only the indexes. The relay has its own timeouts, but loses its locks if it freezes.
const planSettings = `SELECT set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true),
	set_config('jit', 'off', true), set_config('max_parallel_workers_per_gather', '0', true),
	set_config('statement_timeout', '0', true), set_config('idle_in_transaction_session_timeout', '10s', true)`

// Database is the database and the schema of an outbox.
type Database struct {
	pool    *pgxpool.Pool
	schema  string        // quoted
	timeout time.Duration // of a transaction
}

// Open prepares the connections to a database, and makes none yet. The PG variables of libpq complete the address.
func Open(address, schema string) (*Database, error) {
	quoted, err := quoteName("--schema", schema)
	if err != nil {
		return nil, err
	}
	config, err := pgxpool.ParseConfig(address)
	if file := (*fs.PathError)(nil); errors.As(err, &file) {
		return nil, fail.Usage("the database's address names a file that cannot be read: %v", file)
	} else if err != nil { // Its text may have the password.
		return nil, fail.WithHint(fail.Usage("the database's address is invalid"), "write it as "+
			"postgres://USER@HOST:5432/DATABASE?sslmode=verify-full, with the password in PGPASSWORD")
	}
	conn := config.ConnConfig
	if mayFallBackToPlaintext(&conn.Config) {
		return nil, fail.WithHint(fail.Usage("the connection to the database could silently go without TLS"),
			"add sslmode=verify-full to its address, or sslmode=disable to accept that bodies travel unencrypted")
	}
	conn.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe // A pooler may not support named statements.
	conn.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	conn.RuntimeParams["client_encoding"] = "UTF8"
	if conn.RuntimeParams["application_name"] == "" {
		conn.RuntimeParams["application_name"] = "sealmq outbox"
	}
	if conn.ConnectTimeout == 0 {
		conn.ConnectTimeout = connectTimeout
	}
	if !strings.Contains(address, "pool_max_conns") {
		config.MaxConns = maxConnections
	}
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	if err != nil {
		return nil, err
	}
	return &Database{pool, quoted, transactionTimeout}, nil
}

// mayFallBackToPlaintext reports whether another machine would be tried both with and without TLS.
func mayFallBackToPlaintext(c *pgconn.Config) bool {
	attempts := append([]*pgconn.FallbackConfig{{Host: c.Host, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
	return slices.ContainsFunc(attempts, func(plain *pgconn.FallbackConfig) bool {
		address, _ := netip.ParseAddr(plain.Host)
		isLocal := address.IsLoopback() || plain.Host == "localhost"
		return plain.TLSConfig == nil && !isLocal && slices.ContainsFunc(attempts, func(a *pgconn.FallbackConfig) bool {
			return a.Host == plain.Host && a.TLSConfig != nil
		})
	})
}

// Close closes the connections.
func (d *Database) Close() { d.pool.Close() }

// A transaction runs statements in which {schema} stands for the schema.
type transaction struct {
	pgx.Tx
	ctx     context.Context
	schema  string
	timeout *time.Timer
}

func (t transaction) exec(sql string, args ...any) (rows int64, err error) {
	tag, err := t.Exec(t.ctx, qualify(sql, t.schema), args...)
	return tag.RowsAffected(), err
}

func (t transaction) queryRow(sql string, args ...any) pgx.Row {
	return t.QueryRow(t.ctx, qualify(sql, t.schema), args...)
}

// allowLongScans lifts the timeout of a transaction, and lets it read whole tables without an index.
func (t transaction) allowLongScans() error {
	_, err := t.exec(`SET LOCAL enable_seqscan = on`)
	t.timeout.Stop()
	return err
}

// transact runs work in a transaction, and commits it unless work fails.
func (d *Database) transact(parent context.Context, work func(transaction) error) error {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	timeout := time.AfterFunc(d.timeout, cancel)
	defer timeout.Stop()
	options := pgx.TxOptions{BeginQuery: "BEGIN ISOLATION LEVEL READ COMMITTED; " + planSettings}
	err := pgx.BeginTxFunc(ctx, d.pool, options, func(tx pgx.Tx) error {
		return work(transaction{tx, ctx, d.schema, timeout})
	})
	if err != nil && ctx.Err() != nil && parent.Err() == nil {
		err = context.DeadlineExceeded
	}
	return d.explainError(err)
}

// A snapshotRead is a list of queries that see one state of the database.
type snapshotRead struct {
	batch  pgx.Batch
	schema string
}

func (r *snapshotRead) queue(sql string, args ...any) *pgx.QueuedQuery {
	return r.batch.Queue(qualify(sql, r.schema), args...)
}

// readSnapshot runs the queries that prepare has queued, in one round trip.
func (d *Database) readSnapshot(ctx context.Context, prepare func(*snapshotRead)) error {
	ctx, stop := context.WithTimeout(ctx, d.timeout)
	defer stop()
	r := &snapshotRead{schema: d.schema}
	r.queue("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
	r.queue(planSettings)
	prepare(r)
	r.queue("COMMIT")
	return d.explainError(d.pool.SendBatch(ctx, &r.batch).Close())
}

// explainError gives an error of the database its exit code and a hint. After what may be a failover, it also
// closes the connections to the former primary.
func (d *Database) explainError(err error) error {
	if err == nil || errors.Is(err, errTermEnded) || errors.Is(err, context.Canceled) ||
		errors.As(err, new(*fail.Error)) {
		return err
	}
	e := &fail.Error{Exit: fail.ExitFailure, Code: "database", Message: "the database: " + err.Error(), Err: err}
	server := new(pgconn.PgError)
	hasAnswered := errors.As(err, &server)
	switch code := server.Code; {
	case errors.Is(err, pgconn.ErrReadOnlyConnection) || code == "25006":
		d.pool.Reset()
		e.Exit, e.Code, e.Message = fail.ExitUnreachable, "read_only", "the database is read-only, as a replica is"
		e.Hint, e.Again = "name the primary in the database's address, or list all its hosts there", true
	case errors.Is(err, context.DeadlineExceeded):
		d.pool.Reset()
		e.Exit, e.Code, e.Message = fail.ExitUnreachable, "unreachable", "the database has not answered in time"
		e.Hint, e.Again = "check the database's address and load, and whether a transaction has locked the outbox", true
	case code == "23505" && server.ConstraintName == "outbox_pkey":
		e.Exit, e.Code, e.Message = fail.ExitConflict, "exists", "kept rows have the numbers of newer ones"
		e.Hint = "the sequence of outbox.id was set back. Move the rows from before that out of outbox_sent"
	case code == "42P01" || code == "3F000":
		e.Exit, e.Code = fail.ExitNotFound, "not_found"
		e.Message = "the schema " + d.schema + " lacks a table of the outbox: " + server.Message
		e.Hint = "check the database and --schema, or create the tables with: sealmq outbox init"
	case code == "3D000" || code == "42704":
		e.Exit, e.Code, e.Message = fail.ExitNotFound, "not_found", "the database: "+server.Message
	case strings.HasPrefix(code, "28") || strings.Contains(server.Message, "authentication failed"): // as in PgBouncer
		e.Exit, e.Code = fail.ExitDenied, "unauthenticated"
		e.Message, e.Hint = "the database refuses the login: "+server.Message, "check the user and the password"
	case code == "42501":
		e.Exit, e.Code, e.Message = fail.ExitDenied, "permission_denied", "the database: "+server.Message
		e.Hint = "the owner of the tables can grant access with: sealmq outbox init --relay-role ROLE"
	case !hasAnswered || strings.HasPrefix(code, "57P") || strings.HasPrefix(code, "08") || code == "53300":
		e.Exit, e.Code, e.Again = fail.ExitUnreachable, "unreachable", true
		e.Hint = "check that PostgreSQL is running, and its address in --database or SEALMQ_DATABASE"
	}
	return e
}
