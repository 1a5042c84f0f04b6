package client

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// IsPattern reports whether text is a wildcard pattern rather than a mailbox name. [Client.Work], [Client.WorkBatch],
// [Client.Subscribe] and [Client.Receive] accept both. In a pattern, "*" matches exactly one dot-separated token, and a
// final ">" matches one or more tokens. For example, "billing.*.eu" and "billing.>" both match "billing.orders.eu".
//
// A pattern covers all matching mailboxes that the client may receive from, including mailboxes that are created later.
// The mailboxes are served round-robin, and [Message.Mailbox] identifies the source of each message. If one mailbox
// cannot be read, the client emits an [EventError], continues with the others, and retries that mailbox later.
func IsPattern(text string) bool { return strings.ContainsAny(text, "*>") }

func badPattern() error {
	e := errs.New(CodeBadRequest, nil, "invalid wildcard pattern")
	e.Hint = "Use * for exactly one token of a name, or a final > for all remaining tokens: billing.*.eu, billing.>"
	return e
}

// patternState is what a client keeps between calls that have a pattern.
type patternState struct {
	mu   sync.Mutex
	idle []*patternPull
}

// A feed brings the messages of all mailboxes that match a pattern. It has a stream for each mail group, and moves one
// credit between them.
type feed struct {
	c        *Client
	first    wire.PatternSubscribe // but for the group
	expired  bool
	large    bool
	sink     sink
	reporter *reporter // may be nil
	pulls    bool      // credit is only lent for messages that are there, and the client does not know what it holds

	stop  context.CancelCauseFunc
	ctx   context.Context
	ended chan struct{} // closed when nothing more is delivered

	mu      *sync.Mutex // the sink's; it also guards the streams and their members
	window  *window
	atOnce  int              // the part of the window that handlers need, which no group may keep unused
	streams []*patternStream // one for each mail group; nil while it has none
	turn    int              // the stream that gets credit next
	given   int              // to it in this turn
	why     error            // a stream has ended last
}

// A sink takes what a feed brings. All methods but handleChanges are called under the lock.
type sink interface {
	// addDelivery accepts the messages of a delivery. all is memory for its messages.
	addDelivery(from *inbox, d *delivery, all []incoming)
	holds(message heldKey, lease [8]byte) bool
	// handleChanges is called after deliveries, and whenever a stream has made other progress.
	handleChanges()
}

// start runs the feed until ctx ends, it is stopped, or it fails for good. Then f.ctx ends with the reason.
func (f *feed) start(ctx context.Context) {
	f.ctx, f.stop = context.WithCancelCause(ctx)
	f.ended = make(chan struct{})
	if !f.c.transport.Go(f.run) {
		f.stop(errs.New(CodeClosed, errs.ErrClosed, ""))
		close(f.ended)
	}
}

// run keeps a stream open for each mail group until the feed ends.
func (f *feed) run() {
	defer close(f.ended)
	defer context.AfterFunc(f.c.ctx, func() { f.stop(errs.New(CodeClosed, errs.ErrClosed, "")) })()
	var groups int
	if err := f.c.keepSubscribed(f.ctx, func() (_ bool, err error) {
		groups, err = f.c.transport.Groups(f.ctx)
		return false, f.noteStreamError(err)
	}); err != nil {
		f.stop(err)
	}
	for f.ctx.Err() == nil {
		groups = f.runAllStreams(groups)
	}
}

