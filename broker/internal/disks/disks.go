// Package disks watches a node's disk, and what the other nodes report about theirs.
//
// # Flow
//
// Every node tells the others each second how full and how fast its disk is. [Space] decides which disks are nearly
// full, and keeps a reserve on this one. [Speed] notices that this disk is far slower than the others, and [Stalls]
// makes the node stand aside while its disk hangs. [Monitor.Trend] estimates how fast the disk fills up.
//
// # Locks
//
// Space.mu guards the measurements, and is never held while the disk is used. All other shared state is atomic, so
// that sends and reports wait neither for a lock nor for the disk.
//
// # Invariants
//
//   - Each judgement has its own goroutine, so a disk that hangs cannot delay the detection of that stall.
//   - A disk that was nearly full or slow stays so until it has clearly recovered.
package disks

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// reportInterval is how often the nodes report to each other.
const reportInterval = time.Second

// Report is what another node has said about its disk.
type Report struct {
	Usage     Usage
	WriteTime time.Duration // see [Speed.WriteTime]; 0 if unknown
	Stalled   bool          // a write to its journal hangs
}

// Node is what the monitor needs from the node that it runs on.
type Node interface {
	Members() []membership.Member
	Placement(group uint16) storage.Placement
	// Reports returns the recent reports of the other nodes.
	Reports() map[string]Report

	// JournalWrites returns the totals of the journal's writes. ProbeJournal makes an idle journal write something.
	JournalWrites() journal.Writes
	ProbeJournal()
	// WriteHangs reports whether a write to the journal has been pending for seconds. It must not use the disk.
	WriteHangs() bool
	// RoomBytes returns the disk space that is available for new messages.
	RoomBytes() int64

	// HandOver transfers the leadership of all groups that the node leads.
	HandOver(context.Context)
	// SetAside makes the node lead no group and send its clients away, or ends that. StandsAside reports the state.
	SetAside(aside bool)
	StandsAside() bool
}

// Options is the configuration of a [Monitor].
type Options struct {
	Self         string // the name of this node
	Groups       int    // the number of mail groups
	Dir          string // the data directory
	SegmentBytes int64  // the size of a journal segment
	Log          *slog.Logger
	Repeated     *throttle.Log

	// Tests may replace the query for a disk's size and free space, and the interval of the trend's samples.
	DiskBytes  func(dir string) (total, free int64, err error)
	TrendEvery time.Duration
}

// Monitor watches the disks for one node. It is safe for concurrent use.
type Monitor struct {
	Space  *Space
	Speed  *Speed
	Stalls *Stalls

	node  Node
	o     Options
	trend atomic.Pointer[Trend] // nil until there is one
}

// New returns the monitor of a node. It has not measured anything yet.
func New(node Node, o Options) *Monitor {
	return &Monitor{
		Space: &Space{node: node, o: o}, Speed: &Speed{node: node, o: o},
		Stalls: &Stalls{node: node, o: o, steppedAside: make(chan struct{}, 1)}, node: node, o: o,
	}
}

// Run watches the speed, the stalls and the trend until ctx ends. The node calls [Space.Check] itself.
func (m *Monitor) Run(ctx context.Context) {
	background.Run(ctx, m.Speed.run, m.Stalls.run, m.trackTrend)
}
