package main

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// postgresSettings put back the defaults of PostgreSQL that tests do without.
var postgresSettings = []string{"fsync=on", "shared_buffers=128MB"}

// spareConnections are in the handlers' pool besides one for each handler. River fetches and maintains with them.
const spareConnections = 4

// jobTables have a row from each producer's transaction, and one from each handler's. No constraint hides a repetition.
const jobTables = `CREATE TABLE orders (id bigint PRIMARY KEY); CREATE TABLE effects (id bigint NOT NULL)`

// jobDatabase is the application's part of a [bench.JobQueue], which is the same for SealMQ and River.
type jobDatabase struct {
	url                 string
	producers, handlers *pgxpool.Pool
}

// startPostgres starts PostgreSQL unless it is running, and returns a connection to it.
func (s *servers) startPostgres(ctx context.Context) (conn *pgx.Conn, err error) {
	if s.postgres == nil {
		if s.postgres, err = pgtest.Launch(postgresSettings...); err != nil {
			return nil, err
		}
	}
	return pgx.Connect(ctx, s.postgres.FormatURL("postgres"))
}

// createJobDatabase creates a database with the application's tables, and opens its pools.
func (s *servers) createJobDatabase(ctx context.Context, name string, settings bench.JobSettings,
) (*jobDatabase, error) {
	conn, err := s.startPostgres(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	name = strings.ReplaceAll(name, "-", "_")
	if _, err := conn.Exec(ctx, "CREATE DATABASE "+name); err != nil {
		return nil, err
	}
	db := &jobDatabase{url: s.postgres.FormatURL(name)}
	if db.producers, err = openPool(ctx, db.url, settings.Producers); err != nil {
		return nil, err
	}
	if db.handlers, err = openPool(ctx, db.url, settings.Handlers+spareConnections); err != nil {
		return nil, err
	}
	_, err = db.producers.Exec(ctx, jobTables)
	return db, err
}

// openPool returns a pool that has all of its connections, so that no job waits for a login.
func openPool(ctx context.Context, url string, size int) (*pgxpool.Pool, error) {
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	config.MaxConns = int32(size)
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	for range size {
		conn, err := pool.Acquire(ctx)
		if err != nil {
			return nil, err
		}
		defer conn.Release()
	}
	return pool, nil
}

// addOrder writes a producer's row, and lets enqueue add the job in the same transaction.
func (db *jobDatabase) addOrder(ctx context.Context, job bench.Job, enqueue func(pgx.Tx) error) error {
	return pgx.BeginFunc(ctx, db.producers, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "INSERT INTO orders (id) VALUES ($1)", job.ID); err != nil {
			return err
		}
		return enqueue(tx)
	})
}

// writeEffect writes a handler's row.
func writeEffect(ctx context.Context, tx pgx.Tx, job bench.Job) error {
	_, err := tx.Exec(ctx, "INSERT INTO effects (id) VALUES ($1)", job.ID)
	return err
}

// finish closes the pools, and returns the IDs in the handlers' rows.
func (db *jobDatabase) finish(ctx context.Context) ([]int64, error) {
	db.handlers.Close()
	defer db.producers.Close()
	rows, err := db.producers.Query(ctx, "SELECT id FROM effects")
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[int64])
}
