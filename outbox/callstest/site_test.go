package callstest

import (
	"context"
	"database/sql"
	"os"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/postgres"
	"github.com/sealmq/sealmq/outbox"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

var server pgtest.Shared

func TestMain(m *testing.M) {
	code := m.Run()
	server.Close()
	os.Exit(code)
}

// tx is a transaction of either driver.
type tx struct {
	exec     func(statement string) error
	read     func(query string) (string, error)
	send     func(context.Context, postgres.Message, ...postgres.Option) error
	commit   func() error
	rollBack func() error
}

// driver has the two calls for one kind of driver.
type driver struct {
	begin      func() tx
	handleOnce func(context.Context, *client.Message, func(tx) error, ...postgres.Option) error
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func openSQL(tb testing.TB, url string) driver {
	db := must(sql.Open("pgx", url))
	tb.Cleanup(func() { db.Close() })
	wrap := func(t *sql.Tx) tx {
		return tx{
			func(statement string) error { _, err := t.Exec(statement); return err },
			func(query string) (text string, err error) { return text, t.QueryRow(query).Scan(&text) },
			func(ctx context.Context, m postgres.Message, opts ...postgres.Option) error {
				return postgres.Send(ctx, t, m, opts...)
			},
			t.Commit, t.Rollback,
		}
	}
	return driver{
		func() tx { return wrap(must(db.Begin())) },
		func(ctx context.Context, m *client.Message, handle func(tx) error, opts ...postgres.Option) error {
			return postgres.HandleOnce(ctx, db, m, func(t *sql.Tx) error { return handle(wrap(t)) }, opts...)
		},
	}
}

func openPgx(tb testing.TB, url string) driver {
	ctx := context.Background()
	pool := must(pgxpool.New(ctx, url))
	tb.Cleanup(pool.Close)
	wrap := func(t pgx.Tx) tx {
		return tx{
			func(statement string) error { _, err := t.Exec(ctx, statement); return err },
			func(query string) (text string, err error) { return text, t.QueryRow(ctx, query).Scan(&text) },
			func(ctx context.Context, m postgres.Message, opts ...postgres.Option) error {
				return postgres.SendPgx(ctx, t, m, opts...)
			},
			func() error { return t.Commit(ctx) }, func() error { return t.Rollback(ctx) },
		}
	}
	return driver{
		func() tx { return wrap(must(pool.Begin(ctx))) },
		func(ctx context.Context, m *client.Message, handle func(tx) error, opts ...postgres.Option) error {
			return postgres.HandleOncePgx(ctx, pool, m, func(t pgx.Tx) error { return handle(wrap(t)) }, opts...)
		},
	}
}

// site is an application's database with the tables.
type site struct {
	*testing.T
	driver
	url string
}

func createTables(tb testing.TB, url, schema string) *outbox.Database {
	db := must(outbox.Open(url, schema))
	tb.Cleanup(db.Close)
	must(db.Init(tb.Context(), outbox.Roles{}))
	return db
}

// withDrivers runs a test with each driver, and through PgBouncer. settings are those of the database.
func withDrivers(t *testing.T, test func(site), settings ...string) {
	t.Parallel()
	for name, open := range map[string]func(testing.TB, string) driver{
		"sql": openSQL, "pgx": openPgx,
		"PgBouncer": func(tb testing.TB, url string) driver {
			return openPgx(tb, server.Server(tb).StartPooler(tb, url)+"&default_query_exec_mode=simple_protocol")
		},
	} {
		t.Run(name, func(t *testing.T) {
			url := server.Server(t).CreateDatabase(t)
			createTables(t, url, "sealmq")
			pgtest.Query(t, url, "CREATE TABLE charges (id text)")
			for _, setting := range settings {
				name := pgtest.Query(t, url, "SELECT current_database()")
				pgtest.Query(t, url, "ALTER DATABASE "+name+" SET "+setting)
			}
			test(site{t, open(t, url), url})
		})
	}
}

func (s site) query(query string) string { return pgtest.Query(s, s.url, query) }

// wantCounts checks the numbers of inbox rows, charges and outbox rows.
func (s site) wantCounts(want string) {
	s.Helper()
	got := s.query(`SELECT concat_ws(' ', (SELECT count(*) FROM sealmq.inbox), (SELECT count(*) FROM charges),
		(SELECT count(*) FROM sealmq.outbox))`)
	if got != want {
		s.Errorf("the inbox, the charges and the outbox have %s rows, want %s", got, want)
	}
}

func (s site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}
