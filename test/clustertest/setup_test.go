package clustertest

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
)

func TestBackupHasTheSetupOfEveryNode(t *testing.T) { simulate(t, testBackupHasTheSetupOfEveryNode) }

func testBackupHasTheSetupOfEveryNode(t *testing.T) {
	testkit.NotInShortRace(t)
	s := newSite(t, 3, 1, func(o *broker.Options) {
		if o.Node == "n2" {
			o.Zone, o.Connections = "west", 77
		}
	})
	ca := local.CADir(s.dir)
	var copied []pki.Life
	for _, kind := range []pki.Kind{pki.Client, pki.Peer, pki.Operator} {
		copied = append(copied, try(pki.LivesIn(pki.CertFile(ca, kind))).in(t)...)
	}
	s.backUp()
	if m := local.CompareAuthorities(s.newest().Backup.Summary.Setup, copied); m != (local.AuthorityMatch{}) {
		t.Errorf("the present authorities: %+v", m)
	}

	check(t, local.AddAuthorities(ca))
	check(t, s.node("n2").Reload())
	check(t, s.stop("n3"))
	s.backUp()
	setup := s.newest().Backup.Summary.Setup
	if len(setup.Nodes) != 2 || !slices.Equal(setup.Silent, []string{"n3"}) || len(setup.Recipients) != 2 {
		t.Fatalf("%+v", setup)
	}
	for _, n := range setup.Nodes {
		own := slices.Contains(n.Settings, backup.Setting{Key: "limits.connections", Value: "77"})
		if own != (n.Node == "n2") || own != slices.Contains(n.Omitted, "zone") || own && len(n.Authorities) != 6 {
			t.Errorf("%+v", n)
		}
	}
	if local.CompareAuthorities(setup, copied).Outdated == "" {
		t.Error("a copy without the successors is good")
	}
}

// What was not set up again outlasts a second restore, and a schedule has no effect without a destination.
func TestRestoreOfARestoredCluster(t *testing.T) { simulate(t, testRestoreOfARestoredCluster) }

func testRestoreOfARestoredCluster(t *testing.T) {
	testkit.NotInShortRace(t)
	s, ctx := newSite(t, 1, 1, func(o *broker.Options) { o.Zone, o.Peer.Advertise = "west", "mq:1" }), t.Context()
	schedule := client.BackupSchedule{Every: time.Hour, Rate: 1e9}
	try(s.admin.ScheduleBackups(ctx, schedule)).in(t)
	s.backUp()
	next, _ := s.lose()
	b := try(admin.New(next.admin).NoteDone(ctx, "peer.advertise")).in(t)
	if b.Schedule != (client.BackupSchedule{}) || !b.Next.IsZero() || b.Signer != "" || b.Failure != "" {
		t.Errorf("without a destination: %+v", b)
	}
	next.offsite = tempDir(t)
	if b = try(next.admin.InitBackups(ctx, next.offsite, nil)).in(t); b.Schedule != schedule {
		t.Errorf("with a destination: %+v", b)
	}
	next.signer = try(backup.ParseSigner(b.Signer)).in(t)
	next.backUp()
	left := next.newest().Backup.Summary.Setup.Unfinished()
	if !slices.Contains(left, "zone") || slices.Contains(left, "peer.advertise") {
		t.Errorf("a second restore would list %v", left)
	}
}

func TestBackupHasNoSetupBelowLevel4(t *testing.T) { simulate(t, testBackupHasNoSetupBelowLevel4) }

func testBackupHasNoSetupBelowLevel4(t *testing.T) {
	s := newSite(t, 1, 1, func(o *broker.Options) { o.Testing.Level = 3 })
	s.backUp()
	if summary := s.newest().Backup.Summary; summary.Level != 3 || summary.Setup != nil {
		t.Errorf("%+v", summary)
	}
}
