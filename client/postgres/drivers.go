package postgres

import (
	"context"
	"database/sql"
)

// Tx is a transaction of database/sql, such as a *sql.Tx. A pool or a connection is none, because each of its
// statements would commit alone.
type Tx interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	Commit() error
	Rollback() error
}

// Pool is a pool of database/sql, such as a *sql.DB. A transaction or a single connection is none, because
// [HandleOnce] must commit a transaction of its own.
type Pool interface {
	BeginTx(ctx context.Context, opts *sql.TxOptions) (*sql.Tx, error)
	Stats() sql.DBStats
}

// PgxTx is a pgx.Tx. The compiler infers the type parameters.
type PgxTx[Tag any, Result PgxRow] interface {
	Exec(ctx context.Context, sql string, args ...any) (Tag, error)
	QueryRow(ctx context.Context, sql string, args ...any) Result
	Commit(ctx context.Context) error
	Rollback(ctx context.Context) error
}

// PgxRow is a pgx.Row.
type PgxRow interface{ Scan(dest ...any) error }

// PgxPool is a *pgxpool.Pool. As with [Pool], a transaction or a single connection is none.
type PgxPool[T any] interface {
	Begin(ctx context.Context) (T, error)
	Reset()
}

// transaction is what [HandleOnce] needs of either kind of driver.
type transaction interface {
	exec(ctx context.Context, statement string) error
	queryRow(ctx context.Context, statement string, args ...any) PgxRow
	commit(ctx context.Context) error
	rollBack(ctx context.Context)
}

type sqlTransaction struct{ tx *sql.Tx }

func (t sqlTransaction) exec(ctx context.Context, statement string) error {
	_, err := t.tx.ExecContext(ctx, statement)
	return err
}

func (t sqlTransaction) queryRow(ctx context.Context, statement string, args ...any) PgxRow {
	return t.tx.QueryRowContext(ctx, statement, args...)
}

func (t sqlTransaction) commit(context.Context) error { return t.tx.Commit() }
func (t sqlTransaction) rollBack(context.Context)     { t.tx.Rollback() }

type pgxTransaction[Tag any, Result PgxRow] struct{ tx PgxTx[Tag, Result] }

func (t pgxTransaction[Tag, Result]) exec(ctx context.Context, statement string) error {
	_, err := t.tx.Exec(ctx, statement)
	return err
}

func (t pgxTransaction[Tag, Result]) queryRow(ctx context.Context, statement string, args ...any) PgxRow {
	return t.tx.QueryRow(ctx, statement, args...)
}

func (t pgxTransaction[Tag, Result]) commit(ctx context.Context) error { return t.tx.Commit(ctx) }

// rollBack closes the connection if ctx has ended, which rolls back too.
func (t pgxTransaction[Tag, Result]) rollBack(ctx context.Context) { t.tx.Rollback(ctx) }
