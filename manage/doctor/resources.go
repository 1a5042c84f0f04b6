package doctor

import (
	"fmt"
	"time"

	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/wire"
)

const (
	// A disk is filling if it is full within fillingDays, by a trend of at least fillingTrend.
	fillingDays  = 14
	fillingTrend = time.Hour
	slowFsync    = 800 * time.Millisecond

	findAndPurge = "sealmq mailbox ls --sort bytes, and then delete with sealmq mailbox purge NAME"
	makeRoom     = "enlarge the disk, or consume or purge messages: " + findAndPurge

	adviseOnFilling = "see what uses the space with sealmq capacity, and " + makeRoom
)

// DaysLeft estimates the days until a disk is so full that the cluster refuses sends. filling is false if the disk's
// usage is not growing.
func DaysLeft(disk wire.DiskInfo) (days float64, filling bool) {
	if disk.Growth <= 0 {
		return 0, false
	}
	return float64(disk.Room) / float64(disk.Growth), true
}

// checkResources reports nodes whose disks are full, filling or slow, or that use too much memory.
func (d *diagnosis) checkResources() {
	for _, n := range d.Status.Nodes {
		if n.SlowDisk {
			d.add(diskSlow, n.Node, "its writes take far longer than those of the other nodes, so it leaves its "+
				"groups to them; sends will be slow if another node fails").
				advise("on the node's host, check the disk's load and limits, and its errors: journalctl -k -p warning")
		}
		switch full := d.Status.Full(n.Node); {
		case full && n.Info == nil:
			d.add(diskFull, n.Node, "the node has reported a full disk to the other nodes").advise(makeRoom)
		case full:
			d.reportFullDisk(n.Node, n.Info)
		case n.Info != nil:
			d.checkDisk(n.Node, n.Info.Disk)
		}
	}
	for _, n := range d.nodesWithInfo() {
		if took := time.Duration(n.Info.FsyncMicros) * time.Microsecond; took >= slowFsync && !n.SlowDisk {
			d.add(diskSlow, n.Node, "1 in 100 fsyncs since the node started took more than %v", took).
				advise("on the node's host, check for disk errors: journalctl -k -p warning")
		}
		if n.Info.MemoryBytes > n.Info.MemoryMost {
			d.add(memoryHigh, n.Node, "the node uses %s and should need at most %s", human.Bytes(n.Info.MemoryBytes),
				human.Bytes(n.Info.MemoryMost)).
				advise("if this persists, restart the node on its host: systemctl restart sealmq")
		}
	}
}

// reportFullDisk reports how much space a node's disk lacks, how much the node is freeing, and what else it takes.
func (d *diagnosis) reportFullDisk(node string, info *wire.NodeInfo) {
	disk, enough := info.Disk, info.Disk.Least+info.Disk.Least/8
	missing := human.Bytes(max(enough-disk.Free, 0))
	f := d.add(diskFull, node, "%s of %s are free, and sends resume when %s are free, so %s are missing; "+
		"live messages use %s", human.Bytes(disk.Free), human.Bytes(disk.Total), human.Bytes(enough), missing,
		human.Bytes(disk.Live))
	progress, known := info.Reclaiming()
	if known {
		f.Evidence += fmt.Sprintf("; the node has freed %s, and can free %s more", human.Bytes(progress.Freed),
			human.Bytes(progress.Pending))
	}
	switch {
	case !known:
		f.advise(makeRoom)
	case progress.Consume == 0:
		f.advise("wait, because the node is freeing enough space. To see its progress: sealmq doctor")
	case progress.Consume <= disk.Live:
		f.advise("enlarge the disk, or consume or purge %s of this node's messages (less if they arrived together): %s",
			human.Bytes(progress.Consume), findAndPurge)
	default:
		f.advise("enlarge the disk, or delete %s of other programs' files from it. Removing messages may not be "+
			"enough: %s", missing, findAndPurge)
	}
	if disk.Reserve == 0 {
		d.add(reserveSpent, node, "the node stops when the last %s are used", human.Bytes(disk.Free)).
			advise("on the node's host, find what else is using the disk: du -xh -d 2 MOUNT-POINT")
	}
}

// checkDisk reports a disk that will soon be full, and a journal that is larger than expected.
func (d *diagnosis) checkDisk(node string, disk wire.DiskInfo) {
	days, filling := DaysLeft(disk)
	if filling && days < fillingDays && disk.TrendMillis >= fillingTrend.Milliseconds() {
		d.add(diskFilling, node,
			"%s are left, and usage grew by %s a day over the last %s; the disk will be full in %.1f days",
			human.Bytes(disk.Room), human.Bytes(disk.Growth), formatSpan(disk.TrendMillis), days).
			advise(adviseOnFilling)
	} else if disk.Room < disk.Least/2 {
		d.add(diskFilling, node, "%s are left until sends are refused", human.Bytes(disk.Room)).
			advise(adviseOnFilling)
	}
	// A node does not report journal.segment, so this is the largest value that its journal.max allows.
	segment := min(disk.JournalMost/schema.MinJournalSegments, schema.MaxSegmentBytes)
	if disk.Journal > schema.MaxJournalBytes(disk.JournalMost, segment, disk.Live) {
		d.add(journalLarge, node, "the journal uses %s, with %s of live messages and a journal.max of %s",
			human.Bytes(disk.Journal), human.Bytes(disk.Live), human.Bytes(disk.JournalMost)).
			advise("the journal keeps entries that a lagging node still needs. To find that node: sealmq status")
	}
}
