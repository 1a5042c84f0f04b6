package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
)

// accessChain returns the access records of a group, and fails the test if they are not a hash chain.
func accessChain(s *Site, group uint16) []admin.AuditEvent {
	s.T.Helper()
	page := Try(admin.New(s.Admin).AccessRecords(s.T.Context(), group, 0, time.Time{})).In(s.T)
	var head [32]byte
	for i, e := range page.Events {
		if e.Number != uint64(i+1) || e.Previous != head {
			s.T.Fatalf("the chain of group %d is broken at %+v", group, e)
		}
		head = e.Hash
	}
	if head != page.Hash {
		s.T.Fatalf("the chain of group %d does not end with its head", group)
	}
	return page.Events
}

// accessWatcher compares the new access records of a mailbox with what a test expects.
type accessWatcher struct {
	*Site
	mailbox string
	seen    int
}

// gained takes records in the form "ACT SEQS", which the site's owner has caused, or "ACT SEQS by NAME".
func (w *accessWatcher) gained(want ...string) {
	w.T.Helper()
	var all []string
	for group := range uint16(Try(admin.New(w.Admin).MailGroups(w.T.Context())).In(w.T)) {
		for _, e := range accessChain(w.Site, group+1) {
			if _, seqs, _ := strings.Cut(e.Detail, "seqs="); e.Mailbox == admin.AuditName(w.mailbox) {
				all = append(all, strings.TrimSuffix(fmt.Sprintf("%s %s by %s", e.Act, seqs, e.By), " by "+SiteOwner))
			}
		}
	}
	if !slices.Equal(all[w.seen:], want) {
		w.T.Errorf("the new records are %q, not %q", all[w.seen:], want)
	}
	w.seen = len(all)
}

func TestEveryWayToAMessageIsRecorded(t *testing.T) { Simulate(t, testEveryWayToAMessageIsRecorded) }

func testEveryWayToAMessageIsRecorded(t *testing.T) {
	s, ctx := NewSite(t, 3, 2, WithSmallPieces), t.Context()
	b, w := s.LargeBox(t, "box", client.KeepSetting(time.Hour)), &accessWatcher{Site: s, mailbox: "box"}
	s.Send("box", 0, 1, 10)
	s.Consume("box", 1)
	w.gained()

	b.Set(client.AuditSetting(true))
	AddGrant(ctx, s.Admin, "shop", "send", "box").In(t)
	shop := s.Connect("shop", pki.Service)
	for range 2 { // The repeat stores nothing.
		Try(shop.Send(ctx, "box", []byte("2"), client.Key("once"))).In(t)
	}
	w.gained("send 2 by shop")
	Try(s.Owner.Fanout(ctx, append(s.Sharing("plain"), "box"), Sealed(2000))).In(t)
	w.gained("send 3")
	Try(client.Collect(s.Owner.Peek(ctx, client.PeekFilter{Mailbox: "box", Metadata: true}))).In(t)
	w.gained()
	b.Peek(client.StateReady)
	w.gained("peek 2-3")
	b.Replay(client.ReplayOptions{}).In(t)
	w.gained("replay 1-3")
	export := b.Export()
	w.gained("export 1-3")

	taken := s.Lease("box", 2)
	w.gained("receive 2-3")
	Check(t, taken[0].Nack(ctx, client.Release()))
	Check(t, taken[1].Nack(ctx, client.Final()))
	s.Consume("box", 1)
	w.gained("receive 2")
	b.Peek(client.StateDead)
	w.gained("peek 3")
	Try(s.Owner.RequeueDead(ctx, "box", 3)).In(t)
	leader := s.LeaderOf(t, s.GroupOf("box"))
	s.Kill(leader)
	again := s.Lease("box", 1)[0]
	w.gained(fmt.Sprint("receive ", again.Seq))
	Check(t, again.Ack(ctx))

	large := Sealed(5 * SmallPiece)
	seq := b.Send(large, io.EOF).In(t).Seq
	w.gained(fmt.Sprint("send ", seq))
	whole := b.Next()
	Check(t, errors.Join(ReadBody(ctx, whole).Err, whole.Ack(ctx)))
	w.gained(fmt.Sprint("receive ", seq))

	(&accessWatcher{Site: s, mailbox: "plain"}).gained()
	Check(t, s.Admin.DeleteMailbox(ctx, "box"))
	b.Load(export).In(t) // The setting comes with the export.
	w.gained("import 1-3")
}

