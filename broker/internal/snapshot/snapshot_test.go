package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// testNode has stores in memory, and logs that begin at entry 8. As a [Host], it reaches its peers directly.
type testNode struct {
	*Service
	stores   *storage.Stores
	free     int64
	peers    map[string]*testNode
	retained map[uint16]uint64
}

type testLog struct{ raftlog.Log }

func (testLog) Base() (first, prevTerm uint64) { return 8, 1 }

func (n *testNode) TakeSnapshot(context.Context) (*storage.NodeSnapshot, error) {
	return n.stores.SnapshotNode(), nil
}
func (n *testNode) Log(uint16) raftlog.Log          { return testLog{} }
func (n *testNode) MeasureDisk() error              { return nil }
func (n *testNode) FreeBytes() int64                { return n.free }
func (n *testNode) Reachable(node string) bool      { return n.peers[node] != nil }
func (n *testNode) Stand(applied map[uint16]uint64) { n.retained = applied }

func (n *testNode) CallPeer(_ context.Context, node string, request []byte) ([]byte, error) {
	p := n.peers[node]
	table := peerrpc.NewTable(peerrpc.Handle(p.HandleBegin), peerrpc.Handle(p.HandlePage), peerrpc.Handle(p.HandleEnd))
	return table.Serve(n.o.Self, request)
}

// newTestNode returns a node that has applied entry 7 of some groups, each with a mailbox of the node's name.
func newTestNode(t *testing.T, name string, groups ...uint16) *testNode {
	disk := vfs.NewMem()
	log := slog.New(slog.DiscardHandler)
	o := storage.Options{Dir: "data", FS: func(storage.Kind) vfs.FS { return disk }, Logger: log}
	must(t, storage.Create(o))
	stores, err := storage.Open(o)
	must(t, err)
	n := &testNode{stores: stores, free: 1 << 30}
	n.Service = New(n, Options{Self: name, Groups: 2, Log: log, Repeated: throttle.New(log, time.Second)})
	t.Cleanup(func() {
		n.Close()
		must(t, stores.Close())
	})
	for _, group := range groups {
		b := stores.NewBatch(group)
		b.AddMailbox(&storage.Mailbox{Number: 1, Name: name})
		b.PutSecret([16]byte{}, 1, [32]byte{1})
		marks := &storage.Marks{Applied: storage.Applied{Index: 7, Term: 1}}
		must(t, b.Commit(marks, marks))
		must(t, b.Close())
	}
	must(t, stores.Flush(t.Context()))
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestGroupsComeFromSeveralSourcesDespiteLostReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(t, "n")
		n.peers = map[string]*testNode{"a": newTestNode(t, "a", 2), "b": newTestNode(t, "b", 1, 2)}
		requests := 0
		n.o.LosesPage = func([]byte) bool {
			requests++
			return requests%2 == 1
		}
		must(t, n.NewTransfer(n, n.stores, 1, 2).TrySources(t.Context(), []string{"down", "a", "b"}))
		for group, source := range map[uint16]string{1: "b", 2: "a"} {
			if _, err := n.stores.Reader(group).MailboxByName(source); err != nil || n.retained[group] != 7 {
				t.Errorf("group %d, whose log is retained after %d: %v", group, n.retained[group], err)
			}
			if len(n.peers[source].outgoing) > 0 {
				t.Errorf("%s still holds its snapshot", source)
			}
		}
	})
}

func TestUnusableSnapshotIsNotInstalled(t *testing.T) {
	source := newTestNode(t, "a", 1)
	for want, prepare := range map[string]func(*testNode, *Transfer){
		"free some space":    func(n *testNode, _ *Transfer) { n.free = 0 },
		"the leader is at 8": func(_ *testNode, tr *Transfer) { tr.MinIndex = 8 },
		"taken back":         func(_ *testNode, tr *Transfer) { tr.Wanted = func() bool { return false } },
		ErrLocal.Error(): func(_ *testNode, tr *Transfer) {
			tr.BeforeCommit = func(storage.Applied) error { return io.ErrShortWrite }
		},
	} {
		n := newTestNode(t, "n")
		n.peers = map[string]*testNode{"a": source}
		must(t, n.stores.MarkAbsent(1))
		transfer := n.NewTransfer(n, n.stores, 1)
		prepare(n, transfer)
		err := transfer.TrySources(t.Context(), []string{"a"})
		if !strings.Contains(fmt.Sprint(err), want) || !n.stores.Absent(1) {
			t.Errorf("want an absent group and %q, got: %v", want, err)
		}
	}
}

func TestSnapshotServesOnlyItsReaderUntilItIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(t, "n", 1)
		go n.Run(t.Context())
		must(t, n.HandleBegin("a", &peerrpc.SnapshotBegin{ID: [16]byte{1}}))
		read := func(from string, id byte) error { return n.HandlePage(from, &peerrpc.SnapshotPage{ID: [16]byte{id}}) }
		if read("b", 1) == nil || read("a", 2) == nil {
			t.Error("the snapshot is served to another node or under another ID")
		}
		for range 2 {
			time.Sleep(idleTimeout - time.Second)
			must(t, read("a", 1))
		}
		time.Sleep(idleTimeout + 2*time.Second)
		if read("a", 1) == nil {
			t.Error("an idle snapshot is kept")
		}
	})
}

func TestRequestDiscardsAnEarlierSnapshot(t *testing.T) {
	s := Staging{t.TempDir()}
	must(t, s.Request(true))
	must(t, s.MarkComplete())
	if !s.Complete() || !s.NeedsSalvage() {
		t.Error("a marker is missing")
	}
	must(t, s.Request(false))
	if !s.Pending() || s.Complete() || s.NeedsSalvage() {
		t.Error("the markers are not those of a new request")
	}
}

// An unusable snapshot is refused before any of it is copied, and one that is far larger than its offer on the way.
func TestOffersAreChecked(t *testing.T) {
	n := newTestNode(t, "n")
	transfer := n.NewTransfer(n, n.stores)
	type offer = peerrpc.SnapshotOffer
	for want, change := range map[string]func(*offer){
		"<nil>":                 func(*offer) {},
		"format":                func(o *offer) { o.Format++ },
		"has 2 groups":          func(o *offer) { o.Applied = o.Applied[:2] },
		"log begins at":         func(o *offer) { o.Applied[0].Index = 6 },
		"does not have group 0": func(o *offer) { o.Applied[0].Index = 0 },
	} {
		applied := []storage.Applied{{Index: 7, Term: 1}, {}, {}}
		transfer.offer = offer{Format: storage.Format, DiskBytes: 1 << 20, Applied: applied}
		change(&transfer.offer)
		if err := cmp.Or(transfer.checkOffer(), transfer.checkGroupIndex(0)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("want %q, got: %v", want, err)
		}
	}
	must(t, transfer.countBytes(1<<20))
	if err := transfer.countBytes(slackBytes + 1<<21); !errors.Is(err, peerrpc.ErrMalformed) {
		t.Errorf("a snapshot without an end: %v", err)
	}
}
