package raftlog

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Group is one Raft group on this node.
type Group struct {
	host          *Host
	id            uint16
	machine       Machine
	logs          *logStore
	transport     *transport
	raft          *raft.Raft
	proposals     *proposalQueue
	leadership    *leadership
	memberApplied appliedIndexes
	pledge        pledge
	reconfiguring atomic.Bool

	stop       chan struct{} // closed when Raft is about to stop
	eventsDone chan struct{} // closed when the last event is queued
	work       sync.WaitGroup
	closing    sync.Once
}

// Status is the progress of a group on this node.
type Status struct {
	Term, Commit, Last uint64
	// Applied is the index up to which all entries have been applied. It includes Raft's internal entries, which the
	// state machine never receives, so Applied equals Commit in an idle group.
	Applied uint64
	Leader  string
	Leading bool
	// PendingBytes is the total size of this node's proposals that are waiting for a result.
	PendingBytes int64
}

// newGroup starts Raft and the goroutines of one group on this node. It first checks that the log matches the state
// machine, and writes the initial configuration if the log is new.
func newGroup(h *Host, id uint16, m Machine, events func(LeaderState)) (*Group, error) {
	log, durable := h.o.Log(id), m.DurableApplied()
	if err := checkLogMatchesMachine(log, durable); err != nil {
		return nil, err
	}
	g := &Group{host: h, id: id, machine: m, stop: make(chan struct{}), eventsDone: make(chan struct{})}
	g.logs = &logStore{host: h, group: id, log: log, unapplied: newUnapplied(durable.Index), stop: g.stop}
	g.logs.busy.born = time.Now()
	g.transport = &transport{host: h, id: id, inbox: make(chan raft.RPC), logs: g.logs, stop: g.stop,
		leader: g.leader}
	stable := &stableStore{host: h, group: id, log: log, busy: &g.logs.busy}
	if err := h.bootstrap(log, durable, g.logs, stable); err != nil {
		return nil, err
	}
	g.leadership = newLeadership(id, max(h.o.Timeout/20, time.Millisecond))
	r, err := raft.NewRaft(h.raftConfig(g.leadership.won, id, g.stop), &fsm{machine: m, logs: g.logs, stop: g.stop},
		g.logs, stable, snapshots{m, log}, g.transport)
	if err != nil {
		return nil, err
	}
	g.raft = r
	g.logs.raft.Store(r)
	g.proposals = newProposalQueue(r, h.o.InFlightBytes, max(h.o.Timeout/20, time.Millisecond))
	g.leadership.attach(r, g.proposals, &h.aside)
	g.startWorkers(events)
	return g, nil
}

// startWorkers starts the group's goroutines.
func (g *Group) startWorkers(events func(LeaderState)) {
	g.work.Go(g.proposals.submitProposals)
	g.work.Go(g.proposals.collectResults)
	g.work.Go(func() {
		defer close(g.eventsDone)
		g.leadership.trackState(g.stop)
	})
	if events == nil {
		events = func(LeaderState) {}
	}
	g.work.Go(func() { g.leadership.deliverEvents(events, g.eventsDone) })
	if g.host.o.Preferred[g.id] == g.host.o.Node {
		g.work.Go(g.campaignAsFirstLeader)
	}
	if g.host.o.Replica != g.host.o.Node && !g.HasVote() {
		g.work.Go(g.requestAdmission)
	}
}

// leader returns the term and its leader as Raft knows them now.
func (g *Group) leader() (term uint64, node string) {
	term, node, _ = g.leadership.current()
	return term, node
}

// Propose proposes an entry without blocking. The caller must not modify data afterwards.
func (g *Group) Propose(data []byte) *Proposal {
	p := newProposal(data)
	switch {
	case len(data) > MaxEntryBytes:
		p.fail(ErrTooLarge)
	case g.stopped():
		p.fail(ErrShutdown)
	case g.raft.State() == raft.Leader:
		g.proposals.add(p)
	default:
		p.fail(ErrNotLeader)
	}
	return p
}

// stopped reports whether Raft was shut down. Raft's state alone does not say so: after a shutdown Raft may be a
// follower again for a moment.
func (g *Group) stopped() bool {
	select {
	case <-g.stop:
		return true
	default:
		return g.raft.State() == raft.Shutdown
	}
}

// State returns the group's leadership state. The callback for this state may not have run yet.
func (g *Group) State() LeaderState { return *g.leadership.state.Load() }

