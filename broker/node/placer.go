package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/snapshot"
	"github.com/sealmq/sealmq/internal/beat"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// The layout says which mail groups a node should hold, but the node acts only on the word of each group's leader:
//
//   - It copies a group after the leader has added it as a learner, from a holder that has applied that change. The
//     holders then keep their logs for it, so the copy cannot become too old. The bodies follow while the replica runs.
//   - It deletes a group only if, after its replica has stopped, the leader confirms a configuration without this node.
//     An outdated layout therefore deletes nothing, and a replica cannot be promoted just before it is deleted.
//
// The term and the vote of a deleted group stay, because the node may get the group again. Each step can be repeated
// after a crash: see [storage.Stores.MarkAbsent].

// placer brings the mail groups that this node holds in line with the layout, one at a time.
type placer struct {
	node    *Node
	wake    chan struct{}              // has room for one signal
	turn    chan struct{}              // holds a token while no replica may stop
	changes atomic.Uint64              // counts the replicas that it has started or stopped
	lacking [MaxGroups + 1]atomic.Bool // the group's log lacks entries that the leader has compacted
	clear   [MaxGroups + 1]atomic.Bool // nothing of the group is on this node, and no transfer is running
}

func (p *placer) prepare(n *Node) {
	p.node, p.wake, p.turn = n, make(chan struct{}, 1), make(chan struct{}, 1)
}

