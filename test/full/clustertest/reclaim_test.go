package clustertest

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ops"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// A crowded cluster has crowdedEach messages of crowdedBytes in each of three mailboxes.
const crowdedEach, crowdedBytes = 150, 50_000

// crowded is a cluster whose node n3 has a small disk. The three mailboxes are in different groups, and their messages
// alternate in the journal.
type crowded struct {
	*Site
	disk  *simdisk.Disk
	boxes []string
}

// newCrowded returns a crowded cluster. The messages of its first mailbox are sent with the given options.
func newCrowded(t *testing.T, first ...client.SendOption) *crowded {
	small, disk := simdisk.TempDir(t)
	disk.SetCapacity(200 << 20)
	c := &crowded{disk: disk, boxes: OneInEachGroup("box", 3)}
	c.Site = NewSite(t, 3, 3, func(o *broker.Options) {
		if o.Node == "n3" {
			o.DataDir = filepath.Join(small, "data")
		}
		o.JournalSegmentBytes, o.JournalBytes = 1<<20, 4<<20
	})
	c.Create(c.boxes...)
	for i := range crowdedEach {
		c.Send(c.boxes[0], i, i+1, crowdedBytes, first...)
		c.Send(c.boxes[1], i, i+1, crowdedBytes)
		c.Send(c.boxes[2], i, i+1, crowdedBytes)
	}
	return c
}

// fillDisk lets other programs take so much of the disk that sends are refused, and waits until the node has nothing
// left to free. It returns the size of the messages that the doctor advises to remove.
func (c *crowded) fillDisk() (consumeBytes int64) {
	time.Sleep(30 * time.Second) // The idle node gives up its spare segments.
	c.disk.SetFree(15 << 20)     // With the reserve, that is 19 of the 22.5 MiB with which sends resume.
	time.Sleep(10 * time.Second)
	status := c.Finds("disk_full n3")
	progress, _ := status.Nodes[2].Info.Reclaiming()
	c.Finds("disk_full n3.*purge " + regexp.QuoteMeta(human.Bytes(progress.Consume)))
	Try(c.Owner.Send(c.T.Context(), c.boxes[1], nil, client.FailFast())).Fails(c.T, client.CodeFull)
	return progress.Consume
}

// resumesWithin fails the test unless sends work after a while in which nothing is written.
func (c *crowded) resumesWithin(d time.Duration) {
	time.Sleep(d)
	Try(c.Owner.Send(c.T.Context(), c.boxes[1], nil, client.FailFast())).In(c.T)
	Check(c.T, c.Node("n3").ReadBodies())
	if refused := c.disk.Refused(); refused > 0 {
		c.T.Errorf("%d writes found no space", refused)
	}
	c.Logs.Errors(c.T)
}

// sendWithoutRefusal sends about 1 MB a second, and fails the test if a message finds the disk full. It uses so many
// mailboxes that none is refused for its growth.
func (c *crowded) sendWithoutRefusal(bytes int) {
	const perMailbox = 10
	for i := range bytes / crowdedBytes {
		box := fmt.Sprint("more", i/perMailbox)
		if i%perMailbox == 0 {
			c.Create(box)
		}
		Try(c.Owner.Send(c.T.Context(), box, make([]byte, crowdedBytes), client.FailFast())).In(c.T)
		time.Sleep(50 * time.Millisecond)
	}
	c.resumesWithin(5 * time.Second)
}

// A purge leaves 7.5 MB of gaps in all segments, and sends are refused below 20 MiB.
func TestFreedDiskStaysUsable(t *testing.T) {
	SimulateSubtest(t, "after it was full", func(t *testing.T) {
		c := newCrowded(t)
		c.fillDisk()
		Try(c.Owner.PurgeMailbox(t.Context(), c.boxes[0], client.PurgeOptions{})).In(t)
		c.resumesWithin(10 * time.Second)
		c.sendWithoutRefusal(4 << 20)
	})
	SimulateSubtest(t, "before it is full", func(t *testing.T) {
		c := newCrowded(t)
		Try(c.Owner.PurgeMailbox(t.Context(), c.boxes[0], client.PurgeOptions{})).In(t)
		c.disk.SetFree(20 << 20) // With the reserve, that is 24 MiB.
		c.sendWithoutRefusal(8 << 20)
	})
}

func TestSendsResumeAfterTheAdviceForAFullDisk(t *testing.T) {
	SimulateSubtest(t, "consuming the advised amount", func(t *testing.T) {
		c := newCrowded(t)
		messages := int(c.fillDisk()/crowdedBytes) + 1
		if messages > crowdedEach {
			t.Fatalf("the doctor advises to consume %d messages", messages)
		}
		// The worst case is to leave the same few gaps everywhere.
		for _, box := range c.boxes {
			for i, m := range c.Lease(box, crowdedEach) {
				if (i+1)*messages/(3*crowdedEach) > i*messages/(3*crowdedEach) {
					Check(t, m.Ack(t.Context()))
				}
			}
		}
		c.resumesWithin(time.Minute)
	})
	SimulateSubtest(t, "a purge of relocated bodies", func(t *testing.T) {
		c := newCrowded(t)
		c.RelocateAll()
		c.fillDisk()
		causes := Try(ops.ExplainMailbox(t.Context(), c.Admin, c.boxes[1])).In(t).Causes
		if len(causes) == 0 || causes[0].ID != "disk_full" || !strings.Contains(api.Text(causes[0]), "mailbox purge") {
			t.Errorf("the explanation is %+v", causes)
		}
		Try(c.Owner.PurgeMailbox(t.Context(), c.boxes[0], client.PurgeOptions{})).In(t)
		c.resumesWithin(time.Minute)
	})
	if testing.Short() {
		return
	}
	SimulateSubtest(t, "expiry", func(t *testing.T) {
		c := newCrowded(t, client.TTL(2*time.Minute))
		c.fillDisk()
		c.resumesWithin(13 * time.Minute) // Without a receiver, an expired message can stay for 10 minutes.
	})
}

// A voter that has to copy a group learns only from that copy which messages have gone. It must not wait for room.
func TestLaggingVoterCatchesUpOnAFullDisk(t *testing.T) {
	Simulate(t, testLaggingVoterCatchesUpOnAFullDisk)
}

func testLaggingVoterCatchesUpOnAFullDisk(t *testing.T) {
	var full atomic.Bool
	s := newSpreadFleet(t, 4, 4, WithSmallJournal, func(o *broker.Options) {
		node := o.Node
		o.JournalGrace = time.Second
		o.Testing.DiskBytes = func(string) (total, free int64, err error) {
			if node == "n3" && full.Load() {
				return 64 << 30, 3 << 30, nil
			}
			return 64 << 30, 32 << 30, nil
		}
	})
	s.stopLoad()
	boxes := OneInEachGroup("box", 4)
	box := boxes[slices.IndexFunc(boxes, func(name string) bool { return s.Node("n3").Holds(s.GroupOf(name)) })]
	s.Create(box)
	time.Sleep(5 * time.Second)
	Check(t, s.Stop("n3"))
	time.Sleep(5 * time.Second)
	s.Send(box, 0, 12, SmallSegment)
	time.Sleep(30 * time.Second) // The idle leader empties its cache of entries.
	full.Store(true)
	Check(t, s.Start("n3"))
	Eventually(t, "a copy of the group", func() bool {
		return strings.Contains(s.Logs.String(), "snapshot of a group installed")
	})
}
