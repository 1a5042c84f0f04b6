// Package snapshot copies the rows of groups from one node to another.
//
// A node needs a snapshot if it gets a new group, if it lacks log entries that the other nodes have compacted, or if
// its stores are damaged or differ from those of a majority. It pulls the snapshot page by page, with a [Transfer]. A
// snapshot has no message bodies. The node fetches those later, while its replicas run.
package snapshot

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// Node is what snapshot transfer needs from the node that it runs on.
type Node interface {
	// TakeSnapshot returns the current rows of all groups. It fails if the node has not started.
	TakeSnapshot(context.Context) (*storage.NodeSnapshot, error)
	// Log returns the node's log of a group, which must be able to continue after a received snapshot.
	Log(group uint16) raftlog.Log
	// MeasureDisk updates the result of FreeBytes.
	MeasureDisk() error
	FreeBytes() int64
}

// Options is the configuration of a [Service].
type Options struct {
	Self     string // the name of this node
	Groups   int    // the number of mail groups
	Log      *slog.Logger
	Repeated *throttle.Log
	// LosesPage, if a test has set it, simulates the loss of the reply to a request for a page.
	LosesPage func(request []byte) bool
}

// Service sends and receives the snapshots of one node. It is safe for concurrent use.
type Service struct {
	Progress Progress

	node Node
	o    Options

	mu       sync.Mutex
	outgoing map[string]*outgoingSnapshot // by receiving node
}

// Progress describes what this node is receiving.
type Progress struct {
	DoneBytes  atomic.Uint64 // of the snapshot; afterwards, the node counts the fetched bodies here
	TotalBytes atomic.Uint64 // of the snapshot
	NoRoom     atomic.Bool   // the last offered snapshot does not fit on the disk
}

// New returns the service of a node. It can receive snapshots before Run is called.
func New(node Node, o Options) *Service {
	return &Service{node: node, o: o, outgoing: map[string]*outgoingSnapshot{}}
}

// Run releases the snapshots that other nodes have stopped reading, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for background.NextBeat(ctx, time.Second) == nil {
		s.closeUnusedSince(time.Now().Add(-idleTimeout).Unix())
	}
}

// Close releases all snapshots. Call it after the last request has been answered, and before the stores close.
func (s *Service) Close() { s.closeUnusedSince(math.MaxInt64) }
