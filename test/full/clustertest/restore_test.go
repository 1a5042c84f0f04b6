package clustertest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestRestoreUndoesNoErasureBlockOrRemoval(t *testing.T) {
	Simulate(t, testRestoreUndoesNoErasureBlockOrRemoval)
}

func testRestoreUndoesNoErasureBlockOrRemoval(t *testing.T) {
	s, ctx := NewSite(t, 1, 2), t.Context()
	s.Create("erased", "deleted")
	erased := Try(s.Owner.ShowMailbox(ctx, "erased")).In(t)
	grant, _, err := admin.New(s.Admin).EnsureGrant(ctx,
		admin.GrantSpec{Subject: "eve", Actions: "send", Resource: ">"})
	Check(t, err)
	_, _, err = admin.New(s.Admin).Block(ctx, "pardoned")
	Check(t, errors.Join(err, Try(admin.New(s.Admin).Unblock(ctx, "pardoned")).Err))
	s.BackUp()
	_, _, err = admin.New(s.Admin).Block(ctx, "eve")
	Check(t, errors.Join(err, Try(admin.New(s.Admin).RemoveGrant(ctx, grant.ID)).Err,
		s.Owner.DeleteMailbox(ctx, "deleted"),
		Try(admin.New(s.Admin).EraseMailbox(ctx, "erased")).Err))
	Eventually(t, "the ledger", func() bool { return Try(admin.New(s.Admin).Backups(ctx)).In(t).LedgerShipped == 4 })

	next, result := s.Lose()
	blocks := Try(client.Collect(admin.New(next.Admin).Blocks(ctx))).In(t)
	grants := Try(client.Collect(admin.New(next.Admin).Grants(ctx, admin.GrantFilter{Subject: "eve"}))).In(t)
	if len(blocks) != 1 || blocks[0].Principal != "eve" || len(grants) > 0 {
		t.Errorf("blocks %v, or a grant is back", blocks)
	}
	if len(result.Erased) != 1 || len(result.Removed) != 1 || len(result.Mailboxes) != 1 ||
		result.Mailboxes[0].Name != "deleted" || next.Node("n1").HasKey(erased.Group, erased.ID) {
		t.Errorf("%+v", result)
	}
	b := Try(admin.New(next.Admin).Backups(ctx)).In(t)
	if b.Destination != "" || b.Signer != "" || b.LedgerEntries != 4 {
		t.Errorf("the restored cluster has %+v", b)
	}
}

func TestRestoredClusterWaitsForAMajorityAndAnOperator(t *testing.T) {
	Simulate(t, testRestoredClusterWaitsForAMajorityAndAnOperator)
}

func testRestoredClusterWaitsForAMajorityAndAnOperator(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	s.Create("box")
	s.Send("box", 0, 20, 1000)
	s.BackUp()
	old := s.Certificate(t, "operator/old")
	time.Sleep(time.Second) // certificates count seconds
	s.Kill()
	o := s.RestoreOptions(0)
	o.Members = Try(local.Provision(local.Options{Dir: TempDir(t), Nodes: 5, Unformatted: true})).In(t).
		Nodes[0].Options.Members
	for i := range o.Members {
		o.Members[i].Node = fmt.Sprint("west", i)
	}
	next, _ := s.Restore(o)
	empty := next.Nodes["west4"]
	if empty.DataDir += ".new"; broker.Format(empty) == nil {
		t.Error("a node of a restored cluster begins empty")
	}
	for _, name := range next.Names[:3] { // admissions are audited, and that needs the clocks of a majority
		next.Running[name] = Try(OpenNode(ctx, next.Nodes[name])).In(t)
	}
	Eventually(t, "a second vote", next.Node("west1").HasVotes)
	next.Kill("west2")
	if err := next.Node("west0").OpenRestored(ctx); err == nil || !strings.Contains(err.Error(), "of 5 nodes") {
		t.Errorf("two of five open: %v", err)
	}
	Check(t, next.Start("west2"))
	hello := NewHello()
	for _, name := range next.Up() {
		Refused(t, NewConn(t, next.Handshake(t, name, old)).Call(hello), wire.CodeUnavailable)
		Refused(t, NewConn(t, next.Handshake(t, name, next.Certificate(t, "new"))).Call(hello),
			wire.CodeUnavailable)
	}
	closed := func() float64 { return next.Node("west0").Metric("sealmq_cluster_closed", "") }
	if closed() != 1 {
		t.Error("the metrics do not say that the cluster is closed")
	}
	next.Open()
	Eventually(t, "an open cluster in the metrics", func() bool { return closed() == 0 })
	Check(t, next.Start("west3"))
	next.Kill("west0")
	next.Has("box", 0, 20)
}

// A node of the lost cluster comes back at its address, with a longer log and a good certificate.
func TestOldNodeMeetsRestoredOnes(t *testing.T) { Simulate(t, testOldNodeMeetsRestoredOnes) }

