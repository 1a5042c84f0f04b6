package clustertest

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestBackupLeavesANodeThatIsBehind(t *testing.T) { Simulate(t, testBackupLeavesANodeThatIsBehind) }

func testBackupLeavesANodeThatIsBehind(t *testing.T) {
	var behind atomic.Value
	s := NewSite(t, 3, 1, func(o *broker.Options) {
		node := o.Node
		o.Testing.PointPatience = 3 * time.Second
		o.Testing.AtPoint = func(group uint16) {
			if group == 1 && behind.Load() == node {
				<-t.Context().Done()
			}
		}
	})
	s.Create("box")
	runner, goOn := s.Stalled()
	Check(t, goOn())
	behind.Store(runner)
	s.Send("box", 0, 10, 10)
	if made := s.BackUp(); made.Messages != 10 {
		t.Errorf("got %+v", made)
	}
	if !strings.Contains(s.Logs.String(), "the node is lagging") {
		t.Error("the backup did not have to leave the node")
	}
}

// The cluster goes on from an earlier state, so other messages come to lie in the entries that a backup has.
func TestBackupAfterTheLogWasReplaced(t *testing.T) { Simulate(t, testBackupAfterTheLogWasReplaced) }

func testBackupAfterTheLogWasReplaced(t *testing.T) {
	s := NewSite(t, 1, 1)
	s.Create("box")
	data := s.Nodes["n1"].DataDir
	Check(t, errors.Join(s.Stop(), CopyDir(data+".old", data), s.Start("n1")))
	for n := range 20 {
		s.Send("box", n, n+1, 1000)
	}
	s.BackUp()
	Check(t, errors.Join(s.Stop(), files.RemoveAll(data), files.Rename(data+".old", data), s.Start("n1")))
	for n := 100; n < 120; n++ {
		s.Send("box", n, n+1, 1000)
	}
	if b := s.BackUp(); b.Number != 2 {
		t.Errorf("it has the number %d", b.Number)
	}
	next, _ := s.Lose()
	next.Has("box", 100, 120)
}

func TestNoBackupWithoutAWitness(t *testing.T) { Simulate(t, testNoBackupWithoutAWitness) }

func testNoBackupWithoutAWitness(t *testing.T) {
	s := NewSite(t, 2, 1)
	s.Create("box")
	s.BackUp()
	s.Node("n2").AddOddRow(t.Fatal)
	_, err := admin.New(s.Admin).CreateBackup(t.Context(), admin.BackupOptions{})
	if err == nil || !strings.Contains(err.Error(), "no other node confirmed") || s.Newest().Backup.List.Number != 1 {
		t.Errorf("nodes differ: %v", err)
	}
}

func TestDestinationThatStallsOrFails(t *testing.T) { Simulate(t, testDestinationThatStallsOrFails) }

func testDestinationThatStallsOrFails(t *testing.T) {
	var free atomic.Int64
	free.Store(1 << 40)
	s := NewSite(t, 1, 1, func(o *broker.Options) {
		o.Testing.DiskBytes = func(string) (int64, int64, error) { return free.Load(), free.Load(), nil }
	})
	s.Create("box")
	_, goOn := s.Stalled()
	Try(admin.New(s.Admin).CancelBackup(t.Context())).In(t)
	if err := goOn(); err == nil || !strings.Contains(err.Error(), "cancelled") {
		t.Errorf("cancelled: %v", err)
	}

	fail := func(context.Context, string, string) error { return errors.New("no space\nleft") }
	s.OnPut.Store(&fail)
	if err := Try(admin.New(s.Admin).CreateBackup(t.Context(), admin.BackupOptions{})).Err; err == nil ||
		!strings.Contains(Try(admin.New(s.Admin).Status(t.Context())).In(t).Backups.Failure, "no space left") {
		t.Errorf("a full destination: %v", err)
	}
	s.Finds("backup_failing .*no space left.* -> find the cause with sealmq backup status")

	free.Store(200_000)
	Eventually(t, "a small disk", func() bool { return s.Node("n1").Metric("sealmq_disk_free_bytes", "") < 1<<30 })
	_, goOn = s.Stalled()
	Eventually(t, "the run to give its rows up", func() bool {
		s.Send("box", 0, 5000, 1)
		s.Node("n1").FlushStores(t)
		return strings.Contains(s.Logs.String(), "would fill the node's disk")
	})
	free.Store(1 << 40)
	Check(t, goOn())
}

