package bench

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	"github.com/sealmq/sealmq/manage/tree"
)

// BackupRun holds the measurements of the backup workload, other than the sends during the first backup.
type BackupRun struct {
	CopyS      float64 `json:"copy_s"` // time to copy and sync a data directory to the destination's disk
	FirstS     float64 `json:"first_s"`
	FirstBytes int64   `json:"first_bytes"`
	QuietP99US int64   `json:"quiet_p99_us"` // latency of the same sends without a backup

	IncrementS     float64 `json:"increment_s"`
	IncrementBytes int64   `json:"increment_bytes"`
	NewBytes       int64   `json:"new_bytes"` // size of the bodies sent between the two backups

	// The time from the start of a restore to the first message, for one node and for the original number of nodes.
	RestoreOneS float64 `json:"restore_one_s"`
	RestoreAllS float64 `json:"restore_all_s"`
}

// backups is the state of the workload backup.
type backups struct {
	o          Options
	senders    []Sender
	operator   *client.Client
	dir        string // the destination
	recipients []string
	key        *backup.Key
	signer     backup.Signer
}

// Backup measures backups and restores of a backlog against a plain copy of it.
func Backup(ctx context.Context, t Target, o Options) (_ *Report, err error) {
	if err := o.checkReceived(); err != nil {
		return nil, err
	}
	if o.Nodes == nil {
		return nil, errNotOwn
	}
	b := &backups{o: o, dir: filepath.Join(o.Nodes.Cluster.Dir, "backups")}
	for range backup.LeastRecipients {
		file, recipient, err := backup.NewKey()
		if err == nil {
			b.key, err = backup.ParseKey(strings.Split(string(file), "\n")[1])
		}
		if err != nil {
			return nil, err
		}
		b.recipients = append(b.recipients, recipient)
	}
	report := newReport("backup", o)
	if err := b.backUp(ctx, t, report); err != nil {
		return nil, err
	}
	if o.Every > 0 {
		report.Settings.EveryS = o.Every.Seconds()
		report.summarize()
		return report, nil
	}
	// The site is lost, which also makes room.
	o.Nodes.Cluster.Close()
	Release()
	for _, dir := range o.Nodes.dirs() {
		err = cmp.Or(err, os.RemoveAll(dir))
	}
	for i := 0; i < o.Runs && err == nil; i++ {
		run := report.Runs[i].Backup
		if run.RestoreOneS, err = b.restore(ctx, 1); err == nil {
			run.RestoreAllS, err = b.restore(ctx, len(o.Nodes.Cluster.Nodes))
		}
	}
	report.summarize()
	return report, err
}

func (b *backups) backUp(ctx context.Context, t Target, report *Report) (err error) {
	defer t.Close()
	all := b.o
	if b.o.Every > 0 {
		all.Mailboxes *= 2
	}
	if b.senders, err = connect(ctx, t, all); err != nil {
		return err
	}
	defer closeAll(b.senders)
	if b.operator, err = client.Connect(ctx, b.o.Nodes.operator); err != nil {
		return err
	}
	defer b.operator.Close()
	if b.o.Every > 0 {
		return b.measureSchedule(ctx, t, report)
	}
	if err := fill(ctx, b.o, b.senders); err != nil {
		return err
	}
	for range b.o.Runs {
		run, err := b.once(ctx)
		if err != nil {
			return err
		}
		report.Runs = append(report.Runs, run)
	}
	return nil
}

// beside sends at the fixed rate while work runs. A single backup finds none of the nodes' files in memory.
func (b *backups) beside(ctx context.Context, what string, work func() error) (_ Run, err error) {
	b.o.Progress("%s", what)
	one := b.o
	one.Runs = 1 // Late answers count in the last run.
	l, ctx := newLoad(ctx, one, 1, 0, false, false)
	defer l.fail(nil)
	if b.o.Every == 0 {
		if err := b.o.Nodes.forgetPages(); err != nil {
			return Run{}, err
		}
	}
	l.start(ctx, b.senders)
	var s stretch
	if err = beat.Sleep(ctx, b.o.Warmup); err == nil {
		s.before, err = takeSample(&b.o)
	}
	if l.run.Store(0); err == nil {
		err = work()
	}
	if err == nil {
		s.after, err = takeSample(&b.o)
	}
	if err := cmp.Or(err, l.end(ctx)); err != nil {
		return Run{}, err
	}
	return l.finish(new(Report), []stretch{s}).Runs[0], nil
}

