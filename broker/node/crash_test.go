package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/internal/bodies"
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/storage/sealedfs"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// loneOptions creates a data directory, and returns the options of its node, which is the
// only one in its cluster.
func loneOptions(t *testing.T) Options {
	t.Helper()
	dir := t.TempDir()
	o := Options{
		Config: datadir.Config{
			Cluster: [16]byte{1}, Node: "n1", Groups: 1,
			Members: []Member{{Node: "n1", Peer: "127.0.0.1:1", Client: "127.0.0.1:2"}},
			DataDir: filepath.Join(dir, "data"), RootKey: filepath.Join(dir, "root.key"),
			JournalSegmentBytes: 64 << 10, RowCacheBytes: 4 << 20, Logger: slog.New(slog.DiscardHandler),
		},
		RaftTimeout: time.Second, Memory: Memory{Entries: 8 << 20},
		Dial:    func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("there is nobody") },
		Metrics: prometheus.NewRegistry(),
		Fatal:   func(err error) { t.Error(err) },
	}
	o.JournalBytes = bodies.LeastSegments * o.JournalSegmentBytes
	var err error
	if o.Listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	if err := atrest.NewKeyFile(o.RootKey); err != nil {
		t.Fatal(err)
	}
	if err := datadir.Format(&o.Config, o.Node); err != nil {
		t.Fatal(err)
	}
	return o
}

// newLoneNode returns a node with [loneOptions] that has not started.
func newLoneNode(t *testing.T) *Node {
	t.Helper()
	o := loneOptions(t)
	o.Testing.DiskBytes = func(string) (total, free int64, err error) { return 1 << 40, 1 << 40, nil }
	n, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	n.journalLimit = o.JournalBytes
	t.Cleanup(func() {
		if err := n.Close(context.Background(), false); err != nil {
			t.Error(err)
		}
	})
	return n
}

// loneNode is a lone node whose journal and stores are on a disk in memory. It serves nobody, and only its log works in
// the background.
type loneNode struct {
	*Node

	mu    sync.Mutex
	boxes [][16]byte // mailboxes that were filled and not deleted yet
}

// How many mailboxes a loneNode has, and how many messages are in each.
const loneBoxes, messagesInBox = 5, 8

func startLoneNode(t *testing.T, files *crashfs.FS) *loneNode {
	t.Helper()
	return startOn(t, newLoneNode(t), files)
}

func startOn(t *testing.T, n *Node, files *crashfs.FS) *loneNode {
	t.Helper()
	log, stores := n.onDisk(files)
	err := errors.Join(journal.Create(log), storage.Create(stores))
	if err == nil {
		n.journal, err = journal.Open(log)
	}
	if err == nil {
		n.stores, err = storage.Open(stores)
	}
	if err == nil {
		err = n.joinGroups()
	}
	if err != nil {
		t.Fatal(err)
	}
	n.clock.compared.Store(true)
	for n.raiseGroups(nil, 0) {
		time.Sleep(time.Millisecond)
	}
	return &loneNode{Node: n}
}

// onDisk returns the options of the node's journal and stores on another disk.
func (n *Node) onDisk(files *crashfs.FS) (journal.Options, storage.Options) {
	log, stores := n.dir.JournalOptions(n.fatal), n.dir.StoreOptions(n.fatal)
	fs := sealedfs.New(files.VFS(), n.dir.Rings.Ring(atrest.RingMessages), atrest.StoreID{2}, sealedfs.Options{})
	log.Dir, log.FS = "/data/journal", files
	stores.Dir, stores.FS = "/data", func(storage.Kind) vfs.FS { return fs }
	return log, stores
}

// propose proposes commands in one entry, and waits until it is applied.
func (n *loneNode) propose(ctx context.Context, commands ...interface{ Append([]byte) []byte }) error {
	entry := machine.AppendEntryHeader(nil, time.Now().UnixMilli(), 0)
	for _, c := range commands {
		entry = c.Append(entry)
	}
	_, _, _, err := n.Mail()[0].log.Propose(entry).Wait(ctx)
	return err
}

// fill creates a mailbox with messages, and deletes one if there are more than loneBoxes.
func (n *loneNode) fill(ctx context.Context, rng *rand.Rand) error {
	var box [16]byte
	binary.BigEndian.PutUint64(box[:], rng.Uint64())
	notAfter := uint32(time.Now().Add(time.Hour).Unix() / 60)
	create := machine.MailboxCreate{
		Principal: "ada", Items: []machine.MailboxCreateItem{{Name: fmt.Sprintf("%x", box), ID: box}},
	}
	send := machine.Send{
		Principal: "ada", Mailbox: box, Sessions: [][16]byte{box},
		NewSessions: []machine.SessionItem{{ID: box, NotAfterMinutes: notAfter, Header: []byte("header")}},
	}
	for i := range uint64(messagesInBox) {
		body := bytes.Repeat(binary.BigEndian.AppendUint64(nil, rng.Uint64()), 100+rng.IntN(1000))
		send.Items = append(send.Items, machine.SendItem{
			Counter: i, Epoch: 1, NotAfterMinutes: notAfter, Sealed: body, Digest: machine.RecordDigest(nil, body),
		})
	}
	if err := n.propose(ctx, &create, &send); err != nil {
		return err
	}
	boxes := append(slices.Clone(n.boxes), box)
	if len(boxes) > loneBoxes {
		i := rng.IntN(len(boxes))
		if err := n.propose(ctx, &machine.MailboxDelete{Principal: "ada", Mailbox: boxes[i]}); err != nil {
			return err
		}
		boxes = slices.Delete(boxes, i, i+1)
	}
	n.mu.Lock()
	n.boxes = boxes
	n.mu.Unlock()
	return nil
}

