package client

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

const (
	// openersMost is how many goroutines open the messages of a page, and openerItems how many messages justify one.
	openersMost = 4
	openerItems = 64
	// openerBytes limits the plaintext that one of them produces. A page of compressed messages can grow to a GiB, so
	// the remaining messages are opened one by one when the program gets to them.
	openerBytes = 2 << 20
)

var errClusterReceipt = errors.New("this is one of the cluster's receipts, which sealmq receipt recv reads")

// browsePage is one reply of a peek or replay, with the messages that are opened from it.
type browsePage struct {
	mailbox string
	replay  bool
	follow  bool
	reader  *reader // nil if the reply has no bodies
	reply   wire.BrowseReply

	anySender bool // see browser

	messages []browsedMessage
	opening  sync.WaitGroup
}

// browsedMessage is one message of a page.
type browsedMessage struct {
	*StoredMessage
	session *acceptedSession
	opened  bool   // an attempt was made
	failed  *Error // a temporary failure that is not the message's fault, and ends the iteration
}

// initMessages creates an unopened message for each item of the reply. closed, which may be nil, says why the reply has
// no bodies, and becomes the error of every message.
func (p *browsePage) initMessages(closed error) {
	p.messages = make([]browsedMessage, len(p.reply.Items))
	for i := range p.messages {
		m := storedMessage(p.mailbox, &p.reply.Items[i])
		m.Err = closed
		p.messages[i] = browsedMessage{StoredMessage: &m, opened: p.reader == nil}
	}
}

// acceptSessions accepts the sessions of the reply. It returns false if other keys might accept more of them.
func (p *browsePage) acceptSessions() bool {
	r, all := p.reader, true
	for _, s := range p.reply.Sessions {
		key := sessionKey{r.known.Ref.ID, envelope.SessionID(r.known.Ref.ID, s.Init)}
		r.c.accepted.addHeader(key, s.Init, wire.OriginOf(s.Options))
		if session := r.c.accepted.get(key); session != nil {
			_, err := session.open(key.mailbox, &r.addressee, r.keys)
			all = all && (err == nil || errors.Is(err, envelope.ErrUnsupported))
		}
	}
	return all
}

// awaitsKey reports whether the key of an epoch was created on another host, and can still be copied from there. That
// is so if the owner publishes the key, or if it lies between the reader's keys and one that the owner publishes.
func (p *browsePage) awaitsKey(epoch uint32) bool {
	r := p.reader
	_, highest, _ := r.keys.Epochs()
	return slices.ContainsFunc(r.known.Record.Epochs, func(e envelope.EpochPublic) bool {
		return (epoch == e.Number || highest < epoch && epoch < e.Number) && r.keys.Find(e.ID(), e.Number) == nil
	})
}

// openAhead starts to open the messages in parallel. Wait for p.opening before calling message.
func (p *browsePage) openAhead(ctx context.Context) {
	n := len(p.messages)
	if p.reader == nil || n < openerItems {
		return
	}
	openers := min(openersMost, runtime.GOMAXPROCS(0), n/openerItems)
	for k := range openers {
		p.opening.Go(func() {
			for i, room := k*n/openers, openerBytes; i < (k+1)*n/openers && room > 0 && ctx.Err() == nil; i++ {
				p.openMessage(ctx, i)
				if p.messages[i].Message != nil {
					room -= len(p.messages[i].Message.Body)
				}
			}
		})
	}
}

// takeMessage removes message i from the page and returns it, opened. Its sender is checked only now, because handling
// the preceding message may have pinned that name.
func (p *browsePage) takeMessage(ctx context.Context, i int) (*StoredMessage, error) {
	if !p.messages[i].opened {
		p.openMessage(ctx, i)
	}
	b := p.messages[i]
	p.messages[i] = browsedMessage{}
	if b.failed != nil {
		return nil, b.failed
	}
	if b.Message != nil && p.anySender {
		b.Message.session = b.session
	} else if b.Message != nil {
		r := p.readerOf(b.State)
		accept := func() *Error { return r.acceptSender(ctx, b.Message, b.session, r.c.now()) }
		err := accept()
		for err != nil && err.Retryable && p.follow && beat.Sleep(ctx, pace.BackoffMost) == nil {
			err = accept() // A follower outlasts an outage of the group that has the signed names.
		}
		switch {
		case err == nil:
		case err.Code != CodeKeyChanged: // the pins cannot be read, or the node cannot be asked
			return nil, err
		default:
			b.Message, b.Err = nil, err
		}
	}
	return b.StoredMessage, nil
}

// readerOf returns the reader for a message in a state. A peek shows what is stored, even if it has expired, except for
// retained messages, which must not outlive their TTL.
func (p *browsePage) readerOf(state MessageState) reader {
	r := *p.reader
	r.expired, r.exact = !p.replay && state != StateRetained, true
	return r
}

// openMessage opens a message and its last error.
func (p *browsePage) openMessage(ctx context.Context, i int) {
	b, it := &p.messages[i], &p.reply.Items[i]
	b.opened = true
	if no := p.unseal(ctx, b, it); no != nil && no.verdict == released {
		b.failed = no.err
	} else if no != nil {
		b.Err = no.err
	}
	if last := it.LastError(); last != nil {
		var session *envelope.ReceiveSession
		if b.session != nil {
			session = b.session.opened
		}
		b.LastError = openLastError(last, b.ID, session, b.Err)
	}
}

// unseal decrypts the body of an item into b, or returns why it cannot. It does not check the sender.
func (p *browsePage) unseal(ctx context.Context, b *browsedMessage, it *wire.BrowseItem) (no *refusal) {
	if len(it.Body) == 0 {
		e := errs.New(CodeUnavailable, nil, "no node can read the body of the message")
		e.Hint = "Check that all nodes are running: sealmq status"
		return &refusal{err: e}
	}
	var item wire.DeliverItem
	var err error
	if item.Header, item.Sealed, err = wire.CutClearHeader(it.Body); err != nil {
		return &refusal{err: unsupportedFormat(err)}
	}
	b.ID = item.Header.ID
	switch {
	case item.Header.Type != wire.BodySealed:
		return &refusal{err: errs.New(CodeUnsupported, errClusterReceipt, "")}
	case len(item.Sealed) < wire.SealedMinBytes:
		return &refusal{err: badSeal(errors.New("it is truncated"))}
	}
	r := p.readerOf(b.State)
	if b.session, no = r.findSession(ctx, r.known.Ref, &item); no != nil {
		if p.replay && no.err.Code == CodeNoKey && p.awaitsKey(item.Header.Epoch) {
			no.verdict = released // the reader must not move past the message
		}
		return no
	}
	m := &Message{ID: b.ID, Seq: b.Seq, Attempt: b.Attempts, Failures: b.Failures, StoredAt: b.StoredAt, c: r.c}
	m.delays, m.counted = delaysOf(r.known), true
	if no = r.unseal(m, b.session.opened, &item, r.c.now()); no != nil {
		return no
	}
	m.Expires, b.Message = minTime(m.Expires, b.Expires), m
	if hash, ok := item.Header.OrderingKey(); ok {
		b.key = &orderKey{r.known.Ref.ID, hash}
	}
	return nil
}

func minTime(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
