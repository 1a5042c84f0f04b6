package history

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// memoryFiles implements [Files].
type memoryFiles struct {
	mu     sync.Mutex
	byName map[string][]byte
	full   bool
	closed bool
}

func (f *memoryFiles) List() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.byName))
}

func (f *memoryFiles) Read(name string) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byName[name], nil
}

func (f *memoryFiles) Write(name string, file []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return fs.ErrClosed
	}
	if f.full {
		return errors.New("full")
	}
	f.byName[name] = file
	return nil
}

func (f *memoryFiles) Remove(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.byName, name)
	return nil
}

// testNode is a healthy node that leads all its groups.
type testNode struct {
	*Service
	files       memoryFiles
	stores      *storage.Stores
	groups      []*testGroup
	ahead, held atomic.Int64 // in milliseconds
}

func (n *testNode) NowMillis() int64       { return time.Now().UnixMilli() + n.ahead.Load() }
func (n *testNode) ConfirmedMillis() int64 { return n.NowMillis() - n.held.Load() }
func (n *testNode) Deliveries() uint64     { return 0 }
func (n *testNode) DiskPercent() uint8     { return 1 }

func (n *testNode) Status() (*wire.ClusterStatusReply, string) {
	return new(wire.ClusterStatusReply), "ok"
}

type testGroup struct {
	*testNode
	id     uint16
	report func(*storage.Mailbox, machine.Traffic)
}

func (g *testGroup) ID() uint16      { return g.id }
func (g *testGroup) MustLead() error { return nil }
func (g *testGroup) WriteOut() error { return nil }

func (g *testGroup) OnTraffic(report func(*storage.Mailbox, machine.Traffic)) { g.report = report }

func (g *testGroup) Messages() (storage.Reader, io.Closer, error) {
	rows, closer := g.stores.Snapshot(g.id)
	return rows, closer, nil
}

func mailboxOf(number uint64) *storage.Mailbox {
	mb := &storage.Mailbox{Number: number, Name: fmt.Sprintf("tenant-%06d.orders", number), Owner: "shop"}
	copy(mb.ID[:], binary.BigEndian.AppendUint64([]byte("mailbox-"), number))
	return mb
}

// newTestNode returns a node whose groups have mailboxes with the numbers from 1 on, and with as many messages.
func newTestNode(t testing.TB, groups uint16, mailboxes uint64) *testNode {
	disk, log := vfs.NewMem(), slog.New(slog.DiscardHandler)
	where := storage.Options{Dir: "data", FS: func(storage.Kind) vfs.FS { return disk }, Logger: log}
	must(t, storage.Create(where))
	stores, err := storage.Open(where)
	must(t, err)
	t.Cleanup(func() { must(t, stores.Close()) })
	n := &testNode{stores: stores, files: memoryFiles{byName: map[string][]byte{}}}
	o := Options{Name: "n1", Node: n, Files: &n.files, Logger: log}
	for i := range groups {
		n.groups = append(n.groups, &testGroup{testNode: n, id: i + 1})
		o.Groups = append(o.Groups, n.groups[i])
		b := stores.NewBatch(i + 1)
		for number := uint64(1); number <= mailboxes; number++ {
			state := storage.NewMailboxState()
			state.Delayed, state.Parked.Delayed = number, number
			b.PutMailbox(mailboxOf(number))
			b.PutState(number, &state)
		}
		must(t, b.Commit(&storage.Marks{}, nil))
	}
	n.Service = Open(o)
	return n
}

func (n *testNode) start() (stop func()) {
	tasks := background.NewGroup(context.Background())
	tasks.Go(n.Run)
	return tasks.Stop
}
