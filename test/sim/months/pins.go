package months

import (
	"errors"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
)

// distrust reads a mailbox on a host that has run "sealmq trust block" for a sender, and again after its consent.
func (r *run) distrust() {
	b, s := pick(r, r.attended()...), r.anySender()
	if s == b.owner {
		return
	}
	r.world.Logf("%s blocks %s in its pins", b.owner.Name, s.Name)
	h := host{pins: client.NewPins()}
	_, unpinned := h.pins.Add(s.Name, s.key.Public, s.Name)
	_, err := h.pins.Block(s.Name)
	r.must("block a pin", errors.Join(unpinned, err))
	s.setTrust(lifetimes.Distrusted)
	r.peekAt(b, h)
	r.allowEarlier(h.pins, s.keys())
	s.setTrust(lifetimes.Allowed)
	r.peekAt(b, h)
	s.setTrust(lifetimes.Trusted)
}

func (s *service) setTrust(t lifetimes.Trust) {
	for _, k := range s.keys() {
		k.Trust = t
	}
}

func (r *run) allowEarlier(pins *client.Pins, keys []*lifetimes.Key) {
	for _, k := range keys {
		_, err := pins.AllowEarlier(k.Name, k.Public, time.Time{})
		r.must("allow the earlier messages of "+k.Name, err)
	}
}
