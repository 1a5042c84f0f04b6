package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
)

// However many live messages a segment has, it is dropped when it is too old, because its data key must not be kept for
// ever.
func TestOldSegmentsGo(t *testing.T) { Simulate(t, testOldSegmentsGo) }

func testOldSegmentsGo(t *testing.T) {
	c := StartCluster(t, 1, 1, func(o *broker.Options) {
		o.JournalSegmentBytes, o.JournalBytes = SmallSegment, 64*SmallSegment
		o.Testing.SegmentAge = 3 * time.Second
	})
	b := NewBoxes(t, c)
	for _, messages := range []int64{10, 40} { // the second batch follows soon after the first
		b.Fill(t, 30, 1)
		Eventually(t, "relocated bodies", func() bool { return c.BodiesBytes(t, "n1") > messages*40_000 })
	}
	b.Take(t, len(b.Left))
	c.Logs.Errors(t)
}

// Segments of the leader's journal rot. Receivers still get the bodies, from other nodes, and when the segments are
// old, their live bodies are relocated from there.
func TestDamagedBodiesComeFromOtherNodes(t *testing.T) {
	Simulate(t, testDamagedBodiesComeFromOtherNodes)
}

func testDamagedBodiesComeFromOtherNodes(t *testing.T) {
	c := StartCluster(t, 3, 1, func(o *broker.Options) {
		o.JournalSegmentBytes, o.JournalBytes = SmallSegment, 64*SmallSegment
		o.MemoryBytes = 32 << 20 // the entry cache gets 8 MiB of it
	})
	b := NewBoxes(t, c)
	b.Fill(t, 600, 1)
	leader := c.LeaderOf(t, 1)
	c.Rot(t, c.Segments(t, leader)[5:10])
	b.Take(t, len(b.Left))
	if !strings.Contains(c.Logs.String(), "fetched from another node") {
		t.Error("nothing was damaged: this proves nothing")
	}
	c.Logs.Errors(t)
}