// runAllStreams keeps a stream open for each mail group until the feed ends, or until a restore has changed the number
// of groups. It returns the new number.
func (f *feed) runAllStreams(groups int) int {
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	var counted atomic.Int64
	f.mu.Lock()
	f.streams, f.turn, f.given = make([]*patternStream, groups-1), 0, 0
	f.mu.Unlock()
	var all sync.WaitGroup
	for group := 1; group < groups; group++ {
		first := f.first
		first.Group = uint16(group)
		all.Go(func() {
			err := f.c.keepSubscribed(ctx, func() (bool, error) {
				conn, err := f.c.transport.LeaderOf(ctx, first.Group)
				if err != nil {
					return false, f.noteStreamError(err)
				}
				if now, err := f.c.transport.TryGroups(ctx); err != nil {
					return false, f.noteStreamError(err)
				} else if now != groups {
					counted.Store(int64(now))
					cancel()
					return false, nil
				}
				lasted, err := f.runStream(ctx, conn, &first)
				return lasted, f.noteStreamError(err)
			})
			if ctx.Err() == nil {
				f.stop(err)
			}
		})
	}
	f.keepKeys(ctx)
	all.Wait()
	return int(counted.Load())
}

// noteStreamError records why a stream has ended, if err is not nil, and tells the sink. It returns err.
func (f *feed) noteStreamError(err error) error {
	if err != nil {
		f.mu.Lock()
		f.why = err
		f.mu.Unlock()
		f.sink.handleChanges()
	}
	return err
}

// reportError tells the program of an error that does not end the feed. Closing the client does, but f.ctx ends only
// after the requests have failed.
func (f *feed) reportError(what, mailbox string, err error) {
	if f.ctx.Err() != nil || f.c.ctx.Err() != nil || errs.Is(err, CodeClosed) {
		return
	}
	f.c.log.Warn(what, "error", pinstore.Nameless(err))
	f.c.emit(Event{Kind: EventError, Mailbox: mailbox, Err: err})
	f.reporter.reportFailure(what, nil, err)
}

// giveCredit deals out what the window has room for, once that is worth frames. The caller holds the lock.
//
// Groups without messages keep half of what is taken ahead between them, so that their next message comes without a
// question. The rest goes to those that have messages.
func (f *feed) giveCredit() {
	if len(f.streams) == 0 {
		return
	}
	ahead := max(f.window.size.messages-f.atOnce, 0)
	keep := ahead / (2 * len(f.streams))
	if len(f.streams) == 1 && !f.pulls {
		keep = f.window.size.messages
	}
	var have credit
	for _, a := range f.streams {
		if a == nil {
			continue
		}
		have = have.plus(a.credit)
		less := keep < int(a.next.Keep)
		a.next.Keep = uint32(keep)
		if less {
			a.scheduleCredit()
		}
	}
	room := f.window.availableCredit(have)
	f.giveByteCredit(room.bytes)
	if room.messages >= max(ahead/4, 1) || f.window.starvedHandlers(have) > 0 {
		f.giveMessageCredit(room.messages, keep)
	}
}

// giveByteCredit fills up the even shares that groups have of the bytes, the emptiest first.
func (f *feed) giveByteCredit(room int) {
	for share := f.window.size.bytes / len(f.streams); room >= share/2; {
		var least *patternStream
		for _, a := range f.streams {
			if a != nil && (least == nil || a.credit.bytes < least.credit.bytes) {
				least = a
			}
		}
		if least == nil || least.credit.bytes > share/2 {
			return
		}
		n := min(share-least.credit.bytes, room)
		least.addCredit(credit{0, n})
		room -= n
	}
}

// giveMessageCredit deals out credit for room messages to the groups in turn. A group gets one message for each mailbox
// that waits there, and an idle group is topped up to keep.
func (f *feed) giveMessageCredit(room, keep int) {
	for passed := 0; room > 0 && passed <= len(f.streams); {
		a, n := f.streams[f.turn], 0
		switch {
		case a == nil || a.credit.bytes <= 0:
		case a.waiting > 0:
			n = min(a.waiting-f.given, room)
		case a.credit.messages < keep && (a.creditScheduled || a.credit.messages <= keep*3/4 || len(f.streams) == 1):
			n = 1 - f.given
		}
		if n > 0 {
			a.addCredit(credit{n, 0})
			room, f.given, passed = room-n, f.given+n, 0
		} else {
			f.turn, f.given, passed = (f.turn+1)%len(f.streams), 0, passed+1
		}
	}
}