// Status returns the progress of the group on this node.
func (g *Group) Status() Status {
	s, r := g.State(), g.raft
	return Status{
		Term: r.CurrentTerm(), Commit: min(r.CommitIndex(), g.logs.unsynced.durableIndex()), Last: r.LastIndex(),
		Applied: g.logs.unapplied.appliedIndex(r.AppliedIndex()),
		Leader:  s.Leader, Leading: s.Leading, PendingBytes: g.proposals.pendingBytes(),
	}
}

// Body returns n bytes at offset off of the data of the entry with this index and term. It returns cached bytes without
// copying, or else reads the log. The caller must not modify the result. Body returns [ErrNotFound] if there is no such
// entry, and may return another error if the range is out of bounds.
func (g *Group) Body(index, term uint64, off, n int) ([]byte, error) {
	return g.logs.readBody(index, term, off, n)
}

// DurableBody is like [Group.Body], but bypasses the cache. Use it to verify the disk, because the cache may hold an
// intact copy of an entry that is damaged on disk.
func (g *Group) DurableBody(index, term uint64, off, n int) ([]byte, error) {
	return g.logs.readDurableBody(index, term, off, n)
}

// TransferLeadership transfers leadership to node or, if node is "", to the voter with the most complete log. It
// returns nil once this node has stepped down, and [ErrNotLeader] if this node was not the leader. Proposals wait
// during the transfer.
func (g *Group) TransferLeadership(node string) error {
	if g.raft.State() != raft.Leader {
		return ErrNotLeader
	}
	transfer := g.raft.LeadershipTransfer
	if node != "" {
		successor := g.findVoter(node)
		if successor == nil {
			return fmt.Errorf("transfer leadership of group %d: node %s is not a voter", g.id, node)
		}
		transfer = func() raft.Future { return g.raft.LeadershipTransferToServer(successor.ID, successor.Address) }
	}
	g.transport.transfers.Add(1)
	defer g.transport.transfers.Add(-1)
	g.logs.growth.wake() // for the pacers
	defer g.proposals.pauseSubmissions(g.host.o.Timeout)()
	answer := make(chan error, 1)
	go func() { answer <- transfer().Error() }()
	late := time.NewTimer(3 * g.host.o.Timeout)
	defer late.Stop()
	select {
	case err := <-answer:
		switch {
		case err == nil:
			return nil
		case errors.Is(err, raft.ErrNotLeader):
			return ErrNotLeader
		case errors.Is(err, raft.ErrRaftShutdown):
			return ErrShutdown
		}
		return fmt.Errorf("transfer leadership of group %d: %w", g.id, err)
	case <-late.C:
		return fmt.Errorf("transfer leadership of group %d: %w", g.id, errTimeout)
	case <-g.stop:
		return ErrShutdown
	}
}

// close stops the group. It waits until the proposals that the group has taken are answered, and then hands leadership
// to another node. Neither a log that hangs nor the loss of a majority can delay it for long.
func (g *Group) close() {
	g.closing.Do(func() {
		g.proposals.close()
		if g.awaitDrained() && g.raft.State() == raft.Leader && g.hasSuccessor() {
			if err := g.TransferLeadership(""); err != nil && !errors.Is(err, ErrNotLeader) {
				g.host.log.Warn("leadership transfer failed", "group", g.id, "error", err)
			}
		}
		stopped := g.raft.Shutdown()
		close(g.stop)
		stopped.Error()
		g.proposals.abort()
	})
	g.work.Wait()
}

// findVoter returns the voting replica of a node in the latest configuration, or nil if there is none.
func (g *Group) findVoter(node string) *raft.Server {
	for _, s := range g.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter && nodeOf(s.ID) == node {
			return &s
		}
	}
	return nil
}

// Lists reports whether any replica of a node is in the latest configuration, which may not be committed.
func (g *Group) Lists(node string) bool {
	return slices.ContainsFunc(g.raft.GetConfiguration().Configuration().Servers,
		func(s raft.Server) bool { return nodeOf(s.ID) == node })
}

// hasSuccessor reports whether the latest configuration has a voter other than this replica.
func (g *Group) hasSuccessor() bool {
	for _, s := range g.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter && string(s.ID) != g.host.o.Replica {
			return true
		}
	}
	return false
}

// awaitDrained waits until every proposal is answered, and returns false if that takes more than twice the Raft
// timeout. Even a leader without a quorum steps down, and so answers its proposals, within one timeout.
func (g *Group) awaitDrained() bool {
	late := time.NewTimer(2 * g.host.o.Timeout)
	defer late.Stop()
	select {
	case <-g.proposals.drained:
		return true
	case <-late.C:
		return false
	}
}
