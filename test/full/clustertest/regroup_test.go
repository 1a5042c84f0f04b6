package clustertest

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// resumeBackups gives a restored site the destination and the recipients of the former one.
func resumeBackups(s *Site) {
	backups := Try(admin.New(s.Admin).InitBackups(s.T.Context(), s.Offsite, nil)).In(s.T)
	s.Signer = Try(backup.ParseSigner(backups.Signer)).In(s.T)
}

func mailboxNames(s *Site) (names []string) {
	all := Try(client.Collect(s.Owner.Mailboxes(s.T.Context(), client.MailboxFilter{}))).In(s.T)
	for _, m := range all {
		names = append(names, m.Name)
	}
	return names
}

func TestMoreGroupsKeepEveryMessage(t *testing.T) { Simulate(t, testMoreGroupsKeepEveryMessage) }

func testMoreGroupsKeepEveryMessage(t *testing.T) {
	s, ctx := NewSite(t, 1, 2), t.Context()
	boxes, shared := OneInEachGroup("box", 6), s.Sharing(OneInEachGroup("shared", 6)...)
	large := Sealed(3 << 19)
	for _, name := range boxes {
		settings := client.With(client.FailuresSetting(1), client.KeepSetting(time.Hour))
		Try(s.Owner.CreateMailbox(ctx, name, settings)).In(t)
		s.Send(name, 0, 2, 0)
		done := s.Lease(name, 2)
		Check(t, errors.Join(done[0].Ack(ctx), done[1].Nack(ctx, client.Fail(1))))
		s.Send(name, 2, 300, 0)
		s.Lease(name, 3)
		s.Send(name, 300, 301, 0, client.Key("once"))
		s.Send(name, 301, 303, 0, client.OrderKey("k"))
		s.Send(name, 303, 304, 0, client.After(time.Minute))
	}
	first := s.Share(shared, 5000)
	s.Takes(shared[0], first) // Its heir must not get the body.
	big := NameInGroup("big", 5, 6)
	Try(s.Owner.CreateMailbox(ctx, big, client.With(client.OpensSetting(client.OpensLarge)))).In(t)
	Try(s.Owner.SendReader(ctx, big, bytes.NewReader(large))).In(t)
	s.BackUp()
	s.Kill()

	next, result := s.Regroup(s.Newest(), 6)
	if len(result.Mailboxes) != 13 || len(result.Deleted) > 0 || result.Done > 0 || result.Released != 18 {
		t.Fatalf("%+v", result)
	}
	for i, name := range boxes {
		box := Try(next.Owner.ShowMailbox(ctx, name)).In(t)
		if box.Group != uint16(i+1) || box.Dead != 1 || box.Parked != 1 || box.Retained != 1 {
			t.Fatalf("%+v", box)
		}
		for group := range uint16(6) {
			if has := next.Node("n1").HasKey(group+1, box.ID); has != (group+1 == box.Group) {
				t.Errorf("group %d has the secret of %s: %v", group+1, name, has)
			}
		}
		if !Try(next.Owner.Send(ctx, name, []byte("300"), client.Key("once"))).In(t).Duplicate {
			t.Errorf("%s has forgotten an idempotency key", name)
		}
	}

	// The next backups are of the new groups, and the second one builds on the first.
	resumeBackups(next)
	whole := next.BackUp()
	second := next.Share(shared, 100)
	if more := next.BackUp(); more.Shipped > whole.Shipped/2 {
		t.Errorf("the second backup wrote %d bytes, and the first %d", more.Shipped, whole.Shipped)
	}
	next.Kill()
	last, _ := next.Regroup(next.Newest(), 12)
	last.Takes(shared[0], second)
	for _, name := range shared[1:] {
		last.Takes(name, first, second)
	}
	m := Try(last.Owner.Receive(ctx, big, client.Large())).In(t)[0]
	if got := Try(io.ReadAll(m.Open(ctx))).In(t); !bytes.Equal(got, large) {
		t.Error("the large message has changed")
	}
	Check(t, m.Ack(ctx))
	time.Sleep(time.Minute)
	for _, name := range boxes {
		for n := 2; n < 304; {
			came := Try(last.Owner.Receive(ctx, name, client.Max(400), client.Wait(Patience))).In(t)
			if n += len(came); len(came) == 0 {
				t.Fatalf("%s lacks %d messages", name, 304-n)
			}
			Check(t, errors.Join(last.Owner.AckAll(ctx, came...)...))
		}
		Check(t, last.Owner.DeleteMailbox(ctx, name))
	}
	for group := range uint16(12) {
		g := last.Node("n1").Mail(group + 1)
		Check(t, g.WriteOut())
		if state := Try(g.Rows().Group()).In(t); state.Bytes != 0 || state.Shared != 0 {
			t.Errorf("after all messages are gone, group %d has %+v", group+1, state)
		}
	}
}

// Receipts are in three places: as requests of messages, in outboxes, and behind the cursors of their targets.
func TestMoreGroupsDeliverEachReceiptOnce(t *testing.T) {
	Simulate(t, testMoreGroupsDeliverEachReceiptOnce)
}

