package clustertest

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
	"github.com/sealmq/sealmq/wire"
)

// another connects a further client of the owner. It uses the key id, or the key in the owner's directory if id is nil.
func (s *site) another(id *envelope.Identity) *client.Client {
	o := client.FromContext(filepath.Join(s.ids, siteOwner+".toml"))
	o.Identity = id
	c := try(client.Connect(s.t.Context(), o)).in(s.t)
	s.t.Cleanup(func() { c.Close() })
	return c
}

// A node that is cut off from the others keeps serving clients for a few seconds, and they still take it for the
// leader. It must not answer listings from its replicas, which lack what the others have stored since.
func TestListingsAreCurrent(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		testListingsAreCurrent(t, simnet.New(t, simnet.Options{MinLatency: latency}))
	})
}

func testListingsAreCurrent(t *testing.T, network *simnet.Network) {
	s := newSite(t, 3, 1)
	s.create("early")
	stale, dir := s.leaderOf(t, 1), filepath.Join(s.ids, siteOwner)
	id := try(rekey.Begin(dir, siteOwner)).in(t)
	lister, exporter, old, next := s.another(nil), s.another(nil), s.another(nil), s.another(id)
	for _, c := range []*client.Client{lister, exporter, old, next} {
		try(c.ShowMailbox(t.Context(), "early")).in(t) // The client now knows the leader.
	}
	conn := s.dial(t, stale, "operator/admin")

	others := slices.DeleteFunc(s.up(), func(n string) bool { return n == stale })
	for _, n := range others {
		network.Hold(network.Host(s.host(stale)), network.Host(s.host(n)))
		network.Hold(network.Host(s.host(n)), network.Host(s.host(stale)))
	}
	s.create("late")
	s.send("late", 0, 2, 10)
	if !s.node(stale).Control().Fresh() {
		t.Fatal("the node refuses all requests already, so the test proves nothing")
	}

	var calls sync.WaitGroup
	want := []string{"early", "late"}
	calls.Go(func() {
		if all, err := client.Collect(lister.Mailboxes(t.Context(), client.MailboxFilter{})); len(all) != len(want) {
			t.Errorf("the listing has %d mailboxes: %v", len(all), err)
		}
	})
	calls.Go(func() {
		if all, err := exporter.Export(t.Context(), io.Discard, client.TransferOptions{}); len(all) != len(want) {
			t.Errorf("the export has %d mailboxes: %v", len(all), err)
		}
	})
	listings := []wire.Message{
		&wire.MailboxList{Limit: 10}, &wire.MailboxList{Limit: 10, Group: 1},
		&wire.KeyLookup{By: wire.LookupPrincipal, Principal: siteOwner, Limit: 10},
		&wire.KeyLookup{By: wire.LookupPrincipal, Principal: siteOwner, Limit: 10, Group: 1},
		&wire.GrantList{Limit: 10}, &wire.BlockList{Limit: 10},
	}
	var requests []uint32 // They wait for each other on the node.
	for _, m := range listings {
		requests = append(requests, conn.request(m))
	}
	for i, m := range listings {
		reply := conn.answer(requests[i])
		if f, ok := reply.(*wire.Failure); !ok || f.Code != wire.CodeUnavailable && f.Code != wire.CodeNotLeader {
			t.Errorf("the node answers %v with %v", m.Type(), reply.Type())
		}
	}
	calls.Wait()
	if names, err := old.HandOver(t.Context(), next); err != nil || !slices.Equal(names, want) {
		t.Fatalf("the rekey has transferred %v: %v", names, err)
	}
	try(rekey.Finish(dir, id)).in(t)
	s.owner = s.another(nil)
	s.has("late", 0, 2)

	// A follower serves listings when it has caught up.
	network.Heal()
	conn = s.dial(t, stale, "operator/admin")
	eventually(t, "a listing", func() bool {
		list, ok := conn.call(listings[0]).(*wire.MailboxListReply)
		if ok && len(list.Items) != len(want) {
			t.Errorf("after the partition, the node lists %d mailboxes", len(list.Items))
		}
		return ok
	})
}

// onLog calls a function for each line of a log.
type onLog func(line string)

func (f onLog) Write(line []byte) (int, error) {
	f(string(line))
	return len(line), nil
}

// Another host can create mailboxes with the old key during a rekey. The rekey transfers them too, or fails.
func TestRekeyWhileMailboxesAreCreated(t *testing.T) { simulate(t, testRekeyWhileMailboxesAreCreated) }

func testRekeyWhileMailboxesAreCreated(t *testing.T) {
	s := newSite(t, 1, 1)
	s.create("a")
	coming := []string{"b", "c", "d", "e"}
	o := client.FromContext(filepath.Join(s.ids, siteOwner+".toml"))
	o.Identity = try(envelope.NewIdentity(siteOwner)).in(t)
	o.Logger = slog.New(slog.NewTextHandler(onLog(func(line string) {
		if strings.Contains(line, "published a key record") && len(coming) > 0 {
			s.create(coming[0])
			coming = coming[1:]
		}
	}), nil))
	next := try(client.Connect(t.Context(), o)).in(t)
	defer next.Close()
	try(s.owner.HandOver(t.Context(), next)).fails(t, client.CodePreconditionFailed)
	if names := try(s.owner.HandOver(t.Context(), next)).in(t); !slices.Equal(names, []string{"d", "e"}) {
		t.Errorf("the second attempt has transferred %v", names)
	}
	if names := try(next.OwnMailboxes(t.Context())).in(t); len(names) != 5 {
		t.Errorf("the new key has only %v", names)
	}
}

// A mailbox stays with the former key if a host creates it with that key after the rekey, or if the rekey has missed
// it on nodes of version 0.2.0. The errors must lead to "mailbox reclaim", which must keep its messages readable.
func TestReclaimFinishesARekey(t *testing.T) { simulate(t, testReclaimFinishesARekey) }

func testReclaimFinishesARekey(t *testing.T) {
	s := newSite(t, 1, 1)
	s.create("moved")
	// A mailbox without a key record has nothing to transfer, and must not prevent the rekey.
	s.mailbox(t, siteOwner, "keyless")
	dir := filepath.Join(s.ids, siteOwner)
	id := try(rekey.Begin(dir, siteOwner)).in(t)
	try(s.owner.HandOver(t.Context(), s.another(id))).in(t)
	s.create("missed")
	s.send("missed", 0, 3, 10)
	try(rekey.Finish(dir, id)).in(t)
	check(t, errors.Join(s.owner.Close(), files.RemoveAll(filepath.Join(dir, "keyring"))))

	s.owner = s.another(nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, receiving := s.owner.Receive(ctx, "missed")
	_, rekeying := s.owner.HandOver(ctx, s.another(try(envelope.NewIdentity(siteOwner)).in(t)))
	for _, err := range []error{receiving, rekeying} {
		if e, ok := errors.AsType[*client.Error](err); !ok || !strings.Contains(e.Hint, "mailbox reclaim --yes") {
			t.Errorf("the error does not say how to finish the rekey: %v", err)
		}
	}
	if names := try(s.owner.ReclaimMailboxes(ctx)).in(t); !slices.Equal(names, []string{"missed"}) {
		t.Errorf("reclaimed %v", names)
	}
	s.has("missed", 0, 3)
}
