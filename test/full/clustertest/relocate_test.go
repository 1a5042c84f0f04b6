package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
)

// However much is sent, the journal of every node keeps its size. Messages outlive the segments that they came in: on
// the leader, on the next leader and after a restart.
func TestJournalKeepsItsSize(t *testing.T) { Simulate(t, testJournalKeepsItsSize) }

func testJournalKeepsItsSize(t *testing.T) {
	c := StartCluster(t, 3, 1, WithSmallJournal)
	b := NewBoxes(t, c)
	b.Fill(t, 800, 8)
	for _, node := range c.Names {
		Eventually(t, "a small journal on "+node, func() bool { return c.Keeps(t, node, 0) })
		if c.BodiesBytes(t, node) == 0 {
			t.Errorf("%s has relocated nothing", node)
		}
	}
	b.Take(t, 30)
	if err := c.Stop(c.LeaderOf(t, 1)); err != nil {
		t.Fatal(err)
	}
	b.Take(t, 30)
	c.Kill()
	if err := c.Start(c.Names...); err != nil {
		t.Fatal(err)
	}
	for _, node := range c.Names {
		// Relocated bodies were durable before their segments were dropped, so no other node has to help.
		if n := c.Absent(t, node); n > 0 {
			t.Errorf("%d bodies are missing on %s", n, node)
		}
	}
	b.Take(t, len(b.Left))
	c.Logs.Errors(t)
}

// Segments that are full of messages that nobody has received yet stay as they are. They are dropped when the messages
// are consumed.
func TestBacklogIsNotWrittenAgain(t *testing.T) { Simulate(t, testBacklogIsNotWrittenAgain) }

func testBacklogIsNotWrittenAgain(t *testing.T) {
	c := StartCluster(t, 3, 1, WithSmallJournal)
	b := NewBoxes(t, c)
	b.Fill(t, 300, 1)
	time.Sleep(2 * time.Second) // the relocator looks every second
	b.Take(t, len(b.Left))
	b.Fill(t, 100, 10)
	for _, node := range c.Names {
		Eventually(t, "a small journal on "+node, func() bool { return c.Keeps(t, node, 0) })
		if n := c.BodiesBytes(t, node); n > 1_000_000 { // what was relocated when the backlog was nearly consumed
			t.Errorf("%s has relocated %d bytes", node, n)
		}
	}
	c.Logs.Errors(t)
}

// The others keep entries for a node that is away, up to the journal's size on top of it, and drop them when it has
// come back.
func TestJournalWaitsForANode(t *testing.T) { Simulate(t, testJournalWaitsForANode) }

func testJournalWaitsForANode(t *testing.T) {
	const sizeBytes, messages = 64 * SmallSegment, 720
	const largeSegment = 10 << 20 // a segment whose entries came together may be this large
	c := StartCluster(t, 3, 1, func(o *broker.Options) {
		o.JournalSegmentBytes, o.JournalBytes = SmallSegment,
			sizeBytes
	})
	b := NewBoxes(t, c)
	away := c.Names[2]
	if c.LeaderOf(t, 1) == away {
		away = c.Names[1]
	}
	c.Kill(away)
	b.Fill(t, messages, 8)
	time.Sleep(3 * time.Second) // the relocator looks every second
	for _, node := range c.Up() {
		if SegmentBytes(c, t, node) < messages*40_000 {
			t.Errorf("%s has cut what %s lacks", node, away)
		}
	}
	if err := c.Start(away); err != nil {
		t.Fatal(err)
	}
	for _, node := range c.Names {
		Eventually(t, "a smaller journal on "+node,
			func() bool { return SegmentBytes(c, t, node) < sizeBytes+largeSegment })
	}
	b.Take(t, len(b.Left))
	c.Logs.Errors(t)
}
