package clustertest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// nameInGroup returns a name that belongs to a group in a cluster with that many mail groups.
func nameInGroup(prefix string, group uint16, groups int) string {
	for n := 0; ; n++ {
		if name := fmt.Sprint(prefix, n); server.GroupOf(name, groups) == group {
			return name
		}
	}
}

// oneInEachGroup returns a name for each group of a cluster with that many mail groups.
func oneInEachGroup(prefix string, groups int) (names []string) {
	for group := range uint16(groups) {
		names = append(names, nameInGroup(prefix, group+1, groups))
	}
	return names
}

// regroup restores a backup into one node with that many groups.
func (s *site) regroup(from node.Restoration, groups int) (*site, *node.Restored) {
	o := local.RestoreOptions{Options: local.Options{Dir: tempDir(s.t), Nodes: 1}, From: from, CA: local.CADir(s.dir)}
	o.From.Groups = groups
	next, result := s.restore(o)
	next.open("n1")
	return next, result
}

// resumeBackups gives a restored site the destination and the recipients of the former one.
func (s *site) resumeBackups() {
	s.signer = try(backup.ParseSigner(try(s.admin.InitBackups(s.t.Context(), s.offsite, nil)).in(s.t).Signer)).in(s.t)
}

func (s *site) mailboxNames() (names []string) {
	all := try(client.Collect(s.owner.Mailboxes(s.t.Context(), client.MailboxFilter{}))).in(s.t)
	for _, m := range all {
		names = append(names, m.Name)
	}
	return names
}

func TestMoreGroupsKeepEveryMessage(t *testing.T) { simulate(t, testMoreGroupsKeepEveryMessage) }

func testMoreGroupsKeepEveryMessage(t *testing.T) {
	testkit.NotWhenShort(t)
	s, ctx := newSite(t, 1, 2), t.Context()
	boxes, shared := oneInEachGroup("box", 6), s.sharing(oneInEachGroup("shared", 6)...)
	large := sealed(3 << 19)
	for _, name := range boxes {
		settings := client.With(client.FailuresSetting(1), client.KeepSetting(time.Hour))
		try(s.owner.CreateMailbox(ctx, name, settings)).in(t)
		s.send(name, 0, 2, 0)
		done := s.lease(name, 2)
		check(t, errors.Join(done[0].Ack(ctx), done[1].Nack(ctx, client.Fail(1))))
		s.send(name, 2, 300, 0)
		s.lease(name, 3)
		s.send(name, 300, 301, 0, client.Key("once"))
		s.send(name, 301, 303, 0, client.OrderKey("k"))
		s.send(name, 303, 304, 0, client.After(time.Minute))
	}
	first := s.share(shared, 5000)
	s.takes(shared[0], first) // Its heir must not get the body.
	big := nameInGroup("big", 5, 6)
	try(s.owner.CreateMailbox(ctx, big, client.With(client.OpensSetting(client.OpensLarge)))).in(t)
	try(s.owner.SendReader(ctx, big, bytes.NewReader(large))).in(t)
	s.backUp()
	s.kill()

	next, result := s.regroup(s.newest(), 6)
	if len(result.Mailboxes) != 13 || len(result.Deleted) > 0 || result.Done > 0 || result.Released != 18 {
		t.Fatalf("%+v", result)
	}
	for i, name := range boxes {
		box := try(next.owner.ShowMailbox(ctx, name)).in(t)
		if box.Group != uint16(i+1) || box.Dead != 1 || box.Parked != 1 || box.Retained != 1 {
			t.Fatalf("%+v", box)
		}
		for group := range uint16(6) {
			if has := next.node("n1").HasKey(group+1, box.ID); has != (group+1 == box.Group) {
				t.Errorf("group %d has the secret of %s: %v", group+1, name, has)
			}
		}
		if !try(next.owner.Send(ctx, name, []byte("300"), client.Key("once"))).in(t).Duplicate {
			t.Errorf("%s has forgotten an idempotency key", name)
		}
	}

	// The next backups are of the new groups, and the second one builds on the first.
	next.resumeBackups()
	whole := next.backUp()
	second := next.share(shared, 100)
	if more := next.backUp(); more.Shipped > whole.Shipped/2 {
		t.Errorf("the second backup wrote %d bytes, and the first %d", more.Shipped, whole.Shipped)
	}
	next.kill()
	last, _ := next.regroup(next.newest(), 12)
	last.takes(shared[0], second)
	for _, name := range shared[1:] {
		last.takes(name, first, second)
	}
	m := try(last.owner.Receive(ctx, big, client.Large())).in(t)[0]
	if got := try(io.ReadAll(m.Open(ctx))).in(t); !bytes.Equal(got, large) {
		t.Error("the large message has changed")
	}
	check(t, m.Ack(ctx))
	time.Sleep(time.Minute)
	for _, name := range boxes {
		for n := 2; n < 304; {
			came := try(last.owner.Receive(ctx, name, client.Max(400), client.Wait(patience))).in(t)
			if n += len(came); len(came) == 0 {
				t.Fatalf("%s lacks %d messages", name, 304-n)
			}
			check(t, errors.Join(last.owner.AckAll(ctx, came...)...))
		}
		check(t, last.owner.DeleteMailbox(ctx, name))
	}
	for group := range uint16(12) {
		g := last.node("n1").Mail(group + 1)
		check(t, g.WriteOut())
		if state := try(g.Rows().Group()).in(t); state.Bytes != 0 || state.Shared != 0 {
			t.Errorf("after all messages are gone, group %d has %+v", group+1, state)
		}
	}
}

