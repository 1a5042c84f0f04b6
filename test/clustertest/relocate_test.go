package clustertest

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

const (
	smallSegment = 256 << 10
	smallJournal = 4 * smallSegment
)

func withSmallJournal(o *broker.Options) {
	o.JournalSegmentBytes, o.JournalBytes = smallSegment, smallJournal
}

// segmentBytes returns how much disk space the journal segments of a node take, without spare ones.
func (c *cluster) segmentBytes(t *testing.T, node string) (sum int64) {
	t.Helper()
	dir := filepath.Join(c.nodes[node].DataDir, "journal")
	err := files.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".seg") {
			return nil // the file may be gone by now
		}
		if info, err := e.Info(); err == nil {
			sum += info.Size()
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

// segments returns the files of a node's journal, the oldest first.
func (c *cluster) segments(t *testing.T, node string) []string {
	t.Helper()
	paths, err := files.Glob(filepath.Join(c.nodes[node].DataDir, "journal", "*.seg"))
	if err != nil || len(paths) == 0 {
		t.Fatal(paths, err)
	}
	return paths
}

// keeps reports whether a node's journal has its size, apart from some live bytes. Two more segments may exist than it
// keeps: the open one, and one that has been closed since the relocator last looked.
func (c *cluster) keeps(t *testing.T, node string, liveBytes int) bool {
	return c.segmentBytes(t, node) <= smallJournal+2*(smallSegment+512<<10)+2*int64(liveBytes)
}

// boxes are two mailboxes of one group. Messages in busy are acknowledged at once, and those in idle stay.
type boxes struct {
	cluster    *cluster
	conn       *testConn // to the node that is thought to lead
	busy, idle wire.MailboxRef
	left       map[uint64][]byte // bodies of messages in idle
}

func newBoxes(t *testing.T, c *cluster) *boxes {
	t.Helper()
	c.grant(t, "keeper", wire.ActionManage, "keeper.>")
	return &boxes{
		cluster: c, busy: c.mailbox(t, "keeper", "keeper.busy"), idle: c.mailbox(t, "keeper", "keeper.idle"),
		left: map[uint64][]byte{},
	}
}

// call sends a request to the node that leads the group, whichever that is.
func (b *boxes) call(t *testing.T, m wire.Message) wire.Message {
	t.Helper()
	for until := time.Now().Add(patience); time.Now().Before(until); time.Sleep(20 * time.Millisecond) {
		if b.conn == nil {
			b.conn = b.cluster.leading(t, "keeper", "keeper.idle")
		}
		reply, err := b.conn.tryCall(m)
		if f, failed := reply.(*wire.Failure); err == nil && !(failed && f.Code.Retryable()) {
			return reply
		}
		b.conn.close()
		b.conn = nil
	}
	t.Fatalf("no answer to %T", m)
	return nil
}

// fill sends messages of 40 KB. One in each stays, and the others are acknowledged.
func (b *boxes) fill(t *testing.T, messages, each int) {
	t.Helper()
	busy, idle := newSender(b.busy), newSender(b.idle)
	for range messages / each {
		m := idle.batch(sealed(40_000))
		b.left[results(t, b.call(t, m), wire.CodeOK)[0].Seq] = m.Items[0].Sealed
		if each == 1 {
			continue
		}
		for range each - 1 {
			results(t, b.call(t, busy.batch(sealed(40_000))), wire.CodeOK)
		}
		d := expect[*wire.Deliver](t, b.call(t, pull(b.busy)))
		if len(d.Items) < each-1 { // more come if the leader changed before it knew of the last ack
			t.Fatalf("%d messages, want %d", len(d.Items), each-1)
		}
		b.call(t, ack(d, seqs(d)...))
	}
}

// take receives and acknowledges that many of the messages that stayed, and compares them with what was sent.
func (b *boxes) take(t *testing.T, messages int) {
	t.Helper()
	for messages > 0 {
		some := pull(b.idle)
		some.MaxMessages = uint32(messages)
		d := expect[*wire.Deliver](t, b.call(t, some))
		if len(d.Items) == 0 {
			t.Fatalf("%d messages are missing", len(b.left))
		}
		for i := range d.Items {
			if body, ok := b.left[d.Items[i].Seq]; !ok || !bytes.Equal(d.Items[i].Sealed, body) {
				t.Fatalf("message %d is another one", d.Items[i].Seq)
			}
			delete(b.left, d.Items[i].Seq)
		}
		b.call(t, ack(d, seqs(d)...))
		messages -= len(d.Items)
	}
}

// bodiesBytes returns how much disk space the relocated bodies of a node take.
func (c *cluster) bodiesBytes(t *testing.T, node string) (sum int64) {
	t.Helper()
	tables, err := files.Glob(filepath.Join(c.nodes[node].DataDir, "bodies", "*.sst"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range tables {
		if info, err := files.Stat(path); err == nil {
			sum += info.Size()
		}
	}
	return sum
}

// However much is sent, the journal of every node keeps its size. Messages outlive the segments that they came in: on
// the leader, on the next leader and after a restart.
func TestJournalKeepsItsSize(t *testing.T) { simulate(t, testJournalKeepsItsSize) }

func testJournalKeepsItsSize(t *testing.T) {
	testkit.NotUnderRace(t)
	c := startCluster(t, 3, 1, withSmallJournal)
	b := newBoxes(t, c)
	b.fill(t, 800, 8)
	for _, node := range c.names {
		eventually(t, "a small journal on "+node, func() bool { return c.keeps(t, node, 0) })
		if c.bodiesBytes(t, node) == 0 {
			t.Errorf("%s has relocated nothing", node)
		}
	}
	b.take(t, 30)
	if err := c.stop(c.leaderOf(t, 1)); err != nil {
		t.Fatal(err)
	}
	b.take(t, 30)
	c.kill()
	if err := c.start(c.names...); err != nil {
		t.Fatal(err)
	}
	for _, node := range c.names {
		// Relocated bodies were durable before their segments were dropped, so no other node has to help.
		if n := c.absent(t, node); n > 0 {
			t.Errorf("%d bodies are missing on %s", n, node)
		}
	}
	b.take(t, len(b.left))
	c.logs.errors(t)
}

// Segments that are full of messages that nobody has received yet stay as they are. They are dropped when the messages
// are consumed.
func TestBacklogIsNotWrittenAgain(t *testing.T) { simulate(t, testBacklogIsNotWrittenAgain) }

func testBacklogIsNotWrittenAgain(t *testing.T) {
	testkit.NotUnderRace(t)
	c := startCluster(t, 3, 1, withSmallJournal)
	b := newBoxes(t, c)
	b.fill(t, 300, 1)
	time.Sleep(2 * time.Second) // the relocator looks every second
	b.take(t, len(b.left))
	b.fill(t, 100, 10)
	for _, node := range c.names {
		eventually(t, "a small journal on "+node, func() bool { return c.keeps(t, node, 0) })
		if n := c.bodiesBytes(t, node); n > 1_000_000 { // what was relocated when the backlog was nearly consumed
			t.Errorf("%s has relocated %d bytes", node, n)
		}
	}
	c.logs.errors(t)
}

// However many live messages a segment has, it is dropped when it is too old, because its data key must not be kept for
// ever.
func TestOldSegmentsGo(t *testing.T) { simulate(t, testOldSegmentsGo) }

func testOldSegmentsGo(t *testing.T) {
	c := startCluster(t, 1, 1, func(o *broker.Options) {
		o.JournalSegmentBytes, o.JournalBytes = smallSegment, 64*smallSegment
		o.Testing.SegmentAge = 3 * time.Second
	})
	b := newBoxes(t, c)
	for _, messages := range []int64{10, 40} { // the second batch follows soon after the first
		b.fill(t, 30, 1)
		eventually(t, "relocated bodies", func() bool { return c.bodiesBytes(t, "n1") > messages*40_000 })
	}
	b.take(t, len(b.left))
	c.logs.errors(t)
}

// The others keep entries for a node that is away, up to the journal's size on top of it, and drop them when it has
// come back.
func TestJournalWaitsForANode(t *testing.T) { simulate(t, testJournalWaitsForANode) }

func testJournalWaitsForANode(t *testing.T) {
	testkit.NotUnderRace(t)
	const sizeBytes, messages = 64 * smallSegment, 720
	const largeSegment = 10 << 20 // a segment whose entries came together may be this large
	c := startCluster(t, 3, 1, func(o *broker.Options) {
		o.JournalSegmentBytes, o.JournalBytes = smallSegment,
			sizeBytes
	})
	b := newBoxes(t, c)
	away := c.names[2]
	if c.leaderOf(t, 1) == away {
		away = c.names[1]
	}
	c.kill(away)
	b.fill(t, messages, 8)
	time.Sleep(3 * time.Second) // the relocator looks every second
	for _, node := range c.up() {
		if c.segmentBytes(t, node) < messages*40_000 {
			t.Errorf("%s has cut what %s lacks", node, away)
		}
	}
	if err := c.start(away); err != nil {
		t.Fatal(err)
	}
	for _, node := range c.names {
		eventually(t, "a smaller journal on "+node,
			func() bool { return c.segmentBytes(t, node) < sizeBytes+largeSegment })
	}
	b.take(t, len(b.left))
	c.logs.errors(t)
}

// Segments of the leader's journal rot. Receivers still get the bodies, from other nodes, and when the segments are
// old, their live bodies are relocated from there.
func TestDamagedBodiesComeFromOtherNodes(t *testing.T) {
	simulate(t, testDamagedBodiesComeFromOtherNodes)
}

func testDamagedBodiesComeFromOtherNodes(t *testing.T) {
	c := startCluster(t, 3, 1, func(o *broker.Options) {
		o.JournalSegmentBytes, o.JournalBytes = smallSegment, 64*smallSegment
		o.MemoryBytes = 32 << 20 // the entry cache gets 8 MiB of it
	})
	b := newBoxes(t, c)
	b.fill(t, 600, 1)
	leader := c.leaderOf(t, 1)
	c.rot(t, c.segments(t, leader)[5:10])
	b.take(t, len(b.left))
	if !strings.Contains(c.logs.String(), "fetched from another node") {
		t.Error("nothing was damaged: this proves nothing")
	}
	c.logs.errors(t)
}

// rot overwrites a part in the middle of each file.
func (c *cluster) rot(t *testing.T, paths []string) {
	t.Helper()
	for _, path := range paths {
		f, err := files.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt(make([]byte, 100_000), 50_000); err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
}
