package clustertest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

func TestRestoreKeepsTheStateOfEveryMessage(t *testing.T) {
	simulate(t, testRestoreKeepsTheStateOfEveryMessage)
}

func testRestoreKeepsTheStateOfEveryMessage(t *testing.T) {
	s, ctx := newSite(t, 1, 2), t.Context()
	try(s.owner.CreateMailbox(ctx, "box", client.With(client.FailuresSetting(1)))).in(t) // a lost lease would kill
	s.send("box", 0, 100, 0)
	leased := s.lease("box", 100)
	for i := 0; i < 100; i += 2 {
		check(t, leased[i].Ack(ctx))
	}
	check(t, leased[1].Nack(ctx, client.Fail(1)))
	check(t, leased[3].Nack(ctx, client.Release())) // is no attempt
	s.send("box", 100, 105, 0, client.After(time.Hour))
	s.send("box", 105, 106, 0, client.Key("once"))
	due := func(s *site) (all []int64) {
		scheduled, err := client.Collect(s.owner.ScheduledMessages(ctx, client.ScheduledFilter{Mailbox: "box"}))
		check(t, err)
		for _, m := range scheduled {
			all = append(all, m.Due.UnixMilli())
		}
		return all
	}
	before := due(s)
	s.backUp()

	next, result := s.lose()
	if !try(next.owner.Send(ctx, "box", []byte("105"), client.Key("once"))).in(t).Duplicate {
		t.Error("a key is forgotten")
	}
	box := try(next.owner.ShowMailbox(ctx, "box")).in(t)
	if box.Ready != 50 || box.Dead != 1 || box.Parked != 5 || result.Released != 48 ||
		!slices.Equal(due(next), before) {
		t.Fatalf("%+v, %+v", box, result)
	}
	for i, m := range next.lease("box", 49) {
		if was := leased[2*i+3]; m.ID != was.ID || string(m.Body) != string(was.Body) || m.Attempt != 1+min(i, 1) {
			t.Fatalf("%q came for %q, attempt %d", m.Body, was.Body, m.Attempt)
		}
	}
}

func TestRestoreUndoesNoErasureBlockOrRemoval(t *testing.T) {
	simulate(t, testRestoreUndoesNoErasureBlockOrRemoval)
}

func testRestoreUndoesNoErasureBlockOrRemoval(t *testing.T) {
	testkit.NotInShortRace(t)
	s, ctx := newSite(t, 1, 2), t.Context()
	s.create("erased", "deleted")
	erased := try(s.owner.ShowMailbox(ctx, "erased")).in(t)
	grant, _, err := s.admin.EnsureGrant(ctx, client.GrantSpec{Subject: "eve", Actions: "send", Resource: ">"})
	check(t, err)
	_, _, err = s.admin.Block(ctx, "pardoned")
	check(t, errors.Join(err, try(s.admin.Unblock(ctx, "pardoned")).err))
	s.backUp()
	_, _, err = s.admin.Block(ctx, "eve")
	check(t, errors.Join(err, try(s.admin.RemoveGrant(ctx, grant.ID)).err, s.owner.DeleteMailbox(ctx, "deleted"),
		try(s.admin.EraseMailbox(ctx, "erased")).err))
	eventually(t, "the ledger", func() bool { return try(s.admin.Backups(ctx)).in(t).LedgerShipped == 4 })

	next, result := s.lose()
	blocks := try(client.Collect(next.admin.Blocks(ctx))).in(t)
	grants := try(client.Collect(next.admin.Grants(ctx, client.GrantFilter{Subject: "eve"}))).in(t)
	if len(blocks) != 1 || blocks[0].Principal != "eve" || len(grants) > 0 {
		t.Errorf("blocks %v, or a grant is back", blocks)
	}
	if len(result.Erased) != 1 || len(result.Removed) != 1 || len(result.Mailboxes) != 1 ||
		result.Mailboxes[0].Name != "deleted" || next.node("n1").HasKey(erased.Group, erased.ID) {
		t.Errorf("%+v", result)
	}
	if b := try(next.admin.Backups(ctx)).in(t); b.Destination != "" || b.Signer != "" || b.LedgerEntries != 4 {
		t.Errorf("the restored cluster has %+v", b)
	}
}