// steady keeps all replicas running until release is called.
func (p *placer) steady(ctx context.Context) (release func(), err error) {
	select {
	case p.turn <- struct{}{}:
		return func() { <-p.turn }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// isClear reports whether nothing of a group is on this node.
func (p *placer) isClear(group uint16) bool { return p.clear[group].Load() }

// run places groups as long as the node runs.
func (p *placer) run(ctx context.Context) {
	n := p.node
	for {
		wait := beat.Until(reportLook)
		for _, g := range n.mail {
			pending, err := p.place(ctx, g)
			if ctx.Err() != nil {
				return
			} else if err != nil {
				n.fatal(fmt.Errorf("moving group %d: %w", g.id, err))
				return
			} else if pending {
				wait = min(wait, n.o.RaftTimeout/4)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		case <-time.After(wait):
		}
	}
}

// place takes the next step for a group. pending is true if it waits for other nodes. An error is one of this node.
func (p *placer) place(ctx context.Context, g *MailGroup) (pending bool, err error) {
	n := p.node
	if n.LayoutVersion() == 0 || n.wiped.Load() {
		return false, nil
	}
	if g.Held() && p.lacking[g.id].Load() {
		if err := p.abandon(ctx, g); err != nil {
			return false, err
		}
	}
	switch wanted := n.Placement(g.id).Has(n.o.Node); {
	case wanted && !g.Held():
		return p.fetch(ctx, g)
	case !wanted && !p.isClear(g.id):
		return p.drop(ctx, g)
	}
	return false, nil
}

// abandon stops a replica that cannot continue with its log, and gives its rows up. The log and the bodies stay.
func (p *placer) abandon(ctx context.Context, g *MailGroup) error {
	release, err := p.steady(ctx)
	if err != nil {
		return err
	}
	defer release()
	p.node.log.Warn("the other nodes have compacted log entries that this node needs; replacing its rows of the group",
		"group", g.id)
	return errors.Join(p.stop(ctx, g), p.node.stores.MarkAbsent(g.id))
}

func (p *placer) stop(ctx context.Context, g *MailGroup) error {
	err := g.stop(ctx)
	p.changes.Add(1)
	background.Signal(p.node.holdings.changed)
	return err
}

func (p *placer) start(ctx context.Context, g *MailGroup) error {
	p.lacking[g.id].Store(false)
	r, err := g.start()
	if err != nil {
		return err
	}
	p.node.tasks.Go(r.keepTime)
	p.changes.Add(1)
	background.Signal(p.node.holdings.changed)
	return nil
}

// fetch copies the rows of a group from another node, and starts a replica on them.
func (p *placer) fetch(ctx context.Context, g *MailGroup) (pending bool, err error) {
	n, log := p.node, p.node.journal.Group(g.id)
	// An erasure that finds the group clear must know that any transfer is confirmed later than its own question.
	wasClear := p.clear[g.id].Swap(false)
	c, err := p.confirm(ctx, g.id, nil)
	// A replica that has kept its log may be what the group needs to elect a leader, so it does not wait for one.
	if err == nil && !c.added || err != nil && log.LastIndex() == 0 || n.space.isFull(n.o.Node) {
		p.clear[g.id].Store(wasClear)
		return true, nil
	}
	s := n.snapshots.NewTransfer(n.host, n.stores, g.id)
	s.MinIndex = c.applied
	if !n.votesIn(g.id) {
		s.RateLimit = func() int64 { return n.roster.current.Load().MoveRate }
	}
	s.Wanted = func() bool { return n.Placement(g.id).Has(n.o.Node) }
	s.BeforeCommit = func(at storage.Applied) error { return raftlog.GoOnBehind(log, at.Index, at.Term) }
	defer n.host.Stand(nil)
	donors := slices.Concat(n.Placement(g.id).Voters, g.report().Voters, n.Placement(g.id).Learners)
	if i := slices.Index(donors, g.Leader()); i >= 0 { // the leader has the most to do, so it comes last
		donors = append(slices.DeleteFunc(donors, func(node string) bool { return node == g.Leader() }), g.Leader())
	}
	if err := s.TrySources(ctx, donors); errors.Is(err, snapshot.ErrLocal) {
		return false, err
	} else if err != nil {
		if ctx.Err() == nil {
			n.repeated.Warn("snapshot transfer has not succeeded yet; retrying", "group", g.id, "err", err)
		}
		return true, nil
	}
	n.log.Info("snapshot of a group installed", "group", g.id)
	n.snapshots.Progress.DoneBytes.Store(0)
	return false, p.start(ctx, g)
}

// drop deletes everything that this node has of a group, if the group no longer has this node.
func (p *placer) drop(ctx context.Context, g *MailGroup) (pending bool, err error) {
	n, log := p.node, p.node.journal.Group(g.id)
	if g.Held() || log.LastIndex() > 0 {
		if left, err := p.leave(ctx, g); err != nil || !left {
			return true, err
		}
		first, _ := log.Base()
		if err := log.TruncateSuffix(first); err != nil {
			return false, err
		}
		n.log.Info("deleting a group that has moved to another node", "group", g.id)
	}
	if err := errors.Join(n.stores.MarkAbsent(g.id), n.stores.Clear(ctx, g.id)); err != nil {
		return false, err
	}
	p.changes.Add(1)
	p.clear[g.id].Store(true)
	return false, nil
}

// leave stops the replica of a group and marks the group as absent, if its leader confirms that this node is out.
func (p *placer) leave(ctx context.Context, g *MailGroup) (left bool, err error) {
	out := func() bool {
		c, err := p.confirm(ctx, g.id, nil)
		return err == nil && !c.listed
	}
	if r := g.replica.Load(); r == nil {
		return out(), nil
	} else if r.MustLead() == nil || !out() { // this first answer only saves a needless stop
		return false, nil
	}
	release, err := p.steady(ctx)
	if err != nil {
		return false, err
	}
	defer release()
	if err := p.stop(ctx, g); err != nil {
		return false, err
	}
	if hold := p.node.o.Testing.Dropping; hold != nil {
		hold(g.id)
	}
	if !out() {
		return false, p.start(ctx, g)
	}
	return true, p.node.stores.MarkAbsent(g.id)
}

// confirmMailboxes is how many erased mailboxes one confirmation may name.
const confirmMailboxes = 4096

// confirmation is a leader's answer to seedConfirm: u8 version 1, u8 flags, u64 applied. The leader gives it after it
// has confirmed its leadership with a quorum, and has applied all that was committed.
type confirmation struct {
	applied uint64
	added   bool // the asking node is in the committed configuration
	listed  bool // it is in that configuration, or in a later one that may still be committed
}

const confirmAdded, confirmListed = 1, 2

// confirm asks a group's leader about this node. It fails if the leader still has one of the erased mailboxes.
func (p *placer) confirm(ctx context.Context, group uint16, erased []Erasure) (confirmation, error) {
	n := p.node
	q := &seedQuestion{what: seedConfirm, group: group}
	for _, e := range erased {
		q.payload = append(q.payload, e.Mailbox[:]...)
	}
	leader := n.mail[group-1].Leader()
	if leader == "" {
		return confirmation{}, ErrNoHolder
	}
	answer, err := n.askNode(ctx, leader, q)
	if err != nil {
		return confirmation{}, err
	}
	r := codec.NewReader(answer)
	version, flags, applied := r.U8(), r.U8(), r.U64()
	if r.Err() != nil || version != seedVersion {
		return confirmation{}, errSeedMessage
	}
	return confirmation{applied, flags&confirmAdded != 0, flags&confirmListed != 0}, nil
}

// answerConfirm answers seedConfirm.
func (p *placer) answerConfirm(node string, q *seedQuestion) ([]byte, error) {
	n := p.node
	g, unpin := n.pin(q.group)
	defer unpin()
	if g == nil || len(q.payload)%16 != 0 || g.MustLead() != nil {
		return nil, raftlog.ErrNotFound
	}
	term, listed := g.Status().Term, g.log.Lists(node)
	if g.CatchUp(g.life) != nil {
		return nil, raftlog.ErrNotFound
	}
	for id := range slices.Chunk(q.payload, 16) {
		if deleted, _ := n.erasures.Deleted(Erasure{Group: q.group, Mailbox: [16]byte(id)}); !deleted {
			return nil, raftlog.ErrNotFound
		}
	}
	flags := byte(0)
	if voters, learners := g.replicas(); slices.Contains(voters, node) || slices.Contains(learners, node) {
		flags |= confirmAdded | confirmListed
	} else if listed || g.log.Lists(node) {
		flags |= confirmListed
	}
	if g.MustLead() != nil || g.Status().Term != term {
		return nil, raftlog.ErrNotFound
	}
	return codec.AppendU64([]byte{seedVersion, flags}, g.rules.Applied().Index), nil
}