func testOldNodeMeetsRestoredOnes(t *testing.T) {
	s := NewSite(t, 3, 1)
	s.Create("box")
	s.Send("box", 0, 5, 0)
	s.BackUp()
	for n := 5; n < 40; n++ {
		s.Send("box", n, n+1, 0)
	}
	o := s.RestoreOptions(0)
	o.Members = s.Nodes["n1"].Members
	if _, _, err := rebuild.Restore(t.Context(), o); !errors.Is(err, rebuild.ErrRunning) ||
		len(Try(files.ReadDir(o.Dir)).In(t)) > 0 {
		t.Errorf("onto a running cluster: %v", err)
	}
	s.Owner.Close()
	s.Kill()
	next, _ := s.Restore(o)
	next.Open("n1", "n2")
	s.Running["n3"] = Try(OpenNode(t.Context(), s.Nodes["n3"])).In(t)
	Eventually(t, "a refusal", func() bool { return strings.Contains(s.Logs.String(), "belongs to another cluster") })
	next.Has("box", 0, 5)
	s.Kill()
	mixed := s.Nodes["n3"]
	mixed.Incarnation = next.Nodes["n3"].Incarnation
	if _, err := OpenNode(t.Context(), mixed); err == nil || !strings.Contains(err.Error(), "incarnation") {
		t.Errorf("old data under the new configuration: %v", err)
	}
}

func TestRestoreGoesOnWhereItWas(t *testing.T) { Simulate(t, testRestoreGoesOnWhereItWas) }

func testRestoreGoesOnWhereItWas(t *testing.T) {
	s := NewSite(t, 1, 1)
	s.Create("box")
	for n := 0; n < 30; n += 10 {
		s.Send("box", n, n+10, 100_000)
		s.BackUp()
	}
	s.Kill()
	flip := func(path string) {
		file := Try(files.ReadFile(path)).In(t)
		file[200] ^= 1
		Check(t, files.WriteFile(path, file, 0o600))
	}
	objects := Try(files.Glob(s.Offsite, "*/*/run/*/bodies-*")).In(t)
	flip(objects[2])
	o := s.RestoreOptions(1)
	_, _, err := rebuild.Restore(t.Context(), o)
	if _, noNode := files.Stat(o.Dir + "/nodes/n1/data/NODE"); !errors.Is(err, backup.ErrDamaged) || noNode == nil {
		t.Fatalf("with a damaged object: %v, %v", err, noNode)
	}
	flip(objects[2])
	flip(objects[0]) // it is not read again
	other := o
	other.Nodes = 3
	if _, _, err := rebuild.Restore(t.Context(), other); !errors.Is(err, nodeerr.ErrExists) {
		t.Errorf("with other nodes: %v", err)
	}
	next, _ := s.Restore(o)
	next.Open("n1")
	next.Has("box", 0, 30)
}

// Clients choose the ids of mailboxes. One may come again in another group, or later in the same one.
func TestRestoreTellsMailboxesOfOneIDApart(t *testing.T) {
	Simulate(t, testRestoreTellsMailboxesOfOneIDApart)
}

func testRestoreTellsMailboxesOfOneIDApart(t *testing.T) {
	s, ctx := NewSite(t, 1, 2), t.Context()
	createAs := func(name string, id [16]byte) {
		create := &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: name, ID: id}}}
		if code := Retry[*wire.MailboxCreateReply](t, s.Leading(t, SiteOwner, name),
			create).Items[0].Code; code != wire.CodeOK {
			t.Fatal(code)
		}
	}
	twin, shared, again := "twin", Random16(), Random16()
	for s.GroupOf(twin) == s.GroupOf("victim") {
		twin += "s"
	}
	createAs("victim", shared)
	createAs(twin, shared)
	createAs("again", again)
	Try(admin.New(s.Admin).EraseMailbox(ctx, twin)).In(t)
	s.BackUp()
	Check(t, s.Owner.DeleteMailbox(ctx, "again"))
	createAs("again", again) // with another secret
	first, expired := s.Newest().Backup.List, Try(files.Glob(s.Offsite, "*/*/secrets/*")).In(t)[0]
	s.BackUp()
	s.Admin.Close()
	s.Owner.Close()
	s.Kill()
	time.Sleep(backup.SecretsLife + time.Hour) // The first backup then takes the secrets of the second.
	Check(t, files.RemoveAll(expired))
	from := s.Newest()
	from.Backup = Try(from.Backup.Series.Open(ctx, first, []*backup.Key{s.Key})).In(t)
	if reason := from.Backup.Exactness().Reason(); reason != "secrets" {
		t.Errorf("the reason for an inexact restore is %q", reason)
	}
	if r := Try(rebuild.Rehearse(ctx, TempDir(t), from)).In(t); len(r.Mailboxes) != 1 ||
		r.Mailboxes[0].Name != "victim" {
		t.Errorf("%+v", r)
	}
}

// Like a new cluster, a restored one with more than five nodes keeps three copies of each group.
func TestRestoreOntoSixNodes(t *testing.T) { Simulate(t, testRestoreOntoSixNodes) }

func testRestoreOntoSixNodes(t *testing.T) {
	s := NewSite(t, 1, 2)
	s.Create("orders")
	s.Send("orders", 0, 20, 20_000)
	s.BackUp()
	s.Kill()
	next, _ := s.Restore(s.RestoreOptions(6))
	Check(t, next.Start(next.Names...))
	next.Admin = next.Connect("admin", pki.Human)
	f := &fleet{Site: next, ops: admin.New(next.Admin)}
	if l := f.settle(); l.Copies != 3 || len(groupsOf(l, "n1")) != 1 {
		t.Errorf("the cluster keeps %d copies: %+v", l.Copies, l.Groups)
	}

	// Four of the six nodes are not enough if the other two are a majority of a group.
	away := f.holders(2)[:2]
	next.Kill(away...)
	time.Sleep(10 * time.Second)
	f.refuses(Try(admin.New(next.Admin).OpenRestored(t.Context())).Err, "group 2 needs more copies")
	next.Open(away[0])
	next.Has("orders", 0, 20)
}
