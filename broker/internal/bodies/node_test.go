package bodies

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"math"
	"net"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

const testSegmentBytes = 64 << 10

// fakeNode is the only voter of one mail group. Its log and its stores are real, on a disk in memory. It implements
// [Node], [Placer], [Log] and [Replica], and its Fetch plays the other nodes.
type fakeNode struct {
	Node // The tests need none of the remaining methods.
	*machine.Mail

	t       *testing.T
	disk    *simdisk.Disk
	journal *journal.Journal
	stores  *storage.Stores
	host    *raftlog.Host
	log     *raftlog.Group
	service *Service
	group   *Group

	entries  map[uint64][]byte // the entries that the other nodes have, by index
	fetchErr error             // if set, the other nodes give nothing
	outdated uint64
	boxes    byte // the number of mailboxes that were created

	enoughBytes  int64 // the disk counts as full while less than this is free
	minFreeBytes int64
}

// startFakeNode returns a node whose journal has the smallest possible size. It must be called in a synctest bubble.
func startFakeNode(t *testing.T) *fakeNode {
	t.Helper()
	n := &fakeNode{t: t, entries: map[uint64][]byte{}}
	n.openFiles()
	logger, fatal := slog.New(slog.DiscardHandler), func(err error) { t.Error(err) }
	var err error
	n.Mail, err = machine.OpenMail(n.stores, 1, 0)
	n.must(err)
	n.host, err = raftlog.NewHost(raftlog.Options{
		Cluster: [16]byte{1}, Node: "n1", Members: []raftlog.Member{{Node: "n1", Address: "n1", Voter: true}},
		Log: func(id uint16) raftlog.Log { return n.journal.Group(id) }, Listener: make(silentListener), Fatal: fatal,
		Dial: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed },
	})
	n.must(err)
	t.Cleanup(func() { n.must(n.host.Close()) })
	n.log, err = n.host.Start(1, logMachine{n}, func(raftlog.LeaderState) {})
	n.must(err)
	for !n.log.State().Leading {
		time.Sleep(time.Millisecond)
	}
	n.service = New(n, Options{
		Self: "n1", Groups: 1, RaftTimeout: time.Second, SegmentBytes: testSegmentBytes, Placer: n,
		FetchedBytes: new(atomic.Uint64), Log: logger, Repeated: throttle.New(logger, time.Second), Fatal: fatal,
	})
	n.service.Attach(n.journal, n.stores, LeastSegments*testSegmentBytes)
	n.group = n.openGroup()
	return n
}

// openFiles creates and opens the journal and the stores.
func (n *fakeNode) openFiles() {
	keyFile := filepath.Join(n.t.TempDir(), "root.key")
	n.must(atrest.NewKeyFile(keyFile))
	root, err := atrest.OpenRoot(keyFile)
	n.must(err)
	rings, err := atrest.NewRings(root)
	n.must(err)
	disk, fatal := crashfs.New(), func(err error) { n.t.Error(err) }
	n.disk = disk.Disk()
	log := journal.Options{
		Dir: "/data/journal", FS: disk, Ring: rings.Ring(atrest.RingJournal), Store: atrest.StoreID{1},
		SegmentBytes: testSegmentBytes, Fatal: fatal,
	}
	stores := storage.Options{Dir: "/data", FS: func(storage.Kind) vfs.FS { return disk.VFS() }, Fatal: fatal}
	n.must(errors.Join(journal.Create(log), storage.Create(stores)))
	n.journal, err = journal.Open(log)
	n.must(err)
	n.stores, err = storage.Open(stores)
	n.must(err)
	n.t.Cleanup(func() { n.must(errors.Join(n.stores.Close(), n.journal.Close())) })
}

// openGroup returns the group's bodies as a replica sees them that has just started.
func (n *fakeNode) openGroup() *Group {
	g, err := n.service.OpenGroup(1, n)
	n.must(err)
	g.SetLog(n.log)
	return g
}