func TestBackupKeepsToItsRate(t *testing.T) { Simulate(t, testBackupKeepsToItsRate) }

func testBackupKeepsToItsRate(t *testing.T) {
	s := NewSite(t, 1, 1)
	s.Create("box")
	s.Send("box", 0, 30, 10_000)
	began, total := time.Now(), int64(0)
	Try(admin.New(s.Admin).CreateBackup(t.Context(), admin.BackupOptions{
		Rate: 100_000, Progress: func(r admin.BackupRun) { total = max(total, r.Total) },
	})).In(t)
	if took := time.Since(began); took < 2500*time.Millisecond || total < 300_000 {
		t.Errorf("%d bytes were announced, and took %v", total, took)
	}
}

func TestDestinationLearnsNothing(t *testing.T) { Simulate(t, testDestinationLearnsNothing) }

func testDestinationLearnsNothing(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	box := Try(s.Owner.CreateMailbox(ctx, "canary.mailbox")).In(t)
	Try(s.Owner.Send(ctx, box.Name, []byte("canary in a body"))).In(t)
	_, _, err := admin.New(s.Admin).Block(ctx, "canary-blocked")
	Check(t, err)
	s.BackUp()
	rows := s.Node("n1").Mail(1).Rows()
	secret, keyring := Try(rows.Secret(box.ID, node.FirstGeneration)).In(t), Try(rows.Keyring(1)).In(t).Sealed
	words := map[string][]byte{
		"mailbox": []byte(box.Name), "id": box.ID[:], "owner": []byte(SiteOwner), "body": []byte("canary in a body"),
		"blocked": []byte("canary-blocked"), "operator": []byte("operator/admin"), "secret": secret[:],
		"keyring": keyring[len(keyring)-24:],
	}
	b := s.Newest().Backup
	Check(t, b.ReadBodies(ctx, 1, 0, func(body backup.Body) error {
		words["sealed body"] = slices.Clone(body.Record[len(body.Record)-24:])
		return nil
	}))
	if scan(t, s.Offsite, canaries(words)) < 5000 {
		t.Error("hardly anything was scanned")
	}
	// Rows stay for long, so even an operator must find nothing in them that an erasure has to destroy, nor the
	// secret that signs backups.
	signing := s.Node("n1").Control().Backups().Secret
	for group := range uint16(2) {
		Check(t, b.ReadRows(ctx, group, func(page []byte) error {
			for _, word := range []string{string(secret[:]), string(words["keyring"]), string(signing[:])} {
				if strings.Contains(string(page), word) {
					t.Errorf("the rows of group %d have %q", group, word)
				}
			}
			return nil
		}))
	}

	_, _, err = admin.New(s.Admin).EnsureGrant(ctx,
		admin.GrantSpec{Subject: "deputy", Actions: "admin,stat", Resource: ">"})
	Check(t, err)
	deputy := s.Connect("deputy", pki.Service)
	if Try(admin.New(deputy).CancelBackup(ctx)).Err == nil ||
		Try(admin.New(deputy).Backups(ctx)).In(t).Destination != "" {
		t.Error("a service may look after backups")
	}
}

func TestBackupRepairsDamageThatIsReportedDuringARun(t *testing.T) {
	Simulate(t, testBackupRepairsDamageThatIsReportedDuringARun)
}

