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
	"github.com/sealmq/sealmq/manage/local"
)

// accessChain returns the access records of a group, and fails the test if they are not a hash chain.
func (s *site) accessChain(group uint16) []client.AuditEvent {
	s.t.Helper()
	page := try(admin.New(s.admin).AccessRecords(s.t.Context(), group, 0, time.Time{})).in(s.t)
	var head [32]byte
	for i, e := range page.Events {
		if e.Number != uint64(i+1) || e.Previous != head {
			s.t.Fatalf("the chain of group %d is broken at %+v", group, e)
		}
		head = e.Hash
	}
	if head != page.Hash {
		s.t.Fatalf("the chain of group %d does not end with its head", group)
	}
	return page.Events
}

// accessWatcher compares the new access records of a mailbox with what a test expects.
type accessWatcher struct {
	*site
	mailbox string
	seen    int
}

// gained takes records in the form "ACT SEQS", which the site's owner has caused, or "ACT SEQS by NAME".
func (w *accessWatcher) gained(want ...string) {
	w.t.Helper()
	var all []string
	for group := range uint16(try(admin.New(w.admin).MailGroups(w.t.Context())).in(w.t)) {
		for _, e := range w.accessChain(group + 1) {
			if _, seqs, _ := strings.Cut(e.Detail, "seqs="); e.Mailbox == client.AuditName(w.mailbox) {
				all = append(all, strings.TrimSuffix(fmt.Sprintf("%s %s by %s", e.Act, seqs, e.By), " by "+siteOwner))
			}
		}
	}
	if !slices.Equal(all[w.seen:], want) {
		w.t.Errorf("the new records are %q, not %q", all[w.seen:], want)
	}
	w.seen = len(all)
}

func TestEveryWayToAMessageIsRecorded(t *testing.T) { simulate(t, testEveryWayToAMessageIsRecorded) }

func testEveryWayToAMessageIsRecorded(t *testing.T) {
	s, ctx := newSite(t, 3, 2, withSmallPieces), t.Context()
	b, w := s.largeBox(t, "box", client.KeepSetting(time.Hour)), &accessWatcher{site: s, mailbox: "box"}
	s.send("box", 0, 1, 10)
	s.consume("box", 1)
	w.gained()

	b.set(client.AuditSetting(true))
	addGrant(ctx, s.admin, "shop", "send", "box").in(t)
	shop := s.connect("shop", local.Service)
	for range 2 { // The repeat stores nothing.
		try(shop.Send(ctx, "box", []byte("2"), client.Key("once"))).in(t)
	}
	w.gained("send 2 by shop")
	try(s.owner.Fanout(ctx, append(s.sharing("plain"), "box"), sealed(2000))).in(t)
	w.gained("send 3")
	try(client.Collect(s.owner.Peek(ctx, client.PeekFilter{Mailbox: "box", Metadata: true}))).in(t)
	w.gained()
	b.peek(client.StateReady)
	w.gained("peek 2-3")
	b.replay(client.ReplayOptions{}).in(t)
	w.gained("replay 1-3")
	export := b.export()
	w.gained("export 1-3")

	taken := s.lease("box", 2)
	w.gained("receive 2-3")
	check(t, taken[0].Nack(ctx, client.Release()))
	check(t, taken[1].Nack(ctx, client.Final()))
	s.consume("box", 1)
	w.gained("receive 2")
	b.peek(client.StateDead)
	w.gained("peek 3")
	try(s.owner.RequeueDead(ctx, "box", 3)).in(t)
	leader := s.leaderOf(t, s.groupOf("box"))
	s.kill(leader)
	again := s.lease("box", 1)[0]
	w.gained(fmt.Sprint("receive ", again.Seq))
	check(t, again.Ack(ctx))

	large := sealed(5 * smallPiece)
	seq := b.send(large, io.EOF).in(t).Seq
	w.gained(fmt.Sprint("send ", seq))
	whole := b.next()
	check(t, errors.Join(readBody(ctx, whole).err, whole.Ack(ctx)))
	w.gained(fmt.Sprint("receive ", seq))

	(&accessWatcher{site: s, mailbox: "plain"}).gained()
	check(t, s.admin.DeleteMailbox(ctx, "box"))
	b.load(export).in(t) // The setting comes with the export.
	w.gained("import 1-3")
}