// check opens the journal and the stores on a copy of the disk, and applies what the stores lack. All messages in boxes
// must be there. It returns how many bodies it has read from the journal, and how many from bodies/.
func (n *loneNode) check(files *crashfs.FS, boxes [][16]byte) (inLog, relocated int, err error) {
	logOptions, storeOptions := n.onDisk(files)
	applied, err := storage.Inspect(storeOptions, 2)
	if err != nil {
		return 0, 0, err
	}
	logOptions.Applied = map[uint16]uint64{0: applied[0].Index, 1: applied[1].Index}
	j, err := journal.Open(logOptions)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, j.Close()) }()
	s, err := storage.Open(storeOptions)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	log := j.Group(1)
	mail, err := machine.OpenMail(s, 1, 0)
	if err != nil {
		return 0, 0, err
	}
	var entries []machine.Entry
	for index := applied[1].Index + 1; index <= log.LastIndex(); index++ {
		e, err := log.Entry(index)
		if err != nil {
			return 0, 0, err
		}
		if e.Kind == 0 { // only entries with commands, none of Raft's own
			entries = append(entries, machine.Entry{Index: e.Index, Term: e.Term, Data: e.Data})
		}
	}
	if _, err := mail.Apply(entries, nil, false); err != nil {
		return 0, 0, err
	}
	if err := mail.WriteOut(); err != nil {
		return 0, 0, err
	}
	live, _, err := s.Reader(1).Live(0, log.LastIndex()+1, 64<<10)
	if err != nil {
		return 0, 0, err
	}
	left := map[uint64]int{}
	for i := range live {
		a := &live[i].Address
		record, err := log.ReadAt(a.Index, a.Term, int(a.Offset), int(a.Length))
		if err == nil && bodies.Verify(record, a) == nil {
			inLog++
		} else if record, missing := s.Body(1, a); missing == nil && bodies.Verify(record, a) == nil {
			relocated++
		} else {
			return 0, 0, fmt.Errorf("the body of entry %d at %d is nowhere: %v, %v", a.Index, a.Offset, err, missing)
		}
		left[live[i].Mailbox]++
	}
	for _, id := range boxes {
		if box, err := s.Reader(1).MailboxByID(id); err != nil || left[box.Number] != messagesInBox {
			return 0, 0, fmt.Errorf("mailbox %x has %d messages: %v", id, left[box.Number], err)
		}
	}
	return inLog, relocated, nil
}

// The power is cut at random calls while messages are sent and deleted, and old segments of the journal are dropped.
// Every live message must have its body, in the journal or in bodies/.
func TestCrashesWhileRelocating(t *testing.T) {
	cuts := testkit.Size(t, 100, 450, 20_000)
	if testkit.Race {
		cuts = 40
	}
	rng, files := rand.New(rand.NewPCG(1, 1)), crashfs.New()
	n := startLoneNode(t, files)
	inLog, relocated := 0, 0
	for cut := range cuts {
		var boxes [][16]byte
		left := files.PowerCutDuring(func() {
			err := errors.Join(n.fill(t.Context(), rng), n.fill(t.Context(), rng),
				n.bodies.ReclaimSpace(t.Context()))
			if err == nil && rng.IntN(5) == 0 {
				err = n.flushStores(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
		}, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			boxes = slices.Clone(n.boxes)
		}, rng, 60)
		// A mailbox that was being deleted may be there or not.
		boxes = slices.DeleteFunc(boxes, func(box [16]byte) bool { return !slices.Contains(n.boxes, box) })
		there, copied, err := n.check(left, boxes)
		if err != nil {
			t.Fatalf("power cut %d: %v", cut, err)
		}
		inLog, relocated = inLog+there, relocated+copied
	}
	t.Logf("%d power cuts; %d bodies were read from the journal and %d that had been relocated", cuts, inLog, relocated)
	if inLog == 0 || relocated == 0 {
		t.Error("nothing was relocated, or all")
	}
}

// A node does not take a snapshot for whole if it was interrupted while taking it.
func TestSeedIsWholeOnlyInTheEnd(t *testing.T) {
	n := newLoneNode(t)
	if err := n.dir.Staging().Request(false); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.installSnapshot(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("without another node: %v", err)
	}
	if !n.dir.Staging().Pending() || n.dir.Staging().Complete() {
		t.Error("the next start would not ask for one")
	}
}
