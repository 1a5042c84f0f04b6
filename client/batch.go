package client

import (
	"context"
	"errors"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/wire"
)

const (
	// A batch takes no more messages once it has batchItems of them or batchBytes bytes. Larger batches gain nothing:
	// at that size, the fields of a batch add only a few bytes to each message, and the whole batch waits for its last
	// message.
	batchItems = 64
	batchBytes = 128 << 10
)

// batch holds messages of one sender that are sent in one frame, and sent together again if that fails. A batch is
// in flight from when its frame is made until its answer is handled.
type batch struct {
	sender    *Sender
	mailbox   wire.MailboxRef
	items     []*Pending
	bytes     int    // upper bound for the length of the frame
	sealed    int64  // when its first item was sealed, in unix seconds
	group     uint16 // of the mailbox
	closed    bool
	inFlight  bool       // its frame is under way: nothing of its items may change
	waits     int32      // items whose predecessor with the same ordering key is in another batch
	sentAt    time.Time  // when it was last sent, zero if never
	resealing bool       // its items are being sealed again
	barrier   bool       // it is not sent while there are earlier batches
	left      int        // items without a result
	carried   []*Pending // the items of the frame that is under way

	known *sendSession // the sender's known session when the frame was made
	few   [batchFew]*Pending

	isDone atomic.Bool
	done   chan struct{} // closed when isDone; the first caller that waits makes it, with the sender's lock
}

// batchFew is how many messages a batch holds without more memory. A program that sends to many mailboxes sends few
// messages at a time to each.
const batchFew = 4

var _ transport.Waiter = (*batch)(nil)

func newBatch(s *Sender, mailbox wire.MailboxRef, now time.Time) *batch {
	b := &batch{sender: s, mailbox: mailbox, sealed: now.Unix()}
	b.items = b.few[:0]
	return b
}

// add adds a message to the batch.
func (b *batch) add(p *Pending, bytes int) {
	if len(b.items) == batchFew {
		b.items = slices.Grow(b.items, batchItems/2-batchFew)
	}
	p.batch = b
	b.items = append(b.items, p)
	b.bytes += bytes
	b.left++
}

// doneChannel returns a channel that is closed when every item has its result.
func (b *batch) doneChannel() <-chan struct{} {
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	if b.done == nil {
		b.done = make(chan struct{})
		if b.isDone.Load() {
			close(b.done)
		}
	}
	return b.done
}

// finish wakes all callers that wait for the batch. The caller holds the sender's lock.
func (b *batch) finish() {
	b.closed = true
	b.isDone.Store(true)
	if b.done != nil {
		close(b.done)
	}
}

// hasRoom reports whether another item of that size fits. A batch that waits for predecessors may grow larger than
// others, because it is not pipelined.
func (b *batch) hasRoom(bytes int, mailbox wire.MailboxRef, limits *wire.Limits) bool {
	if b.closed || b.mailbox != mailbox || len(b.items) >= int(limits.BatchItems) {
		return false
	}
	return len(b.items) < batchItems && b.bytes+bytes <= batchBytes ||
		b.waits > 0 && b.bytes+bytes <= int(limits.FrameBytes/4)
}

// isSealedFor reports whether all items that are still to be sent were sealed for an incarnation of the cluster.
func (b *batch) isSealedFor(incarnation uint64) bool {
	for _, p := range b.items {
		if !p.ended && p.session.incarnation != incarnation {
			return false
		}
	}
	return true
}

// markInFlight closes the batch to new messages, and selects those that its next frame carries.
func (b *batch) markInFlight() {
	b.closed, b.inFlight = true, true
	b.selectCarried()
}

// selectCarried sets carried to the items that have no result yet.
func (b *batch) selectCarried() {
	b.carried = b.items
	if b.left == len(b.items) {
		return
	}
	b.carried = make([]*Pending, 0, b.left)
	for _, p := range b.items {
		if !p.ended {
			b.carried = append(b.carried, p)
		}
	}
}

// appendFrame appends the batch as one frame to dst. It is called by the connection's writer while the batch is in
// flight, so no byte of its items changes meanwhile.
func (b *batch) appendFrame(dst []byte, c *transport.Conn, request uint32, lowest uint64) []byte {
	m := &c.Send
	m.Mailbox, m.Producer, m.LowestUnanswered = b.mailbox, b.sender.sealer.producer, lowest
	m.Sessions, m.Items, m.Options = m.Sessions[:0], m.Items[:0], m.Options[:0]
	for _, p := range b.carried {
		before := len(m.Sessions)
		p.addTo(m)
		if len(m.Sessions) > before && p.session != b.known {
			m.Sessions[before].Init = p.session.headerFor(c)
			if m.Sessions[before].Init != nil {
				m.SetLineage(p.session.sender.Lineage())
			}
		}
	}
	dst = wire.AppendFrame(dst, request, m)
	clear(m.Items)
	return dst
}

