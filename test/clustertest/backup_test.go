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
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
)

func TestBackupGoesOnWhenNodesFail(t *testing.T) { simulate(t, testBackupGoesOnWhenNodesFail) }

func testBackupGoesOnWhenNodesFail(t *testing.T) {
	s := newSite(t, 3, 1)
	s.create("box")
	s.send("box", 0, 40, 10_000)
	first := s.backUp()
	s.send("box", 40, 50, 10)
	leader := s.leaderOf(t, 1)
	runner, goOn := s.stalled()
	if runner == leader && leader == s.leaderOf(t, 1) {
		t.Errorf("%s makes the backup, and leads the mailboxes", runner)
	}
	s.kill(runner)
	check(t, goOn())
	second := try(s.admin.Backups(t.Context())).in(t).Newest
	if second.Messages != 50 || second.Shipped > first.Shipped/10 {
		t.Errorf("after %+v another node made %+v", first, second)
	}
	check(t, s.start(runner))

	try(s.admin.ScheduleBackups(t.Context(), client.BackupSchedule{Every: time.Second})).in(t)
	s.kill(s.leaderOf(t, 0))
	s.consume("box", 30)
	since := time.Now()
	var last client.Backup
	eventually(t, "a backup by the schedule", func() bool {
		last = try(s.admin.Backups(t.Context())).in(t).Newest
		return last.Time.After(since)
	})
	if last.Bytes > first.Bytes*2/3 {
		t.Errorf("with a quarter of the bodies it has %d bytes of %d", last.Bytes, first.Bytes)
	}
	b := s.node(s.up()[0])
	if b.Metric("sealmq_backup_age_seconds", "") > 1e6 || b.Metric("sealmq_backup_verified_age_seconds", "") < 1e6 {
		t.Error("the metrics do not say that there is a backup, and none that is verified")
	}
	next, _ := s.lose()
	next.has("box", 30, 50)
}

func TestBackupLeavesANodeThatIsBehind(t *testing.T) { simulate(t, testBackupLeavesANodeThatIsBehind) }

func testBackupLeavesANodeThatIsBehind(t *testing.T) {
	testkit.NotUnderRace(t)
	var behind atomic.Value
	s := newSite(t, 3, 1, func(o *broker.Options) {
		node := o.Node
		o.Testing.PointPatience = 3 * time.Second
		o.Testing.AtPoint = func(group uint16) {
			if group == 1 && behind.Load() == node {
				<-t.Context().Done()
			}
		}
	})
	s.create("box")
	runner, goOn := s.stalled()
	check(t, goOn())
	behind.Store(runner)
	s.send("box", 0, 10, 10)
	if made := s.backUp(); made.Messages != 10 {
		t.Errorf("got %+v", made)
	}
	if !strings.Contains(s.logs.String(), "the node is lagging") {
		t.Error("the backup did not have to leave the node")
	}
}

// The cluster goes on from an earlier state, so other messages come to lie in the entries that a backup has.
func TestBackupAfterTheLogWasReplaced(t *testing.T) { simulate(t, testBackupAfterTheLogWasReplaced) }

func testBackupAfterTheLogWasReplaced(t *testing.T) {
	testkit.NotUnderRace(t)
	s := newSite(t, 1, 1)
	s.create("box")
	data := s.nodes["n1"].DataDir
	check(t, errors.Join(s.stop(), copyDir(data+".old", data), s.start("n1")))
	for n := range 20 {
		s.send("box", n, n+1, 1000)
	}
	s.backUp()
	check(t, errors.Join(s.stop(), files.RemoveAll(data), files.Rename(data+".old", data), s.start("n1")))
	for n := 100; n < 120; n++ {
		s.send("box", n, n+1, 1000)
	}
	if b := s.backUp(); b.Number != 2 {
		t.Errorf("it has the number %d", b.Number)
	}
	next, _ := s.lose()
	next.has("box", 100, 120)
}

func TestNoBackupWithoutAWitness(t *testing.T) { simulate(t, testNoBackupWithoutAWitness) }

func testNoBackupWithoutAWitness(t *testing.T) {
	testkit.NotUnderRace(t)
	s := newSite(t, 2, 1)
	s.create("box")
	s.backUp()
	s.node("n2").AddOddRow(t.Fatal)
	_, err := s.admin.CreateBackup(t.Context(), client.BackupOptions{})
	if err == nil || !strings.Contains(err.Error(), "no other node confirmed") || s.newest().Backup.List.Number != 1 {
		t.Errorf("nodes differ: %v", err)
	}
}

