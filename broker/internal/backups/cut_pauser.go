package backups

import (
	"context"
	"errors"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
)

// pauser takes the steps of a cut in the groups that this node leads.
type pauser struct {
	*env

	mu     sync.Mutex
	point  [16]byte // together with round, it identifies the latest request for a pause
	round  uint64
	pauses []Pause // of that request's groups, in ascending order
}

// HandleCut takes a step of a cut for the node that writes a backup.
func (b *Service) HandleCut(from string, call *peerrpc.BackupCut) error {
	ctx, cancel := context.WithTimeout(context.Background(), b.cutTimeout())
	defer cancel()
	return b.runner.pauser.takeStep(ctx, from, call)
}

// takeStep checks, pauses, commits the point or resumes in the groups of a call. It refuses unless the caller is the
// node that writes the current backup.
func (p *pauser) takeStep(ctx context.Context, from string, call *peerrpc.BackupCut) error {
	if run := p.node.Control().Backups().Run; run.Point != call.Point || run.Node != from {
		return peerrpc.ErrRefused
	}
	if p.o.BeforeCutStep != nil {
		p.o.BeforeCutStep(uint8(call.Step))
	}
	switch call.Step {
	case peerrpc.CutCheck:
		return p.eachReplica(call, Replica.MustLead)
	case peerrpc.CutPause:
		return p.pauseGroups(call)
	case peerrpc.CutMark:
		return p.markGroups(ctx, call)
	}
	for _, pause := range p.takePauses(call) {
		pause.Resume()
	}
	return nil
}

// eachReplica calls fn with this node's pinned replica of each group of a call. It stops at the first error, or at a
// group that the node does not hold.
func (p *pauser) eachReplica(call *peerrpc.BackupCut, fn func(Replica) error) error {
	for _, group := range call.Groups.List() {
		if int(group) > p.o.Groups {
			return peerrpc.ErrMalformed
		}
		g, unpin := p.node.PinReplica(group)
		if g == nil {
			return peerrpc.ErrRefused
		}
		err := fn(g)
		unpin()
		if err != nil {
			return err
		}
	}
	return nil
}

// pauseGroups makes the groups of a call hold new commands back. It does so only once for each round, so the pauses
// that get a point are those that the writer has heard of.
func (p *pauser) pauseGroups(call *peerrpc.BackupCut) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if call.Point == p.point && call.Round <= p.round {
		return peerrpc.ErrRefused
	}
	p.point = call.Point
	p.round = call.Round
	p.pauses = nil
	return p.eachReplica(call, func(g Replica) error {
		pause, err := g.PauseCommands(pauseLimit)
		if err == nil {
			p.pauses = append(p.pauses, pause)
		}
		return err
	})
}

// takePauses returns the pauses of a call's round, and forgets them.
func (p *pauser) takePauses(call *peerrpc.BackupCut) (pauses []Pause) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if call.Point == p.point && call.Round == p.round {
		pauses = p.pauses
		p.pauses = nil
	}
	return pauses
}

// markGroups commits the point in all groups that the call's round has paused, and puts the indexes into the reply.
func (p *pauser) markGroups(ctx context.Context, call *peerrpc.BackupCut) error {
	pauses := p.takePauses(call)
	if len(pauses) != len(call.Groups.List()) {
		return peerrpc.ErrRefused
	}
	call.Indexes = make([]uint64, len(pauses))
	errs := make([]error, len(pauses))
	var all sync.WaitGroup
	for i, pause := range pauses {
		all.Go(func() { call.Indexes[i], errs[i] = pause.CommitPoint(ctx, call.Point) })
	}
	all.Wait()
	return errors.Join(errs...)
}
