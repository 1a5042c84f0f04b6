package client

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// PurgeOptions configures [Client.PurgeMailbox].
type PurgeOptions struct {
	// States selects the messages to delete. If it is empty, messages in every state are deleted, retained ones too.
	States []MessageState
	// Confirm, if set, is called once with the counts, before anything is deleted. If it returns false, nothing is
	// deleted. Messages that are stored while it runs are not deleted either way.
	Confirm func(Purged) bool
	// Timeout limits each request to the cluster. The default is 30 seconds. The context limits the entire operation.
	Timeout time.Duration
	// EvenIfEmpty carries out the purge although no message is selected. A purge of all ready, leased, delayed and
	// waiting messages frees each [DedupID], also those of acknowledged messages.
	EvenIfEmpty bool
}

// Purged describes a purge.
type Purged struct {
	// Counts has the number of messages in each selected state when the purge began, and Total is their sum.
	Counts map[MessageState]uint64
	Total  uint64
	// Before is the sequence number that the mailbox's next message got. Only messages below it are deleted.
	Before uint64
	// Removed counts the deleted messages. It differs from Total if messages changed their state meanwhile. It lacks
	// the messages of a request whose reply was lost, for example in a failover.
	Removed uint64
}

// PurgeMailbox permanently deletes the messages of a mailbox that are in the selected states. The mailbox, its settings
// and its keys stay. The principal must own the mailbox or have the manage permission, and the purge is audited.
//
// Only messages that were stored before the call are deleted, so senders can keep sending. The lease of a deleted
// message ends, and settling it fails with [CodeLeaseLost].
//
// A purge is not atomic. After an error, some messages may have been deleted, and the result counts those that are
// known. A new call deletes the rest, but also the messages that were stored in between. A purge continues through a
// failover, unless it selects [StateReady] without [StateWaiting] and the outcome of a request is unknown.
func (c *Client) PurgeMailbox(ctx context.Context, mailbox string, o PurgeOptions) (p Purged, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return p, err
	}
	box, err := c.mailbox(mailbox)
	if err != nil {
		return p, err
	}
	if len(o.States) == 0 {
		o.States = messageStates
	}
	m := wire.MailboxPurge{Mailbox: wire.MailboxRef{Slot: box.slot}}
	if m.States, err = stateSet(o.States); err != nil {
		return p, err
	}
	ask := func(request, reply wire.Message) error { return c.askAsManager(ctx, box, o.Timeout, request, reply) }
	var known wire.ResolveReply
	if err := ask(&wire.Resolve{Name: mailbox}, &known); err != nil {
		return p, err
	}
	m.Mailbox.ID = known.ID
	var counted wire.MailboxPurgeReply
	if err := ask(&m, &counted); err != nil {
		return p, errs.WithOutcome(errs.As(err), false)
	}
	p = purgedOf(&counted, o.States)
	if o.Confirm != nil && !o.Confirm(p) || p.Total == 0 && !o.EvenIfEmpty {
		return p, nil
	}
	for m.Before = p.Before; ; {
		var reply wire.MailboxPurgeReply
		if err := ask(&m, &reply); err != nil {
			e := errs.As(err)
			return p, errs.WithOutcome(e, e.Outcome == Unknown || len(m.Cursor) > 0)
		}
		p.Removed += reply.Removed
		m.Cursor = reply.Cursor
		if len(m.Cursor) == 0 {
			return p, nil
		}
	}
}

// purgedOf returns the counts in a reply for the selected states, and their total.
func purgedOf(r *wire.MailboxPurgeReply, states []MessageState) Purged {
	all := map[MessageState]uint64{
		StateReady: r.Ready, StateLeased: r.Leased, StateDelayed: r.Delayed, StateDead: r.Dead,
		StateWaiting: r.Waiting, StateRetained: r.Retained,
	}
	p := Purged{Counts: map[MessageState]uint64{}, Before: r.Before}
	for _, state := range states {
		p.Counts[state] = all[state]
	}
	for _, n := range p.Counts {
		p.Total += n
	}
	return p
}