func TestDestinationThatStallsOrFails(t *testing.T) { simulate(t, testDestinationThatStallsOrFails) }

func testDestinationThatStallsOrFails(t *testing.T) {
	testkit.NotUnderRace(t)
	var free atomic.Int64
	free.Store(1 << 40)
	s := newSite(t, 1, 1, func(o *broker.Options) {
		o.Testing.DiskBytes = func(string) (int64, int64, error) { return free.Load(), free.Load(), nil }
	})
	s.create("box")
	_, goOn := s.stalled()
	try(s.admin.CancelBackup(t.Context())).in(t)
	if err := goOn(); err == nil || !strings.Contains(err.Error(), "cancelled") {
		t.Errorf("cancelled: %v", err)
	}

	fail := func(context.Context, string, string) error { return errors.New("no space\nleft") }
	s.onPut.Store(&fail)
	if err := try(s.admin.CreateBackup(t.Context(), client.BackupOptions{})).err; err == nil ||
		!strings.Contains(try(s.admin.Status(t.Context())).in(t).Backups.Failure, "no space left") {
		t.Errorf("a full destination: %v", err)
	}
	s.finds("backup_failing .*no space left.* -> find the cause with sealmq backup status")

	free.Store(200_000)
	eventually(t, "a small disk", func() bool { return s.node("n1").Metric("sealmq_disk_free_bytes", "") < 1<<30 })
	_, goOn = s.stalled()
	eventually(t, "the run to give its rows up", func() bool {
		s.send("box", 0, 5000, 1)
		s.node("n1").FlushStores(t)
		return strings.Contains(s.logs.String(), "would fill the node's disk")
	})
	free.Store(1 << 40)
	check(t, goOn())
}

func TestBackupKeepsToItsRate(t *testing.T) { simulate(t, testBackupKeepsToItsRate) }

func testBackupKeepsToItsRate(t *testing.T) {
	testkit.NotUnderRace(t)
	s := newSite(t, 1, 1)
	s.create("box")
	s.send("box", 0, 30, 10_000)
	began, total := time.Now(), int64(0)
	try(s.admin.CreateBackup(t.Context(), client.BackupOptions{
		Rate: 100_000, Progress: func(r client.BackupRun) { total = max(total, r.Total) },
	})).in(t)
	if took := time.Since(began); took < 2500*time.Millisecond || total < 300_000 {
		t.Errorf("%d bytes were announced, and took %v", total, took)
	}
}

func TestDestinationLearnsNothing(t *testing.T) { simulate(t, testDestinationLearnsNothing) }

func testDestinationLearnsNothing(t *testing.T) {
	testkit.NotUnderRace(t)
	s, ctx := newSite(t, 1, 1), t.Context()
	box := try(s.owner.CreateMailbox(ctx, "canary.mailbox")).in(t)
	try(s.owner.Send(ctx, box.Name, []byte("canary in a body"))).in(t)
	_, _, err := s.admin.Block(ctx, "canary-blocked")
	check(t, err)
	s.backUp()
	rows := s.node("n1").Mail(1).Rows()
	secret, keyring := try(rows.Secret(box.ID, node.FirstGeneration)).in(t), try(rows.Keyring(1)).in(t).Sealed
	words := map[string][]byte{
		"mailbox": []byte(box.Name), "id": box.ID[:], "owner": []byte(siteOwner), "body": []byte("canary in a body"),
		"blocked": []byte("canary-blocked"), "operator": []byte("operator/admin"), "secret": secret[:],
		"keyring": keyring[len(keyring)-24:],
	}
	b := s.newest().Backup
	check(t, b.ReadBodies(ctx, 1, 0, func(body backup.Body) error {
		words["sealed body"] = slices.Clone(body.Record[len(body.Record)-24:])
		return nil
	}))
	if scan(t, s.offsite, canaries(words)) < 5000 {
		t.Error("hardly anything was scanned")
	}
	// Rows stay for long, so even an operator must find nothing in them that an erasure has to destroy, nor the
	// secret that signs backups.
	signing := s.node("n1").Control().Backups().Secret
	for group := range uint16(2) {
		check(t, b.ReadRows(ctx, group, func(page []byte) error {
			for _, word := range []string{string(secret[:]), string(words["keyring"]), string(signing[:])} {
				if strings.Contains(string(page), word) {
					t.Errorf("the rows of group %d have %q", group, word)
				}
			}
			return nil
		}))
	}

	_, _, err = s.admin.EnsureGrant(ctx, client.GrantSpec{Subject: "deputy", Actions: "admin,stat", Resource: ">"})
	check(t, err)
	deputy := s.connect("deputy", local.Service)
	if try(deputy.CancelBackup(ctx)).err == nil || try(deputy.Backups(ctx)).in(t).Destination != "" {
		t.Error("a service may look after backups")
	}
}