func (b *batch) Subscribed() bool { return false }

// Answer hands the node's answer to the sender.
func (b *batch) Answer(c *transport.Conn, t wire.Type, payload []byte, err error) {
	switch {
	case err == nil && t == wire.TypeSendReply:
		reply := &c.Reply
		if err = reply.Decode(payload); err == nil {
			b.sender.handleReply(c, b, reply)
			return
		}
	case err == nil && t == wire.TypeFailure:
		var f wire.Failure
		if err = f.Decode(payload); err == nil {
			e := errs.FromFailure(&f)
			errs.SetFailure(e, &f)
			b.sender.handleBatchError(c, b, e)
			return
		}
	case err == nil:
		err = errors.New("the node replied to a send with " + t.String())
	}
	e := errs.Unreachable(errs.ErrConnLost, "%v", err)
	if !errors.Is(err, errs.ErrNotSent) {
		e.Outcome = Unknown
	}
	b.sender.handleBatchError(c, b, e)
}

const (
	// smallFrame is the length up to which the frame of a batch goes into a parcel.
	smallFrame = 8 << 10
	// parcelBytes keeps a parcel below the size from which a node treats frames as large.
	parcelBytes = 60 << 10
)

// parcel is small batches to one group that a connection's writer has gathered. They leave as one request, so that
// messages to many mailboxes cost little more than as many to one. Nothing waits for a parcel to fill.
type parcel struct {
	group   uint16
	batches []*batch
	sends   [][]byte // the payloads of the batches' frames
	memory  []byte   // of sends
}

// parcels are the parcels of one connection, one for each group.
type parcels struct {
	conn *transport.Conn
	all  []*parcel
}

func newParcels(c *transport.Conn) transport.Packer { return &parcels{conn: c} }

// Pack moves the frame of a small batch into the parcel of its group, and ships the parcel if it is full.
func (ps *parcels) Pack(buf []byte, start int, w transport.Waiter) ([]byte, bool) {
	b, ok := w.(*batch)
	frame := buf[start:]
	if !ok || len(frame) > smallFrame {
		return buf, false
	}
	i := slices.IndexFunc(ps.all, func(p *parcel) bool { return p.group == b.group })
	if i < 0 {
		i = len(ps.all)
		ps.all = append(ps.all, &parcel{group: b.group})
	}
	p := ps.all[i]
	at := len(p.memory)
	p.memory = append(p.memory, frame[wire.FrameHeaderBytes:]...)
	p.batches, p.sends = append(p.batches, b), append(p.sends, p.memory[at:])
	if p.isFull() {
		return p.appendFrame(buf[:start], ps.conn), true
	}
	return buf[:start], true
}

func (p *parcel) isFull() bool {
	return len(p.batches) == wire.SendsMost || len(p.memory)+smallFrame > parcelBytes
}

// Flush appends the frames of all parcels that are not empty.
func (ps *parcels) Flush(dst []byte) []byte {
	for _, p := range ps.all {
		if len(p.batches) > 0 {
			dst = p.appendFrame(dst, ps.conn)
		}
	}
	return dst
}

// appendFrame appends the frame of a parcel, and empties the parcel.
func (p *parcel) appendFrame(dst []byte, c *transport.Conn) []byte {
	request := c.NextRequest()
	w := sentParcel(slices.Clone(p.batches))
	out := wire.AppendFrame(dst, request, &wire.SendMany{Sends: p.sends})
	clear(p.batches)
	p.batches, p.sends, p.memory = p.batches[:0], p.sends[:0], p.memory[:0]
	if !c.Register(request, w, len(out)-len(dst)+len(w)*wire.SendWeight) {
		w.Answer(c, 0, nil, errs.ErrNotSent)
		return dst
	}
	return out
}

// sentParcel holds the batches of a parcel that awaits its reply.
type sentParcel []*batch

func (sentParcel) Subscribed() bool { return false }

// Answer gives each batch its own answer, or the failure of the whole request.
func (s sentParcel) Answer(c *transport.Conn, t wire.Type, payload []byte, err error) {
	if err == nil && t != wire.TypeFailure {
		m := &c.Replies
		if t == wire.TypeSendManyReply && m.Decode(payload) == nil && len(m.Answers) == len(s) {
			s.prefetchBatches()
			for i, b := range s {
				b.Answer(c, m.Answers[i].Type, m.Answers[i].Payload, nil)
			}
			return
		}
		err = errors.New("the node did not reply to every send in a request")
	}
	for _, b := range s {
		b.Answer(c, t, payload, err)
	}
}

