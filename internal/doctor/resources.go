package doctor

import (
	"time"

	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/wire"
)

const (
	// A disk is filling if it is full within fillingDays, by a trend of at least fillingTrend.
	fillingDays  = 14
	fillingTrend = time.Hour
	slowFsync    = 800 * time.Millisecond
)

// DaysLeft returns after how many days the cluster refuses sends because of a disk, if that is filling.
func DaysLeft(disk wire.DiskInfo) (days float64, filling bool) {
	if disk.Growth <= 0 {
		return 0, false
	}
	return float64(disk.Room) / float64(disk.Growth), true
}

func (d *diagnosis) resources() {
	const makeRoom = "enlarge the disk, or consume messages: sealmq mailbox ls --sort bytes"
	for _, n := range d.Status.Nodes {
		switch full := d.Status.Full(n.Node); {
		case full && n.Info == nil:
			d.add(diskFull, n.Node, "it has told the other nodes so").next(makeRoom)
		case full:
			disk := n.Info.Disk
			d.add(diskFull, n.Node, "%s of %s are free, and sends go on with %s; live messages take %s",
				human.Bytes(disk.Free), human.Bytes(disk.Total), human.Bytes(disk.Least+disk.Least/8),
				human.Bytes(disk.Live)).next(makeRoom)
			if disk.Reserve == 0 {
				d.add(reserveSpent, n.Node, "the node stops when the last %s are taken", human.Bytes(disk.Free)).
					next("on its host, find what else fills the disk: du -xh -d 2 MOUNT-POINT")
			}
		case n.Info != nil:
			d.disk(n.Node, n.Info.Disk)
		}
	}
	for _, n := range d.described() {
		if took := time.Duration(n.Info.FsyncMicros) * time.Microsecond; took >= slowFsync {
			d.add(diskSlow, n.Node, "one in 100 fsyncs since its start took more than %v", took).
				next("on its host, look for errors of the disk: journalctl -k -p warning")
		}
		if n.Info.MemoryBytes > n.Info.MemoryMost {
			d.add(memoryHigh, n.Node, "it holds %s, and should do with %s", human.Bytes(n.Info.MemoryBytes),
				human.Bytes(n.Info.MemoryMost)).next("if that lasts, on its host: systemctl restart sealmq")
		}
	}
}

func (d *diagnosis) disk(node string, disk wire.DiskInfo) {
	days, filling := DaysLeft(disk)
	if filling && days < fillingDays && disk.TrendMillis >= fillingTrend.Milliseconds() {
		d.add(diskFilling, node, "%s are left, and %s a day went in the last %s: full in %.1f days",
			human.Bytes(disk.Room), human.Bytes(disk.Growth), span(disk.TrendMillis), days).next("sealmq capacity")
	} else if disk.Room < disk.Least/2 {
		d.add(diskFilling, node, "%s are left until sends are refused", human.Bytes(disk.Room)).next("sealmq capacity")
	}
	if disk.Journal > disk.JournalMost*3/2+2*disk.Live {
		d.add(journalLarge, node, "it has %s, with %s of live messages and a journal.max of %s",
			human.Bytes(disk.Journal), human.Bytes(disk.Live), human.Bytes(disk.JournalMost)).
			next("it keeps what another node lacks; find that one: sealmq status")
	}
}