func testBackupRepairsDamageThatIsReportedDuringARun(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	s.Create("box")
	s.Send("box", 0, 10, 1000)
	_, _, err := admin.New(s.Admin).Block(ctx, "thief")
	Check(t, err)
	Try(admin.New(s.Admin).NoteVerified(ctx, s.BackUp())).In(t)
	var names []string
	for _, pattern := range []string{"ledger/*", "run/*/bodies-*"} {
		path := Try(files.Glob(s.Offsite, "*/*/"+pattern)).In(t)[0]
		file := Try(files.ReadFile(path)).In(t)
		file[len(file)/2] ^= 1
		Check(t, files.WriteFile(path, file, 0o600))
		_, name, _ := strings.Cut(filepath.ToSlash(path), s.Signer.String()+"/")
		names = append(names, name)
	}
	damaged := func() float64 { return s.Node("n1").Metric("sealmq_backup_damaged_objects", "") }

	_, goOn := s.Stalled() // this run would build on the damage
	fail := func(context.Context, string, string) error { return destination.ErrRefused }
	s.OnPut.Store(&fail)
	b := Try(admin.New(s.Admin).NoteDamage(ctx, admin.BackupDamage{Backup: 1, Names: names})).In(t)
	if goOn() == nil || b.Verified.Number != 0 || damaged() != 2 {
		t.Errorf("no repair has worked, and %v files count as damaged: %+v", damaged(), b)
	}
	s.Finds("backup_damaged .*2 file", "destination_unusable n1", "ledger_unshipped")
	if s.Node("n1").Metric("sealmq_backup_destination_usable", "") != 0 {
		t.Error("the metric says that the node can write")
	}

	// The node that leads would wait before it tries the ledger again.
	s.OnPut.Store(nil)
	Check(t, errors.Join(s.Stop(), s.Start("n1")))
	s.BackUp()
	Eventually(t, "the repair", func() bool { return damaged() == 0 })
	s.Finds("backup_was_damaged")
	opened := s.Newest().Backup
	v := Try(opened.Series.Verify(ctx, opened.List, backup.Head{Ledger: 1}, false, new(backup.Progress))).In(t)
	if len(v.Faults) > 0 {
		t.Error(v.Faults[0])
	}
}

// elsewhere is a destination that one node does not share with the others.
type elsewhere struct {
	destination.Store
	own   destination.Store
	reads bool // also from its own
}

func (e elsewhere) Put(ctx context.Context, name string, data []byte, lock time.Time) error {
	return e.own.Put(ctx, name, data, lock)
}

func (e elsewhere) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	if e.reads {
		return e.own.Get(ctx, name, limit)
	}
	return e.Store.Get(ctx, name, limit)
}

func TestBackupInitTestsEveryNode(t *testing.T) { Simulate(t, testBackupInitTestsEveryNode) }

func testBackupInitTestsEveryNode(t *testing.T) {
	var reads atomic.Bool
	var odd atomic.Value
	own := Try(destination.Open(TempDir(t))).In(t)
	s := NewSite(t, 2, 1, func(o *broker.Options) {
		node := o.Node
		o.Testing.Destination = func(to destination.Store) destination.Store {
			if odd.Load() != node {
				return to
			}
			return elsewhere{to, own, reads.Load()}
		}
	})
	follower := map[string]string{"n1": "n2", "n2": "n1"}[s.LeaderOf(t, 0)]
	odd.Store(follower)
	recipients := s.Node("n1").Control().Backups().Recipients
	for _, why := range []string{"cannot read the file that this node wrote", "cannot see a file"} {
		to := TempDir(t)
		_, err := admin.New(s.Admin).InitBackups(t.Context(), to, recipients)
		if err == nil || !strings.Contains(err.Error(), follower+" fails") || !strings.Contains(err.Error(), why) {
			t.Errorf("%s %s: %v", follower, why, err)
		}
		if left := Try(files.ReadDir(to)).In(t); len(left) > 1 {
			t.Errorf("the trial has left %v", left)
		}
		reads.Store(true)
	}
	if b := Try(admin.New(s.Admin).Backups(t.Context())).In(t); b.Destination != s.Offsite {
		t.Errorf("the destination is %s", b.Destination)
	}
	if Try(admin.New(s.Admin).InitBackups(t.Context(), s.Offsite, recipients)).Err == nil {
		t.Error("the present destination passes")
	}
	s.Finds("destination_unusable " + follower)
}
