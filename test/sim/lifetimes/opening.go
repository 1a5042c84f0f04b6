package lifetimes

import (
	"fmt"
	"time"
)

// A Key is one identity key of a sender, with what has happened to it.
type Key struct {
	Name    string
	Public  [32]byte
	Trust   Trust     // on the host that is reading
	Expires time.Time // when its signed name expires; zero if the name is renewed in time
	Retired bool      // the operator has blocked its certificate
	Erased  bool
	Rekeyed bool // it has signed a successor, of which a receiver may not have heard
	Revoked bool // the organisation has signed another key for the name

	// These are the times at which its service got another key, and at which the organisation signed one.
	ReplacedAt, RevokedAt time.Time
}

// IsOverdue reports whether the time may be over in which a replaced key can still send.
func (c *Checker) IsOverdue(k *Key) bool {
	return !k.ReplacedAt.IsZero() && !c.Before(k.ReplacedAt.Add(overlap))
}

// sendsUnwarned reports whether receivers may refuse a key without its senders being told. A sender learns of its
// replacement only from the organisation. Every other send that succeeds must open.
func (c *Checker) sendsUnwarned(k *Key) bool {
	return c.IsOverdue(k) && (!k.Revoked || !c.After(k.RevokedAt.Add(overlap)))
}

func (k *Key) String() string {
	return fmt.Sprintf("%x (trust=%d retired=%v erased=%v rekeyed=%v revoked=%v)", k.Public[:4], k.Trust, k.Retired,
		k.Erased, k.Rekeyed, k.Revoked)
}

// Trust is what an owner has decided about a key.
type Trust int

// The decisions.
const (
	Trusted Trust = iota
	Distrusted
	Allowed // it is distrusted, but its earlier messages have the owner's consent
)

// Opened is what the owner got when it read a message.
type Opened struct {
	Err          error
	Body, Sender string
	Signed       bool
	Forged       bool // Err says that the seal is false
	Running      bool // the reader has been running, and may have cached the sender's signed name
}

// namesCachedFor is how long a running client may go by a signed name before it looks the name up again.
const namesCachedFor = 5 * time.Minute

func (b *Mailbox) mustOpen(m *Message) bool {
	if m.state == Retained && b.Expired(m) {
		return false
	}
	return !m.keyLost && !m.unwarned && m.From.Trust != Distrusted && b.Before(m.sealedExpiry.Add(keysOutlast))
}

// Expired reports whether a reader may refuse m because of its sealed expiry time.
func (b *Mailbox) Expired(m *Message) bool { return !b.Before(m.sealedExpiry) }

// CheckOpened checks what an owner whose clock is right has read.
func (b *Mailbox) CheckOpened(m *Message, o Opened) {
	if o.Err != nil {
		switch {
		case o.Forged:
			b.Reportf(Genuine, "%v in %s: %v", m, b.Name, o.Err)
		case b.mustOpen(m) && m.keyFound:
			b.Reportf(Recovers, "%v in %s: %v", m, b.Name, o.Err)
		case b.mustOpen(m):
			b.Reportf(Opens, "%v in %s, of the key %v: %v", m, b.Name, m.From, o.Err)
		}
		return
	}
	if o.Body != m.Body || o.Sender != m.From.Name {
		b.Reportf(Opens, "%v in %s has opened as %.20q from %s", m, b.Name, o.Body, o.Sender)
	}
	k := m.From
	if k.Trust == Distrusted {
		b.Reportf(Consented, "%v in %s has opened", m, b.Name)
	}
	departed := k.Erased || !k.Expires.IsZero() && b.After(k.Expires)
	current := !k.Erased && !k.Retired && !k.Rekeyed && !k.Revoked && (k.Expires.IsZero() || b.Before(k.Expires))
	mayBeCached := o.Running && !b.After(k.RevokedAt.Add(namesCachedFor))
	mustBeUnsigned := departed || k.Revoked && !m.EitherKey && !mayBeCached || k.Trust == Allowed
	mustBeSigned := current && k.Trust == Trusted && !m.EitherKey
	if o.Signed && mustBeUnsigned || !o.Signed && mustBeSigned {
		b.Reportf(Signed, "%v in %s, of the key %v, has signed=%v", m, b.Name, k, o.Signed)
	}
	age := b.Now().Sub(m.sent)
	for c, reached := range map[Case]bool{
		OpenedOld: age > 31*Day, OpenedDead: m.state == Dead, OpenedRetained: m.state == Retained,
		OpenedBeyond:   m.state == Waiting && !m.requeued && age > b.Settings.EffectiveTTL(),
		OpenedDeparted: departed, OpenedFormer: k.Rekeyed || k.Revoked, OpenedAllowed: k.Trust == Allowed,
		OpenedRecovered: m.keyFound,
	} {
		if reached {
			b.OnCase(c)
		}
	}
}
