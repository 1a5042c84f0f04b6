package node

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// rules is what the machines of the control group and of the mail groups have in common.
type rules interface {
	Apply(entries []machine.Entry, config *machine.Applied, outcomes bool) ([][]machine.Outcome, error)
	Applied() machine.Applied
	TimeMillis() int64
	Clock() *storage.Clock
	Level() uint8
	OnChecksum(func(index uint64, rows storage.Reader, done io.Closer))
	OnPoint(func(point [16]byte, rows storage.Reader, done io.Closer))
}

// Group connects a Raft group to its state machine and its proposer.
type Group struct {
	node           *Node
	id             uint16
	rules          rules
	rows           storage.Reader
	log            *raftlog.Group
	proposer       *proposer
	time           *groupTime
	compacting     chan struct{} // held during compactLog; unlike a mutex, it lets virtual time pass during the sync
	raisedAt       time.Time     // when this node last proposed to raise the group; watchNodes' own
	awaitedEntries atomic.Int64  // entries proposed here whose outcomes somebody waits for
	onFreed        func(*machine.Outcome)
	ready          chan struct{} // closed when log and proposer are set, because events may come before

	life context.Context // ends when the node begins to stop this replica in order to drop or replace it
	end  context.CancelFunc
	pins atomic.Int32
}

// pin keeps the replica running until unpin is called. It returns false if the replica is being stopped.
func (g *Group) pin() bool {
	g.pins.Add(1)
	if g.life.Err() != nil {
		g.unpin()
		return false
	}
	return true
}

// unpin releases a successful pin, so that the replica can stop.
func (g *Group) unpin() { g.pins.Add(-1) }

// WithLifetime returns a context that ends with ctx or with the replica's life.
func (g *Group) WithLifetime(ctx context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(g.life, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// IsStopping reports whether the node has begun to stop this replica in order to drop or replace it.
func (g *Group) IsStopping() bool { return g.life.Err() != nil }

// stop stops the replica and its proposer. It first waits until every pin is released.
func (g *Group) stop() {
	g.end()
	for g.pins.Load() > 0 {
		time.Sleep(fastPoll)
	}
	g.proposer.refuseCommands()
	g.node.host.Stop(g.log)
	g.proposer.close()
}

// configuredNodes returns the nodes in the configuration that this node has applied.
func (g *Group) configuredNodes() (voters, learners []string) {
	voters, learners = raftlog.Replicas(g.rules.Applied().Config)
	for _, replicas := range [][]string{voters, learners} {
		for i, replica := range replicas {
			replicas[i], _ = raftlog.SplitReplica(replica)
		}
	}
	return voters, learners
}

// start starts the Raft replica and the proposer. follow is called for every change of leadership, and applied after
// every batch of applied entries.
func (g *Group) start(follow func(raftlog.LeaderState), applied func()) error {
	g.ready = make(chan struct{})
	var said raftlog.LeaderState // the last leader that was logged
	log, err := g.node.host.Start(g.id, &replica{group: g, applied: applied}, func(s raftlog.LeaderState) {
		<-g.ready
		if s.Leader != "" && (s.Leader != said.Leader || s.Term != said.Term) {
			said = s
			g.node.membership.Holdings.SendNow()
			g.node.log.Info("leader changed", "group", s.Group, "term", s.Term, "leader", s.Leader)
		}
		follow(s)
	})
	if err != nil {
		return err
	}
	g.log = log
	g.proposer = newProposer(proposerOptions{
		propose: func(data []byte) proposal { return log.Propose(data) }, awaitedEntries: &g.awaitedEntries,
		controlIndex: g.node.control.appliedIndex, stamp: g.time.stampEntry, commitLatency: g.node.metrics.commit,
		onFreed:    g.onFreed,
		limitBytes: max(int(g.node.o.Memory.Proposals), maxEntryBytes), // never less than one full entry
	})
	close(g.ready)
	return nil
}

// compactLog removes the entries below first from the log. The relocator and erasures both do that.
func (g *Group) compactLog(first uint64) error {
	g.compacting <- struct{}{}
	defer func() { <-g.compacting }()
	return g.log.Cut(first)
}

// ID returns the number of the group. Group 0 is the control group, and the others are mail groups.
func (g *Group) ID() uint16 { return g.id }

// Rows returns a reader of the applied rows. Message rows become visible only after [Mail.WriteOut]. For a consistent
// snapshot of message rows, use [Mail.Messages].
func (g *Group) Rows() storage.Reader { return g.rows }

// NowMillis returns the timestamp for a new entry, in Unix milliseconds. It is this node's time, but never earlier than
// the timestamp of the last applied entry.
func (g *Group) NowMillis() int64 { return g.time.now() }

// TimeMillis returns the replicated time, which is the timestamp of the last entry that this node has applied.
func (g *Group) TimeMillis() int64 { return g.rules.TimeMillis() }

// Level returns the group's feature level, which determines the commands that the group may use.
func (g *Group) Level() uint8 { return g.rules.Level() }

// MustLead returns nil if this node leads the group and may serve it. It returns [ErrNotYet] or [ErrBelowFloor] if the
// node was elected but is not ready, and [ErrNotLeader] otherwise.
func (g *Group) MustLead() error {
	if err := g.checkElected(); err != nil {
		return err
	}
	return g.checkFloor()
}

// checkElected is [Group.MustLead] at any feature level.
func (g *Group) checkElected() error {
	switch s := g.log.State(); {
	case s.Leading && g.node.clock.compared.Load():
		return nil
	case s.Leader == g.node.o.Node:
		return ErrNotYet
	}
	return ErrNotLeader
}

// Status is the leader and the progress of a group, as seen by this node.
type Status struct {
	Leader          string // empty if no leader is known
	Term            uint64
	Commit, Applied uint64 // log indexes
}

// Status returns the leader and the progress of the group.
func (g *Group) Status() Status {
	led, at := g.log.State(), g.log.Status() // the term belongs to the leader: Raft may be in a later one
	return Status{Leader: led.Leader, Term: led.Term, Commit: at.Commit, Applied: at.Applied}
}

// CatchUp waits briefly until this node has applied all entries that the group committed before the call. If it
// returns nil, reads of this replica are current. It needs a quorum, even on the leader.
func (g *Group) CatchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, g.node.o.RaftTimeout)
	defer cancel()
	index, err := g.log.ReadIndex(ctx)
	if err != nil {
		return err
	}
	return g.log.AwaitApplied(ctx, index)
}

