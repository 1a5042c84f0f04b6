package clustertest

import (
	"errors"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
)

// A relocated body that has rotted is noticed, and its receiver gets the copy of another node. The node does not end
// because of it, unless it has to write the damaged file again.
func TestRelocatedBodiesThatRot(t *testing.T) { Simulate(t, testRelocatedBodiesThatRot) }

func testRelocatedBodiesThatRot(t *testing.T) {
	c := StartCluster(t, 3, 1, func(o *broker.Options) {
		WithSmallJournal(o)
		fail := o.Fatal
		o.Fatal = func(err error) {
			if !errors.As(err, new(*broker.DataError)) {
				fail(err)
			}
		}
	})
	b := NewBoxes(t, c)
	b.Fill(t, 400, 8)
	node := c.LeaderOf(t, 1)
	Eventually(t, "a small journal", func() bool { return c.Keeps(t, node, 0) })
	c.Rot(t, []string{c.Largest(t, node, "bodies/*.sst")}) // perhaps a compaction is still to put it in place
	Eventually(t, "bodies that are missing", func() bool { return c.Absent(t, node) > 0 })
	if err := c.Node(node).ReadBodies(); err != nil {
		t.Error(err)
	}
}

// A check finds bodies that have rotted on a node's disk even if the node has them in memory, and the node takes them
// from other nodes.
func TestCheckReadsTheDisk(t *testing.T) { Simulate(t, testCheckReadsTheDisk) }

func testCheckReadsTheDisk(t *testing.T) {
	c := StartCluster(t, 3, 1, func(o *broker.Options) {
		o.JournalSegmentBytes, o.JournalBytes = SmallSegment, 64*SmallSegment
	})
	b := NewBoxes(t, c)
	b.Fill(t, 100, 1)
	node := c.LeaderOf(t, 1)
	if n := c.Absent(t, node); n > 0 {
		t.Errorf("%d bodies are missing of a node that nothing has happened to", n)
	}
	c.Rot(t, c.Segments(t, node)[2:4])
	if err := c.Node(node).ReadBodies(); err != nil || strings.Contains(c.Logs.String(), "fetched from another node") {
		t.Errorf("it has not all in memory: this proves little (%v)", err)
	}
	if n := c.Absent(t, node); n == 0 {
		t.Error("it has found nothing")
	}
	Eventually(t, "all bodies", func() bool { return c.Absent(t, node) == 0 })
	c.Logs.Errors(t)
}
