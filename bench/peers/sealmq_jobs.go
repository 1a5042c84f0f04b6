package main

import (
	"context"
	"encoding/json"
	"errors"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/postgres"
)

// sealmqTarget adds jobs to a deployment. They need a driver for PostgreSQL, which package bench does not have.
type sealmqTarget struct {
	*bench.Deployment
	cluster *sealmqCluster
}

// Jobs follows docs/guides/outbox.md: it creates the tables, and starts a worker and a relay.
func (t sealmqTarget) Jobs(ctx context.Context, name string, s bench.JobSettings) (bench.JobQueue, error) {
	db, err := t.cluster.servers.createJobDatabase(ctx, name, s)
	if err != nil {
		return nil, err
	}
	if _, err := t.cluster.runCommand(ctx, "outbox", "init", "--database", db.url); err != nil {
		return nil, err
	}
	q := &outboxQueue{db: db, settings: s, cluster: t.cluster, mailbox: name + ".jobs", relay: name + "-relay"}
	if err := q.startWorker(ctx, name+"-worker"); err != nil {
		return nil, err
	}
	if err := q.startRelay(ctx); err != nil {
		q.stopWorker()
		return nil, err
	}
	return q, nil
}

type outboxQueue struct {
	db         *jobDatabase
	settings   bench.JobSettings
	cluster    *sealmqCluster
	mailbox    string
	relay      string // the name of the sending service, and of its process
	stopWorker func()
}

func (q *outboxQueue) startWorker(ctx context.Context, service string) error {
	o, err := q.cluster.addService(ctx, service, q.mailbox, "")
	if err != nil {
		return err
	}
	o.Quiet = true
	c, err := client.Connect(ctx, o)
	if err != nil {
		return err
	}
	if _, err := c.EnsureMailboxes(ctx, client.MailboxSpec{Name: q.mailbox}); err != nil {
		return errors.Join(err, c.Close())
	}
	ctx, stop := context.WithCancel(ctx)
	var working sync.WaitGroup
	working.Go(func() {
		defer c.Close()
		err := c.Work(ctx, q.mailbox, q.handleJob, client.Concurrency(q.settings.Handlers))
		if ctx.Err() == nil {
			q.settings.Fail(errors.Join(errors.New("the worker has stopped"), err))
		}
	})
	q.stopWorker = func() {
		stop()
		working.Wait()
	}
	return nil
}

func (q *outboxQueue) startRelay(ctx context.Context) error {
	if _, err := q.cluster.addService(ctx, q.relay, "", q.mailbox); err != nil {
		return err
	}
	args := []string{"outbox", "relay", "--context", q.relay + ".creds"}
	if q.settings.Poll > 0 {
		args = append(args, "--poll", q.settings.Poll.String())
	}
	return q.cluster.servers.start(q.relay, []string{"SEALMQ_DATABASE=" + q.db.url}, q.cluster.binary, args...)
}

func (q *outboxQueue) Add(ctx context.Context, job bench.Job) error {
	body, err := json.Marshal(job)
	if err != nil {
		return err
	}
	return q.db.addOrder(ctx, job, func(tx pgx.Tx) error {
		return postgres.SendPgx(ctx, tx, postgres.Message{To: q.mailbox, Body: body})
	})
}

// handleJob writes the job's row and the inbox's row, in one transaction.
func (q *outboxQueue) handleJob(ctx context.Context, m *client.Message) error {
	var job bench.Job
	isNew := false
	err := postgres.HandleOncePgx(ctx, q.db.handlers, m, func(tx pgx.Tx) error {
		isNew = true
		if err := json.Unmarshal(m.Body, &job); err != nil {
			return err
		}
		return writeEffect(ctx, tx, job)
	})
	if err != nil {
		q.settings.Fail(err)
	} else if isNew {
		q.settings.Done(job)
	}
	return err
}

func (q *outboxQueue) Stop(ctx context.Context) ([]int64, error) {
	q.cluster.servers.stopOne(q.relay)
	q.stopWorker()
	return q.db.finish(ctx)
}
