package envelope

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"hash"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// dedupKey derives the key of keyed ids and body tags from an identity's seed. So the same application key gives the
// same message id after a crash and on every machine of the identity, and the id reveals nothing to anybody else.
func dedupKey(seed []byte) ([]byte, error) {
	return hkdf.Key(sha256.New, seed, nil, string(codec.PAE(labelDedupKey)), sha256.Size)
}

// Dedup derives the message ids and body tags of messages that are sent with an idempotency key. It is safe for
// concurrent use.
type Dedup struct {
	key  hidden[[]byte]
	macs sync.Pool // of *dedupMAC, which keep the state that HMAC derives from the key
}

// DedupAt returns the Dedup to use at now. For seven days after [Identity.Succeed], while mailboxes may still remember
// earlier ids, that is the Dedup of the previous key. Otherwise it is the identity's own.
func (i *Identity) DedupAt(now time.Time) *Dedup {
	s := i.secret()
	if f := s.former.Load(); f != nil && now.Before(f.until) {
		return f.dedup
	}
	return &s.dedup
}

// dedupMAC is an HMAC-SHA256 under an identity's dedup key, with memory for its input and output: buffers on the stack
// would move to the heap when they are passed to a hash.Hash.
type dedupMAC struct {
	hash.Hash
	head [128]byte
	sum  [sha256.Size]byte
}

// KeyedID returns the message id for the idempotency key appKey. The same identity gets the same id for the same
// mailbox and key on every machine, and other identities get different ids. The id does not reveal the key.
func (i *Identity) KeyedID(mailbox [16]byte, appKey string) [16]byte {
	return i.secret().dedup.KeyedID(mailbox, appKey)
}

// KeyedID is like [Identity.KeyedID].
func (d *Dedup) KeyedID(mailbox [16]byte, appKey string) [16]byte {
	m := d.takeMAC()
	defer d.macs.Put(m)
	m.Write(codec.AppendPAE(m.head[:0], labelKeyedID, mailbox[:], []byte(appKey)))
	return m.sumAndReset()
}

// BodyTag returns a tag for the body of a message with a keyed id. With the tag, a node can check whether two messages
// with the same id have the same body, although it can read neither of them.
func (i *Identity) BodyTag(mailbox, id [16]byte, body []byte) [16]byte {
	return i.secret().dedup.BodyTag(mailbox, id, body)
}

// BodyTag is like [Identity.BodyTag].
func (d *Dedup) BodyTag(mailbox, id [16]byte, body []byte) [16]byte {
	m := d.takeMAC()
	defer d.macs.Put(m)
	// This writes the PAE of the three fields without copying the body, which may be large: as the last field, the body
	// can be written on its own.
	head := codec.AppendPAE(m.head[:0], labelBodyTag, mailbox[:], id[:], nil)
	m.Write(codec.AppendU32(head[:len(head)-4], uint32(len(body))))
	m.Write(body)
	return m.sumAndReset()
}

// BodyDigest takes in a body of any length for [Dedup.InboxTag]. The zero value stands for an empty body.
type BodyDigest struct {
	whole []byte    // the body, until it exceeds MaxBodyBytes
	hash  hash.Hash // from then on
}

// Add appends the next part of the body.
func (b *BodyDigest) Add(part []byte) {
	if b.hash == nil && len(b.whole)+len(part) <= MaxBodyBytes {
		b.whole = append(b.whole, part...)
		return
	}
	if b.hash == nil {
		b.hash = sha256.New()
		b.hash.Write(b.whole)
		b.whole = nil
	}
	b.hash.Write(part)
}

// InboxTag returns the tag that a sender seals with a message, so that an inbox can tell a repeat from another body
// under the same idempotency key. Up to [MaxBodyBytes], it is the [Dedup.BodyTag], so it does not depend on whether or
// where the body is cut into pieces.
func (d *Dedup) InboxTag(mailbox, id [16]byte, body *BodyDigest) [16]byte {
	if body.hash == nil {
		return d.BodyTag(mailbox, id, body.whole)
	}
	m := d.takeMAC()
	defer d.macs.Put(m)
	m.Write(codec.PAE(labelLargeBodyTag, mailbox[:], id[:], body.hash.Sum(nil)))
	return m.sumAndReset()
}

// takeMAC returns an HMAC under the deduplication key, from the pool if possible. The caller puts it back.
func (d *Dedup) takeMAC() *dedupMAC {
	if m, ok := d.macs.Get().(*dedupMAC); ok {
		return m
	}
	return &dedupMAC{Hash: hmac.New(sha256.New, d.key())}
}

// sumAndReset returns the first half of the MAC, and resets m for the next one.
func (m *dedupMAC) sumAndReset() [16]byte {
	m.Sum(m.sum[:0])
	m.Reset()
	return [16]byte(m.sum[:16])
}