func TestRestoredClusterWaitsForAMajorityAndAnOperator(t *testing.T) {
	simulate(t, testRestoredClusterWaitsForAMajorityAndAnOperator)
}

func testRestoredClusterWaitsForAMajorityAndAnOperator(t *testing.T) {
	testkit.NotUnderRace(t)
	s, ctx := newSite(t, 1, 1), t.Context()
	s.create("box")
	s.send("box", 0, 20, 1000)
	s.backUp()
	old := s.certificate(t, "operator/old")
	time.Sleep(time.Second) // certificates count seconds
	s.kill()
	o := s.restoreOptions(0)
	o.Members = try(local.Provision(local.Options{Dir: tempDir(t), Nodes: 5, Unformatted: true})).in(t).
		Nodes[0].Options.Members
	for i := range o.Members {
		o.Members[i].Node = fmt.Sprint("west", i)
	}
	next, _ := s.restore(o)
	empty := next.nodes["west4"]
	if empty.DataDir += ".new"; broker.Format(empty) == nil {
		t.Error("a node of a restored cluster begins empty")
	}
	for _, name := range next.names[:3] { // admissions are audited, and that needs the clocks of a majority
		next.running[name] = try(openNode(ctx, next.nodes[name])).in(t)
	}
	eventually(t, "a second vote", next.node("west1").HasVotes)
	next.kill("west2")
	if err := next.node("west0").OpenRestored(ctx); err == nil || !strings.Contains(err.Error(), "of 5 nodes") {
		t.Errorf("two of five open: %v", err)
	}
	check(t, next.start("west2"))
	hello := &wire.Hello{MinVersion: wire.Version, MaxVersion: wire.Version}
	for _, name := range next.up() {
		refused(t, newTestConn(t, next.handshake(t, name, old)).call(hello), wire.CodeUnavailable)
		refused(t, newTestConn(t, next.handshake(t, name, next.certificate(t, "new"))).call(hello),
			wire.CodeUnavailable)
	}
	closed := func() float64 { return next.node("west0").Metric("sealmq_cluster_closed", "") }
	if closed() != 1 {
		t.Error("the metrics do not say that the cluster is closed")
	}
	next.open()
	eventually(t, "an open cluster in the metrics", func() bool { return closed() == 0 })
	check(t, next.start("west3"))
	next.kill("west0")
	next.has("box", 0, 20)
}

// A node of the lost cluster comes back at its address, with a longer log and a good certificate.
func TestOldNodeMeetsRestoredOnes(t *testing.T) { simulate(t, testOldNodeMeetsRestoredOnes) }

func testOldNodeMeetsRestoredOnes(t *testing.T) {
	testkit.NotUnderRace(t)
	s := newSite(t, 3, 1)
	s.create("box")
	s.send("box", 0, 5, 0)
	s.backUp()
	for n := 5; n < 40; n++ {
		s.send("box", n, n+1, 0)
	}
	o := s.restoreOptions(0)
	o.Members = s.nodes["n1"].Members
	if _, _, err := local.Restore(t.Context(), o); !errors.Is(err, local.ErrRunning) ||
		len(try(files.ReadDir(o.Dir)).in(t)) > 0 {
		t.Errorf("onto a running cluster: %v", err)
	}
	s.owner.Close()
	s.kill()
	next, _ := s.restore(o)
	next.open("n1", "n2")
	s.running["n3"] = try(openNode(t.Context(), s.nodes["n3"])).in(t)
	eventually(t, "a refusal", func() bool { return strings.Contains(s.logs.String(), "belongs to another cluster") })
	next.has("box", 0, 5)
	s.kill()
	mixed := s.nodes["n3"]
	mixed.Incarnation = next.nodes["n3"].Incarnation
	if _, err := openNode(t.Context(), mixed); err == nil || !strings.Contains(err.Error(), "incarnation") {
		t.Errorf("old data under the new configuration: %v", err)
	}
}

func TestRestoreGoesOnWhereItWas(t *testing.T) { simulate(t, testRestoreGoesOnWhereItWas) }