// runStream subscribes at the leader of a group, and waits until that stream or ctx ends. lasted says that the stream
// worked for a while.
func (f *feed) runStream(ctx context.Context, conn *transport.Conn, first *wire.PatternSubscribe,
) (lasted bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	a := &patternStream{
		f: f, conn: conn, first: *first, ctx: ctx, ended: make(chan error, 1), next: wire.PatternCredit{Probe: 1},
		strays: map[[16]byte][]stray{},
	}
	defer a.joins.Wait()
	defer cancel()
	first.Resumes = !f.pulls
	if !conn.Enqueue(a) {
		return false, errs.Unreachable(errs.ErrNotSent, "the connection to node %s was closed", conn.Node)
	}
	f.mu.Lock()
	if !a.over {
		f.streams[first.Group-1] = a
		a.scheduleCredit()
		f.giveCredit()
	}
	f.mu.Unlock()
	began := time.Now()
	select {
	case err := <-a.ended:
		f.c.transport.NoteRoute(first.Group, conn, err)
		return time.Since(began) > 2*pace.BackoffMost, err
	case <-ctx.Done():
	}
	conn.Enqueue((*patternLeave)(a))
	select {
	case <-a.ended:
	case <-f.c.ctx.Done():
		a.end(nil)
	case <-time.After(transport.AnswerTimeout):
		a.end(nil)
	}
	return true, nil
}

// loadReader returns the present reader of a mailbox, and gives it to its inbox. With anew, it does not go by what the
// client knows.
func (f *feed) loadReader(ctx context.Context, b *inbox, anew bool) (*reader, error) {
	old := b.reader.Load()
	ctx, cancel := context.WithTimeout(ctx, transport.FlightTimeout)
	defer cancel()
	box, err := f.c.mailbox(b.name)
	if err != nil {
		return nil, err
	}
	if known := box.cachedView(); anew || known != nil && known.Ref.ID != b.id {
		box.keys.CheckSoon()
	}
	r, err := box.reader(ctx)
	if err != nil {
		return nil, err
	}
	if r.known.Ref.ID != b.id {
		return nil, errs.New(CodeNotFound, nil, "the mailbox was deleted")
	}
	r.expired, r.large, r.receipts = f.expired, f.large, f.first.Receipts()
	f.c.boxes.lendReader(b, old, r)
	return r, nil
}

// keepKeys renews the keys of the feed's mailboxes until ctx ends, whether they have messages or not.
func (f *feed) keepKeys(ctx context.Context) {
	defer f.c.rig.Watch(rig.Clients, func(context.Context) bool {
		f.renewKeys()
		f.refreshReaders()
		return true
	})()
	for pattern, refreshed := f.first.Pattern, time.Now(); ctx.Err() == nil; beat.Sleep(ctx, mailboxkeys.RetryAfter) {
		if f.c.renewer.BeginVisit(pattern) {
			f.renewKeys()
		}
		if time.Since(refreshed) >= mailboxkeys.CheckEvery {
			f.refreshReaders()
			refreshed = time.Now()
		}
	}
}

// renewKeys renews the due keys of all own mailboxes that match the pattern, and reports failures to the program.
func (f *feed) renewKeys() {
	const what = "cannot renew the keys of mailboxes that match the pattern"
	err := f.c.renewer.RenewPattern(f.ctx, f.first.Pattern, func(name string, err error) {
		if err != nil {
			f.reportError(what, name, err)
		}
	})
	if err != nil {
		f.reportError(what, f.first.Pattern, err)
	}
}

