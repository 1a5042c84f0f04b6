package client

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// fanout is one call of [Client.Fanout] or [Client.Publish].
type fanout struct {
	c       *Client
	message Pending // what every recipient begins with
	content envelope.Message
	share   func() (*envelope.Shared, error) // seals content, once
	turn    chan struct{}                    // full while the function of OnResult runs
	topic   *subscribers                     // nil unless the message is published
}

// send sends the message to the mailboxes, and returns a result for each name in order. After an error, nothing was
// sent.
func (f *fanout) send(ctx context.Context, mailboxes []string) ([]FanoutResult, error) {
	to, err := f.sendToAll(ctx, mailboxes)
	results := make([]FanoutResult, len(mailboxes))
	seen := make(map[string]bool, len(to))
	for i, name := range mailboxes {
		results[i] = FanoutResult{Mailbox: name, Err: err}
		if r := to[name]; r != nil {
			results[i] = r.result(name)
		} else if !seen[name] {
			f.reportResult(results[i])
		}
		results[i].Repeated, seen[name] = seen[name], true
		if f.message.then != nil {
			f.message.then(results[i].Sent, results[i].Err)
		}
	}
	return results, err
}

// reportResult calls the function of [OnResult], if there is one.
func (f *fanout) reportResult(r FanoutResult) {
	if o := f.message.extra; o != nil && o.onResult != nil {
		f.turn <- struct{}{}
		defer func() { <-f.turn }()
		o.onResult(r)
	}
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

// sendToAll sends the message to all mailboxes, with the groups in parallel, and returns the recipients by name. After
// an error, nothing was sent.
func (f *fanout) sendToAll(ctx context.Context, mailboxes []string) (map[string]*recipient, error) {
	c := f.c
	if err := f.checkMessage(ctx, mailboxes); err != nil {
		return nil, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	if err := c.retry(ctx, func(ctx context.Context) error {
		_, err := c.transport.Groups(ctx) // from then on the groups of all slots are known
		return err
	}); err != nil {
		return nil, err
	}
	c.addTraceHeaders(ctx, &f.message)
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
	all := map[string]*recipient{}
	var to []*recipient
	for _, name := range mailboxes {
		if all[name] != nil {
			continue
		}
		r := f.newRecipient(name)
		r.index = len(all)
		all[name] = r
		if !r.ended {
			to = append(to, r)
		}
	}
	f.sendToGroups(ctx, to)
	return all, nil
}

// sendToGroups divides the recipients by group, and returns when each has its result.
func (f *fanout) sendToGroups(ctx context.Context, to []*recipient) {
	groups := map[uint16][]*recipient{}
	for _, r := range to {
		group := r.group()
		groups[group] = append(groups[group], r)
	}
	var sending sync.WaitGroup
	for group, to := range groups {
		sending.Go(func() { newGroupFanout(f, group, len(to)).deliverAll(ctx, to) })
	}
	sending.Wait()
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

// recipient is the message of a fan-out for one mailbox. Each attempt seals it anew, with the shared body or as a copy,
// under the same id.
type recipient struct {
	Pending
	of     *fanout
	index  int // its place among the recipients
	box    *mailbox
	sealer *sealer  // its own until it has ended
	named  [16]byte // the mailbox that a keyed id was made for
	shared bool
	plain  bool      // the content is compressed, and the mailbox does not open that
	again  time.Time // no attempt before then
}

// newRecipient returns the recipient for a mailbox, with a new message ID. If the name is invalid, it has already
// ended.
func (f *fanout) newRecipient(name string) *recipient {
	r := &recipient{Pending: f.message, of: f}
	r.box, r.err = f.c.mailbox(name)
	if r.err != nil {
		r.ended = true
		f.reportResult(r.result(name))
		return r
	}
	if r.extra != nil {
		r.extra = new(*r.extra)
	}
	r.sealer = r.box.takeSealer()
	r.sealer.counter++
	r.header.ID = wire.CountedID(r.sealer.producer, r.sealer.counter)
	return r
}

// group returns the mail group of the recipient's mailbox, as far as the client knows.
func (r *recipient) group() uint16 { return r.box.c.transport.KnownGroup(r.box.slot) }

func (r *recipient) hasEnded() bool { return r.ended }

// end gives the recipient its final result, returns its sealer to the mailbox, and calls the function of [OnResult].
func (r *recipient) end(err error) {
	r.ended, r.err = true, r.box.c.explainDenial(r.box.name, wire.ActionSend, err)
	r.box.mu.Lock()
	r.box.sealers = append(r.box.sealers, r.sealer)
	r.box.mu.Unlock()
	r.of.reportResult(r.result(r.box.name))
}

func (r *recipient) result(name string) FanoutResult {
	return FanoutResult{Mailbox: name, Sent: r.sent, Shared: r.shared, Err: r.err}
}

// prepare finds the session to seal in, and whether the mailbox takes a shared body.
func (r *recipient) prepare(ctx context.Context) error {
	topic := r.of.topic
	if topic != nil {
		done, err := topic.beginCopy(ctx, r.box)
		if err != nil {
			return err
		}
		defer done()
	}
	r.box.c.renewReturnMailboxes(ctx, r.extra)
	if err := r.box.requestReceipt(ctx, r.extra); err != nil {
		return err
	}
	defer r.box.requireOwner(r.extra.requiredOwner())()
	err := r.chooseSession(ctx)
	if err != nil && errs.As(err).Retryable {
		err = r.chooseSession(ctx) // the leader may be known by now, and a later attempt would store the body again
	}
	if err != nil || topic == nil {
		return err
	}
	return r.admitSubscriber(ctx)
}

// admitSubscriber checks the owner of the session. If the organisation no longer vouches for that key, the mailbox may
// have a new one, so it looks once more.
func (r *recipient) admitSubscriber(ctx context.Context) error {
	_, err := r.of.topic.admitOwner(ctx, r.session.owner, r.box.name)
	if !errors.Is(err, pinstore.ErrLapsed) {
		return err
	}
	r.box.markOutdated(r.session.mailbox)
	if err := r.chooseSession(ctx); err != nil {
		return err
	}
	_, err = r.of.topic.admitOwner(ctx, r.session.owner, r.box.name)
	return err
}

// chooseSession sets the session to seal in, and decides by a fresh key record whether the mailbox gets the shared
// body.
func (r *recipient) chooseSession(ctx context.Context) (err error) {
	if ctx.Err() != nil {
		return errs.Ended(context.Cause(ctx), nil, false)
	}
	b := r.box
	s := b.usableSession(b.c.now().UnixNano())
	if s == nil { // one attempt, unlike mailbox.awaitSession, so that this mailbox does not delay the others
		if s, err = b.opening.Do(ctx, b.c.transport, b.openSession); err != nil {
			return err
		}
	}
	known := b.cachedView()
	if b.c.now().Sub(known.At) > recordFresh {
		if known, err = b.resolving.Do(ctx, b.c.transport, b.fetchRecord); err != nil {
			return err
		}
		if known.Record != nil {
			b.dropPublicKeys(known)
		}
	}
	r.plain = r.of.content.CompressedFrom != 0 && known.Forms&OpensCompressed == 0
	r.session, r.shared = s, known.Forms&OpensShared != 0 && !r.plain
	return nil
}

// seal seals the own part for a shared body or, without one, a copy of the content.
func (r *recipient) seal(content envelope.Message, shared *envelope.Shared) error {
	now, session := r.box.c.now(), r.session
	if r.mayBeForgotten(now) {
		return errForgotten
	}
	if !r.unknown {
		r.since = now
	}
	if r.keyed && r.named != session.mailbox.ID {
		r.named = session.mailbox.ID
		r.sealer.setKeyedID(&r.Pending, session, now)
	}
	if r.plain {
		content.Body, content.CompressedFrom = r.body, 0
	}
	r.header.Options = nil
	if shared != nil {
		r.header.SetSharedBytes(len(shared.Sealed()))
	}
	header, err := r.sealer.makeHeader(&r.Pending, session, now)
	content.Form = session.form
	switch {
	case err != nil:
	case shared != nil:
		r.sealed, err = session.SealShared(nil, header, session.form, shared)
	default:
		r.sealed, err = session.Seal(nil, header, content)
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

// failAttempt handles a failed attempt. It ends the recipient with the error, unless another attempt may store the
// message.
func (r *recipient) failAttempt(err error) {
	if errors.Is(err, errForgotten) {
		r.end(errs.Ended(err, r.last, true))
		return
	}
	d := r.classifyFailure(errs.As(err), r.box, r.session)
	d.repair.apply(r.box, r.session)
	if topic := r.of.topic; topic != nil && (d.err.Code == CodeFull || d.err.Code == CodePaused) {
		topic.c.directory.ExpireStatements(topic.listed[r.box.name].owner) // The subscriber may have been removed.
	}
	if !errs.RanOut(d.err) || r.last == nil {
		r.last = d.err
	}
	switch d.retry {
	case retryNever:
		r.end(d.err)
	case retryLater:
		r.again = time.Now().Add(min(d.err.RetryAfter, pace.WaitMost))
	}
}

// fanoutAttempt makes the requests of one attempt, to the node that leads a group.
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
	to = stepInParallel(to, runtime.GOMAXPROCS(0), func(r *recipient) error { return r.seal(a.content, shared) })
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

// sendCopy sends a message that any receiver opens, in a request that any node knows.
func (a fanoutAttempt) sendCopy(ctx context.Context, r *recipient) error {
	if err := r.seal(a.content, nil); err != nil {
		return err
	}
	m := r.buildRequest()
	r.sealed = nil
	var reply wire.SendReply
	if err := a.call(ctx, &m, &reply); err != nil {
		return err
	}
	if len(reply.Runs) != 1 {
		return wrongResults()
	}
	a.c.transport.NoteMinute(reply.TimeMinutes)
	run := reply.Runs[0]
	r.handleResult(wire.FanoutResult{
		Code: run.Code, Duplicate: run.Duplicate, Seq: run.Seq, RetryAfterMillis: reply.RetryAfterMillis,
	})
	return nil
}
