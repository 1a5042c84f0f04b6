package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
)

// Published is the result of [Client.Publish]. Both lists are sorted by mailbox.
type Published struct {
	// Recipients has a result for each subscriber, as from [Client.Fanout].
	Recipients []FanoutResult
	// Skipped lists the matching mailboxes that were sent nothing, because their owner has no signed title for them or
	// because they were deleted meanwhile. Err says which. Its outcome is unknown if that was noticed only after an
	// attempt that may have stored the copy.
	Skipped []FanoutResult
}

// AllowOwners names owners that [Client.Publish] must not skip. If one of them lacks a signed name, or a title for a
// matching mailbox, its copy fails with [CodeKeyChanged].
func AllowOwners(names ...string) SendOption {
	return func(p *Pending) { p.options().allowed = append(slices.Clip(p.options().allowed), names...) }
}

// RequireAll makes [Client.Publish] count every mailbox that it would skip as a recipient that has failed. The other
// subscribers still get their copies. Anybody who may create a matching mailbox can then make the call fail.
func RequireAll() SendOption { return func(p *Pending) { p.options().requireAll = true } }

// Publish sends a message to every mailbox that matches a wildcard pattern, the topic, and to which the client may
// send. A consumer subscribes by creating such a mailbox, and gets every message that is published after that.
//
// The nodes list the mailboxes, so a node can omit a subscriber, but it cannot add one. A copy goes only to an owner
// that has a signed name and an unexpired title for its mailbox, and to the client itself.
// "sealmq grant add NAME manage PATTERN" signs such a title.
//
// Publish fails with [CodeNotFound] if no mailbox matches, with [CodeKeyChanged] if it has to skip all of them, and
// with [CodeTooLarge] if more than 1,000 match. It has then sent nothing. Otherwise it works like [Client.Fanout], and
// skipped mailboxes are no error without [RequireAll]. A subscriber is not skipped, but fails with [CodeKeyChanged], if
// its title or its signed name has expired, or if the organisation has signed another key for it.
//
// Within a second of an earlier publish, copies leave for its subscribers while the nodes list the present ones. A
// mailbox that has stored such a copy is a recipient, even if it is deleted meanwhile. If the call fails without a
// recipient while a copy may be stored, the error has an unknown outcome, and none of those three codes.
//
// A full or paused subscriber is retried until ctx is done, which delays the return. To report it at once, pass
// [FailFast] and a [Key], and repeat the call later with the same key.
func (c *Client) Publish(ctx context.Context, topic string, body []byte, opts ...SendOption) (Published, error) {
	ctx, end := c.traceSend(ctx, Operation{Name: OperationPublish, Destination: topic}, opts)
	published, err := c.publish(ctx, topic, body, opts)
	end(Sent{}, err)
	return published, err
}

// publish implements Publish, without tracing. It lists the topic's mailboxes, and sends the message to them as a
// fan-out.
func (c *Client) publish(ctx context.Context, topic string, body []byte, opts []SendOption) (Published, error) {
	f := newFanout(c, body, opts)
	if err := f.checkMessage(ctx, nil); err != nil {
		return Published{}, err
	}
	if f.message.extra.requiredOwner() != nil {
		return Published{}, errs.New(CodeBadRequest, nil, "a topic can have many owners: use AllowOwners, not Owner")
	}
	ctx, stop := c.limitCall(ctx)
	defer stop()
	f.topic = &subscribers{c: c}
	if o := f.message.extra; o != nil {
		f.topic.allowed = o.allowed
	}
	listed, err := f.listWhileSending(ctx, topic)
	if err != nil {
		f.awaitResults(ctx, func(*recipient) {})
		return f.failPublish(topic, Published{}, err)
	}
	results := f.sendToListed(ctx, listed)
	if len(results) == 0 {
		return Published{}, c.explainEmptyTopic(topic)
	}
	var p Published
	requireAll := f.message.extra != nil && f.message.extra.requireAll
	for _, r := range results {
		leftOut := errors.Is(r.Err, pinstore.ErrUnsigned) || errs.Is(r.Err, CodeNotFound)
		if leftOut {
			c.reportSkip(r)
		}
		if leftOut && !requireAll && !f.topic.mustFail(r.Err) {
			p.Skipped = append(p.Skipped, r)
		} else {
			p.Recipients = append(p.Recipients, r)
		}
	}
	if len(p.Recipients) == 0 {
		return f.failPublish(topic, p, allSkippedError(p.Skipped))
	}
	return p, firstFailure(p.Recipients)
}