// refreshReaders has the mailboxes that have joined read by their present key records, settings and keys. That also
// destroys their old keys, so it includes those that the client has dropped.
func (f *feed) refreshReaders() {
	for _, b := range f.listJoined() {
		if f.ctx.Err() != nil {
			return
		}
		if _, err := f.loadReader(f.ctx, b, false); err != nil && !errs.Is(err, CodeNotFound) {
			f.reportError("cannot refresh the keys of a mailbox", b.name, err)
		}
	}
}

func (f *feed) listJoined() (all []*inbox) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, a := range f.streams {
		if a == nil {
			continue
		}
		for _, b := range a.members {
			if b.hasJoined() {
				all = append(all, &b.inbox)
			}
		}
	}
	return all
}

const (
	// pullIdle is how long the feed of a Receive waits for the next call.
	pullIdle = time.Minute
	// pullLinger is how long a Receive that has messages waits for those of slower groups and mailboxes.
	pullLinger = 200 * time.Millisecond
	// pullSettle is how long it then waits for groups that have credit.
	pullSettle = 2 * time.Second
)

// patternPull serves one call of Receive by pattern at a time. It lasts from one call to the next, so that nodes need
// not search again and mailboxes keep their turns. Between calls it has no credit, and nothing is leased.
type patternPull struct {
	pullKind
	feed   feed
	signal chan struct{}
	idle   *time.Timer

	mu     sync.Mutex
	window window // no more credit is given once its size is 0
	most   int    // messages that the call takes
	got    []incoming
	spare  []stray // came beyond what was asked for
	giving int     // spare ones that are being given back
}

// pullKind is what calls have in common that can use the same patternPull.
type pullKind struct {
	pattern  string
	lease    uint32
	bytes    int
	perKey   int
	expired  bool
	large    bool
	receipts bool
}

// takeIdle returns the idle pull that was used last of those that are wanted, or nil.
func (s *patternState) takeIdle(wanted func(*patternPull) bool) *patternPull {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, p := range slices.Backward(s.idle) {
		if wanted(p) {
			s.idle = slices.Delete(s.idle, i, i+1)
			p.idle.Stop()
			return p
		}
	}
	return nil
}

// leaseMessages leases up to most messages. It returns none only with an error, or when the time is up and every
// group has said that it has none.
func (p *patternPull) leaseMessages(ctx context.Context, most int, until time.Time) (got []incoming, err error) {
	if ctx.Err() != nil {
		return nil, errs.Ended(context.Cause(ctx), nil, false)
	}
	p.mu.Lock()
	p.window.size.messages, p.window.taken, p.most = most, credit{}, most
	for _, a := range p.feed.streams {
		if a != nil {
			a.next.Probe++
			a.scheduleCredit()
		}
	}
	p.feed.giveCredit()
	p.mu.Unlock()
	err = p.awaitMessages(ctx, until)
	p.mu.Lock()
	p.window.size.messages = 0
	p.mu.Unlock()
	// Credit that is out may still bring messages. If the program ended before they came, they would stay leased.
	// That is most likely when ctx has ended, so even then they have a moment.
	settled, cancel := context.WithTimeout(context.Background(), pullSettle)
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(pullLinger, cancel) })()
	for !p.snapshotState().settled && settled.Err() == nil {
		select {
		case <-p.signal:
		case <-settled.Done():
		}
	}
	if p.perKey > 1 && !p.snapshotState().settled {
		p.feed.stop(nil) // the next call must not get the rest of a lease, whose first messages may have failed by then
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	got, p.got, p.most = p.got, nil, 0
	return got, err
}

// awaitMessages waits until the call has all its messages, or has some and no more come soon, or until its time is up
// and no group has any.
func (p *patternPull) awaitMessages(ctx context.Context, until time.Time) error {
	f, timer, lingers, late := &p.feed, time.NewTimer(time.Until(until)), false, false
	defer timer.Stop()
	for {
		s := p.snapshotState()
		switch {
		case s.full, s.empty && (s.some || late), lingers && late:
			return nil
		case s.some && !lingers:
			lingers, late = true, false
			timer.Reset(pullLinger)
		case s.why != nil:
			if gone := f.c.transport.Hopeless(ctx); gone != nil {
				return gone
			}
		}
		select {
		case <-p.signal:
		case <-timer.C:
			late = true
		case <-f.ctx.Done():
			return context.Cause(f.ctx)
		case <-ctx.Done():
			return f.c.transport.TimeIsUp(ctx, asErrorOrNil(s.why), false)
		}
	}
}

