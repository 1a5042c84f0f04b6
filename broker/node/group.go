package node

import (
	"context"
	"io"
	"sync"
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

// Group joins a Raft group to its machine and its proposer.
type Group struct {
	node     *Node
	id       uint16
	rules    rules
	rows     storage.Reader
	log      *raftlog.Group
	proposer *proposer
	time     *groupTime
	cutting  sync.Mutex
	raised   time.Time     // when this node last proposed to raise the new group; watchNodes' own
	asked    atomic.Int64  // entries proposed here whose outcomes somebody waits for
	ready    chan struct{} // closed when log and proposer are set, because events may come before
}

// start makes this node take part in the group. follow is called for every change of leadership, and applied after
// every run of entries.
func (g *Group) start(follow func(raftlog.LeaderState), applied func()) error {
	g.ready = make(chan struct{})
	var said raftlog.LeaderState // the last leader that was logged
	log, err := g.node.host.Start(g.id, &replica{group: g, applied: applied}, func(s raftlog.LeaderState) {
		<-g.ready
		if s.Leader != "" && (s.Leader != said.Leader || s.Term != said.Term) {
			said = s
			g.node.log.Info("leader changed", "group", s.Group, "term", s.Term, "leader", s.Leader)
		}
		follow(s)
	})
	if err != nil {
		return err
	}
	g.log = log
	g.proposer = newProposer(proposerOptions{
		propose: func(data []byte) proposal { return log.Propose(data) }, asked: &g.asked,
		control: g.node.controlIndex, stamp: g.time.stamp, commit: g.node.metrics.commit,
		limitBytes: max(int(g.node.o.Memory.Proposals), entryClosesAt), // never less than one full entry
	})
	close(g.ready)
	return nil
}

// controlIndex returns how far this node has applied the control group, and so which grants it decides by.
func (n *Node) controlIndex() uint64 { return n.control.machine.Applied().Index }

// cut removes the entries below first from the log. The relocator and erasures both do that.
func (g *Group) cut(first uint64) error {
	g.cutting.Lock()
	defer g.cutting.Unlock()
	return g.log.Cut(first)
}

// ID returns the group's number: 0 holds grants, the others mailboxes.
func (g *Group) ID() uint16 { return g.id }

// Rows returns a reader of the rows that were applied. It shows rows of messages only after [Mail.WriteOut]. To read
// those as they are at one moment, use [Mail.Messages].
func (g *Group) Rows() storage.Reader { return g.rows }

// NowMillis returns the time for a new entry: this node's time, but never an earlier one than that of the last entry
// that was applied.
func (g *Group) NowMillis() int64 { return g.time.now() }

// TimeMillis returns the replicated time: that of the last entry that was applied here.
func (g *Group) TimeMillis() int64 { return g.rules.TimeMillis() }

// Level returns the group's level, which says which commands it may use.
func (g *Group) Level() uint8 { return g.rules.Level() }

// MustLead returns an error unless this node leads the group: [ErrNotYet] if it is about to lead, otherwise
// [ErrNotLeader].
func (g *Group) MustLead() error {
	switch s := g.log.State(); {
	case s.Leading && g.node.clock.compared.Load():
		return nil
	case s.Leader == g.node.o.Node:
		return ErrNotYet
	}
	return ErrNotLeader
}

// Status is how far a group is and who leads it, as far as this node knows.
type Status struct {
	Leader          string // "" if none is known
	Term            uint64
	Commit, Applied uint64 // indexes of the log
}

// Status returns how far the group is and who leads it.
func (g *Group) Status() Status {
	led, at := g.log.State(), g.log.Status() // the term belongs to the leader: Raft may be in a later one
	return Status{Leader: led.Leader, Term: led.Term, Commit: at.Commit, Applied: at.Applied}
}

// catchUp waits a little for this node to apply all that the group has committed.
func (g *Group) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, g.node.o.RaftTimeout)
	defer cancel()
	index, err := g.log.ReadIndex(ctx)
	for err == nil && g.log.Status().Applied < index {
		err = pause(ctx, firstLooks)
	}
	return err
}

// Leader returns the node that leads the group, "" if none is known.
func (g *Group) Leader() string { return g.log.State().Leader }

// HasVote reports whether this replica has a vote in the group. A replica that has lost its log has none for a while.
func (g *Group) HasVote() bool { return g.log.HasVote() }

// Propose proposes commands, with no others between them. If the group has too much on its way, it waits for room, and
// gives up with [ErrBusy] after a while. After the wait it calls stands, unless that is nil. If stands returns false,
// the reason to propose the commands no longer holds: they are not proposed, and the error is [ErrMoved]. stands must
// neither block nor lock. If Propose returns nil, every command is told its outcome exactly once.
func (g *Group) Propose(stands func() bool, commands ...Command) error {
	return g.proposer.addAll(stands, commands...)
}

// ProposeRelief is Propose for commands that take load off the group, such as acks. They may use twice the room, so
// that they get through when other commands have to wait.
func (g *Group) ProposeRelief(stands func() bool, commands ...Command) error {
	return g.proposer.addRelief(stands, commands...)
}

// ProposeNow is Propose for a caller that must not block. It does not wait for room, so a caller may have only one such
// command on its way at a time.
func (g *Group) ProposeNow(c Command) error { return g.proposer.addNow(c) }
