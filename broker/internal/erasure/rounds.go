package erasure

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// erasurePoll is how often a node looks at what a round waits for.
	erasurePoll = 500 * time.Millisecond
	// The pause between two attempts to scrub doubles from firstScrubDelay, because each attempt costs a compaction.
	firstScrubDelay = 20 * time.Millisecond
	maxScrubDelay   = 30 * time.Second
)

// LoadProgress reads from the data directory how far the ledger's erasures are off this disk. It must be called before
// the node installs a snapshot.
func (e *Service) LoadProgress() error {
	through, err := e.o.Dir.ReadErased()
	e.erasedThrough.Store(through)
	return err
}

// setStep sets the description of the current step that [Service.Status] reports.
func (e *Service) setStep(doing string) { e.step.Store(&doing) }

// runRounds removes erased mailboxes from this node's disk whenever there are new ones, until ctx ends.
func (e *Service) runRounds(ctx context.Context) {
	for background.NextBeat(ctx, erasurePoll) == nil {
		pending, err := e.listPending()
		if len(pending) > 0 {
			err = e.runRound(ctx, pending)
			e.setStep("about to start")
		}
		if err != nil && ctx.Err() == nil {
			e.o.Log.Warn("cannot remove erased mailboxes from the disk", "err", err)
			e.setStep(err.Error())
			beat.Sleep(ctx, retireRetry)
		}
	}
}

// runRound removes the mailboxes of the pending erasures from the logs, the stores and the history, retires the data
// keys that covered them, and saves the progress. It blocks until all that is done.
func (e *Service) runRound(ctx context.Context, pending []Erasure) error {
	for group := uint16(1); int(group) <= e.o.Groups; group++ {
		for own := erasuresOfGroup(pending, group); len(own) > 0; {
			done, err := e.eraseFromGroup(ctx, group, own)
			if done {
				break
			}
			if err := cmp.Or(err, beat.Sleep(ctx, erasurePoll)); err != nil {
				return err
			}
		}
	}
	e.setStep("scrubbing the stores, after any backup or snapshot transfer that is reading them")
	began := time.Now()
	delay := firstScrubDelay
	err := e.node.Stores().Scrub(ctx, e.o.Groups, func() error {
		e.o.YieldToErasure(began)
		delay = min(2*delay, maxScrubDelay)
		return beat.Sleep(ctx, delay)
	})
	if err == nil && e.onErase != nil {
		err = e.onErase(mailboxesOf(pending))
	}
	if err == nil {
		err = e.keys.Rotate()
	}
	for s := e.keys.Status(); err == nil && s.OldKeys > 0; s = e.keys.Status() {
		e.setStep(cmp.Or(s.Obstacle, "re-encrypting files with new data keys"))
		err = beat.Sleep(ctx, erasurePoll)
	}
	if err != nil {
		return err
	}
	return e.saveProgress(pending[len(pending)-1].Number)
}

// eraseFromGroup gets erased mailboxes out of the rows and the log of one group. done is false if it must be called
// again.
func (e *Service) eraseFromGroup(ctx context.Context, group uint16, own []Erasure) (done bool, err error) {
	g, unpin := e.node.PinReplica(group)
	defer unpin()
	if g == nil {
		// The order matters: a transfer that begins after the first answer cannot bring the mailboxes here.
		e.setStep(fmt.Sprintf("waiting for the leader of group %d to confirm the deletion", group))
		for some := range slices.Chunk(mailboxesOf(own), peerrpc.MaxErased) {
			if _, err := e.o.Placer.AskLeader(ctx, group, some); err != nil {
				return false, nil
			}
		}
		e.setStep(fmt.Sprintf("waiting until group %d has moved to or from this node", group))
		return e.o.Placer.IsClear(group), nil
	}
	held, release := g.WithLifetime(ctx)
	defer release()
	e.setStep("waiting to apply the deletion")
	err = e.awaitDeletion(held, g, own)
	if err == nil {
		err = e.compactLogPast(held, g, own)
	}
	if err != nil && g.IsStopping() {
		return false, nil
	}
	return err == nil, err
}

// awaitCommitted waits until this node has applied all that a group has committed. It retries until ctx ends.
func (e *Service) awaitCommitted(ctx context.Context, g Replica) (err error) {
	for err == nil && g.CatchUp(ctx) != nil {
		err = beat.Sleep(ctx, erasurePoll)
	}
	return err
}

// mailboxesOf returns the IDs of the erased mailboxes.
func mailboxesOf(all []Erasure) (ids [][16]byte) {
	for _, erasure := range all {
		ids = append(ids, erasure.Mailbox)
	}
	return ids
}

// erasuresOfGroup returns a new list of the erasures that concern one group.
func erasuresOfGroup(all []Erasure, group uint16) []Erasure {
	return slices.DeleteFunc(slices.Clone(all), func(of Erasure) bool { return of.Group != group })
}

// awaitDeletion waits until this node's replica has deleted the erased mailboxes, and drops their cached keys.
func (e *Service) awaitDeletion(ctx context.Context, g Replica, own []Erasure) error {
	// A node that is behind may lack a mailbox only because it has not heard of it yet.
	if err := e.awaitCommitted(ctx, g); err != nil {
		return err
	}
	for len(own) > 0 {
		deleted, err := e.Deleted(own[0])
		if deleted {
			g.ForgetKey(own[0].Mailbox)
			own = own[1:]
			continue
		}
		if err := cmp.Or(err, beat.Sleep(ctx, erasurePoll)); err != nil {
			return err
		}
	}
	return nil
}

// compactLogPast compacts a group's log past all entries that may concern the deleted mailboxes. It waits until no node
// needs those entries.
func (e *Service) compactLogPast(ctx context.Context, g Replica, own []Erasure) error {
	if err := e.awaitCommitted(ctx, g); err != nil { // rows show a deletion a moment before the index does
		return err
	}
	// A log keeps the last entry that was applied. If that is about one of them, the next tick has to take its place.
	first, last, err := g.LastApplied()
	named := func(of Erasure) bool { return bytes.Contains(last, of.Mailbox[:]) }
	if err != nil || slices.ContainsFunc(own, named) {
		first++
	}
	for {
		done, err := g.CompactLog(ctx, first)
		if done || err != nil {
			return err
		}
		e.setStep(cmp.Or(explainRetention(e.node.MemberStatuses()), "waiting for all nodes to apply the deletion"))
		if err := beat.Sleep(ctx, erasurePoll); err != nil {
			return err
		}
	}
}

// saveProgress durably records in ERASED that the erasures up to a ledger entry are off this disk.
func (e *Service) saveProgress(through uint64) error {
	err := e.o.Dir.WriteErased(through)
	if err == nil {
		e.erasedThrough.Store(through)
		e.o.Log.Info("removed erased mailboxes from the disk", "ledger", through)
	}
	return err
}
