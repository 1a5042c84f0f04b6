package months

import (
	"errors"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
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

// acceptReplacements is what the partners of replaced identities do if they do not enforce names. A partner without a
// pin needs one too, because its first contact could be a message of the lost key.
func (r *run) acceptReplacements() {
	for _, partner := range r.senders {
		pins, err := client.OpenPins(filepath.Join(partner.Dir, "pins.toml"))
		if !r.must("open the pins of "+partner.Name, err) {
			return
		}
		for _, s := range r.senders {
			if s != partner && s.hasLostKeySince(s.keys()[0]) {
				r.acceptKey(pins, s)
			}
		}
		r.must("write the pins of "+partner.Name, pins.Sync())
	}
}

func (r *run) acceptKey(pins *client.Pins, s *service) {
	if _, refused := pins.Add(s.Name, s.key.Public, s.Name); refused != nil {
		_, err := pins.AcceptKey(s.Name, envelope.Fingerprint(s.key.Public))
		r.must("accept the key of "+s.Name, err)
	}
	r.allowEarlier(pins, s.former)
}
