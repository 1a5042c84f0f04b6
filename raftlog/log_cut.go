package raftlog

import (
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
)

// Needed returns the first entry that the group's log must keep, and the node that may still need it. That is either
// this node, for a restart, or a member for which waitFor returns true. The index is 0 if such a member has not
// reported its applied index since this node started. A member that needs compacted entries requires a snapshot
// transfer.
//
// A reported index never becomes invalid, because applied entries are committed and are durable on that member.
func (g *Group) Needed(ctx context.Context, waitFor func(node string) bool) (index uint64, node string) {
	servers := g.raft.GetConfiguration().Configuration().Servers
	var asked sync.WaitGroup
	for _, s := range servers {
		if string(s.ID) == g.host.o.Replica {
			continue
		}
		asked.Go(func() {
			if applied, err := g.AppliedBy(ctx, nodeOf(s.ID)); err == nil {
				g.memberApplied.raise(s.ID, applied)
			}
		})
	}
	asked.Wait()
	index, node = g.machine.DurableApplied().Index, g.host.o.Node
	for _, s := range servers {
		if at := g.memberApplied.get(s.ID); string(s.ID) != g.host.o.Replica && at < index && waitFor(nodeOf(s.ID)) {
			index, node = at, nodeOf(s.ID)
		}
	}
	return index, node
}

// Cut compacts the log by removing the entries below first, which must not exceed the result of [Group.Needed]. The
// data of removed entries stays readable until the journal deletes their segment.
func (g *Group) Cut(first uint64) error {
	if durable := g.machine.DurableApplied().Index; first > durable {
		return fmt.Errorf("compact the log of group %d at %d: the state machine is only durable up to %d",
			g.id, first, durable)
	}
	if first <= g.logs.log.FirstIndex() {
		return nil
	}
	term, err := g.logs.log.TermOf(first - 1)
	if err == nil {
		err = g.logs.log.SetBase(first, term)
	}
	if err != nil {
		return fmt.Errorf("compact the log of group %d at %d: %w", g.id, first, err)
	}
	return nil
}

// appliedIndexes has the index up to which each member is known to have applied the log.
type appliedIndexes struct {
	mu      sync.Mutex
	applied map[raft.ServerID]uint64
}

// raise records that a member has applied the log up to an index, unless a higher index is already known.
func (r *appliedIndexes) raise(id raft.ServerID, applied uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.applied == nil {
		r.applied = map[raft.ServerID]uint64{}
	}
	r.applied[id] = max(r.applied[id], applied)
}

// get returns the highest applied index that a member has reported, or 0.
func (r *appliedIndexes) get(id raft.ServerID) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.applied[id]
}

// stripCompactedEntries removes from the front of an incoming request the entries that this node has compacted. A
// leader sends such entries again if the replies to its earlier requests were lost. They were committed, so the leader
// of any later term has the same ones. If they stayed, Raft would look for the entry before the first one, not find it,
// and make the leader go back further and further.
func (s *logStore) stripCompactedEntries(a *raft.AppendEntriesRequest) error {
	first := s.log.FirstIndex()
	if a.PrevLogEntry >= first || a.PrevLogEntry == 0 && (len(a.Entries) == 0 || first == 1) {
		return nil
	}
	term, err := s.log.TermOf(first)
	if err != nil {
		return err
	}
	a.Entries = a.Entries[min(first-a.PrevLogEntry, uint64(len(a.Entries))):]
	a.PrevLogEntry, a.PrevLogTerm = first, term
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, first+uint64(len(a.Entries)))
	return nil
}