// Receipts are in three places: as requests of messages, in outboxes, and behind the cursors of their targets.
func TestMoreGroupsDeliverEachReceiptOnce(t *testing.T) {
	simulate(t, testMoreGroupsDeliverEachReceiptOnce)
}

func testMoreGroupsDeliverEachReceiptOnce(t *testing.T) {
	testkit.NotInShortRace(t)
	s := newSite(t, 1, 2)
	in := func(prefix string, group uint16, settings ...wire.SettingValue) *postbox {
		name := nameInGroup(prefix, group, 6)
		b := &postbox{t: t, c: s.cluster, owner: siteOwner, name: name, ref: s.mailbox(t, siteOwner, name)}
		b.connect(s.cluster)
		for _, v := range settings {
			b.set(v.Setting, v.Value)
		}
		return b
	}
	lab, left, right := in("lab", 5, opensReceipts), in("left", 2), in("right", 3)
	taken := lab.ask(left, 2)
	left.consume(2)
	lab.told(wire.ReceiptAcknowledged, left.name, taken...)
	lab.set(wire.SettingMaxMessages, 1)
	ids := map[*postbox][][16]byte{left: lab.ask(left, 5), right: lab.ask(right, 5)}
	for range 3 { // One receipt fills the lab, and five stay in the outbox of group 1.
		left.consume(1)
		right.consume(1)
	}
	s.awaitMetric(t, "sealmq_receipts_waiting", "", 5)
	s.backUp()
	s.kill()

	next, _ := s.regroup(s.newest(), 6)
	for _, b := range []*postbox{lab, left, right} {
		b.connect(next.cluster)
	}
	lab.set(wire.SettingMaxMessages, 0)
	left.consume(2)
	right.consume(2)
	next.awaitMetric(t, "sealmq_receipts_waiting", "", 0)
	time.Sleep(10 * time.Second)
	got := map[string][][16]byte{}
	for d := lab.receipts(1000); len(d.Items) > 0; d = lab.receipts(1000) {
		for _, it := range d.Items {
			r := try(wire.ParseClusterReceipt(it.Sealed)).in(t)
			got[r.Name] = append(got[r.Name], r.Message)
		}
	}
	if len(got) != 2 || !slices.Equal(got[left.name], ids[left]) || !slices.Equal(got[right.name], ids[right]) {
		t.Errorf("the receipts are %x", got)
	}
}

