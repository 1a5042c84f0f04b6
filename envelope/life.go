package envelope

import (
	"fmt"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/schema"
)

const (
	// UsualLife is the maximum TTL that senders give a message, unless the mailbox's owner has authorized a longer TTL
	// with [Identity.SignLife].
	UsualLife = schema.DefaultTTLMillis * time.Millisecond
	// MaxLife is the maximum TTL that an owner can authorize.
	MaxLife = schema.MaxTTLMillis * time.Millisecond

	lifeVersion = 1
	lifeBytes   = 1 + 4 + signatureBytes
)

// SignLife returns the owner's signed authorization for messages in a mailbox to have the TTL life. life must be above
// [UsualLife] and at most [MaxLife]. Senders accept such a TTL only with this signature, and not from a node, because
// the owner must keep the mailbox's keys for as long as messages can wait.
func (i *Identity) SignLife(mailboxID [16]byte, life time.Duration) ([]byte, error) {
	if life <= UsualLife || life > MaxLife {
		return nil, fmt.Errorf("cannot sign a TTL of %v: it must be above %v and at most %v", life, UsualLife, MaxLife)
	}
	b := codec.AppendU32([]byte{lifeVersion}, uint32(life/time.Minute))
	return append(b, i.sign(labelLife, mailboxID[:], b)...), nil
}

// VerifyLife verifies the result of [Identity.SignLife] against the owner's public key, and returns the authorized TTL.
func VerifyLife(signed []byte, owner [32]byte, mailboxID [16]byte) (time.Duration, error) {
	r := codec.NewReader(signed)
	version, life := r.U8(), time.Duration(r.U32())*time.Minute
	sig := r.Take(signatureBytes)
	switch err := r.Done(); {
	case err != nil:
		return 0, malformed("signed TTL", err)
	case version != lifeVersion:
		return 0, fmt.Errorf("signed TTL: %w: version %d", ErrUnsupported, version)
	case !verify(owner, sig, labelLife, mailboxID[:], signed[:lifeBytes-signatureBytes]):
		return 0, fmt.Errorf("signed TTL: %w", ErrSignature)
	case life <= UsualLife || life > MaxLife:
		return 0, malformed("signed TTL", fmt.Errorf("%v is out of range", life))
	}
	return life, nil
}
