package client

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/envelope"
)

// Send seals a message, sends it, and returns when a majority of replicas has written it to disk. For higher
// throughput, use [Client.Sender], which does not wait for each message.
//
// Send retries with the same message ID until ctx is done, or for 30 seconds if ctx has no deadline. After an attempt
// with an unknown outcome, retries stop within 9 minutes, because the cluster deduplicates message IDs only for a
// limited time. If the [Error] has an unknown outcome, the message may have been stored. Calling Send again can then
// store a duplicate, unless both calls use the same [Key].
func (c *Client) Send(ctx context.Context, mailbox string, body []byte, opts ...SendOption) (Sent, error) {
	ctx, end := c.traceSend(ctx, Operation{Name: OperationSend, Destination: mailbox}, opts)
	sent, err := c.send(ctx, mailbox, body, opts)
	end(sent, err)
	return sent, err
}

// send implements Send, without tracing. It waits for the message's result.
func (c *Client) send(ctx context.Context, mailbox string, body []byte, opts []SendOption) (Sent, error) {
	box, err := c.mailbox(mailbox)
	if err != nil || ctx == nil {
		return c.Sender(mailbox).Send(ctx, body, opts...).Wait(ctx) // which fails at once
	}
	return box.sendAndWait(ctx, body, opts)
}

// sendAndWait sends a message through the mailbox's shared sender, and waits for its result until ctx ends.
func (b *mailbox) sendAndWait(ctx context.Context, body []byte, opts []SendOption) (Sent, error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	s := b.sharedSender()
	p := s.Send(ctx, body, opts...)
	if p.batch == nil {
		return p.sent, p.err
	}
	select {
	case <-p.batch.doneChannel():
		return p.sent, p.err
	case <-ctx.Done():
		return s.abandon(ctx, p)
	case <-b.c.ctx.Done():
		return s.abandon(b.c.ctx, p)
	}
}

// Sender returns a new asynchronous [Sender] for a mailbox. If the name is invalid, every call to its Send method
// fails.
func (c *Client) Sender(mailbox string, opts ...SenderOption) *Sender {
	box, err := c.mailbox(mailbox)
	s := newSender(c, box, opts...)
	s.err, s.isProgramsOwn = err, !c.isZero()
	s.traced = err == nil && c.opts.Trace != nil
	return s
}

// Uploaded describes a message that [Client.SendReader] has stored. SealedBytes counts only the bytes that this call
// sent.
type Uploaded struct {
	Sent
	Bytes   int64 // length of the body
	Resumed int64 // bytes of the body that were skipped because an earlier attempt had stored them
	Pieces  int   // number of pieces; 0 if the body was sent as an ordinary message
}

// SendReader reads r until io.EOF and sends the content as one message. The size is limited only by the mailbox's
// capacity, and only a few pieces are in memory at a time. A body of up to 1 MiB is sent as with [Client.Send]. A
// larger body is sent in sealed pieces. This requires that the mailbox is set to [OpensLarge] and that receivers use
// the [Large] option. The message becomes visible to receivers only after all of it has been stored. [TTL] and [After]
// count from that time.
//
// With a [Key], any process with the same identity can resume a failed upload within a day. To resume, call SendReader
// again with the body from its beginning. Pieces that the cluster already has are skipped, up to the first piece whose
// content has changed.
//
// If an upload has stored no piece for five minutes, the cluster may evict its pieces to free space for another send. A
// call that is still running then fails with [CodePreconditionFailed] and stores nothing.
//
// If the call fails, it returns an [io.Seeker] such as a file to where it was, so that the call can be repeated. Open
// any other body again: a later call that recognises the rest of r fails with [CodeBadRequest], and a [bufio.Reader]
// yields nothing more until it is reset.
//
// An error from r is wrapped in an [Error] with [CodeBadRequest]. When ctx is done, the call abandons a read from a
// pipe or a network connection, which you should then close. It waits for the current Read of any other reader.
func (c *Client) SendReader(ctx context.Context, mailbox string, r io.Reader, opts ...SendOption) (Uploaded, error) {
	u := &upload{c: c}
	u.asked.setOptions(opts)
	u.asked.options()
	ctx, end := c.traceSend(ctx, Operation{Name: OperationSend, Destination: mailbox}, opts)
	err := u.send(ctx, mailbox, r, append(slices.Clip(opts), Then(nil)))
	end(u.Sent, err)
	if u.asked.then != nil {
		u.asked.then(u.Sent, err)
	}
	return u.Uploaded, err
}

// FanoutResult is the result of a [Client.Fanout] for one mailbox.
type FanoutResult struct {
	Mailbox string
	Sent
	// Shared is true if the mailbox was sent the shared body, and false if it was sent a separate copy.
	Shared bool
	// Err is nil if the message was stored. Otherwise it is the *[Error] that [Client.Send] would have returned.
	Err error
	// Repeated is true if the mailbox also appears earlier in the list. The result is then a copy of the earlier
	// result, and no second message was sent.
	Repeated bool
}

