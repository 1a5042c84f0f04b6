package client

import (
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// OrderKey sets an ordering key, such as an order number. Messages with the same key in the same mailbox are handled
// one after another, in the order in which they were stored, by any number of receivers. Messages with different keys
// are handled in parallel. A key has 1 to 255 bytes; any other length fails with [CodeBadRequest].
//
// A [Sender] stores the messages of a key in the order of the calls to its Send method. If one of them fails, the later
// ones fail with [CodePredecessorFailed] until the program has learned of that failure: until [Sender.Flush] or that
// message's [Pending.Wait] has returned the error, or its [Then] callback has returned. Calls to [Client.Send],
// [Client.SendReader] and [Client.Fanout] are stored in order if each begins after the previous one has succeeded.
//
// The key itself is not sent, so put it into the body or a [Header] if the receiver needs it. Nodes see a hash of the
// key and the mailbox's ID. They can tell which messages share a key, and they can guess a key that has few possible
// values, such as a patient number. To prevent that, use an HMAC of the value under a secret that the senders share.
func OrderKey(key string) SendOption {
	return func(p *Pending) { p.options().order.key, p.options().order.set = key, true }
}

// NoGaps keeps an [OrderKey] failed until [Sender.Flush] has returned, whatever [Pending.Wait] and [Then] have
// reported. Use it if the code that gets the results does not stop the code that sends.
func NoGaps() SenderOption { return func(s *Sender) { s.gaps.untilFlush = true } }

// How a sender keeps the order of a key: the messages of a key that have no result yet form a list. A batch is not sent
// while one of its messages has a predecessor in another batch, and it keeps growing meanwhile. Within a batch, the
// node refuses the messages behind a refused one. So no message is stored before its predecessor, whatever happens to
// requests and connections. Batches that have no key in common are still pipelined.
//
// The lists of a strict mailbox differ from those of its keys. So when that setting changes, the next batch waits until
// all earlier ones have their results.

// senderOrder is what a sender knows about ordering keys. The sender's lock guards it.
type senderOrder struct {
	// concurrent is set for the sender behind Client.Send. Its messages come from calls that overlap, so they have no
	// order, and the failure of one must not affect the others.
	concurrent bool
	strict     bool                // the newest message was sealed for a strict mailbox
	last       map[string]*Pending // the end of each key's list; the key of a strict mailbox is ""
}

// messageOrder is the ordering key of a message, and the message's place in the key's list.
type messageOrder struct {
	key  string
	hash [8]byte
	set  bool

	// The sender's lock guards these.
	listed     bool
	list       string // the key in senderOrder.last
	prev, next *Pending
	doomed     error // the failure of a predecessor while this message was in flight
}

// check refuses a key of the wrong length.
func (o *messageOrder) check() error {
	if !o.set || len(o.key) > 0 && len(o.key) <= wire.OrderKeyBytes {
		return nil
	}
	e := errs.New(CodeBadRequest, nil, "the ordering key has %d bytes, but must have 1 to %d", len(o.key),
		wire.OrderKeyBytes)
	e.Hint = "Use a hash of a longer key, and omit the option for a message that needs no order"
	return e
}

// addTo puts the hash of the key, if there is one, into the header of a message to a mailbox.
func (o *messageOrder) addTo(h *wire.ClearHeader, mailbox [16]byte) {
	if o.set {
		o.hash = wire.HashOrderKey(mailbox, o.key)
		h.Options = h.Options.Set(wire.HeaderOrderingKey|wire.OptionCritical, o.hash[:])
	}
}

// isOrdered reports whether a sealed message must be stored after the earlier messages of its key.
func (p *Pending) isOrdered() bool {
	if o := p.extra; o != nil {
		return o.order.set || p.session.strict && !o.piece
	}
	return p.session.strict
}

// learnStrict makes the next message look up the mailbox again, if the sender's session is from before the mailbox
// became strict.
func (s *Sender) learnStrict(mailbox wire.MailboxRef) {
	if last := s.last.Load(); !s.order.concurrent && last != nil && !last.strict && !last.over.Load() {
		s.box.markOutdated(mailbox)
		last.over.Store(true) // the mailbox may be using a later session already
	}
}

// linkToKeyLocked appends a message that has just entered its batch to the list of its key.
func (s *Sender) linkToKeyLocked(p *Pending) {
	if s.order.concurrent {
		return
	}
	o := &p.options().order
	if !p.session.strict {
		o.list = o.key
	}
	if open := s.gaps.findBefore(p); open.exists() {
		s.endMessageLocked(p, predecessorFailed(open.code, false))
		s.cleanUpBatchLocked(p.batch)
		s.warnOfRefusalLocked(open)
		return
	}
	if s.order.last == nil {
		s.order.last = map[string]*Pending{}
	}
	o.listed = true
	p.setPredecessor(s.order.last[o.list])
	s.order.last[o.list] = p
}

// setPredecessor makes prev, which may be nil, the predecessor of p.
func (p *Pending) setPredecessor(prev *Pending) {
	o := &p.extra.order
	if o.prev != nil && o.prev.batch != p.batch {
		p.batch.waits--
	}
	o.prev = prev
	if prev != nil {
		prev.extra.order.next = p
		if prev.batch != p.batch {
			p.batch.waits++
		}
	}
}

// unlinkFromKeyLocked removes a message from the list of its key, and returns its successor or nil.
func (s *Sender) unlinkFromKeyLocked(p *Pending) *Pending {
	o := &p.extra.order
	prev, next := o.prev, o.next
	p.setPredecessor(nil)
	o.listed, o.next = false, nil
	switch {
	case next != nil:
		next.setPredecessor(prev)
	case prev != nil:
		prev.extra.order.next, s.order.last[o.list] = nil, prev
	default:
		delete(s.order.last, o.list)
	}
	return next
}

// endOrderedLocked removes a message that has its result from the list of its key. If it has failed, so do its
// successors.
func (s *Sender) endOrderedLocked(p *Pending) {
	next := s.unlinkFromKeyLocked(p)
	cause := p.err
	if cause == nil || errs.Is(cause, CodeClosed) { // closing ends all messages with its own error
		return
	}
	if first := p.extra.order.doomed; first != nil {
		cause = first
	}
	for next != nil {
		p = next
		if p.batch.inFlight { // the reply decides; if p was stored, so was its predecessor
			p.extra.order.doomed = cause
			return
		}
		next = s.unlinkFromKeyLocked(p)
		s.endMessageLocked(p, predecessorFailed(errs.As(cause).Code, p.unknown))
		s.cleanUpBatchLocked(p.batch)
	}
}

// predecessorFailed returns the error of a message whose predecessor has failed. It does not wrap the cause,
// because programs would take the cause's code for that of this message.
func predecessorFailed(cause Code, unknown bool) *Error {
	e := errs.New(CodePredecessorFailed, nil, "an earlier message with the same ordering key failed with %s", cause)
	e.Hint = "Get the earlier failure from Sender.Flush, then send the messages again in their order"
	return errs.WithOutcome(e, unknown)
}
