package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"runtime/debug"

	"github.com/jackc/pgx/v5"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/sealmq/sealmq/bench"
)

// startRiver starts PostgreSQL. River itself is a library, which runs in this process.
func startRiver(ctx context.Context, s *servers) (bench.Target, error) {
	conn, err := s.startPostgres(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	var version string
	err = conn.QueryRow(ctx, "SELECT split_part(current_setting('server_version'), ' ', 1)").Scan(&version)
	s.version = "River " + findModuleVersion("github.com/riverqueue/river") + " on PostgreSQL " + version
	return riverTarget{s}, err
}

func findModuleVersion(path string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, module := range info.Deps {
			if module.Path == path {
				return module.Version
			}
		}
	}
	return "of an unknown version"
}

// riverTarget is a [bench.JobTarget].
type riverTarget struct{ servers *servers }

var errOnlyJobs = errors.New("this peer has only jobs")

func (riverTarget) Open(context.Context, int) error                       { return errOnlyJobs }
func (riverTarget) Sender(context.Context) (bench.Sender, error)          { return nil, errOnlyJobs }
func (riverTarget) Receiver(context.Context, int) (bench.Receiver, error) { return nil, errOnlyJobs }
func (riverTarget) Close() error                                          { return nil }

// Jobs starts a client with River's defaults, except for the cooldown if the settings have a poll.
//
// River fetches once in each cooldown, and only as many jobs as it has free workers. With a worker for each handler,
// that alone would limit its rate. So it gets a worker for each job that can wait, and the workers take turns at the
// handlers. SealMQ's worker fetches ahead of its handlers too.
func (t riverTarget) Jobs(ctx context.Context, name string, s bench.JobSettings) (bench.JobQueue, error) {
	db, err := t.servers.createJobDatabase(ctx, name, s)
	if err != nil {
		return nil, err
	}
	driver := riverpgxv5.New(db.handlers)
	logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Logger: logger})
	if err != nil {
		return nil, err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return nil, err
	}
	q := &riverQueue{db: db, settings: s, handling: make(chan struct{}, s.Handlers)}
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(q.handleJob))
	q.client, err = river.NewClient(driver, &river.Config{
		FetchCooldown: s.Poll, Logger: logger, Workers: workers,
		Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: s.Waiting}},
	})
	if err != nil {
		return nil, err
	}
	return q, q.client.Start(ctx)
}

type riverJob struct{ bench.Job }

func (riverJob) Kind() string { return "job" }

type riverQueue struct {
	db       *jobDatabase
	settings bench.JobSettings
	client   *river.Client[pgx.Tx]
	handling chan struct{} // has an element for each handler that runs
}

func (q *riverQueue) Add(ctx context.Context, job bench.Job) error {
	return q.db.addOrder(ctx, job, func(tx pgx.Tx) error {
		_, err := q.client.InsertTx(ctx, tx, riverJob{job}, nil)
		return err
	})
}

// handleJob writes the job's row and completes the job, in one transaction.
func (q *riverQueue) handleJob(ctx context.Context, job *river.Job[riverJob]) error {
	q.handling <- struct{}{}
	defer func() { <-q.handling }()
	err := pgx.BeginFunc(ctx, q.db.handlers, func(tx pgx.Tx) error {
		if err := writeEffect(ctx, tx, job.Args.Job); err != nil {
			return err
		}
		_, err := river.JobCompleteTx[*riverpgxv5.Driver](ctx, tx, job)
		return err
	})
	if err != nil {
		q.settings.Fail(err)
		return err
	}
	q.settings.Done(job.Args.Job)
	return nil
}

func (q *riverQueue) Stop(ctx context.Context) ([]int64, error) {
	stopped := q.client.Stop(ctx)
	effects, err := q.db.finish(ctx)
	return effects, errors.Join(stopped, err)
}