// Fanout sends the same message to up to 1,000 mailboxes. For mailboxes that are set to [OpensShared], the body is
// sealed once, and is sent and stored once per mail group. Every other mailbox gets a separate copy. Receivers see no
// difference, and do not learn who else received the message.
//
// Fanout always returns one result for each name, in the order of mailboxes. A mailbox that is listed twice gets the
// message once. The error is nil if the message was stored in all mailboxes. Otherwise it wraps the first failure, and
// names its mailbox.
//
// Each mailbox is retried independently, as with [Client.Send]. Fanout returns only when all mailboxes have a result,
// so a mailbox that stays full delays the return until ctx is done. [FailFast] avoids that. Calling Fanout again with
// the same [Key] stores the message only in the mailboxes that do not have it yet.
//
// An [OnResult] callback is called as the results arrive. A [Then] callback is called for each name in order, just
// before Fanout returns.
func (c *Client) Fanout(ctx context.Context, mailboxes []string, body []byte, opts ...SendOption,
) ([]FanoutResult, error) {
	ctx, end := c.traceSend(ctx, Operation{Name: OperationSend, BatchSize: len(mailboxes)}, opts)
	results, err := c.fanOut(ctx, mailboxes, newFanout(c, body, opts))
	end(Sent{}, err)
	return results, err
}

// fanOut implements Fanout, without tracing.
func (c *Client) fanOut(ctx context.Context, mailboxes []string, f *fanout) ([]FanoutResult, error) {
	if err := f.checkMessage(ctx, mailboxes); err != nil {
		return f.failAll(mailboxes, err), err
	}
	ctx, stop := c.limitCall(ctx)
	defer stop()
	if err := f.begin(ctx); err != nil {
		return f.failAll(mailboxes, err), err
	}
	results := f.send(ctx, mailboxes)
	return results, firstFailure(results)
}

// firstFailure returns an error that counts the failed mailboxes and wraps the first failure, or nil if all have the
// message.
func firstFailure(results []FanoutResult) error {
	failed := slices.DeleteFunc(slices.Clone(results), func(r FanoutResult) bool { return r.Err == nil })
	if len(failed) == 0 {
		return nil
	}
	return fmt.Errorf("%d of %d mailboxes failed; first error, for %.255q: %w", len(failed), len(results),
		failed[0].Mailbox, failed[0].Err)
}

// Request sends a message and waits for the reply that its receiver sends with [Message.Reply]. The returned reply has
// already been acknowledged. Request waits until ctx is done, or for 30 seconds if ctx has no deadline. If no reply
// arrives, the error has an unknown outcome: the request is stored, and may still be handled until it expires; see
// [TTL].
//
// The [ReplyTo] option is required. It must name a mailbox that this identity owns and uses only for replies. Any
// number of calls and processes may share that mailbox: the nodes deliver each reply to the process that waits for it.
// A reply that arrives too late expires within minutes.
//
// [Key] and [Correlation] are not allowed. A reply is limited to 1 MiB.
func (c *Client) Request(ctx context.Context, mailbox string, body []byte, opts ...SendOption) (*Message, error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, err
	}
	var p Pending
	p.setOptions(opts)
	switch o := p.options(); {
	case o.replyTo == "" || o.replyTo == mailbox || o.replyKey != nil:
		e := errs.New(CodeBadRequest, nil, "a request needs a separate reply mailbox that this identity owns")
		e.Hint = "Create a mailbox for replies, and pass its name with client.ReplyTo"
		return nil, e
	case p.keyed || o.correlation != nil:
		return nil, errs.New(CodeBadRequest, nil, "a request cannot use the Key or Correlation option, or be a step")
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	box, err := c.mailbox(p.extra.replyTo)
	if err == nil { // nothing is sent whose answer could not be opened
		err = c.retry(ctx, func(ctx context.Context) error {
			_, err := box.reader(ctx)
			return err
		})
	}
	if err != nil {
		e := *errs.As(err)
		e.Detail = "reply mailbox: " + e.Detail
		return nil, &e
	}
	deadline, _ := ctx.Deadline()
	correlation := c.newCorrelation(deadline, box.name)
	answer := box.expectReply(correlation)
	defer box.answers.removeWaiter(correlation)
	if _, err := c.Send(ctx, mailbox, body, append(slices.Clip(opts), Correlation(correlation))...); err != nil {
		return nil, err
	}
	replies, err := c.traceReceive(ctx, box.name, func() ([]*Message, error) {
		select {
		case m := <-answer:
			return []*Message{m}, nil
		case <-c.ctx.Done():
			return nil, errs.WithOutcome(errs.New(CodeClosed, errs.ErrClosed, ""), true)
		case <-ctx.Done():
			return nil, box.answers.timeoutError(context.Cause(ctx))
		}
	})
	if err != nil {
		return nil, err
	}
	replies[0].ack(ctx) // if that fails, it comes again and is too late
	return replies[0], nil
}

// wantedSessionTime returns how long a session is to last.
func (c *Client) wantedSessionTime(stage sessionStage) time.Duration {
	if stage == sessionFirst {
		return c.opts.firstFor
	}
	return c.opts.SessionFor
}

// adjustSessionTime returns how long a session that is wanted for some time must last by this machine's clock. Nodes go
// by their own clock: for a node that is ahead, a short session would be over before it begins, and for one that is
// behind, a long session would be too long. ahead is the time that was added for nodes that are ahead; the session must
// not be used for that much longer.
func (c *Client) adjustSessionTime(wanted time.Duration) (lasts, ahead time.Duration) {
	skew := c.transport.Skew()
	ahead = max(skew, 0)
	most := envelope.MaxSessionLifetime + min(skew, 0)
	lasts = max(min(wanted+ahead, most), minSessionFor)
	return lasts, min(ahead, lasts-minSessionFor)
}
