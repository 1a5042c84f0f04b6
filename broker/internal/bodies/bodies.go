// Package bodies keeps the message bodies of a node: it reads them, fetches those that the node lacks, checks them, and
// moves them out of old journal segments, so that the journal stays within its size.
//
// # Flow
//
// A body has the same address on all nodes: the index and term of its log entry, and its place in the entry. It stays
// in the journal until its segment is to be dropped. The relocator then copies it to the store bodies/, if its message
// is still live. [Group.Read] tries the journal, then bodies/, and then the other nodes.
//
// A snapshot has no bodies, and [Service.CheckDisk] may find damaged ones. In both cases the group notes a range of
// entries whose bodies may be missing. About once a second, [Service.Run] reclaims the journal's space and then fetches
// missing bodies into bodies/. While the disk is nearly full, it frees space in the journal and in bodies/ instead.
//
// # Locks
//
// Reading takes no lock in this package. The goroutine of Run owns the relocator and each group's record of missing
// bodies; a check hands its findings over in suspectEntries, which has its own mutex. The relocator holds
// [Placer.LockReplicas] for a whole round. Service.checkMu admits one check at a time.
//
// # Invariants
//
//   - A body is checked against the digest in its message's row before it is returned or relocated.
//   - A body moves only from the journal to bodies/. A reader that looks in this order cannot miss it.
//   - A log is compacted only up to what the stores have durably applied.
//   - A segment is dropped only after no log has entries in it, and its live bodies are durable in bodies/.
//   - Fetched bodies are durable before the stores stop listing them as missing.
package bodies

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// LeastSegments is the minimum size of the journal in segments.
const LeastSegments = schema.MinJournalSegments

// Options is the configuration of a [Service].
type Options struct {
	Self         string // the name of this node
	Groups       int    // the number of mail groups
	RaftTimeout  time.Duration
	SegmentBytes int64         // the size of a journal segment
	SegmentAge   time.Duration // how old a segment may become; 0 means a day
	JournalGrace time.Duration // how long the logs keep entries for a node that is away

	Placer       Placer
	Peers        *peerrpc.Client
	FetchedBytes *atomic.Uint64 // counts the missing bodies that have arrived
	Log          *slog.Logger
	Repeated     *throttle.Log
	Fatal        func(error)

	// LosesBody, if a test has set it, simulates that no other node has the bodies of an entry.
	LosesBody func(index uint64) bool
}

// Service looks after the bodies of all mail groups on one node. It is safe for concurrent use, except that only one
// goroutine may call Run or ReclaimSpace.
type Service struct {
	node Node
	o    Options

	// Attach sets these fields.
	journal         *journal.Journal
	stores          *storage.Stores
	maxJournalBytes int64

	relocator relocator
	progress  atomic.Pointer[Progress] // nil while the disk has room
	checkMu   sync.Mutex               // held while the bodies on the disk are checked
}

// New returns the service of a node. Until the node holds a group, it only answers other nodes that it has no bodies.
func New(node Node, o Options) *Service {
	o.SegmentAge = cmp.Or(o.SegmentAge, segmentAge)
	s := &Service{node: node, o: o}
	s.relocator = relocator{Service: s, kept: map[uint64]keepReason{}}
	return s
}

// Attach gives the service the node's journal and stores, before the first call of [Service.OpenGroup]. The oldest
// segments are given up once the journal is larger than maxJournalBytes.
func (s *Service) Attach(j *journal.Journal, stores *storage.Stores, maxJournalBytes int64) {
	s.journal, s.stores, s.maxJournalBytes = j, stores, maxJournalBytes
}

// Run reclaims the journal's space and fetches missing bodies, about once a second, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for began := time.Now(); ctx.Err() == nil; {
		// After a long round, the next one is overdue and begins at once.
		if time.Since(began) < relocateInterval && background.NextBeat(ctx, relocateInterval) != nil {
			return
		}
		began = time.Now()
		err := s.ReclaimSpace(ctx)
		for g := range s.node.Groups() {
			if err == nil && ctx.Err() == nil {
				err = g.fetchMissingRound(ctx)
			}
		}
		if err != nil && ctx.Err() == nil {
			s.o.Fatal(fmt.Errorf("relocating bodies: %w", err))
			return
		}
	}
}

// Close waits for a running check of the disk, and makes later checks fail. The node must be stopping.
func (s *Service) Close() { s.checkMu.Lock() }

// LiveBytes returns the size of the live bodies in all groups that the node holds.
func (s *Service) LiveBytes() (sum int64) {
	for g := range s.node.Groups() {
		sum += int64(g.LiveBytes())
	}
	return sum
}

// Group has the bodies of one replica of a mail group. Its exported methods are safe for concurrent use.
type Group struct {
	service *Service
	node    Node
	o       *Options
	id      uint16
	replica Replica
	// Every delivery reads from log or stores, so these two are not behind an interface.
	log    *raftlog.Group
	stores *storage.Stores

	// Only [Service.Run] changes these fields.
	relocatedBytes int64 // size of the group's bodies in bodies/
	missing        missingBodies
	retainedRows   *storage.Hold // the first point for which bodies that are not live may have been kept

	commitAtStart atomic.Uint64 // index that was committed when the replica started; 0 until it is known
	suspects      suspectEntries
	missingBelow  atomic.Uint64 // bodies of entries below this one may be missing; 0 when none is

	shared atomic.Pointer[sharedWeight] // nil until shared bodies were weighed
}

// OpenGroup reads what the stores know about the bodies of a replica that is about to start. The caller must call
// [Group.SetLog] before it uses the group.
func (s *Service) OpenGroup(id uint16, replica Replica) (g *Group, err error) {
	g = &Group{service: s, node: s.node, o: &s.o, id: id, replica: replica, stores: s.stores}
	g.relocatedBytes, err = s.stores.RelocatedBytes(id)
	if err != nil {
		return nil, err
	}
	g.missing.Missing, err = s.stores.Missing(id)
	if err != nil {
		return nil, err
	}
	g.missingBelow.Store(g.missing.To)
	return g, nil
}

// SetLog gives the group the log of its replica, which has started.
func (g *Group) SetLog(log *raftlog.Group) { g.log = log }

// MayLackBodies reports whether the group is still fetching bodies, after a snapshot or after a check has found damage.
func (g *Group) MayLackBodies() bool { return g.missingBelow.Load() > 0 }
