package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/bodies"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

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
	n.space.mu.Lock()
	own, held := n.space.own, n.space.reservedBytes
	n.space.mu.Unlock()
	d := DiskStatus{
		Total: own.Total, Free: own.Free, Least: own.MinFreeBytes(), Reserve: held,
		Journal: int64(n.journal.Stats().Bytes), JournalMost: n.journalLimit, Live: n.bodies.LiveBytes(),
	}
	needed := max(d.Live-int64(n.storeBytes(storage.Bodies)), bodies.LeastSegments*n.o.JournalSegmentBytes)
	d.Room = max(d.Free-d.Least+max(d.Journal-needed, 0), 0)
	if t := n.trend.Load(); t != nil {
		d.Growth, d.TrendMillis = t.growth, t.over.Milliseconds()
	}
	return d
}

const (
	// A node notes its room every trendEvery, and keeps the notes of a day. It takes minTrendSamples of them for a
	// trend.
	trendEvery      = 5 * time.Minute
	trendDay        = int(24 * time.Hour / trendEvery)
	minTrendSamples = 4
)

type trend struct {
	growth int64 // bytes a day
	over   time.Duration
}

// trackDiskTrend samples the disk space for new messages, and updates the estimate of its daily decrease, until ctx
// ends.
func (n *Node) trackDiskTrend(ctx context.Context) {
	var rooms []int64
	for beat.Sleep(ctx, cmp.Or(n.o.Testing.TrendEvery, trendEvery)) == nil {
		rooms = append(rooms[max(len(rooms)-trendDay, 0):], n.Disk().Room)
		if len(rooms) >= minTrendSamples {
			n.trend.Store(&trend{dailyGrowth(rooms), time.Duration(len(rooms)-1) * trendEvery})
		}
	}
}

// dailyGrowth estimates from a series of samples by how many bytes the available space shrinks per day. It takes the
// median over all windows of a quarter of the series, so that one large file, or a disk that was enlarged, makes no
// trend.
func dailyGrowth(rooms []int64) int64 {
	stretch := len(rooms) / 4
	var gone []int64
	for i, later := range rooms[stretch:] {
		gone = append(gone, rooms[i]-later)
	}
	slices.Sort(gone)
	return gone[len(gone)/2] * int64(trendDay) / int64(stretch)
}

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