func TestWorkersAndPatternsAreRecorded(t *testing.T) { Simulate(t, testWorkersAndPatternsAreRecorded) }

func testWorkersAndPatternsAreRecorded(t *testing.T) {
	s := NewSite(t, 1, 1)
	s.LargeBox(t, "a.box", client.AuditSetting(true))
	w := &accessWatcher{Site: s, mailbox: "a.box"}
	for i, name := range []string{"a.box", "a.>"} {
		ctx, stop := context.WithCancel(t.Context())
		handled, ended := make(chan *client.Message), make(chan error)
		go func() {
			ended <- s.Owner.Work(ctx, name, func(_ context.Context, m *client.Message) error {
				handled <- m
				return nil
			})
		}()
		time.Sleep(time.Second) // The worker waits when the message comes.
		s.Send("a.box", i, i+1, 10)
		<-handled
		w.gained(fmt.Sprint("send ", i+1), fmt.Sprint("receive ", i+1))
		stop()
		<-ended
	}
}

func TestOnlyOperatorsEndAccessRecords(t *testing.T) { Simulate(t, testOnlyOperatorsEndAccessRecords) }

func testOnlyOperatorsEndAccessRecords(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	s.LargeBox(t, "box", client.AuditSetting(true))
	w := &accessWatcher{Site: s, mailbox: "box"}
	AddGrant(ctx, s.Admin, "deputy", "admin", ">").In(t)
	for _, c := range []*client.Client{s.Owner, s.Connect("deputy", pki.Service)} {
		Try(c.SetMailbox(ctx, "box", client.AuditSetting(false))).Fails(t, client.CodePermissionDenied)
		Try(0, c.DeleteMailbox(ctx, "box")).Fails(t, client.CodePermissionDenied)
		Try(admin.New(c).EraseMailbox(ctx, "box")).Fails(t, client.CodePermissionDenied)
	}
	// Neither a declaration without the setting nor a new key turns it off.
	Try(s.Owner.EnsureMailboxes(ctx, client.MailboxSpec{Name: "box"})).In(t)
	s.Rekey()
	s.Owner = s.Connect(SiteOwner, pki.Service)
	s.Send("box", 0, 1, 10)
	w.gained("send 1")

	Try(s.Admin.SetMailbox(ctx, "box", client.AuditSetting(false))).In(t)
	s.Consume("box", 1)
	w.gained()
	var changes []string
	for _, e := range Try(admin.New(s.Admin).AuditLog(ctx, 0, time.Time{})).In(t).Events {
		if e.Act == audit.MailboxSet && strings.Contains(e.Detail, "audit=") {
			changes = append(changes, e.By+" "+strings.Fields(e.Detail)[0])
		}
	}
	if !slices.Equal(changes, []string{"operator/admin audit=none"}) {
		t.Errorf("the audit log has %q", changes)
	}
}

func TestAccessRecordsOutlastErasureAndRestore(t *testing.T) {
	Simulate(t, testAccessRecordsOutlastErasureAndRestore)
}

func testAccessRecordsOutlastErasureAndRestore(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	names := OneInEachGroup("secret-box", 3)
	for _, name := range names {
		s.LargeBox(t, name, client.AuditSetting(true))
		s.Send(name, 0, 1, 10)
	}
	Try(admin.New(s.Admin).EraseMailbox(ctx, names[0])).In(t)
	before := accessChain(s, 1)
	if len(before) != 3 || bytes.Contains(fmt.Append(nil, before), []byte("secret-box")) {
		t.Errorf("the records are %+v", before)
	}
	s.BackUp()
	s.Kill()
	next, _ := s.Regroup(s.Newest(), 3)
	if after := accessChain(next, 1); !slices.Equal(after, before) {
		t.Errorf("after the restore, the records are %+v", after)
	}
	for _, name := range names[1:] {
		w := &accessWatcher{Site: next, mailbox: name, seen: 1}
		next.Consume(name, 1)
		w.gained("receive 1")
	}
}
