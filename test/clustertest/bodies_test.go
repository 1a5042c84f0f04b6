package clustertest

import (
	"errors"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/test/testkit"
)

// A body counts only if it has the digest in the message's row: another body may be in its place.
func TestBodyIsTheOneOfItsRow(t *testing.T) {
	c := common.get(t)
	box := c.owned(t, "namer", "namer.box")
	newSender(box).put(c.leading(t, "namer", "namer.box"), 3)
	all, mistaken, err := c.node(c.leaderOf(t, c.groupOf("namer.box"))).Mistaken()
	if err != nil || all < 3 || mistaken > 0 {
		t.Errorf("%d bodies of %d are taken for others, %v", mistaken, all, err)
	}
}

// A relocated body that has rotted is noticed, and its receiver gets the copy of another node. The node does not end
// because of it, unless it has to write the damaged file again.
func TestRelocatedBodiesThatRot(t *testing.T) { simulate(t, testRelocatedBodiesThatRot) }

func testRelocatedBodiesThatRot(t *testing.T) {
	testkit.NotUnderRace(t)
	c := startCluster(t, 3, 1, func(o *broker.Options) {
		withSmallJournal(o)
		fail := o.Fatal
		o.Fatal = func(err error) {
			if !errors.As(err, new(*broker.DataError)) {
				fail(err)
			}
		}
	})
	b := newBoxes(t, c)
	b.fill(t, 400, 8)
	node := c.leaderOf(t, 1)
	eventually(t, "a small journal", func() bool { return c.keeps(t, node, 0) })
	c.rot(t, []string{c.largest(t, node, "bodies/*.sst")}) // perhaps a compaction is still to put it in place
	eventually(t, "bodies that are missing", func() bool { return c.absent(t, node) > 0 })
	if err := c.node(node).ReadBodies(); err != nil {
		t.Error(err)
	}
}

// A check finds bodies that have rotted on a node's disk even if the node has them in memory, and the node takes them
// from other nodes.
func TestCheckReadsTheDisk(t *testing.T) { simulate(t, testCheckReadsTheDisk) }

func testCheckReadsTheDisk(t *testing.T) {
	testkit.NotInShortRace(t)
	c := startCluster(t, 3, 1, func(o *broker.Options) {
		o.JournalSegmentBytes, o.JournalBytes = smallSegment, 64*smallSegment
	})
	b := newBoxes(t, c)
	b.fill(t, 100, 1)
	node := c.leaderOf(t, 1)
	if n := c.absent(t, node); n > 0 {
		t.Errorf("%d bodies are missing of a node that nothing has happened to", n)
	}
	c.rot(t, c.segments(t, node)[2:4])
	if err := c.node(node).ReadBodies(); err != nil || strings.Contains(c.logs.String(), "fetched from another node") {
		t.Errorf("it has not all in memory: this proves little (%v)", err)
	}
	if n := c.absent(t, node); n == 0 {
		t.Error("it has found nothing")
	}
	eventually(t, "all bodies", func() bool { return c.absent(t, node) == 0 })
	c.logs.errors(t)
}
