package bench

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// ScheduleRun holds the measurements of the backup workload with a schedule, other than the sends beside it.
type ScheduleRun struct {
	QuietP99US int64   `json:"quiet_p99_us"` // latency of the same sends without backups
	Backups    int     `json:"backups"`
	Exact      int     `json:"exact"`
	OldestS    float64 `json:"oldest_s"`      // the greatest age of the newest backup
	Shipped    int64   `json:"shipped_bytes"` // by all these backups
	MostFiles  int     `json:"most_files"`    // that one of them wrote, with its manifest
}

// statusEvery is how often the age of the newest backup is read.
const statusEvery = 250 * time.Millisecond

// shiftedSender sends to mailboxes with higher numbers.
type shiftedSender struct {
	Sender
	by int
}

func (s shiftedSender) Send(ctx context.Context, mailbox int, body []byte, key string, done func(error)) {
	s.Sender.Send(ctx, mailbox+s.by, body, key, done)
}

// measureSchedule compares sends with and without scheduled backups by turns. The backlog waits in other mailboxes.
func (b *backups) measureSchedule(ctx context.Context, t Target, report *Report) error {
	var toBacklog []Sender
	for _, s := range b.senders {
		toBacklog = append(toBacklog, shiftedSender{s, b.o.Mailboxes})
	}
	if err := fill(ctx, b.o, toBacklog); err != nil {
		return err
	}
	status, err := admin.New(b.operator).InitBackups(ctx, b.dir, b.recipients)
	if err != nil {
		return err
	}
	if b.signer, err = backup.ParseSigner(status.Signer); err != nil {
		return err
	}
	if _, err := admin.New(b.operator).CreateBackup(ctx, admin.BackupOptions{}); err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	var consumers sync.WaitGroup
	defer consumers.Wait()
	defer stop(nil)
	for mailbox := range b.o.Mailboxes {
		consumers.Go(func() { stop(fmt.Errorf("receiving failed: %w", consumeAll(ctx, t, mailbox))) })
	}
	for range b.o.Runs {
		run, err := b.compareOnce(ctx)
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		report.Runs = append(report.Runs, run)
	}
	return nil
}

// consumeAll acknowledges the messages of a mailbox until ctx ends.
func consumeAll(ctx context.Context, t Target, mailbox int) error {
	r, err := t.Receiver(ctx, mailbox)
	if err != nil {
		return err
	}
	defer r.Close()
	for {
		messages, err := r.Receive(ctx, receiveMost)
		if len(messages) > 0 {
			err = r.Ack(ctx, messages)
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
	}
}

func (b *backups) compareOnce(ctx context.Context) (Run, error) {
	quiet, err := b.beside(ctx, "sending without backups", func() error {
		_, err := b.watchAge(ctx)
		return err
	})
	if err != nil {
		return Run{}, err
	}
	// The schedule begins with a recent backup, as if it had never been off.
	before, err := admin.New(b.operator).CreateBackup(ctx, admin.BackupOptions{})
	if err != nil {
		return Run{}, err
	}
	if _, err := admin.New(b.operator).ScheduleBackups(ctx, admin.BackupSchedule{Every: b.o.Every}); err != nil {
		return Run{}, err
	}
	r := &ScheduleRun{QuietP99US: quiet.LatencyUS.P99}
	run, err := b.beside(ctx, "sending beside scheduled backups", func() error {
		stop, err := b.o.measuring()
		if err != nil {
			return err
		}
		r.OldestS, err = b.watchAge(ctx)
		return cmp.Or(err, stop())
	})
	if err != nil {
		return Run{}, err
	}
	run.Schedule = r
	return run, cmp.Or(b.endSchedule(ctx), b.countBackups(ctx, before.Newest.Number, r))
}

// watchAge returns an upper bound of the newest backup's age during one run.
func (b *backups) watchAge(ctx context.Context) (seconds float64, err error) {
	for end := time.Now().Add(b.o.Duration); time.Now().Before(end); {
		status, err := admin.New(b.operator).Backups(ctx)
		if err := cmp.Or(err, beat.Sleep(ctx, statusEvery)); err != nil {
			return 0, err
		}
		seconds = max(seconds, time.Since(status.Newest.Time).Seconds())
	}
	return seconds, nil
}

// endSchedule returns when the last scheduled backup has ended.
func (b *backups) endSchedule(ctx context.Context) error {
	status, err := admin.New(b.operator).ScheduleBackups(ctx, admin.BackupSchedule{})
	for err == nil && status.Run.Node != "" {
		time.Sleep(statusEvery)
		status, err = admin.New(b.operator).Backups(ctx)
	}
	return err
}

// countBackups adds the backups after a number to r, as their manifests describe them.
func (b *backups) countBackups(ctx context.Context, after uint64, r *ScheduleRun) error {
	store, err := destination.Open(b.dir)
	if err != nil {
		return err
	}
	defer store.Close()
	series, err := backup.Find(ctx, store, b.signer)
	if err != nil {
		return err
	}
	for l, err := range series.Before(ctx, time.Time{}) {
		if err != nil || l.Number <= after {
			return err
		}
		own := l.Only(func(o *backup.Object) bool { return o.Run == l.Run })
		shipped, _ := own.Bytes()
		r.Backups++
		r.Shipped += shipped
		r.MostFiles = max(r.MostFiles, len(own.Objects)+1)
		if l.Exactness() == exactness.Exact {
			r.Exact++
		}
	}
	return nil
}
