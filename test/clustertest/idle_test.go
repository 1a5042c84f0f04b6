package clustertest

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/testkit"
)

// Idle nodes give up a journal that is far below its size, keep the few messages that live, and let go of those later.
func TestIdleNodesShrink(t *testing.T) { simulate(t, testIdleNodesShrink) }

func testIdleNodesShrink(t *testing.T) {
	testkit.NotWhenShort(t)
	testkit.NotUnderRace(t)
	c := startCluster(t, 3, 1, func(o *broker.Options) {
		o.JournalSegmentBytes, o.JournalBytes = smallSegment, 1<<30
		o.JournalGrace = time.Second
		o.Testing.IdleAfter = time.Second
	})
	b := newBoxes(t, c)
	away := c.others(t)[0]
	c.kill(away)
	b.fill(t, 300, 10)
	time.Sleep(6 * time.Second) // idle, and beyond the grace
	check(t, c.start(away))     // it needs no seed
	for node := range c.nodes {
		eventually(t, "a short journal on "+node, func() bool { return c.keeps(t, node, 0) })
	}
	c.kill(c.names...)
	check(t, c.start(c.names...))
	b.take(t, len(b.left))
	for node := range c.nodes {
		eventually(t, "no bodies on "+node, func() bool { return c.bodiesBytes(t, node) < 200_000 })
	}
	c.logs.errors(t)
}

func TestIdleNodeKeepsOneSpare(t *testing.T) { simulate(t, testIdleNodeKeepsOneSpare) }

func testIdleNodeKeepsOneSpare(t *testing.T) {
	testkit.NotUnderRace(t)
	c := startCluster(t, 1, 1, func(o *broker.Options) {
		o.JournalSegmentBytes = 0
		o.Testing.IdleAfter = time.Second
	})
	newBoxes(t, c)
	eventually(t, "one spare segment", func() bool {
		spares, _ := files.Glob(filepath.Join(c.nodes["n1"].DataDir, "journal", "*.spare"))
		return len(spares) == 1
	})
}