// The ledger names groups by their numbers, and a restore may find entries of clusters with fewer or more groups.
func TestErasuresHoldAcrossNumbersOfGroups(t *testing.T) {
	simulate(t, testErasuresHoldAcrossNumbersOfGroups)
}

func testErasuresHoldAcrossNumbersOfGroups(t *testing.T) {
	testkit.NotInShortRace(t)
	old, ctx := newSite(t, 1, 2), t.Context()
	early, late, newer := nameInGroup("early", 6, 6), nameInGroup("late", 5, 6), nameInGroup("newer", 3, 6)
	kept := nameInGroup("kept", 1, 6)
	erase := func(s *site, name string) {
		try(s.admin.EraseMailbox(ctx, name)).in(t)
		eventually(t, "the ledger", func() bool {
			b := try(s.admin.Backups(ctx)).in(t)
			return b.LedgerShipped == b.LedgerEntries
		})
	}
	old.create(early, late, newer, kept)
	keptID := try(old.owner.ShowMailbox(ctx, kept)).in(t).ID
	old.backUp()
	erase(old, early)

	six, result := old.regroup(old.newest(), 6)
	if !slices.Equal(result.Erased, []string{early}) || len(result.Erasures) != 1 || result.Erasures[0].Name != early {
		t.Fatalf("%+v", result)
	}
	six.resumeBackups()
	six.backUp()
	erase(old, late) // The old cluster is still running.
	erase(six, newer)
	// A mailbox in another heir of the same old group can have the ID of one that must stay.
	twin := nameInGroup("twin", 2, 6)
	retry[*wire.MailboxCreateReply](t, six.leading(t, siteOwner, twin),
		&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: twin, ID: keptID}}})
	erase(six, twin)
	old.kill()
	six.kill()

	for _, c := range []struct {
		from   *site
		groups int
	}{{old, 2}, {old, 4}, {six, 6}, {six, 12}} {
		from := c.from.newest()
		from.Groups, from.Dry = c.groups, true
		got := try(local.Rehearse(ctx, tempDir(t), from)).in(t)
		if len(got.Mailboxes) != 1 || got.Mailboxes[0].Name != kept {
			t.Errorf("%d groups into %d: %+v", from.BackupGroups(), c.groups, got)
		}
	}

	// The running cluster still knows the erasures that it has inherited with the numbers of 2 and of 6 groups.
	twelve, _ := six.regroup(six.newest(), 12)
	twelve.resumeBackups()
	twelve.backUp()
	twelve.kill()
	last, result := twelve.regroup(twelve.newest(), 24)
	for _, name := range []string{early, late, newer} {
		retry[*wire.ErasureStatement](t, last.dial(t, "n1", "operator/admin"), &wire.ErasureGet{Name: name})
	}
	if !slices.Equal(last.mailboxNames(), []string{kept}) || len(result.Erasures) > 0 {
		t.Errorf("%+v", result)
	}
}

func TestClientsFollowIntoMoreGroups(t *testing.T) { simulate(t, testClientsFollowIntoMoreGroups) }

