package client

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/wire"
)

// findBackoffWithin limits how long a reject waits for its backoff, because the lease runs out meanwhile.
const findBackoffWithin = 3 * time.Second

// findBackoffs returns the delay after a failure for each valid handle. A handle has only the mailbox's ID and the
// message's number, so the rest is read from the cluster. That takes at most half of the time of ctx, which has a
// deadline, and never fails: what cannot be read counts as a first failure under the default settings.
func (c *Client) findBackoffs(ctx context.Context, texts []string) map[Handle]time.Duration {
	deadline, _ := ctx.Deadline()
	ctx, stop := context.WithTimeout(ctx, min(findBackoffWithin, time.Until(deadline)/2))
	defer stop()
	byMailbox := map[wire.MailboxRef][]Handle{}
	var refs []wire.MailboxRef
	for _, text := range texts {
		h, err := ParseHandle(text)
		if err != nil {
			continue
		}
		if byMailbox[h.Mailbox] == nil {
			refs = append(refs, h.Mailbox)
		}
		byMailbox[h.Mailbox] = append(byMailbox[h.Mailbox], h)
	}
	var mu sync.Mutex
	backoffs := map[Handle]time.Duration{}
	pace.SeveralAtOnce(refs, func(ref wire.MailboxRef) {
		delays := c.findDelays(ctx, ref)
		failures := c.countFailures(ctx, ref, byMailbox[ref])
		// Messages with equal counts get the same jitter, so that those of an ordering key are returned together.
		byCount := map[int]time.Duration{}
		mu.Lock()
		defer mu.Unlock()
		for _, h := range byMailbox[ref] {
			count := failures[h.Seq] + 1
			byCount[count] = cmp.Or(byCount[count], delays.delayAfter(count))
			backoffs[h] = byCount[count]
		}
	})
	return backoffs
}

// countFailures returns the earlier failures of leased messages by sequence number, as far as it can read them.
func (c *Client) countFailures(ctx context.Context, ref wire.MailboxRef, handles []Handle) map[uint64]int {
	seqs := make([]uint64, len(handles))
	for i, h := range handles {
		seqs[i] = h.Seq
	}
	slices.Sort(seqs)
	failures := map[uint64]int{}
	for len(seqs) > 0 {
		request := wire.Browse{Mailbox: ref, From: seqs[0], Before: seqs[len(seqs)-1] + 1, Limit: wire.BatchItems}
		var reply wire.BrowseReply
		if c.callSlot(ctx, ref.Slot, &request, &reply) != nil {
			break
		}
		for i := range reply.Items {
			failures[reply.Items[i].Seq] = int(reply.Items[i].Failures)
		}
		read, _ := slices.BinarySearch(seqs, reply.Next)
		seqs = seqs[max(read, 1):]
	}
	return failures
}

// findDelays returns the backoff of a mailbox, or the default one if the client cannot learn it.
func (c *Client) findDelays(ctx context.Context, ref wire.MailboxRef) failureDelays {
	box := c.findMailboxByID(ctx, ref)
	if box == nil {
		return defaultDelays
	}
	known, err := box.resolve(ctx, recordFresh)
	if err != nil {
		known = box.cachedView()
	}
	if known == nil {
		return defaultDelays
	}
	return delaysOf(known)
}

// findMailboxByID returns nil if the client cannot see the mailbox. One that it has not used yet costs a listing.
func (c *Client) findMailboxByID(ctx context.Context, ref wire.MailboxRef) *mailbox {
	if name := c.boxes.findName(ref); name != "" {
		return c.boxes.keepMailbox(c, name)
	}
	for listed, err := range c.Mailboxes(ctx, MailboxFilter{}) {
		if err == nil && listed.ID == ref.ID {
			box, _ := c.mailbox(listed.Name)
			return box
		}
	}
	return nil
}
