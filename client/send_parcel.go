package client

import (
	"errors"
	"slices"

	"github.com/sealmq/sealmq/internal/prefetch"
	"github.com/sealmq/sealmq/wire"
)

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

// pack puts a frame into the parcel of its group, and returns that. It returns nil if the frame has to go alone.
func (c *conn) pack(w waiter, frame []byte) *parcel {
	b, ok := w.(*batch)
	if !ok || len(frame) > smallFrame || c.hello.Capabilities&wire.CapSendMany == 0 {
		return nil
	}
	i := slices.IndexFunc(c.parcels, func(p *parcel) bool { return p.group == b.group })
	if i < 0 {
		i, c.parcels = len(c.parcels), append(c.parcels, &parcel{group: b.group})
	}
	p := c.parcels[i]
	start := len(p.memory)
	p.memory = append(p.memory, frame[wire.FrameHeaderBytes:]...)
	p.batches, p.sends = append(p.batches, b), append(p.sends, p.memory[start:])
	return p
}

func (p *parcel) full() bool {
	return len(p.batches) == wire.SendsMost || len(p.memory)+smallFrame > parcelBytes
}

// shipAll appends the frames of all parcels that are not empty.
func (c *conn) shipAll(dst []byte) []byte {
	for _, p := range c.parcels {
		if len(p.batches) > 0 {
			dst = c.ship(dst, p)
		}
	}
	return dst
}

// ship appends the frame of a parcel, and empties the parcel.
func (c *conn) ship(dst []byte, p *parcel) []byte {
	c.mu.Lock()
	request := c.calls.next()
	c.mu.Unlock()
	w := shipped(slices.Clone(p.batches))
	out := wire.AppendFrame(dst, request, &wire.SendMany{Sends: p.sends})
	clear(p.batches)
	p.batches, p.sends, p.memory = p.batches[:0], p.sends[:0], p.memory[:0]
	if !c.register(request, w, len(out)-len(dst)+len(w)*wire.SendWeight) {
		w.answer(c, 0, nil, errNotSent)
		return dst
	}
	return out
}

// shipped is the batches of a parcel that is under way.
type shipped []*batch

func (shipped) subscribed() bool { return false }

// answer gives each batch its own answer, or the failure of the whole request.
func (s shipped) answer(c *conn, t wire.Type, payload []byte, err error) {
	if err == nil && t != wire.TypeFailure {
		m := &c.replies
		if t == wire.TypeSendManyReply && m.Decode(payload) == nil && len(m.Answers) == len(s) {
			s.warm()
			for i, b := range s {
				b.answer(c, m.Answers[i].Type, m.Answers[i].Payload, nil)
			}
			return
		}
		err = errors.New("the node did not answer each send of a request")
	}
	for _, b := range s {
		b.answer(c, t, payload, err)
	}
}

// warm prefetches what the answers need.
func (s shipped) warm() {
	for _, b := range s {
		prefetch.Value(b)
	}
	for _, b := range s {
		prefetch.Value(b.sender)
		prefetch.Value(b.few[0])
	}
	for _, b := range s {
		prefetch.Value(b.few[0].buf) // which stays while its batch is flying
	}
}