// prefetchBatches loads the batches, their senders and their first messages into the processor's cache.
func (s sentParcel) prefetchBatches() {
	for _, b := range s {
		prefetch.Value(b)
	}
	for _, b := range s {
		prefetch.Value(b.sender)
		prefetch.Value(b.few[0])
	}
	for _, b := range s {
		prefetch.Value(b.few[0].buf) // which stays while its batch is in flight
	}
}

// sendBuffer is the room that a sender has for messages without a result. Callers that find it full wait in line, so
// that small messages do not keep a large one out for ever. It is safe for concurrent use.
type sendBuffer struct {
	maxBytes int

	filling sync.Mutex
	bytes   int           // bytes that are taken
	room    []*roomWaiter // the waiting callers, in order
}

// roomWaiter is a caller that waits for room.
type roomWaiter struct {
	bytes int
	given chan struct{} // closed when the room is the caller's
}

// reserve takes room for a message. It blocks while there is none, but not beyond the deadline. Its error says why it
// stopped waiting: the cause of ctx, or errs.ErrClosed once closed is closed.
func (b *sendBuffer) reserve(ctx context.Context, deadline time.Time, closed <-chan struct{}, bytes int,
) (waited bool, err error) {
	b.filling.Lock()
	if len(b.room) == 0 && b.fits(bytes) {
		b.bytes += bytes
		b.filling.Unlock()
		return false, nil
	}
	w := &roomWaiter{bytes, make(chan struct{})}
	b.room = append(b.room, w)
	b.filling.Unlock()
	ctx, stop := context.WithDeadline(ctx, deadline)
	defer stop()
	select {
	case <-w.given:
		if time.Now().Before(deadline) {
			return true, nil
		}
		err = context.DeadlineExceeded // the room and the deadline came at the same time
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-closed:
		err = errs.ErrClosed
	}
	b.cancelWait(w)
	return true, err
}

// fits reports whether there is room. A message always fits into an empty buffer, however large it is.
func (b *sendBuffer) fits(bytes int) bool { return b.bytes == 0 || b.bytes+bytes <= b.maxBytes }

// cancelWait takes a caller out of the line, or gives back the room that it was given in the same moment.
func (b *sendBuffer) cancelWait(w *roomWaiter) {
	b.filling.Lock()
	defer b.filling.Unlock()
	if i := slices.Index(b.room, w); i >= 0 {
		b.room = slices.Delete(b.room, i, i+1)
	} else {
		b.bytes -= w.bytes
	}
	b.admitWaiters()
}

// free gives back the room of a message that has its result.
func (b *sendBuffer) free(bytes int) {
	b.filling.Lock()
	b.bytes -= bytes
	b.admitWaiters()
	b.filling.Unlock()
}

// admitWaiters gives room to the callers at the head of the line, as far as it goes.
func (b *sendBuffer) admitWaiters() {
	for len(b.room) > 0 && b.fits(b.room[0].bytes) {
		b.bytes += b.room[0].bytes
		close(b.room[0].given)
		b.room = slices.Delete(b.room, 0, 1)
	}
}

// Memory for messages in flight comes in powers of two and the sizes half way between them.
const (
	bufferLeast   = 512
	bufferClasses = 26 // up to 4 MiB
)

var buffers [bufferClasses]sync.Pool

// buffer holds the body of a message, and behind it the sealed message.
type buffer struct {
	b     []byte
	class int
}

// takeBuffer returns an empty buffer with room for n bytes.
func takeBuffer(n int) *buffer {
	class := bufferClass(n)
	if class < bufferClasses {
		if b, ok := buffers[class].Get().(*buffer); ok {
			return b
		}
		n = bufferSize(class)
	}
	return &buffer{make([]byte, 0, n), class}
}

// recycle returns the buffer to the pool. The caller must not use it afterwards.
func (b *buffer) recycle() {
	if b.class < bufferClasses {
		b.b = b.b[:0]
		buffers[b.class].Put(b)
	}
}

// bufferSize returns the capacity in bytes of the buffers of a size class.
func bufferSize(class int) int {
	size := bufferLeast << (class / 2)
	if class%2 == 1 {
		size += size / 2
	}
	return size
}

// bufferClass returns the smallest size class whose buffers hold n bytes.
func bufferClass(n int) int {
	if n <= bufferLeast {
		return 0
	}
	// bufferLeast<<doubling < n <= bufferLeast<<(doubling+1)
	doubling := bits.Len(uint(n-1)) - bits.Len(uint(bufferLeast))
	class := 2 * doubling
	for bufferSize(class) < n {
		class++
	}
	return class
}