func (b *backups) once(ctx context.Context) (Run, error) {
	var r BackupRun
	if err := os.RemoveAll(b.dir); err != nil {
		return Run{}, err
	}
	quiet, err := b.beside(ctx, "sending without a backup", func() error { return beat.Sleep(ctx, b.o.Duration) })
	if err != nil {
		return Run{}, err
	}
	first, err := admin.New(b.operator).InitBackups(ctx, b.dir, b.recipients)
	if err != nil {
		return Run{}, err
	}
	run, err := b.beside(ctx, "the first backup", func() error {
		stop, err := b.o.measuring()
		if err != nil {
			return err
		}
		began := time.Now()
		first, err = admin.New(b.operator).CreateBackup(ctx, admin.BackupOptions{})
		r.FirstS = time.Since(began).Seconds()
		return cmp.Or(err, stop())
	})
	if err != nil {
		return Run{}, err
	}
	b.o.Progress("the next backup")
	began := time.Now()
	next, err := admin.New(b.operator).CreateBackup(ctx, admin.BackupOptions{})
	if err != nil {
		return Run{}, err
	}
	r.IncrementS, r.IncrementBytes = time.Since(began).Seconds(), next.Newest.Shipped
	r.NewBytes = (next.Newest.Messages - first.Newest.Messages) * int64(b.o.Size)
	r.FirstBytes, r.QuietP99US, run.Backup = first.Newest.Shipped, quiet.LatencyUS.P99, &r
	if b.signer, err = backup.ParseSigner(next.Signer); err == nil {
		// Last, because a virtual machine stands still again and again while it gives back the memory that this takes.
		r.CopyS, err = b.copy(ctx)
	}
	return run, err
}

// copy measures what "cp -r" and "sync" would take for a node's data directory, with no load beside it.
func (b *backups) copy(ctx context.Context) (seconds float64, err error) {
	b.o.Progress("copying a data directory")
	if err := b.o.Nodes.forgetPages(); err != nil {
		return 0, err
	}
	began := time.Now()
	to, err := os.Create(filepath.Join(b.dir, "copy"))
	if err != nil {
		return 0, err
	}
	err = filepath.WalkDir(b.o.Nodes.dirs()[0], func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		from, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) { // the node runs
			return nil
		} else if err != nil {
			return err
		}
		_, err = io.Copy(to, from)
		return cmp.Or(err, from.Close(), context.Cause(ctx))
	})
	err = cmp.Or(err, to.Sync(), to.Close())
	seconds = time.Since(began).Seconds()
	return seconds, cmp.Or(err, os.Remove(to.Name()))
}

func (b *backups) open(ctx context.Context, store destination.Store) (from restore.Restoration, err error) {
	series, err := backup.Find(ctx, store, b.signer)
	if err != nil {
		return from, err
	}
	list, err := series.Backup(ctx, 0, backup.Head{})
	if err == nil {
		from.Backup, err = series.Open(ctx, list, []*backup.Key{b.key})
	}
	if err == nil {
		from.Ledger, err = from.Backup.Ledger(ctx, backup.Head{})
	}
	return from, err
}

// restore does what an operator would after the loss of the site, and returns when a receiver has a message.
func (b *backups) restore(ctx context.Context, nodes int) (seconds float64, err error) {
	b.o.Progress("restoring into %d node(s)", nodes)
	if err := forgetPages([]string{b.dir}); err != nil {
		return 0, err
	}
	began, lost := time.Now(), b.o.Nodes.Cluster
	store, err := destination.Open(b.dir)
	if err != nil {
		return 0, err
	}
	defer store.Close()
	from, err := b.open(ctx, store)
	if err != nil {
		return 0, err
	}
	c, _, err := rebuild.Restore(ctx, rebuild.RestoreOptions{
		Options: local.Options{Dir: filepath.Join(lost.Dir, "restored"), Nodes: nodes,
			RaftTimeout: local.TimeoutAcross},
		From: from, CA: tree.CADir(lost.Dir), Inhabit: b.o.Nodes.AddOperator,
		Check: func() error { return from.Backup.Check(ctx) },
	})
	if err != nil {
		return 0, err
	}
	defer func() { err = cmp.Or(err, c.Remove()) }()
	b.o.Progress("restored after %.1f s; starting", time.Since(began).Seconds())
	c.Binary = lost.Binary
	if err = c.Start(ctx); err == nil {
		err = firstMessage(ctx, lost, c)
	}
	return time.Since(began).Seconds(), err
}

func firstMessage(ctx context.Context, lost, restored *local.Cluster) error {
	operator, err := client.Connect(ctx, client.FromContext(tree.ContextFile(restored.Dir)))
	if err != nil {
		return err
	}
	defer operator.Close()
	for _, err = admin.New(operator).OpenRestored(ctx); err != nil; _, err = admin.New(operator).OpenRestored(ctx) {
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != client.CodePreconditionFailed {
			return err
		}
		time.Sleep(10 * caughtUpEvery)
	}
	moved, err := client.LoadContext(tree.ContextFile(lost.Dir))
	if err != nil {
		return err
	}
	clear(moved.Nodes)
	for _, m := range restored.Nodes[0].Options.Members {
		moved.Nodes[m.Node] = m.Client
	}
	if err := moved.Save(moved.Path()); err != nil {
		return err
	}
	owner, err := client.Connect(ctx, client.FromContext(moved.Path()))
	if err != nil {
		return err
	}
	defer owner.Close()
	messages, err := owner.Receive(ctx, sealmqMailbox(0), client.Wait(10*time.Second))
	if err == nil && len(messages) == 0 {
		err = errors.New("the restored cluster contains no messages")
	}
	return err
}
