package client

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// fanoutAttempt makes the requests of one attempt with a shared body, to the node that leads a group.
type fanoutAttempt struct {
	*fanout
	group uint16
	conn  *transport.Conn
}

// call sends one request on the attempt's connection, without retries.
func (a fanoutAttempt) call(ctx context.Context, m, reply wire.Message) error {
	if ctx.Err() != nil {
		return errs.Ended(context.Cause(ctx), nil, false)
	}
	err := a.conn.RoundTrip(ctx, m, reply)
	a.c.transport.NoteRoute(a.group, a.conn, err)
	return err
}

// sendShared sends the body once, unless it is so large that the recipients' own parts do not fit into its frame.
func (a fanoutAttempt) sendShared(ctx context.Context, to []*recipient) {
	shared, err := a.share()
	if err != nil {
		failAll(to, sealError(err))
		return
	}
	to = stepInParallel(to, runtime.GOMAXPROCS(0), func(r *recipient) error { return r.sealShared(shared) })
	fitting := func() *wire.Fanout {
		m := &wire.Fanout{Shared: shared.Sealed(), Sends: make([]wire.Send, len(to))}
		for i, r := range to {
			m.Sends[i] = r.buildRequest()
		}
		m.Sends = m.Sends[:m.Fitting(int(a.conn.Hello.Limits.FrameBytes))]
		return m
	}
	m := fitting()
	if len(m.Sends) < len(to) { // a session's header is as long as ten own parts
		to = stepInParallel(to, fanoutAtOnce, func(r *recipient) error { return a.putSession(ctx, r) })
		m = fitting()
	}
	for ; len(m.Sends) > 0; m = fitting() {
		a.sendRequest(ctx, m, to[:len(m.Sends)])
		to = to[len(m.Sends):]
	}
	failAll(to, errs.New(CodeTooLarge, nil, "the message exceeds the cluster's maximum frame size"))
}

// sendRequest sends a fan-out request, and passes each recipient its result.
func (a fanoutAttempt) sendRequest(ctx context.Context, m *wire.Fanout, to []*recipient) {
	var reply wire.FanoutReply
	err := a.call(ctx, m, &reply)
	if err == nil && len(reply.Results) != len(to) {
		err = wrongResults()
	}
	if err != nil {
		failAll(to, err)
		return
	}
	a.c.transport.NoteMinute(reply.TimeMinutes)
	for i, result := range reply.Results {
		to[i].handleResult(result)
	}
}

// putSession stores the header of a recipient's session ahead of its message.
func (a fanoutAttempt) putSession(ctx context.Context, r *recipient) error {
	if r.session.stored.Load() {
		return nil
	}
	m := &wire.SessionPut{Mailbox: r.session.mailbox, Inits: [][]byte{r.session.Init()}}
	m.SetLineage(r.session.sender.Lineage())
	var reply wire.SessionPutReply
	err := a.call(ctx, m, &reply)
	switch {
	case err != nil:
	case len(reply.Codes) != 1:
		err = wrongResults()
	case reply.Codes[0] != wire.CodeOK:
		err = itemError(reply.Codes[0], 0)
	default:
		r.session.stored.Store(true)
		return nil
	}
	e := *errs.As(err)
	e.Outcome = Definite // the message itself has not left
	return &e
}

// sealShared seals the recipient's own part for a shared body. Each attempt does that anew, under the same id.
func (r *recipient) sealShared(shared *envelope.Shared) error {
	now, session := r.box.c.now(), r.session
	if r.mayBeForgotten(now) {
		return errForgotten
	}
	if !r.unknown {
		r.since = now
	}
	if r.sealer == nil {
		r.sealer = r.box.takeSealer()
		r.sealer.counter++
		r.header.ID = wire.CountedID(r.sealer.producer, r.sealer.counter)
	}
	if r.keyed && r.named != session.mailbox.ID {
		r.named = session.mailbox.ID
		r.sealer.setKeyedID(&r.Pending, session, now)
	}
	r.header.Options = nil
	r.header.SetSharedBytes(len(shared.Sealed()))
	header, err := r.sealer.makeHeader(&r.Pending, session, now)
	if err == nil {
		r.sealed, err = session.SealShared(nil, header, session.form, shared, r.findInboxTag())
	}
	if err != nil {
		return sealError(err)
	}
	r.sent.ID, r.sent.SealedBytes = r.header.ID, len(r.sealed)+r.header.SharedBytes()
	return nil
}

// buildRequest returns the request for the sealed message.
func (r *recipient) buildRequest() wire.Send {
	m := wire.Send{Mailbox: r.session.mailbox, Producer: r.sealer.producer, LowestUnanswered: r.sealer.counter}
	r.addTo(&m)
	if !r.session.stored.Load() {
		m.Sessions[0].Init = r.session.Init()
		m.SetLineage(r.session.sender.Lineage())
	}
	return m
}

// handleResult ends the recipient if a node has stored its message, and otherwise treats the result as a failed
// attempt.
func (r *recipient) handleResult(result wire.FanoutResult) {
	if result.Code != wire.CodeOK && !r.acceptFirstOutput(result.Code) {
		r.failAttempt(itemError(result.Code, result.RetryAfterMillis))
		return
	}
	r.session.stored.Store(true)
	r.end(r.noteStored(r.box, result.Seq, result.Duplicate))
}

// stepInParallel calls step for each recipient, at most atOnce at a time. It fails the recipients for which step
// returns an error, and returns the others.
func stepInParallel(to []*recipient, atOnce int, step func(*recipient) error) []*recipient {
	var next atomic.Int64
	var working sync.WaitGroup
	passed := make([]*recipient, len(to))
	for range min(atOnce, len(to)) {
		working.Go(func() {
			for i := int(next.Add(1) - 1); i < len(to); i = int(next.Add(1) - 1) {
				if err := step(to[i]); err != nil {
					to[i].failAttempt(err)
				} else {
					passed[i] = to[i]
				}
			}
		})
	}
	working.Wait()
	return slices.DeleteFunc(passed, func(r *recipient) bool { return r == nil })
}

func failAll(to []*recipient, err error) {
	for _, r := range to {
		r.failAttempt(err)
	}
}