// Leader returns the name of the group's leader, or "" if no leader is known.
func (g *Group) Leader() string { return g.log.State().Leader }

// HasVote reports whether this replica is a voter in the group. A replica that replaces a lost one becomes a voter
// after it has caught up.
func (g *Group) HasVote() bool { return g.log.HasVote() }

// Propose proposes commands as one contiguous sequence. If too many proposals are in flight, it waits for capacity and
// eventually fails with [ErrBusy]. If Propose returns nil, the completion of every command is called exactly once.
//
// precondition, if not nil, is checked after the wait. If it returns false, nothing is proposed
// and Propose returns [ErrMoved]. precondition must not block or take locks.
func (g *Group) Propose(precondition func() bool, commands ...Command) error {
	if err := g.checkFloor(); err != nil {
		return err
	}
	return g.proposer.add(precondition, commands...)
}

// ProposeRelief is like [Group.Propose], for commands that reduce the group's load, such as acks. These commands may
// use twice the normal capacity, so they make progress while other commands wait.
func (g *Group) ProposeRelief(precondition func() bool, commands ...Command) error {
	if err := g.checkFloor(); err != nil {
		return err
	}
	return g.proposer.addRelief(precondition, commands...)
}

// ProposeNow is like [Group.Propose], for a caller that must not block. It ignores the capacity limit, so each caller
// may have only one such command in flight.
func (g *Group) ProposeNow(c Command) error {
	if err := g.checkFloor(); err != nil {
		return err
	}
	return g.proposer.addNow(c)
}

// Commit proposes a command, and returns its code when it is applied.
func (g *Group) Commit(ctx context.Context, command interface{ Append([]byte) []byte }) (machine.Code, error) {
	done := make(resultChannel, 1)
	if err := g.Propose(nil, Command{command.Append, done}); err != nil {
		return 0, err
	}
	select {
	case result := <-done:
		return result.code, result.err
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

type resultChannel chan commandResult

type commandResult struct {
	code machine.Code
	err  error
}

func (a resultChannel) Done(o *machine.Outcome, err error) {
	result := commandResult{err: err}
	if err == nil {
		result.code = o.Code
	}
	a <- result
}

// appender is any command of a state machine.
type appender = interface{ Append([]byte) []byte }