// must ends the test if there is an error.
func (n *fakeNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// commit commits commands in one entry, of which the other nodes get a copy.
func (n *fakeNode) commit(commands ...interface{ Append([]byte) []byte }) {
	entry := machine.AppendEntryHeader(nil, time.Now().UnixMilli(), 0)
	for _, c := range commands {
		entry = c.Append(entry)
	}
	_, _, _, err := n.log.Propose(slices.Clone(entry)).Wait(n.t.Context())
	n.must(err)
	n.entries[n.AppliedIndex()] = entry
}

// send stores messages of 8 KiB, each in a new mailbox. Of each keepEvery mailboxes, it deletes all but the first.
func (n *fakeNode) send(messages, keepEvery int) {
	for i := range messages {
		n.boxes++
		box, body := [16]byte{n.boxes}, bytes.Repeat([]byte{n.boxes}, 8<<10)
		notAfter := uint32(time.Now().Add(time.Hour).Unix() / 60)
		n.commit(&machine.MailboxCreate{
			Principal: "ada", Items: []machine.MailboxCreateItem{{Name: fmt.Sprintf("%x", box), ID: box}},
		}, &machine.Send{
			Principal: "ada", Mailbox: box, Sessions: [][16]byte{box},
			NewSessions: []machine.SessionItem{{ID: box, NotAfterMinutes: notAfter, Header: []byte("header")}},
			Items: []machine.SendItem{
				{Epoch: 1, NotAfterMinutes: notAfter, Sealed: body, Digest: machine.RecordDigest(nil, body)},
			},
		})
		if i%keepEvery != 0 {
			n.commit(&machine.MailboxDelete{Principal: "ada", Mailbox: box})
		}
	}
}

// live returns the live messages in the order in which they were sent.
func (n *fakeNode) live() []storage.Placed {
	live, _, err := n.group.listLive(0, math.MaxUint64)
	n.must(err)
	return live
}

// checkDisk returns the result of a check of the bodies.
func (n *fakeNode) checkDisk() *Check {
	found, err := n.service.CheckDisk(n.t.Context())
	n.must(err)
	return found
}

// loseSegments drops the closed segments without relocating anything, so that their bodies are missing.
func (n *fakeNode) loseSegments() {
	r := &n.service.relocator
	n.must(r.compactLogs(n.t.Context(), n.journal.Closed()))
	for _, segment := range r.unreferencedSegments(n.journal.Closed()) {
		n.must(n.journal.Drop(segment.Number))
	}
	synctest.Wait()
	n.host.ForgetEntries()
}

func (n *fakeNode) Groups() iter.Seq[*Group]                     { return slices.Values([]*Group{n.group}) }
func (n *fakeNode) Logs() iter.Seq[Log]                          { return slices.Values([]Log{n}) }
func (n *fakeNode) PinGroup(uint16) (*Group, func())             { return n.group, func() {} }
func (n *fakeNode) LastHealthyAt(string) time.Time               { return time.Now() }
func (n *fakeNode) ClusterClosed() bool                          { return false }
func (n *fakeNode) DiskFull() bool                               { return n.MissingBytes() > 0 }
func (n *fakeNode) MissingBytes() int64                          { return max(n.enoughBytes-n.FreeBytes(), 0) }
func (n *fakeNode) MinFreeBytes() int64                          { return n.minFreeBytes }
func (n *fakeNode) ReleaseReserveFor(int64)                      {}
func (n *fakeNode) Idle() bool                                   { return false }
func (n *fakeNode) Stopping() bool                               { return false }
func (n *fakeNode) OutdatedSegment() uint64                      { return n.outdated }
func (n *fakeNode) LockReplicas(context.Context) (func(), error) { return func() {}, nil }
func (n *fakeNode) Changes() uint64                              { return 0 }
func (n *fakeNode) ID() uint16                                   { return 1 }
func (n *fakeNode) AppliedIndex() uint64                         { return n.Applied().Index }
func (n *fakeNode) Compact(first uint64) error                   { return n.log.Cut(first) }
func (n *fakeNode) HeldPoint() *storage.Hold                     { return nil }
func (n *fakeNode) Leader() string                               { return "n1" }
func (n *fakeNode) Voters() []string                             { return []string{"n1"} }
func (n *fakeNode) IsMovingHere() bool                           { return false }
func (n *fakeNode) IsStopping() bool                             { return false }

func (n *fakeNode) WithLifetime(ctx context.Context) (context.Context, func()) { return ctx, func() {} }

func (n *fakeNode) FreeBytes() int64 {
	_, free := n.disk.Space()
	return free
}

func (n *fakeNode) FlushStores(ctx context.Context) error {
	return errors.Join(n.WriteOut(), n.stores.Flush(ctx))
}

func (n *fakeNode) Needed(ctx context.Context, waitFor func(string) bool) (uint64, string) {
	return n.log.Needed(ctx, waitFor)
}

func (n *fakeNode) Messages() (storage.Reader, io.Closer, error) {
	err := n.WriteOut()
	rows, closer := n.stores.Snapshot(1)
	return rows, closer, err
}

func (n *fakeNode) Fetch(_ context.Context, index, _ uint64, off, size int, good func([]byte) bool) ([]byte, error) {
	if n.fetchErr != nil {
		return nil, n.fetchErr
	}
	if part := n.entries[index][off:][:size]; good(part) {
		return part, nil
	}
	return nil, raftlog.ErrDenied
}

// logMachine implements [raftlog.Machine].
type logMachine struct{ node *fakeNode }

func (m logMachine) Applied() raftlog.Applied { return raftlog.Applied(m.node.Applied()) }

func (m logMachine) Apply(entries []raftlog.Entry, config *raftlog.Applied) []any {
	var converted []machine.Entry
	for _, e := range entries {
		converted = append(converted, machine.Entry(e))
	}
	outcomes, err := m.node.Apply(converted, (*machine.Applied)(config), true)
	if err != nil {
		m.node.t.Error(err)
	}
	for _, o := range slices.Concat(outcomes...) {
		if o.Code != machine.CodeOK {
			m.node.t.Errorf("a command is refused: %v", o.Code)
		}
	}
	return nil
}

func (m logMachine) DurableApplied() raftlog.Applied {
	at, err := m.node.stores.DurableApplied(1)
	if err != nil {
		m.node.t.Error(err)
	}
	return raftlog.Applied(at)
}

// silentListener accepts no connection.
type silentListener chan struct{}

func (l silentListener) Addr() net.Addr { return new(net.TCPAddr) }

func (l silentListener) Accept() (net.Conn, error) {
	<-l
	return nil, net.ErrClosed
}

func (l silentListener) Close() error {
	close(l)
	return nil
}
