package erasure

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// fakeNode holds one mail group. Its data directory and its rows are real. Its journal and the files of its stores only
// say whether they need an old data key. It implements all interfaces of this package.
type fakeNode struct {
	Node // The tests need none of the remaining methods.

	t       *testing.T
	config  datadir.Config
	dir     *datadir.Dir
	rows    *storage.Stores
	keys    *Keys
	service *Service

	mu         sync.Mutex
	ledger     storage.Ledger
	undeleted  bool     // the replica still has the erased mailboxes
	logNeeded  bool     // another node still needs the log's entries
	oldSegment uint64   // the newest segment with an old data key
	oldTables  int      // the number of tables with an old data key
	full       bool     // the disk is nearly full
	steps      []string // what was done to the log and the stores
}

// startFakeNode returns a node whose service runs until the test ends. It must be called in a synctest bubble.
func startFakeNode(t *testing.T) *fakeNode {
	t.Helper()
	tmp, _ := simdisk.TempDir(t)
	n := &fakeNode{t: t, config: datadir.Config{
		Node: "n1", Members: []membership.Member{{Node: "n1"}}, Groups: 1, JournalSegmentBytes: 64 << 10,
		DataDir: filepath.Join(tmp, "data"), RootKey: filepath.Join(tmp, "root.key"),
	}}
	n.must(atrest.NewKeyFile(n.config.RootKey))
	n.must(datadir.Format(&n.config, "n1"))
	var err error
	n.dir, err = datadir.Open(&n.config)
	n.must(err)
	t.Cleanup(n.dir.Close)
	n.rows, err = storage.Open(n.dir.StoreOptions(func(err error) { t.Error(err) }))
	n.must(err)
	t.Cleanup(func() { n.must(n.rows.Close()) })
	o := Options{
		Dir: n.dir, Groups: 1, Log: slog.New(slog.DiscardHandler),
		RootKeys: func() (root, old string, err error) { return n.config.RootKey, n.config.OldRootKey, nil },
	}
	n.keys = NewKeys(n, o)
	n.service = New(n, n.keys, o)
	tasks := background.NewGroup(t.Context())
	tasks.Go(n.service.runRounds, n.keys.finishRotations, n.keys.rewrapRegularly)
	t.Cleanup(tasks.Stop)
	return n
}

// must ends the test if there is an error.
func (n *fakeNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// change calls f while the service cannot look at the node, and then gives the service a minute to react.
func (n *fakeNode) change(f func()) {
	n.mu.Lock()
	f()
	n.mu.Unlock()
	time.Sleep(time.Minute)
	synctest.Wait()
}

// lock takes the node's mutex, and returns the function that releases it.
func (n *fakeNode) lock() (unlock func()) {
	n.mu.Lock()
	return n.mu.Unlock
}

func (n *fakeNode) Journal() Journal                       { return fakeJournal{n} }
func (n *fakeNode) Stores() Stores                         { return fakeStores{fakeNode: n} }
func (n *fakeNode) Control() Control                       { return fakeControl{n} }
func (n *fakeNode) MailGroup(uint16) MailGroup             { return fakeReplica{n} }
func (n *fakeNode) PinReplica(uint16) (Replica, func())    { return fakeReplica{n}, func() {} }
func (n *fakeNode) FreeBytes() int64                       { return 1 << 40 }
func (n *fakeNode) ElapsedSince(t time.Time) time.Duration { return time.Since(t) }

func (n *fakeNode) MemberStatuses() []membership.MemberStatus {
	return []membership.MemberStatus{{Member: membership.Member{Node: "absent"}}}
}

func (n *fakeNode) DiskFull() bool {
	defer n.lock()()
	return n.full
}

type fakeJournal struct{ *fakeNode }

func (j fakeJournal) Roll() {}

func (j fakeJournal) Outdated() (journal.Outdated, error) {
	defer j.lock()()
	return journal.Outdated{Files: int(j.oldSegment), Through: j.oldSegment}, nil
}

type fakeStores struct{ *fakeNode }

func (s fakeStores) Erase(context.Context, int, func() error) error { return nil }

func (s fakeStores) Outdated(kind storage.Kind) (map[string]int64, error) {
	defer s.lock()()
	if kind != storage.State || s.oldTables == 0 {
		return nil, nil
	}
	return map[string]int64{"table": 1}, nil
}

func (s fakeStores) Reseal(context.Context, storage.Kind, string) error {
	defer s.lock()()
	s.oldTables--
	return nil
}

func (s fakeStores) Scrub(context.Context, int, func() error) error {
	defer s.lock()()
	s.steps = append(s.steps, fmt.Sprintf("scrub with %d old keys", s.keys.Status().OldKeys))
	return nil
}

type fakeControl struct{ *fakeNode }

func (c fakeControl) Rows() storage.Reader { return c.rows.Reader(0) }

func (c fakeControl) Backups() *machine.Backups {
	defer c.lock()()
	return &machine.Backups{Ledger: c.ledger}
}

type fakeReplica struct{ *fakeNode }

// lastApplied is the index of the last entry that a fakeReplica has applied. That entry names erasedMailbox.
const lastApplied = 7

var erasedMailbox = [16]byte{0xe0, 0xe1}

func (g fakeReplica) ID() uint16                           { return 1 }
func (g fakeReplica) Rows() storage.Reader                 { return g.rows.Reader(1) }
func (g fakeReplica) CatchUp(context.Context) error        { return nil }
func (g fakeReplica) ForgetKey([16]byte)                   {}
func (g fakeReplica) IsStopping() bool                     { return false }
func (g fakeReplica) LastApplied() (uint64, []byte, error) { return lastApplied, erasedMailbox[:], nil }

func (g fakeReplica) WithLifetime(ctx context.Context) (context.Context, func()) {
	return ctx, func() {}
}

func (g fakeReplica) Lookup([16]byte) (*storage.Mailbox, error) {
	defer g.lock()()
	if g.undeleted {
		return new(storage.Mailbox), nil
	}
	return nil, storage.ErrNotFound
}

func (g fakeReplica) CompactLog(_ context.Context, first uint64) (bool, error) {
	defer g.lock()()
	if !g.logNeeded {
		g.steps = append(g.steps, fmt.Sprintf("compact below %d", first))
	}
	return !g.logNeeded, nil
}