func TestWorkersAndPatternsAreRecorded(t *testing.T) { simulate(t, testWorkersAndPatternsAreRecorded) }

func testWorkersAndPatternsAreRecorded(t *testing.T) {
	s := newSite(t, 1, 1)
	s.largeBox(t, "a.box", client.AuditSetting(true))
	w := &accessWatcher{site: s, mailbox: "a.box"}
	for i, name := range []string{"a.box", "a.>"} {
		ctx, stop := context.WithCancel(t.Context())
		handled, ended := make(chan *client.Message), make(chan error)
		go func() {
			ended <- s.owner.Work(ctx, name, func(_ context.Context, m *client.Message) error {
				handled <- m
				return nil
			})
		}()
		time.Sleep(time.Second) // The worker waits when the message comes.
		s.send("a.box", i, i+1, 10)
		<-handled
		w.gained(fmt.Sprint("send ", i+1), fmt.Sprint("receive ", i+1))
		stop()
		<-ended
	}
}

func TestOnlyOperatorsEndAccessRecords(t *testing.T) { simulate(t, testOnlyOperatorsEndAccessRecords) }

func testOnlyOperatorsEndAccessRecords(t *testing.T) {
	s, ctx := newSite(t, 1, 1), t.Context()
	s.largeBox(t, "box", client.AuditSetting(true))
	w := &accessWatcher{site: s, mailbox: "box"}
	addGrant(ctx, s.admin, "deputy", "admin", ">").in(t)
	for _, c := range []*client.Client{s.owner, s.connect("deputy", local.Service)} {
		try(c.SetMailbox(ctx, "box", client.AuditSetting(false))).fails(t, client.CodePermissionDenied)
		try(0, c.DeleteMailbox(ctx, "box")).fails(t, client.CodePermissionDenied)
		try(c.EraseMailbox(ctx, "box")).fails(t, client.CodePermissionDenied)
	}
	// Neither a declaration without the setting nor a new key turns it off.
	try(s.owner.EnsureMailboxes(ctx, client.MailboxSpec{Name: "box"})).in(t)
	s.rekey()
	s.owner = s.connect(siteOwner, local.Service)
	s.send("box", 0, 1, 10)
	w.gained("send 1")

	try(s.admin.SetMailbox(ctx, "box", client.AuditSetting(false))).in(t)
	s.consume("box", 1)
	w.gained()
	var changes []string
	for _, e := range try(s.admin.AuditLog(ctx, 0, time.Time{})).in(t).Events {
		if e.Act == audit.MailboxSet && strings.Contains(e.Detail, "audit=") {
			changes = append(changes, e.By+" "+strings.Fields(e.Detail)[0])
		}
	}
	if !slices.Equal(changes, []string{"operator/admin audit=none"}) {
		t.Errorf("the audit log has %q", changes)
	}
}

func TestAccessRecordsOutlastErasureAndRestore(t *testing.T) {
	simulate(t, testAccessRecordsOutlastErasureAndRestore)
}

func testAccessRecordsOutlastErasureAndRestore(t *testing.T) {
	s, ctx := newSite(t, 1, 1), t.Context()
	names := oneInEachGroup("secret-box", 3)
	for _, name := range names {
		s.largeBox(t, name, client.AuditSetting(true))
		s.send(name, 0, 1, 10)
	}
	try(s.admin.EraseMailbox(ctx, names[0])).in(t)
	before := s.accessChain(1)
	if len(before) != 3 || bytes.Contains(fmt.Append(nil, before), []byte("secret-box")) {
		t.Errorf("the records are %+v", before)
	}
	s.backUp()
	s.kill()
	next, _ := s.regroup(s.newest(), 3)
	if after := next.accessChain(1); !slices.Equal(after, before) {
		t.Errorf("after the restore, the records are %+v", after)
	}
	for _, name := range names[1:] {
		w := &accessWatcher{site: next, mailbox: name, seen: 1}
		next.consume(name, 1)
		w.gained("receive 1")
	}
}