type pullState struct {
	some, full bool  // of the messages that were asked for
	empty      bool  // no group has more
	settled    bool  // no credit is out, and nothing is being given back
	why        error // a group has no stream
}

// snapshotState returns how far the current call has got.
func (p *patternPull) snapshotState() pullState {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := pullState{
		some: len(p.got) > 0, full: len(p.got) >= p.window.size.messages, empty: len(p.feed.streams) > 0,
		settled: p.giving == 0 && len(p.spare) == 0,
	}
	if !s.empty {
		s.why = p.feed.why
	}
	for _, a := range p.feed.streams {
		if a == nil {
			s.empty, s.why = false, p.feed.why
			continue
		}
		s.settled = s.settled && a.credit.messages <= 0
		s.empty = s.empty && s.settled && a.answered == a.next.Probe && a.waiting == 0 && a.joiners == 0
	}
	return s
}

// addDelivery keeps the messages of a delivery for the current call, and sets aside for release those that exceed its
// limits.
func (p *patternPull) addDelivery(from *inbox, d *delivery, _ []incoming) {
	for i := range d.Items {
		seq, w := d.Items[i].Seq, &p.window
		taken := w.taken.plus(credit{1, len(d.Items[i].Sealed)})
		if taken.messages > p.most || taken.bytes > p.bytes && len(p.got) > 0 {
			w.size.messages, p.most = 0, 0
			p.spare = append(p.spare, stray{settleKey{d.Mailbox, d.Lease, released}, seq})
			d.releaseItem()
			continue
		}
		w.taken = taken
		if taken.bytes >= p.bytes {
			w.size.messages = 0
		}
		p.got = append(p.got, incoming{heldKey: heldKey{d.Mailbox.ID, seq}, from: from, d: d, i: i, lease: d.lease})
	}
}

// holds always returns true, because the program may have any message that was leased.
func (p *patternPull) holds(heldKey, [8]byte) bool { return true }

// handleChanges releases the messages that were set aside, and wakes the call of Receive.
func (p *patternPull) handleChanges() {
	p.mu.Lock()
	spare := p.spare
	p.spare, p.giving = nil, p.giving+len(spare)
	p.mu.Unlock()
	for _, s := range spare {
		p.feed.c.queueVerdict(s.key, settleOp{seq: s.seq, then: func(error) {
			p.mu.Lock()
			p.giving--
			p.mu.Unlock()
			notify(p.signal)
		}})
	}
	notify(p.signal)
}

// openMessages opens messages, and gives back those that cannot be shown. again says that some of these may come again
// at once.
func (p *patternPull) openMessages(ctx context.Context, got []incoming) (messages []*Message, again bool) {
	c, back := p.feed.c, newVerdictResults(len(got))
	var refused refusedKeys
	for i := range got {
		in := &got[i]
		m, no := refused.open(c, in.d, in.i, func() (*Message, *refusal) { return in.open(ctx) })
		if m != nil {
			messages = append(messages, m)
		}
		if no == nil {
			back.setResult(i, nil)
			continue
		}
		again = again || no.verdict == released || no.verdict.nack == wire.NackNoSession
		c.emit(Event{Kind: EventError, Mailbox: in.from.name, Err: no.err})
		c.nackRefused(in.lease, in.seq, no, func(err error) { back.setResult(i, err) })
	}
	back.wait(ctx)
	c.abandoned.addIfEnded(ctx, back)
	return messages, again
}
