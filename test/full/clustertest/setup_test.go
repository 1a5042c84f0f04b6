package clustertest

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/restore"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestBackupHasTheSetupOfEveryNode(t *testing.T) { Simulate(t, testBackupHasTheSetupOfEveryNode) }

func testBackupHasTheSetupOfEveryNode(t *testing.T) {
	s := NewSite(t, 3, 1, func(o *broker.Options) {
		if o.Node == "n2" {
			o.Zone, o.Connections = "west", 77
		}
	})
	caDir := tree.CADir(s.Dir)
	var copied []pki.Life
	for _, kind := range []pki.Kind{pki.Client, pki.Peer, pki.Operator} {
		copied = append(copied, Try(pki.LivesIn(pki.CertFile(caDir, kind))).In(t)...)
	}
	s.BackUp()
	if m := restore.CompareAuthorities(s.Newest().Backup.Summary.Setup, copied); m != (restore.AuthorityMatch{}) {
		t.Errorf("the present authorities: %+v", m)
	}

	Check(t, ca.AddAuthorities(caDir))
	Check(t, s.Node("n2").Reload())
	Check(t, s.Stop("n3"))
	s.BackUp()
	setup := s.Newest().Backup.Summary.Setup
	if len(setup.Nodes) != 2 || !slices.Equal(setup.Silent, []string{"n3"}) || len(setup.Recipients) != 2 {
		t.Fatalf("%+v", setup)
	}
	for _, n := range setup.Nodes {
		own := slices.Contains(n.Settings, backup.Setting{Key: "limits.connections", Value: "77"})
		if own != (n.Node == "n2") || own != slices.Contains(n.Omitted, "zone") || own && len(n.Authorities) != 6 {
			t.Errorf("%+v", n)
		}
	}
	if restore.CompareAuthorities(setup, copied).Outdated == "" {
		t.Error("a copy without the successors is good")
	}
}

// What was not set up again outlasts a second restore, and a schedule has no effect without a destination.
func TestRestoreOfARestoredCluster(t *testing.T) { Simulate(t, testRestoreOfARestoredCluster) }

func testRestoreOfARestoredCluster(t *testing.T) {
	s, ctx := NewSite(t, 1, 1, func(o *broker.Options) { o.Zone, o.Peer.Advertise = "west", "mq:1" }), t.Context()
	schedule := admin.BackupSchedule{Every: time.Hour, Rate: 1e9}
	Try(admin.New(s.Admin).ScheduleBackups(ctx, schedule)).In(t)
	first := s.BackUp()
	next, _ := s.Lose()
	b := Try(admin.New(next.Admin).NoteDone(ctx, "peer.advertise")).In(t)
	if b.Schedule != (admin.BackupSchedule{}) || !b.Next.IsZero() || b.Signer != "" || b.Failure != "" {
		t.Errorf("without a destination: %+v", b)
	}
	next.Offsite = TempDir(t)
	if b = Try(admin.New(next.Admin).InitBackups(ctx, next.Offsite, nil)).In(t); b.Schedule != schedule {
		t.Errorf("with a destination: %+v", b)
	}
	next.Signer = Try(backup.ParseSigner(b.Signer)).In(t)
	second := next.BackUp()
	left := next.Newest().Backup.Summary.Setup.Unfinished()
	if !slices.Contains(left, "zone") || slices.Contains(left, "peer.advertise") {
		t.Errorf("a second restore would list %v", left)
	}
	restored := next.ConnectSender().LastRestore() // The row about backups has changed since the restore.
	if !restored.RecoveryPoint.Equal(first.Time) || restored.From != 1 || !restored.Exact || restored.At.IsZero() {
		t.Errorf("after the restore of the backup of %v, clients learn %+v", first.Time, restored)
	}
	last, _ := next.Lose()
	if r := last.Owner.LastRestore(); !r.RecoveryPoint.Equal(second.Time) || r.From != restored.Incarnation {
		t.Errorf("after the second restore, clients learn %+v", r)
	}
}
