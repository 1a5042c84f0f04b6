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
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
	"github.com/sealmq/sealmq/wire"
)

// A node that is cut off from the others keeps serving clients for a few seconds, and they still take it for the
// leader. It must not answer listings from its replicas, which lack what the others have stored since.
func TestListingsAreCurrent(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		testListingsAreCurrent(t, simnet.New(t, simnet.Options{MinLatency: Latency}))
	})
}

func testListingsAreCurrent(t *testing.T, network *simnet.Network) {
	s := NewSite(t, 3, 1)
	s.Create("early")
	stale, dir := s.LeaderOf(t, 1), filepath.Join(s.IDs, SiteOwner)
	id := Try(rekey.Begin(dir, SiteOwner)).In(t)
	lister, exporter, old, next := s.Another(nil), s.Another(nil), s.Another(nil), s.Another(id)
	for _, c := range []*client.Client{lister, exporter, old, next} {
		Try(c.ShowMailbox(t.Context(), "early")).In(t) // The client now knows the leader.
	}
	conn := s.Dial(t, stale, "operator/admin")

	others := slices.DeleteFunc(s.Up(), func(n string) bool { return n == stale })
	for _, n := range others {
		network.Hold(network.Host(s.Host(stale)), network.Host(s.Host(n)))
		network.Hold(network.Host(s.Host(n)), network.Host(s.Host(stale)))
	}
	s.Create("late")
	s.Send("late", 0, 2, 10)
	if !s.Node(stale).Control().Fresh() {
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
		&wire.KeyLookup{By: wire.LookupPrincipal, Principal: SiteOwner, Limit: 10},
		&wire.KeyLookup{By: wire.LookupPrincipal, Principal: SiteOwner, Limit: 10, Group: 1},
		&wire.GrantList{Limit: 10}, &wire.BlockList{Limit: 10},
	}
	var requests []uint32 // They wait for each other on the node.
	for _, m := range listings {
		requests = append(requests, conn.Request(m))
	}
	for i, m := range listings {
		reply := conn.Answer(requests[i])
		if f, ok := reply.(*wire.Failure); !ok || f.Code != wire.CodeUnavailable && f.Code != wire.CodeNotLeader {
			t.Errorf("the node answers %v with %v", m.Type(), reply.Type())
		}
	}
	calls.Wait()
	if names, err := old.HandOver(t.Context(), next); err != nil || !slices.Equal(names, want) {
		t.Fatalf("the rekey has transferred %v: %v", names, err)
	}
	Try(rekey.Finish(dir, id)).In(t)
	s.Owner = s.Another(nil)
	s.Has("late", 0, 2)

	// A follower serves listings when it has caught up.
	network.Heal()
	conn = s.Dial(t, stale, "operator/admin")
	Eventually(t, "a listing", func() bool {
		list, ok := conn.Call(listings[0]).(*wire.MailboxListReply)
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
func TestRekeyWhileMailboxesAreCreated(t *testing.T) { Simulate(t, testRekeyWhileMailboxesAreCreated) }

func testRekeyWhileMailboxesAreCreated(t *testing.T) {
	s := NewSite(t, 1, 1)
	s.Create("a")
	coming := []string{"b", "c", "d", "e", "f"}
	o := client.FromContext(filepath.Join(s.IDs, SiteOwner+".toml"))
	o.Identity = Try(envelope.NewIdentity(SiteOwner)).In(t)
	o.Logger = slog.New(slog.NewTextHandler(onLog(func(line string) {
		if strings.Contains(line, "published a key record") && len(coming) > 0 {
			time.Sleep(6 * time.Second) // A host with a prepared key would have followed by now.
			s.Create(coming[0])
			coming = coming[1:]
		}
	}), nil))
	next := Try(client.Connect(t.Context(), o)).In(t)
	defer next.Close()
	Try(s.Owner.HandOver(t.Context(), next)).Fails(t, client.CodePreconditionFailed)
	if names := Try(s.Owner.HandOver(t.Context(), next)).In(t); !slices.Equal(names, []string{"e", "f"}) {
		t.Errorf("the second attempt has transferred %v", names)
	}
	if names := Try(next.OwnMailboxes(t.Context())).In(t); len(names) != 6 {
		t.Errorf("the new key has only %v", names)
	}
}

// A mailbox stays with the former key if a host creates it with that key after the rekey, or if the rekey has missed
// it on nodes of version 0.2.0. The errors must lead to "mailbox reclaim", which must keep its messages readable.
func TestReclaimFinishesARekey(t *testing.T) { Simulate(t, testReclaimFinishesARekey) }

func testReclaimFinishesARekey(t *testing.T) {
	s := NewSite(t, 1, 1)
	s.Create("moved")
	// A mailbox without a key record has nothing to transfer, and must not prevent the rekey.
	s.Mailbox(t, SiteOwner, "keyless")
	dir := filepath.Join(s.IDs, SiteOwner)
	id := Try(rekey.Begin(dir, SiteOwner)).In(t)
	Try(s.Owner.HandOver(t.Context(), s.Another(id))).In(t)
	s.Create("missed")
	s.Send("missed", 0, 3, 10)
	Try(rekey.Finish(dir, id)).In(t)
	Check(t, errors.Join(s.Owner.Close(), files.RemoveAll(filepath.Join(dir, "keyring"))))

	s.Owner = s.Another(nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, receiving := s.Owner.Receive(ctx, "missed")
	_, rekeying := s.Owner.HandOver(ctx, s.Another(Try(envelope.NewIdentity(SiteOwner)).In(t)))
	for _, err := range []error{receiving, rekeying} {
		if e, ok := errors.AsType[*client.Error](err); !ok || !strings.Contains(e.Hint, "mailbox reclaim --yes") {
			t.Errorf("the error does not say how to finish the rekey: %v", err)
		}
	}
	if names := Try(s.Owner.ReclaimMailboxes(ctx)).In(t); !slices.Equal(names, []string{"missed"}) {
		t.Errorf("reclaimed %v", names)
	}
	s.Has("missed", 0, 3)
}
