package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit"
)

// Idle nodes give up a journal that is far below its size, keep the few messages that live, and let go of those later.
func TestIdleNodesShrink(t *testing.T) { Simulate(t, testIdleNodesShrink) }

func testIdleNodesShrink(t *testing.T) {
	testkit.NotUnderRace(t)
	c := StartCluster(t, 3, 1, func(o *broker.Options) {
		o.JournalSegmentBytes, o.JournalBytes = SmallSegment, 1<<30
		o.JournalGrace = time.Second
		o.Testing.IdleAfter = time.Second
	})
	b := NewBoxes(t, c)
	away := c.Others(t)[0]
	c.Kill(away)
	b.Fill(t, 300, 10)
	time.Sleep(6 * time.Second) // idle, and beyond the grace
	Check(t, c.Start(away))     // it needs no seed
	for node := range c.Nodes {
		Eventually(t, "a short journal on "+node, func() bool { return c.Keeps(t, node, 0) })
	}
	c.Kill(c.Names...)
	Check(t, c.Start(c.Names...))
	b.Take(t, len(b.Left))
	for node := range c.Nodes {
		Eventually(t, "no bodies on "+node, func() bool { return c.BodiesBytes(t, node) < 200_000 })
	}
	c.Logs.Errors(t)
}

func TestIdleNodeKeepsOneSpare(t *testing.T) { Simulate(t, testIdleNodeKeepsOneSpare) }

func testIdleNodeKeepsOneSpare(t *testing.T) {
	c := StartCluster(t, 1, 1, func(o *broker.Options) {
		o.JournalSegmentBytes = 0
		o.Testing.IdleAfter = time.Second
	})
	NewBoxes(t, c)
	Eventually(t, "one spare segment", func() bool {
		spares, _ := files.Glob(c.Nodes["n1"].DataDir, "journal/*.spare")
		return len(spares) == 1
	})
}

// The records of a backup grow with its keys and with the groups, and are no reason to keep a long journal.
func TestNodeIsIdleBesideBackups(t *testing.T) { Simulate(t, testNodeIsIdleBesideBackups) }

func testNodeIsIdleBesideBackups(t *testing.T) {
	testkit.NotUnderRace(t)
	s := NewSite(t, 1, 12, func(o *broker.Options) { o.JournalSegmentBytes, o.JournalBytes = SmallSegment, 1<<30 })
	var recipients []string
	for range 8 {
		_, recipient, err := backup.NewKey()
		Check(t, err)
		recipients = append(recipients, recipient)
	}
	operator := admin.New(s.Admin)
	Try(operator.InitBackups(t.Context(), s.Offsite, recipients)).In(t)
	s.Create("box")
	s.Send("box", 0, 400, 10_000)
	s.Consume("box", 400)
	Try(operator.ScheduleBackups(t.Context(), admin.BackupSchedule{Every: time.Second})).In(t)
	time.Sleep(25 * time.Second)
	Eventually(t, "a short journal", func() bool { return s.Keeps(t, "n1", 0) })
}
