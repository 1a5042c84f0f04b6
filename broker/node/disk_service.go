package node

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/bodies"
	"github.com/sealmq/sealmq/broker/internal/disks"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// newDiskMonitor creates the monitor of a node's disk.
func newDiskMonitor(n *Node) *disks.Monitor {
	return disks.New(diskNode{n}, disks.Options{
		Self: n.o.Node, Groups: n.o.Groups, Dir: n.dir.Path, SegmentBytes: n.o.JournalSegmentBytes,
		Log: n.log, Repeated: n.repeated, DiskBytes: n.o.Testing.DiskBytes, TrendEvery: n.o.Testing.TrendEvery,
	})
}

// diskNode implements [disks.Node].
type diskNode struct{ *Node }

func (n diskNode) JournalWrites() journal.Writes { return n.journal.Stats().Writes }
func (n diskNode) ProbeJournal()                 { n.journal.Probe() }
func (n diskNode) WriteHangs() bool              { return n.Stalled() && n.host.Stalled() }
func (n diskNode) SetAside(aside bool)           { n.host.SetAside(aside) }
func (n diskNode) RoomBytes() int64              { return n.Disk().Room }

func (n diskNode) Reports() map[string]disks.Report {
	all := map[string]disks.Report{}
	for node, r := range n.recentReports() {
		all[node] = r.aboutDisk()
	}
	return all
}

// FullVoter returns the name of a voter of a group whose disk is nearly full, or "" if there is none. While there is
// such a voter, the group may not store messages.
func (n *Node) FullVoter(group uint16) string {
	full := n.disks.Space.FullNodes()
	if full == nil {
		return ""
	}
	for _, node := range n.Placement(group).Voters {
		if full[node] {
			return node
		}
	}
	return ""
}

// Tightness describes the tight disks among the voters of a group. While there is one, its mailboxes may hardly grow.
func (n *Node) Tightness(group uint16) disks.Tightness {
	if !n.disks.Space.AnyIsTight() {
		return disks.Tightness{}
	}
	return n.disks.Space.TightnessOf(n.Placement(group).Voters)
}

// FullMember returns the name of a node whose disk makes any mail group refuse messages, or "" if there is none.
func (n *Node) FullMember() string {
	for _, g := range n.mail {
		if node := n.FullVoter(g.id); node != "" {
			return node
		}
	}
	return ""
}

// stalledAfter is how long a write to the journal may be pending before the node counts as not at work.
const stalledAfter = 5 * time.Second

// Stalled reports whether a write to this node's journal is hanging.
func (n *Node) Stalled() bool { return n.joined.Load() != nil && n.host.WritePending() > stalledAfter }

// StandsAside reports whether clients must use other nodes, because this node's disk hangs.
func (n *Node) StandsAside() bool { return n.host.StandsAside() }

// SteppedAside returns a channel that becomes ready after [Node.StandsAside] has become true.
func (n *Node) SteppedAside() <-chan struct{} { return n.disks.Stalls.SteppedAside() }

// DiskStatus describes the disk of the data directory, in bytes.
type DiskStatus struct {
	Total, Free                int64 // Free includes the reserve
	Least                      int64 // the disk is nearly full when Free is below this value
	Reserve                    int64
	Journal, JournalMost, Live int64
	// Room is the space available for new messages. It includes the part of the journal that holds no live messages.
	// That part grows with all traffic and is reclaimed when the disk is nearly full.
	Room int64
	// Growth is the decrease of Room per day, extrapolated from the last TrendMillis. Both are 0 until enough samples
	// exist.
	Growth, TrendMillis int64
}

// storeSizesTimeout is how long a node waits for the sizes of its stores. Pebble tells them only between two writes of
// a manifest.
const storeSizesTimeout = 500 * time.Millisecond

// storeBytes returns the disk space that a store uses. While the disk is slow or hangs, the figure can be old.
func (n *Node) storeBytes(kind storage.Kind) uint64 {
	if sizes, _ := n.storeSizes.Get(); sizes != nil {
		return sizes[kind].DiskBytes
	}
	return 0
}

// Disk returns the usage of this node's disk.
func (n *Node) Disk() DiskStatus {
	own := n.disks.Space.Usage()
	d := DiskStatus{
		Total: own.Total, Free: own.Free, Least: own.MinFreeBytes(), Reserve: n.disks.Space.ReservedBytes(),
		Journal: int64(n.journal.Stats().Bytes), JournalMost: n.journalLimit, Live: n.bodies.LiveBytes(),
	}
	needed := max(d.Live-int64(n.storeBytes(storage.Bodies)), bodies.LeastSegments*n.o.JournalSegmentBytes)
	d.Room = max(d.Free-d.Least+max(d.Journal-needed, 0), 0)
	trend := n.disks.Trend()
	d.Growth, d.TrendMillis = trend.BytesPerDay, trend.Over.Milliseconds()
	return d
}

// Reclaiming is [bodies.Service.Progress].
func (n *Node) Reclaiming() *bodies.Progress { return n.bodies.Progress() }

// SlowFsync returns the 99th percentile of the journal's fsync latency, or 0 before the first 100 fsyncs.
func (n *Node) SlowFsync() time.Duration {
	stats, slower := n.journal.Stats(), uint64(0)
	for i, bound := range slices.Backward(journal.FsyncBounds()) {
		slower += stats.Fsync.Counts[i+1]
		if stats.Flushes >= 100 && slower*100 > stats.Flushes {
			return bound
		}
	}
	return 0
}

// OnDisk estimates the disk space that live bytes of messages occupy on a node, including their portion of the space
// that deleted messages still occupy. Messages share files, so an exact figure does not exist. The ratio is capped at
// its maximum for a large backlog, because an idle journal has a base size that belongs to no message.
func (n *Node) OnDisk(live uint64) uint64 {
	all := n.bodies.LiveBytes()
	if all == 0 {
		return live
	}
	files := uint64(n.journal.Stats().Bytes) + n.storeBytes(storage.Bodies)
	return uint64(float64(live) * min(max(float64(files)/float64(all), 1), schema.MaxDiskPerLiveByte))
}
