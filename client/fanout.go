package client

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// fanout is one call of [Client.Fanout] or [Client.Publish].
//
// A copy goes to a [Sender] of its mailbox, which batches and retries it like any message. That happens at once if the
// client has all that the copy needs. A groupFanout looks up what is missing, and sends the shared bodies. The calling
// goroutine collects the results.
type fanout struct {
	c       *Client
	message Pending // what every recipient begins with
	content envelope.Message
	share   func() (*envelope.Shared, error) // seals content, once
	topic   *subscribers                     // nil unless the message is published

	listed map[string]listedMailbox // of a topic, according to the nodes
	early  []*recipient             // the copies that were sent before the listing had arrived

	mu          sync.Mutex
	open        int           // the recipients that have no result yet
	ended       []*recipient  // those whose results the calling goroutine has not seen
	copies      []*recipient  // those that senders have taken
	isAbandoned bool          // the context of the call has ended
	news        chan struct{} // holds one signal for the calling goroutine
}

func newFanout(c *Client, body []byte, opts []SendOption) *fanout {
	f := &fanout{c: c, message: Pending{body: body}, news: make(chan struct{}, 1)}
	f.message.setOptions(opts)
	return f
}

// checkMessage refuses what is wrong for every mailbox.
func (f *fanout) checkMessage(ctx context.Context, mailboxes []string) error {
	if err := cmp.Or(f.c.checkUsable(ctx), f.message.checkOptions(), f.message.refuseDedupID()); err != nil {
		return err
	}
	if len(mailboxes) > wire.FanoutMailboxes {
		e := errs.New(CodeTooLarge, nil, "a fan-out is limited to %d mailboxes, but got %d", wire.FanoutMailboxes,
			len(mailboxes))
		e.Hint = "Split the list, and send to each part separately"
		return e
	}
	if size, limit := len(f.message.body), int(f.c.limits().BodyBytes); size > limit {
		return errs.New(CodeTooLarge, nil, "the body is %d bytes, but the cluster's limit is %d", size, limit)
	}
	return nil
}

// begin makes the content that all recipients have in common, and waits until the groups of all slots are known.
func (f *fanout) begin(ctx context.Context) error {
	c := f.c
	if err := c.retry(ctx, func(ctx context.Context) error {
		_, err := c.transport.Groups(ctx)
		return err
	}); err != nil {
		return err
	}
	c.addTraceHeaders(ctx, &f.message)
	f.message.body = slices.Clone(f.message.body) // A sender may still read it after the call has given up.
	f.content.Body = f.message.body
	f.message.extra.copyTo(&f.content, c.now())
	if o := f.message.extra; o != nil && o.compress {
		if packed := envelope.Compress(f.content.Body); packed != nil {
			f.content.Body, f.content.CompressedFrom = packed, uint64(len(f.content.Body))
		}
	}
	f.share = sync.OnceValues(func() (*envelope.Shared, error) {
		return envelope.Share(f.content.Body, f.content.Options)
	})
	return nil
}

// failAll returns the results of a message that was sent to nobody.
func (f *fanout) failAll(mailboxes []string, err error) []FanoutResult {
	byName := map[string]*recipient{}
	for _, name := range mailboxes {
		if byName[name] == nil {
			byName[name] = &recipient{name: name, Pending: Pending{err: err}}
			f.reportResult(byName[name])
		}
	}
	return f.listResults(mailboxes, byName)
}

// send sends the message to the mailboxes, and returns a result for each name in order.
func (f *fanout) send(ctx context.Context, mailboxes []string) []FanoutResult {
	byName := make(map[string]*recipient, len(mailboxes))
	to := make([]*recipient, 0, len(mailboxes))
	for _, name := range mailboxes {
		if byName[name] == nil {
			byName[name] = f.newRecipient(name)
			to = append(to, byName[name])
		}
	}
	f.start(ctx, to)
	f.awaitResults(ctx, f.reportResult)
	return f.listResults(mailboxes, byName)
}

// listResults returns a result for each name in order, and calls the function of [Then] with each.
func (f *fanout) listResults(mailboxes []string, byName map[string]*recipient) []FanoutResult {
	results := make([]FanoutResult, len(mailboxes))
	for i, name := range mailboxes {
		r := byName[name]
		results[i] = r.result()
		results[i].Repeated, r.isListed = r.isListed, true
		if f.message.then != nil {
			f.message.then(results[i].Sent, results[i].Err)
		}
	}
	return results
}

// reportResult calls the function of [OnResult], if there is one.
func (f *fanout) reportResult(r *recipient) {
	if o := f.message.extra; o != nil && o.onResult != nil {
		o.onResult(r.result())
	}
}

// start begins to send to some recipients. It waits for nothing.
func (f *fanout) start(ctx context.Context, to []*recipient) {
	f.countOpen(len(to))
	remembered := names.WithoutFetching(ctx)
	var slow []*recipient
	for _, r := range to {
		switch {
		case r.box == nil:
			r.end(r.err)
		case !r.tryQueueCopy(remembered):
			r.index = len(slow)
			slow = append(slow, r)
		}
	}
	f.startGroups(ctx, slow)
}

func (f *fanout) countOpen(change int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.open += change
}

// noteCopy remembers a copy that a sender has taken, so that it ends with the call.
func (f *fanout) noteCopy(ctx context.Context, r *recipient) {
	f.mu.Lock()
	f.copies = append(f.copies, r)
	isLate := f.isAbandoned
	f.mu.Unlock()
	if isLate {
		r.batch.sender.abandon(ctx, &r.Pending)
	}
}

// noteEnd passes a recipient that has its result to the calling goroutine. It never blocks, and wakes that goroutine
// only if it has something to do before the last result.
func (f *fanout) noteEnd(r *recipient) {
	f.mu.Lock()
	f.ended = append(f.ended, r)
	f.open--
	o := f.message.extra
	isAwaited := f.open == 0 || o != nil && o.onResult != nil || r.isEarly && r.err != nil
	f.mu.Unlock() // From here on, awaitResults may change the recipient.
	if isAwaited {
		notify(f.news)
	}
}

// awaitResults calls handle for each recipient that ends, until none is left. handle may start further recipients.
func (f *fanout) awaitResults(ctx context.Context, handle func(*recipient)) {
	for done := ctx.Done(); ; {
		f.mu.Lock()
		ended, open := f.ended, f.open
		f.ended = nil
		f.mu.Unlock()
		for _, r := range ended {
			r.explainResult()
			handle(r)
		}
		switch {
		case len(ended) > 0:
			continue
		case open == 0:
			return
		}
		select {
		case <-f.news:
		case <-done:
			done = nil
			f.abandonCopies(ctx)
		}
	}
}

// abandonCopies ends the copies that have no result, because ctx has ended.
func (f *fanout) abandonCopies(ctx context.Context) {
	f.mu.Lock()
	copies := f.copies
	f.isAbandoned = true
	f.mu.Unlock()
	for _, r := range copies {
		r.batch.sender.abandon(ctx, &r.Pending)
	}
}