func testClientsFollowIntoMoreGroups(t *testing.T) {
	s, ctx := newSite(t, 1, 1), t.Context()
	names := s.sharing(oneInEachGroup("all.", 3)...)
	lister, sharer := s.connect(siteOwner, local.Service), s.connect(siteOwner, local.Service)
	try(sharer.Fanout(ctx, names, []byte("0"))).in(t)
	l := listenTo(t, s.owner.Subscribe, "all.>")
	l.take(3)
	eventually(t, "the acks", func() bool { _, leased := s.totals(names); return leased == 0 })
	s.backUp()
	members, from := s.nodes["n1"].Members, s
	for round, groups := range []int{3, 1} { // The second restore goes back to the older backup.
		from.kill()
		during := make(chan error, 1) // This fan-out has divided its mailboxes by the former groups.
		go func() {
			_, err := sharer.Fanout(ctx, names, fmt.Append(nil, 2*round+1))
			during <- err
		}()
		time.Sleep(2 * time.Second) // Incarnations count seconds.
		o := s.restoreOptions(0)
		o.Members, o.From.Groups = members, groups
		from, _ = s.restore(o)
		from.open("n1")
		if all := try(client.Collect(lister.Mailboxes(ctx, client.MailboxFilter{}))).in(t); len(all) != 3 {
			t.Fatalf("%d of 3 mailboxes are listed", len(all))
		}
		check(t, <-during)
		l.take(3)
		try(sharer.Fanout(ctx, names, fmt.Append(nil, 2*round+2))).in(t)
		l.take(3)
	}
	l.stop()
}

func TestRestoreRefusesWrongNumbersOfGroups(t *testing.T) {
	simulate(t, testRestoreRefusesWrongNumbersOfGroups)
}

func testRestoreRefusesWrongNumbersOfGroups(t *testing.T) {
	s := newSite(t, 1, 2)
	s.backUp()
	s.kill()
	o := s.restoreOptions(1)
	for _, o.From.Groups = range []int{-2, 1, 3, broker.MaxGroups + 1} {
		_, _, err := local.Restore(t.Context(), o)
		if err == nil || !strings.Contains(err.Error(), "multiple of 2 from 2 to 62") ||
			len(try(files.ReadDir(o.Dir)).in(t)) > 0 {
			t.Errorf("%d groups: %v", o.From.Groups, err)
		}
	}
	// An interrupted restore keeps its bodies, which are stored by group.
	interrupted := errors.New("interrupted")
	o.From.Groups, o.Inhabit = 4, func(*local.Cluster) error { return interrupted }
	if _, _, err := local.Restore(t.Context(), o); !errors.Is(err, interrupted) {
		t.Fatal(err)
	}
	o.From.Groups, o.Inhabit = 0, nil
	if _, _, err := local.Restore(t.Context(), o); err == nil || !strings.Contains(err.Error(), "with --groups 4") {
		t.Errorf("resumed with other groups: %v", err)
	}
}

func TestCreationWaitsThroughARestoreIntoMoreGroups(t *testing.T) {
	simulate(t, testCreationWaitsThroughARestoreIntoMoreGroups)
}

func testCreationWaitsThroughARestoreIntoMoreGroups(t *testing.T) {
	s, ctx := newSite(t, 1, 1), t.Context()
	s.create("first")
	s.backUp()
	o := s.restoreOptions(0)
	o.Members, o.From.Groups = s.nodes["n1"].Members, 3
	created := func(name string, group uint16, err error) {
		if want := server.GroupOf(name, 3); err != nil || group != want {
			t.Errorf("%s is in group %d, want %d: %v", name, group, want, err)
		}
	}
	s.kill() // The client has not noticed yet, so both calls divide their mailboxes by the former groups.
	var calls sync.WaitGroup
	defer calls.Wait()
	calls.Go(func() {
		results, err := s.owner.CreateMailboxes(ctx, oneInEachGroup("created", 3))
		if err != nil {
			t.Error(err)
		}
		for _, r := range results {
			created(r.Name, r.Group, r.Err)
		}
	})
	calls.Go(func() {
		var specs []client.MailboxSpec
		for _, name := range oneInEachGroup("ensured", 3) {
			specs = append(specs, client.MailboxSpec{Name: name})
		}
		results, _ := s.owner.EnsureMailboxes(ctx, specs...)
		for _, r := range results {
			created(r.Name, r.Group, r.Err)
		}
	})
	time.Sleep(2 * time.Second) // Incarnations count seconds.
	restored, _ := s.restore(o)
	restored.open("n1")
}