func TestBackupRepairsDamageThatIsReportedDuringARun(t *testing.T) {
	simulate(t, testBackupRepairsDamageThatIsReportedDuringARun)
}

func testBackupRepairsDamageThatIsReportedDuringARun(t *testing.T) {
	testkit.NotUnderRace(t)
	s, ctx := newSite(t, 1, 1), t.Context()
	s.create("box")
	s.send("box", 0, 10, 1000)
	_, _, err := s.admin.Block(ctx, "thief")
	check(t, err)
	try(s.admin.NoteVerified(ctx, s.backUp())).in(t)
	var names []string
	for _, pattern := range []string{"ledger/*", "run/*/bodies-*"} {
		path := try(files.Glob(filepath.Join(s.offsite, "*/*", pattern))).in(t)[0]
		file := try(files.ReadFile(path)).in(t)
		file[len(file)/2] ^= 1
		check(t, files.WriteFile(path, file, 0o600))
		_, name, _ := strings.Cut(filepath.ToSlash(path), s.signer.String()+"/")
		names = append(names, name)
	}
	damaged := func() float64 { return s.node("n1").Metric("sealmq_backup_damaged_objects", "") }

	_, goOn := s.stalled() // this run would build on the damage
	fail := func(context.Context, string, string) error { return destination.ErrRefused }
	s.onPut.Store(&fail)
	b := try(admin.New(s.admin).NoteDamage(ctx, admin.BackupDamage{Backup: 1, Names: names})).in(t)
	if goOn() == nil || b.Verified.Number != 0 || damaged() != 2 {
		t.Errorf("no repair has worked, and %v files count as damaged: %+v", damaged(), b)
	}
	s.finds("backup_damaged .*2 file", "destination_unusable n1", "ledger_unshipped")
	if s.node("n1").Metric("sealmq_backup_destination_usable", "") != 0 {
		t.Error("the metric says that the node can write")
	}

	// The node that leads would wait before it tries the ledger again.
	s.onPut.Store(nil)
	check(t, errors.Join(s.stop(), s.start("n1")))
	s.backUp()
	eventually(t, "the repair", func() bool { return damaged() == 0 })
	s.finds("backup_was_damaged")
	opened := s.newest().Backup
	v := try(opened.Series.Verify(ctx, opened.List, backup.Head{Ledger: 1}, false, new(backup.Progress))).in(t)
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

func TestBackupInitTestsEveryNode(t *testing.T) { simulate(t, testBackupInitTestsEveryNode) }

func testBackupInitTestsEveryNode(t *testing.T) {
	testkit.NotUnderRace(t)
	var reads atomic.Bool
	var odd atomic.Value
	own := try(destination.Open(tempDir(t))).in(t)
	s := newSite(t, 2, 1, func(o *broker.Options) {
		node := o.Node
		o.Testing.Destination = func(to destination.Store) destination.Store {
			if odd.Load() != node {
				return to
			}
			return elsewhere{to, own, reads.Load()}
		}
	})
	follower := map[string]string{"n1": "n2", "n2": "n1"}[s.leaderOf(t, 0)]
	odd.Store(follower)
	recipients := s.node("n1").Control().Backups().Recipients
	for _, why := range []string{"cannot read the file that this node wrote", "cannot see a file"} {
		to := tempDir(t)
		_, err := s.admin.InitBackups(t.Context(), to, recipients)
		if err == nil || !strings.Contains(err.Error(), follower+" fails") || !strings.Contains(err.Error(), why) {
			t.Errorf("%s %s: %v", follower, why, err)
		}
		if left := try(files.ReadDir(to)).in(t); len(left) > 1 {
			t.Errorf("the trial has left %v", left)
		}
		reads.Store(true)
	}
	if b := try(s.admin.Backups(t.Context())).in(t); b.Destination != s.offsite {
		t.Errorf("the destination is %s", b.Destination)
	}
	if try(s.admin.InitBackups(t.Context(), s.offsite, recipients)).err == nil {
		t.Error("the present destination passes")
	}
	s.finds("destination_unusable " + follower)
}
