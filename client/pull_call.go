package client

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

var (
	errPullParts    = errors.New("the node has split the reply to a pull into invalid parts")
	errPullUnwanted = errors.New("the pull was not sent, because its caller has stopped waiting")
)

// pullCall collects the reply to a pull. If the caller has stopped waiting, the messages go back to the mailbox. The
// parts of a reply that fails are dropped: either the node has taken their messages back, or a retry gets them again.
type pullCall struct {
	*transport.Call
	c       *Client
	named   bool // the messages stay leased instead: see AttemptID
	inParts bool // see [wire.Pull.SetParts]
	began   time.Time

	stop, ended <-chan struct{} // If either is closed, the caller wants no further messages.
	request     uint32          // 0 until the pull is sent. Only the connection's writer uses it.

	mu        sync.Mutex
	parts     []*delivery
	why       Empty
	malformed error
	answered  bool
	left      bool

	releasing sync.Once
	releases  *verdictResults // These are set if unread messages are being given back.
}

var _ transport.PartsWaiter = (*pullCall)(nil)

func (p *pullCall) Frame(dst []byte, c *transport.Conn, request uint32) ([]byte, transport.Waiter, bool) {
	select {
	case <-p.stop:
	case <-p.ended:
	default:
		p.request = request
		out, _, more := p.Call.Frame(dst, c, request)
		return out, p, more
	}
	p.Answer(c, 0, nil, errPullUnwanted)
	return dst, nil, false
}

// endWaitNote asks the node to answer a pull at once, so that it leases nothing for a caller who has gone.
type endWaitNote struct{ p *pullCall }

func (n endWaitNote) Frame(dst []byte, _ *transport.Conn, _ uint32) ([]byte, transport.Waiter, bool) {
	if n.p.request == 0 {
		return dst, nil, false
	}
	return wire.AppendFrame(dst, n.p.request, &wire.Unsubscribe{}), nil, false
}

func (endWaitNote) Dropped(*transport.Conn, error) {}

func (p *pullCall) IsPart(t wire.Type) bool { return p.inParts && t == wire.TypeDeliverMany }

func (p *pullCall) Answer(c *transport.Conn, t wire.Type, payload []byte, err error) {
	if p.handleFrame(c, t, payload, err) {
		p.releasing.Do(p.releaseUnread)
	}
}

// handleFrame stores one frame of the reply, and reports whether it completes a reply that nobody waits for.
func (p *pullCall) handleFrame(c *transport.Conn, t wire.Type, payload []byte, err error) (unread bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.answered {
		return false
	}
	if err == nil && (t == wire.TypeDeliver || p.IsPart(t)) {
		p.malformed = p.addDelivery(c, t, payload)
		if p.malformed == nil && p.IsPart(t) {
			return false
		}
		payload = nil
	}
	p.answered = true
	p.Call.Answer(c, t, payload, err)
	return p.left
}

// addDelivery decodes a frame. That cannot wait for the last one, because a lease counts from the frame's arrival.
func (p *pullCall) addDelivery(c *transport.Conn, t wire.Type, payload []byte) (err error) {
	var d *delivery
	switch {
	case t == wire.TypeDeliver:
		d, p.why, err = decodeDelivery(c, payload)
	case len(p.parts) < wire.PullParts:
		d, err = decodePart(c, payload)
	default:
		err = errPullParts
	}
	if d != nil {
		p.parts = append(p.parts, d)
	}
	return err
}

// decodePart is like decodeDelivery for a frame that precedes the last one of a reply.
func decodePart(from *transport.Conn, payload []byte) (*delivery, error) {
	d := copyDelivery(payload)
	m := wire.DeliverMany{Deliveries: []wire.Deliver{d.Deliver}} // This reuses the memory of its items.
	if err := m.Decode(d.payload); err != nil || len(m.Deliveries) != 1 || len(m.Deliveries[0].Items) == 0 {
		return nil, cmp.Or(err, errPullParts)
	}
	d.Deliver = m.Deliveries[0]
	d.startLease(from)
	return d, nil
}

// hasDelivered reports whether a call that is done has got its whole reply.
func (p *pullCall) hasDelivered() bool { return p.Err == nil && p.Type == wire.TypeDeliver }

// abandon notes that the caller has stopped waiting, so that the messages of the reply are released.
func (p *pullCall) abandon() {
	p.mu.Lock()
	p.left = true
	answered := p.answered
	p.mu.Unlock()
	if answered {
		p.releasing.Do(p.releaseUnread)
	}
	p.c.abandoned.add(p.began, p.awaitRelease)
}

// awaitRelease waits until the messages of a pull that its caller has left are back, if its reply comes in time.
func (p *pullCall) awaitRelease(ctx context.Context) {
	select {
	case <-p.Done:
	case <-time.After(time.Until(p.began.Add(pullAnswerTime))):
	}
	p.mu.Lock()
	answered := p.answered
	p.mu.Unlock()
	if !answered {
		return
	}
	p.releasing.Do(p.releaseUnread)
	if p.releases != nil {
		p.releases.wait(ctx)
	}
}

// releaseUnread gives back the messages of a reply that nobody waits for.
func (p *pullCall) releaseUnread() {
	if p.named || !p.hasDelivered() {
		return
	}
	var unread []stray
	for _, d := range p.parts {
		for i := range d.Items {
			unread = append(unread, stray{key: settleKey{d.Mailbox, d.Lease, released}, seq: d.Items[i].Seq})
		}
	}
	p.releases = p.c.startReleasing(unread)
}

// openPulled opens the messages of a pull, and gives back those that it refuses. no is the reason for the last refusal.
func (r *reader) openPulled(ctx context.Context, parts []*delivery, sqs bool) (ms []*Message, no *Error) {
	total := 0
	for _, d := range parts {
		r.c.learnSessions(d)
		total += len(d.Items)
	}
	back, opened := newVerdictResults(total), 0
	var refused refusedKeys
	for _, d := range parts {
		// The delivery goes back to the pool when its last message is opened, so keep what is needed after that.
		l, n := d.lease, len(d.Items)
		for i := range n {
			seq := d.Items[i].Seq
			if sqs && refused.blocks(d, i) { // The node does not take it back together with its predecessor.
				r.c.queueVerdict(settleKey{l.mailbox, l.id, released}, settleOp{seq: seq, then: func(error) {}})
			}
			m, refusal := refused.open(r.c, d, i, func() (*Message, *refusal) { return r.open(ctx, d, i) })
			place := opened
			opened++
			if m != nil {
				ms = append(ms, m)
			}
			if refusal == nil {
				back.setResult(place, nil)
				continue
			}
			no = refusal.err
			r.c.nackRefused(l, seq, refusal, func(err error) { back.setResult(place, err) })
		}
	}
	// The program may end after this call, and messages that are not given back by then would stay leased.
	if len(ms) == 0 {
		back.wait(ctx)
	}
	r.c.abandoned.addIfEnded(ctx, back)
	return ms, no
}