func testMoreGroupsDeliverEachReceiptOnce(t *testing.T) {
	s := NewSite(t, 1, 2)
	in := func(prefix string, group uint16, settings ...wire.SettingValue) *Postbox {
		name := NameInGroup(prefix, group, 6)
		b := &Postbox{T: t, C: s.Cluster, Owner: SiteOwner, Name: name, Ref: s.Mailbox(t, SiteOwner, name)}
		b.Connect(s.Cluster)
		for _, v := range settings {
			b.Set(v.Setting, v.Value)
		}
		return b
	}
	lab, left, right := in("lab", 5, OpensReceipts), in("left", 2), in("right", 3)
	taken := lab.Ask(left, 2)
	left.Consume(2)
	lab.Told(wire.ReceiptAcknowledged, left.Name, taken...)
	lab.Set(wire.SettingMaxMessages, 1)
	ids := map[*Postbox][][16]byte{left: lab.Ask(left, 5), right: lab.Ask(right, 5)}
	for range 3 { // One receipt fills the lab, and five stay in the outbox of group 1.
		left.Consume(1)
		right.Consume(1)
	}
	s.AwaitMetric(t, "sealmq_receipts_waiting", "", 5)
	s.BackUp()
	s.Kill()

	next, _ := s.Regroup(s.Newest(), 6)
	for _, b := range []*Postbox{lab, left, right} {
		b.Connect(next.Cluster)
	}
	lab.Set(wire.SettingMaxMessages, 0)
	left.Consume(2)
	right.Consume(2)
	next.AwaitMetric(t, "sealmq_receipts_waiting", "", 0)
	time.Sleep(10 * time.Second)
	got := map[string][][16]byte{}
	for d := lab.Receipts(1000); len(d.Items) > 0; d = lab.Receipts(1000) {
		for _, it := range d.Items {
			r := Try(wire.ParseClusterReceipt(it.Sealed)).In(t)
			got[r.Name] = append(got[r.Name], r.Message)
		}
	}
	if len(got) != 2 || !slices.Equal(got[left.Name], ids[left]) || !slices.Equal(got[right.Name], ids[right]) {
		t.Errorf("the receipts are %x", got)
	}
}

// The ledger names groups by their numbers, and a restore may find entries of clusters with fewer or more groups.
func TestErasuresHoldAcrossNumbersOfGroups(t *testing.T) {
	Simulate(t, testErasuresHoldAcrossNumbersOfGroups)
}

func testErasuresHoldAcrossNumbersOfGroups(t *testing.T) {
	old, ctx := NewSite(t, 1, 2), t.Context()
	early, late, newer := NameInGroup("early", 6, 6), NameInGroup("late", 5, 6), NameInGroup("newer", 3, 6)
	kept := NameInGroup("kept", 1, 6)
	erase := func(s *Site, name string) {
		Try(admin.New(s.Admin).EraseMailbox(ctx, name)).In(t)
		Eventually(t, "the ledger", func() bool {
			b := Try(admin.New(s.Admin).Backups(ctx)).In(t)
			return b.LedgerShipped == b.LedgerEntries
		})
	}
	old.Create(early, late, newer, kept)
	keptID := Try(old.Owner.ShowMailbox(ctx, kept)).In(t).ID
	old.BackUp()
	erase(old, early)

	six, result := old.Regroup(old.Newest(), 6)
	if !slices.Equal(result.Erased, []string{early}) || len(result.Erasures) != 1 || result.Erasures[0].Name != early {
		t.Fatalf("%+v", result)
	}
	resumeBackups(six)
	six.BackUp()
	erase(old, late) // The old cluster is still running.
	erase(six, newer)
	// A mailbox in another heir of the same old group can have the ID of one that must stay.
	twin := NameInGroup("twin", 2, 6)
	Retry[*wire.MailboxCreateReply](t, six.Leading(t, SiteOwner, twin),
		&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: twin, ID: keptID}}})
	erase(six, twin)
	old.Kill()
	six.Kill()

	for _, c := range []struct {
		from   *Site
		groups int
	}{{old, 2}, {old, 4}, {six, 6}, {six, 12}} {
		from := c.from.Newest()
		from.Groups, from.Dry = c.groups, true
		got := Try(rebuild.Rehearse(ctx, TempDir(t), from)).In(t)
		if len(got.Mailboxes) != 1 || got.Mailboxes[0].Name != kept {
			t.Errorf("%d groups into %d: %+v", from.BackupGroups(), c.groups, got)
		}
	}

	// The running cluster still knows the erasures that it has inherited with the numbers of 2 and of 6 groups.
	twelve, _ := six.Regroup(six.Newest(), 12)
	resumeBackups(twelve)
	twelve.BackUp()
	twelve.Kill()
	last, result := twelve.Regroup(twelve.Newest(), 24)
	for _, name := range []string{early, late, newer} {
		Retry[*wire.ErasureStatement](t, last.Dial(t, "n1", "operator/admin"), &wire.ErasureGet{Name: name})
	}
	if !slices.Equal(mailboxNames(last), []string{kept}) || len(result.Erasures) > 0 {
		t.Errorf("%+v", result)
	}
}