// Subscriber is a mailbox that matches a topic.
type Subscriber struct {
	Mailbox string
	ID      [16]byte
}

// Subscribers lists the mailboxes to which [Client.Publish] would try to send, sorted by name. It fails like Publish if
// there is none. See [AllowOwners] for allowed. The list is the nodes' word, so check each owner with
// [Client.Bind] before you send to it.
func (c *Client) Subscribers(ctx context.Context, topic string, allowed ...string) ([]Subscriber, error) {
	all, _, err := c.CheckSubscribers(ctx, topic, allowed...)
	return all, err
}

// CheckSubscribers is like [Client.Subscribers], but also returns the matching mailboxes that [Client.Publish] would
// skip, with the reasons. If it would skip all, they come with its error.
func (c *Client) CheckSubscribers(ctx context.Context, topic string, allowed ...string,
) (all []Subscriber, skipped []FanoutResult, err error) {
	matches, err := c.MatchTopic(ctx, topic, allowed...)
	for _, m := range matches {
		if m.Err == nil {
			all = append(all, m.Subscriber)
			continue
		}
		skipped = append(skipped, FanoutResult{Mailbox: m.Mailbox, Err: m.Err})
		c.reportSkip(skipped[len(skipped)-1])
	}
	return all, skipped, err
}

// allSkippedError returns the error of a topic whose matching mailboxes were all skipped.
func allSkippedError(skipped []FanoutResult) error {
	e := *errs.As(skipped[0].Err)
	e.Detail = strings.TrimSuffix(fmt.Sprintf("all %d matching mailboxes were skipped: %s", len(skipped), e.Detail),
		": ")
	return &e
}

// reportSkip emits an [EventSkipped] for a subscriber that got no copy.
func (c *Client) reportSkip(r FanoutResult) {
	c.emitThrottled(Event{Kind: EventSkipped, Mailbox: r.Mailbox, Err: r.Err}, "a subscriber of a topic got no copy")
}

// emitThrottled emits an event at most once a minute per mailbox. Its error has names, so the log gets only the
// summary.
func (c *Client) emitThrottled(e Event, summary string) {
	if c.warnings.markGiven(warning{summary, e.Mailbox}, c.now()) {
		c.emit(e)
		c.transport.Go(func() { c.log.Warn(summary) })
	}
}

// subscribers decides who may get the copies of a published message.
type subscribers struct {
	c       *Client
	allowed []string // see AllowOwners
}

// checkListed returns an error unless the owner that the nodes have listed for a mailbox could get a copy.
func (s *subscribers) checkListed(ctx context.Context, mailbox string, listed listedMailbox) error {
	owner := listed.owner
	if owner == s.c.Principal() || slices.Contains(s.allowed, owner) {
		return nil
	}
	return s.c.directory.CheckSubscriber(ctx, owner, mailbox)
}

// admitOwner returns an error unless a copy may be sealed to the owner of a mailbox. A session can outlast its title.
func (s *subscribers) admitOwner(ctx context.Context, owner *pinstore.Claim, mailbox string) error {
	_, err := s.c.directory.CheckOwner(ctx, owner, mailbox)
	return err
}

// mustFail reports whether a subscriber that was refused with err counts as failed, and not as skipped.
func (s *subscribers) mustFail(err error) bool {
	refused, isRefusal := errors.AsType[*NameError](err)
	return errors.Is(err, pinstore.ErrLapsed) || isRefusal && slices.Contains(s.allowed, refused.Name)
}
