package node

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

// A node takes erased mailboxes off its disk in rounds, each for all erasures that it knows by then:
//
//  1. It waits until it has applied their deletion, and cuts the log behind that. For a group that the node does not
//     hold, it waits until the leader has applied the deletion, and nothing of the group is left here.
//  2. It scrubs its stores and its history.
//  3. It rotates the data keys, and waits until the old ones are retired. Older segments go with them.
//  4. It writes ERASED.
//
// Rotating any earlier would copy secrets under the new keys: in tables, and in the entries of a quiet group, which the
// journal writes again into each new segment. After a crash, a round begins anew.

const (
	// erasurePoll is how often a node looks at what a round waits for.
	erasurePoll = 500 * time.Millisecond
	// maxScrubDelay bounds the pause between two attempts to scrub, which doubles: each one costs a compaction.
	maxScrubDelay = 30 * time.Second
)

// loadProgress reads from ERASED how far the ledger's erasures are off this disk.
func (e *Erasures) loadProgress(n *Node) error {
	e.node = n
	e.known.Store(&erasureList{})
	e.setStep("about to start")
	through, err := n.dir.ReadErased()
	e.erasedThrough.Store(through)
	return err
}

// setStep sets the description of the current step that [Erasures.Status] reports.
func (e *Erasures) setStep(doing string) { e.step.Store(&doing) }

// run removes erased mailboxes from this node's disk whenever there are new ones, until ctx ends.
func (e *Erasures) run(ctx context.Context) {
	for background.NextBeat(ctx, erasurePoll) == nil {
		pending, err := e.pending()
		if len(pending) > 0 {
			err = e.runRound(ctx, pending)
			e.setStep("about to start")
		}
		if err != nil && ctx.Err() == nil {
			e.node.log.Warn("cannot remove erased mailboxes from the disk", "err", err)
			e.setStep(err.Error())
			beat.Sleep(ctx, retireRetry)
		}
	}
}

// runRound removes the mailboxes of the pending erasures from the logs, the stores and the history, retires the data
// keys that covered them, and saves the progress. It blocks until all that is done.
func (e *Erasures) runRound(ctx context.Context, pending []Erasure) error {
	n := e.node
	for _, g := range n.mail {
		for own := erasuresOfGroup(pending, g.id); len(own) > 0; {
			if done, err := e.eraseFromGroup(ctx, g.id, own); done {
				break
			} else if err = cmp.Or(err, beat.Sleep(ctx, erasurePoll)); err != nil {
				return err
			}
		}
	}
	e.setStep("scrubbing the stores, after any backup or snapshot transfer that is reading them")
	began := time.Now()
	patience := fastPoll
	err := n.stores.Scrub(ctx, n.o.Groups, func() error {
		n.backups.YieldToErasure(began)
		patience = min(2*patience, maxScrubDelay)
		return beat.Sleep(ctx, patience)
	})
	if err == nil && e.onErase != nil {
		err = e.onErase(mailboxesOf(pending))
	}
	if err == nil {
		err = n.keys.Rotate()
	}
	for s := n.keys.Status(); err == nil && s.OldKeys > 0; s = n.keys.Status() {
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
func (e *Erasures) eraseFromGroup(ctx context.Context, group uint16, own []Erasure) (done bool, err error) {
	n := e.node
	g, unpin := n.pinMail(group)
	defer unpin()
	if g == nil {
		// The order matters: a transfer that begins after the first answer cannot bring the mailboxes here.
		e.setStep(fmt.Sprintf("waiting for the leader of group %d to confirm the deletion", group))
		for some := range slices.Chunk(mailboxesOf(own), peerrpc.MaxErased) {
			if _, err := n.membership.Placer.AskLeader(ctx, group, some); err != nil {
				return false, nil
			}
		}
		e.setStep(fmt.Sprintf("waiting until group %d has moved to or from this node", group))
		return n.membership.Placer.IsClear(group), nil
	}
	held, release := g.WithLifetime(ctx)
	defer release()
	e.setStep("waiting to apply the deletion")
	if err = e.awaitDeletion(held, g, own); err == nil {
		err = e.compactLogPast(held, g, own)
	}
	if err != nil && g.life.Err() != nil {
		return false, nil
	}
	return err == nil, err
}

// awaitCommitted waits until this node has applied all that a group has committed. It retries until ctx ends.
func (e *Erasures) awaitCommitted(ctx context.Context, g *Mail) (err error) {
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
func (e *Erasures) awaitDeletion(ctx context.Context, g *Mail, own []Erasure) error {
	// A node that is behind may lack a mailbox only because it has not heard of it yet.
	if err := e.awaitCommitted(ctx, g); err != nil {
		return err
	}
	for len(own) > 0 {
		deleted, err := e.Deleted(own[0])
		if deleted {
			g.ForgetKey(own[0].Mailbox)
			own = own[1:]
		} else if err = cmp.Or(err, beat.Sleep(ctx, erasurePoll)); err != nil {
			return err
		}
	}
	return nil
}

// compactLogPast compacts a group's log past all entries that may concern the deleted mailboxes. It waits until no node
// needs those entries.
func (e *Erasures) compactLogPast(ctx context.Context, g *Mail, own []Erasure) error {
	n, log := e.node, e.node.journal.Group(g.id)
	if err := e.awaitCommitted(ctx, g); err != nil { // rows show a deletion a moment before the index does
		return err
	}
	// A log keeps the last entry that was applied. If that is about one of them, the next tick has to take its place.
	first := g.rules.Applied().Index
	last, err := log.Entry(first)
	named := func(of Erasure) bool { return bytes.Contains(last.Data, of.Mailbox[:]) }
	if err != nil || slices.ContainsFunc(own, named) {
		first++
	}
	for {
		done, err := n.bodies.CompactLog(ctx, groupLog{&g.Group}, first)
		if done || err != nil {
			return err
		}
		e.setStep(cmp.Or(n.explainRetention(), "waiting for all nodes to apply the deletion"))
		if err := beat.Sleep(ctx, erasurePoll); err != nil {
			return err
		}
	}
}

// saveProgress durably records in ERASED that the erasures up to a ledger entry are off this disk.
func (e *Erasures) saveProgress(through uint64) error {
	n := e.node
	err := n.dir.WriteErased(through)
	if err == nil {
		e.erasedThrough.Store(through)
		n.log.Info("removed erased mailboxes from the disk", "ledger", through)
	}
	return err
}
