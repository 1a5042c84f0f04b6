package bodies

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// A copy of a message counts only if it is on a disk. So a node can check whether it has every body on its own disk.
// Those that it lacks it then takes from other nodes, as after a snapshot.

const (
	// A check works for at most 1/checkPart of the time. checkPiece is how long it works before it rests.
	checkPart  = 2
	checkPiece = 10 * time.Millisecond
	// catchUpPoll is how often a check looks whether a replica has caught up.
	catchUpPoll = 20 * time.Millisecond
	// maxPlaces is how many missing bodies are listed at most.
	maxPlaces = 1000
)

// Check is the result of verifying the message bodies on a node's disk.
type Check struct {
	Kind     string  `json:"kind"` // always "BodyCheck"
	Node     string  `json:"node"`
	Seeding  bool    `json:"seeding"`         // the node is still fetching bodies that it knows to be missing
	Messages int64   `json:"messages,string"` // number of live messages
	Bytes    int64   `json:"bytes,string"`    // total size of their bodies
	Missing  int64   `json:"missing,string"`  // number of missing or corrupt bodies
	Places   []Place `json:"places"`          // positions of the first 1,000 of those bodies
}

// Place is the position of a body in the log. It is the same on every node.
type Place struct {
	Group  uint16 `json:"group"`
	Index  uint64 `json:"index,string"`
	Term   uint64 `json:"term,string"`
	Offset uint32 `json:"offset"`
	Length uint32 `json:"length"`
}

// ErrChecking means that another call of [Service.CheckDisk] is running.
var ErrChecking = errors.New("a check of the message bodies is already running")

// CheckDisk reads and verifies the bodies of all live messages on this node's disk, using at most half of a CPU core.
// It ignores copies in memory and on other nodes. It first waits until the node has applied all entries that were
// committed before the node started.
func (s *Service) CheckDisk(ctx context.Context) (*Check, error) {
	if !s.checkMu.TryLock() {
		return nil, ErrChecking
	}
	defer s.checkMu.Unlock()
	if err := s.stores.FlushOne(storage.Bodies); err != nil {
		return nil, err
	}
	s.stores.ForgetBlocks()
	found := &Check{Kind: "BodyCheck", Node: s.o.Self, Places: []Place{}}
	for g := range s.node.Groups() {
		found.Seeding = found.Seeding || g.MayLackBodies()
		held, release := g.replica.WithLifetime(ctx)
		err := g.checkBodies(held, found)
		release()
		if err != nil && g.replica.IsStopping() && s.checkNotStopping(ctx) == nil {
			// The group is leaving this node, or is being copied again.
			found.Seeding = found.Seeding || s.node.Placement(g.id).Has(s.o.Self)
		} else if err != nil {
			return nil, err
		}
	}
	if found.Missing > 0 {
		s.o.Log.Warn("message bodies are missing on this node's disk; fetching them from other nodes",
			"bodies", found.Missing, "of", found.Messages)
	}
	return found, nil
}

// checkNotStopping returns an error if the node is shutting down or ctx has ended.
func (s *Service) checkNotStopping(ctx context.Context) error {
	if s.node.Stopping() {
		return raftlog.ErrShutdown
	}
	return context.Cause(ctx)
}

// checkBodies verifies the body of every live message of the group on this node's disk, and adds the counts to found.
// It first waits until the replica has caught up.
func (g *Group) checkBodies(ctx context.Context, found *Check) error {
	for !g.hasCaughtUp(ctx) {
		if err := g.service.checkNotStopping(ctx); err != nil {
			return err
		}
		beat.Sleep(ctx, catchUpPoll)
	}
	pace := background.NewPace(checkPart)
	for from := uint64(0); from < math.MaxUint64; {
		live, next, err := g.listLive(from, math.MaxUint64)
		if err != nil {
			return err
		}
		var absent []storage.Placed
		for len(live) > 0 {
			n := stretchLength(live)
			absent = append(absent, g.findAbsentBodies(live[:n])...)
			for i := range live[:n] {
				if !live[i].IsShared() {
					found.Messages++
				}
				found.Bytes += int64(live[i].Length)
			}
			live = live[n:]
			if pace.Elapsed() > checkPiece {
				pace.Rest(ctx)
			}
			if err := g.service.checkNotStopping(ctx); err != nil {
				return err
			}
		}
		if err := g.recordAbsentBodies(absent, found); err != nil {
			return err
		}
		from = next
	}
	return nil
}

// recordAbsentBodies adds missing bodies to the result of a check, except those whose messages are no longer live. It
// also queues them to be fetched from other nodes.
func (g *Group) recordAbsentBodies(absent []storage.Placed, found *Check) error {
	if len(absent) == 0 {
		return nil
	}
	place := func(m *storage.Placed) Place { return Place{g.id, m.Index, m.Term, m.Offset, m.Length} }
	left := map[Place]bool{}
	reader, closer, err := g.replica.Messages()
	if err != nil {
		return err
	}
	span := storage.Missing{From: absent[0].Index, To: absent[len(absent)-1].Index + 1}
	err = reader.EachLive(span.From, span.To, func(m *storage.Placed) { left[place(m)] = true })
	if err := errors.Join(err, closer.Close()); err != nil {
		return err
	}
	before := found.Missing
	for i := range absent {
		m := &absent[i]
		if !left[place(m)] {
			continue
		}
		found.Missing++
		if len(found.Places) < maxPlaces {
			found.Places = append(found.Places, place(m))
		}
	}
	if found.Missing > before {
		g.suspects.add(span)
	}
	return nil
}