func testRestoreGoesOnWhereItWas(t *testing.T) {
	testkit.NotUnderRace(t)
	s := newSite(t, 1, 1)
	s.create("box")
	for n := 0; n < 30; n += 10 {
		s.send("box", n, n+10, 100_000)
		s.backUp()
	}
	s.kill()
	flip := func(path string) {
		file := try(files.ReadFile(path)).in(t)
		file[200] ^= 1
		check(t, files.WriteFile(path, file, 0o600))
	}
	objects := try(files.Glob(s.offsite + "/*/*/run/*/bodies-*")).in(t)
	flip(objects[2])
	o := s.restoreOptions(1)
	_, _, err := local.Restore(t.Context(), o)
	if _, noNode := files.Stat(o.Dir + "/nodes/n1/data/NODE"); !errors.Is(err, backup.ErrDamaged) || noNode == nil {
		t.Fatalf("with a damaged object: %v, %v", err, noNode)
	}
	flip(objects[2])
	flip(objects[0]) // it is not read again
	other := o
	other.Nodes = 3
	if _, _, err := local.Restore(t.Context(), other); !errors.Is(err, nodeerr.ErrExists) {
		t.Errorf("with other nodes: %v", err)
	}
	next, _ := s.restore(o)
	next.open("n1")
	next.has("box", 0, 30)
}

// Clients choose the ids of mailboxes. One may come again in another group, or later in the same one.
func TestRestoreTellsMailboxesOfOneIDApart(t *testing.T) {
	simulate(t, testRestoreTellsMailboxesOfOneIDApart)
}

func testRestoreTellsMailboxesOfOneIDApart(t *testing.T) {
	testkit.NotUnderRace(t)
	s, ctx := newSite(t, 1, 2), t.Context()
	createAs := func(name string, id [16]byte) {
		create := &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: name, ID: id}}}
		if code := retry[*wire.MailboxCreateReply](t, s.leading(t, siteOwner, name),
			create).Items[0].Code; code != wire.CodeOK {
			t.Fatal(code)
		}
	}
	twin, shared, again := "twin", random16(), random16()
	for s.groupOf(twin) == s.groupOf("victim") {
		twin += "s"
	}
	createAs("victim", shared)
	createAs(twin, shared)
	createAs("again", again)
	try(s.admin.EraseMailbox(ctx, twin)).in(t)
	s.backUp()
	check(t, s.owner.DeleteMailbox(ctx, "again"))
	createAs("again", again) // with another secret
	first, expired := s.newest().Backup.List, try(files.Glob(s.offsite + "/*/*/secrets/*")).in(t)[0]
	s.backUp()
	s.admin.Close()
	s.owner.Close()
	s.kill()
	time.Sleep(backup.SecretsLife + time.Hour) // The first backup then takes the secrets of the second.
	check(t, files.RemoveAll(expired))
	from := s.newest()
	from.Backup = try(from.Backup.Series.Open(ctx, first, []*backup.Key{s.key})).in(t)
	if reason := from.Backup.Series.Exactness(first).Reason(); reason != "secrets" {
		t.Errorf("the reason for an inexact restore is %q", reason)
	}
	if r := try(local.Rehearse(ctx, tempDir(t), from)).in(t); len(r.Mailboxes) != 1 ||
		r.Mailboxes[0].Name != "victim" {
		t.Errorf("%+v", r)
	}
}

// Like a new cluster, a restored one with more than five nodes keeps three copies of each group.
func TestRestoreOntoSixNodes(t *testing.T) { simulate(t, testRestoreOntoSixNodes) }

func testRestoreOntoSixNodes(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	s := newSite(t, 1, 2)
	s.create("orders")
	s.send("orders", 0, 20, 20_000)
	s.backUp()
	s.kill()
	next, _ := s.restore(s.restoreOptions(6))
	check(t, next.start(next.names...))
	next.admin = next.connect("admin", local.Operator)
	f := &fleet{site: next, ops: admin.New(next.admin)}
	if l := f.settle(); l.Copies != 3 || len(groupsOf(l, "n1")) != 1 {
		t.Errorf("the cluster keeps %d copies: %+v", l.Copies, l.Groups)
	}

	// Four of the six nodes are not enough if the other two are a majority of a group.
	away := f.holders(2)[:2]
	next.kill(away...)
	time.Sleep(10 * time.Second)
	f.refuses(try(next.admin.OpenRestored(t.Context())).err, "group 2 needs more copies")
	next.open(away[0])
	next.has("orders", 0, 20)
}
