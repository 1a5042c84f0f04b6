package outbox

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/semaphore"
)

const (
	// transactionTimeout ends a transaction whose connection has gone silent.
	transactionTimeout = 30 * time.Second
	// abandonedAfter is how long a transaction keeps its locks while the server hears nothing from its client.
	abandonedAfter = "10s"
	// refusalPause is how long the pool stays smaller after the server has refused one more connection.
	refusalPause = time.Minute
)

// transactionSettings are in effect in every transaction, whatever the server, the database and the role say.
//
// The size of a queue changes faster than its statistics, so they leave the planner only the indexes. The relay has its
// own timeouts, but loses its locks if it freezes. Its commit before a send must reach the disk, because that also
// saves the application's earlier commits.
const transactionSettings = `SELECT set_config('statement_timeout', '0', true), set_config('lock_timeout', '3s', true),
	set_config('idle_in_transaction_session_timeout', '` + abandonedAfter + `', true),
	CASE WHEN current_setting('transaction_timeout', true) <> '0' THEN set_config('transaction_timeout', '0', true) END,
	CASE WHEN current_setting('synchronous_commit') = 'off' THEN set_config('synchronous_commit', 'local', true) END,
	set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true),
	set_config('enable_indexscan', 'on', true), set_config('jit', 'off', true),
	set_config('max_parallel_workers_per_gather', '0', true)`

// Database is the database and the schema of an outbox.
type Database struct {
	pool    *pgxpool.Pool
	schema  string        // quoted
	timeout time.Duration // of a transaction

	slots     *semaphore.Weighted // one for each connection of the pool
	slotsLeft atomic.Int32        // those that acquireConnection has not set aside
}

// Open prepares the connections to a database, and makes none yet. The PG variables of libpq complete the address.
func Open(address, schema string) (*Database, error) {
	quoted, err := quoteName("--schema", schema)
	if err != nil {
		return nil, err
	}
	address = strings.Trim(address, "\ufeff \t\r\n") // It may come from a file.
	config, err := parseAddress(address)
	if err != nil {
		return nil, err
	}
	// Like libpq, each connection reads the files with the password and the certificates again. If one is gone,
	// or was a pipe, its first content stays in use.
	config.BeforeConnect = func(_ context.Context, conn *pgx.ConnConfig) error {
		if fresh, err := parseAddress(address); err == nil {
			fresh.ConnConfig.Password = cmp.Or(fresh.ConnConfig.Password, conn.Password)
			*conn = *fresh.ConnConfig
		}
		return nil
	}
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	if err != nil {
		return nil, err
	}
	d := &Database{pool: pool, schema: quoted, timeout: transactionTimeout}
	d.slots = semaphore.NewWeighted(int64(config.MaxConns))
	d.slotsLeft.Store(config.MaxConns)
	return d, nil
}

// Close closes the connections.
func (d *Database) Close() { d.pool.Close() }

// acquireConnection takes a slot and a connection. If a further connection fails for any reason but the login, it sets
// the slot aside and waits for another, so that the work goes on with the connections that exist.
func (d *Database) acquireConnection(ctx context.Context) (*pgxpool.Conn, error) {
	for {
		if err := d.slots.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		conn, err := d.pool.Acquire(ctx)
		if err == nil {
			return conn, nil
		}
		pool := d.pool.Stat()
		if ctx.Err() != nil || isRefusedLogin(err) || pool.AcquiredConns()+pool.IdleConns() == 0 {
			d.slots.Release(1)
			return nil, err
		}
		left := d.slotsLeft.Add(-1)
		if left <= 0 {
			d.restoreSlot()
			return nil, err
		}
		time.AfterFunc(refusalPause, d.restoreSlot)
	}
}

func (d *Database) restoreSlot() {
	d.slotsLeft.Add(1)
	d.slots.Release(1)
}

// useConnection runs one transaction on a connection. It runs it again if the server had closed the idle connection,
// or has undone the transaction to end a deadlock.
func (d *Database) useConnection(ctx context.Context, run func(*pgxpool.Conn) error) error {
	runOnce := func() error {
		conn, err := d.acquireConnection(ctx)
		if err != nil {
			return err
		}
		defer d.slots.Release(1)
		defer conn.Release()
		return run(conn)
	}
	for tries := 1; ; tries++ {
		err := runOnce()
		if state := findSQLState(err); state != "57P05" && state != "40P01" || tries > maxConnections {
			return err
		}
	}
}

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

// query leaves an error in the rows.
func (t transaction) query(sql string, args ...any) pgx.Rows {
	rows, _ := t.Query(t.ctx, qualify(sql, t.schema), args...)
	return rows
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

// allowLongWaits lets the transaction of a command wait for locks as long as its role allows.
func (t transaction) allowLongWaits() error {
	_, err := t.exec(`SET LOCAL lock_timeout TO DEFAULT`)
	return err
}

// transact runs work in a transaction, and commits it unless work fails. work can run more than once.
func (d *Database) transact(ctx context.Context, work func(transaction) error) error {
	return d.explainError(ctx, d.runTransaction(ctx, work))
}

// runTransaction is like transact, but returns the driver's error.
func (d *Database) runTransaction(parent context.Context, work func(transaction) error) error {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	timeout := time.AfterFunc(d.timeout, cancel)
	defer timeout.Stop()
	options := pgx.TxOptions{BeginQuery: "BEGIN ISOLATION LEVEL READ COMMITTED; " + transactionSettings}
	err := d.useConnection(ctx, func(conn *pgxpool.Conn) error {
		return pgx.BeginTxFunc(ctx, conn, options, func(tx pgx.Tx) error {
			return work(transaction{tx, ctx, d.schema, timeout})
		})
	})
	if err != nil && ctx.Err() != nil && parent.Err() == nil {
		return context.DeadlineExceeded
	}
	return err
}

// A batch is a list of statements that run in one transaction and one round trip.
type batch struct {
	pgx.Batch
	schema string
}

func (b *batch) queue(sql string, args ...any) *pgx.QueuedQuery {
	return b.Queue(qualify(sql, b.schema), args...)
}

// readSnapshot runs the queries that prepare has queued on one state of the database.
func (d *Database) readSnapshot(ctx context.Context, prepare func(*batch)) error {
	return d.runBatch(ctx, "REPEATABLE READ READ ONLY", prepare)
}

// runBatch runs the statements that prepare has queued. mode is an isolation level, and what may follow it in BEGIN.
func (d *Database) runBatch(ctx context.Context, mode string, prepare func(*batch)) error {
	ctx, stop := context.WithTimeout(ctx, d.timeout)
	defer stop()
	err := d.useConnection(ctx, func(conn *pgxpool.Conn) error {
		b := &batch{schema: d.schema}
		b.queue("BEGIN ISOLATION LEVEL " + mode)
		b.queue(transactionSettings)
		prepare(b)
		b.queue("COMMIT")
		return conn.SendBatch(ctx, &b.Batch).Close()
	})
	return d.explainError(ctx, err)
}
