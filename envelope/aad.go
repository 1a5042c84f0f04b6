package envelope

import (
	"crypto/sha256"
	"sync"

	"github.com/sealmq/sealmq/internal/codec"
)

// aad is the additional data of one message, PAE("sealmq/m/v1", mailbox id, header), in a buffer from a pool. The
// buffer is passed to a method of an interface, so without the pool every message would allocate one.
type aad struct{ b []byte }

var aads = sync.Pool{New: func() any { return &aad{make([]byte, 0, 192)} }}

// takeAAD takes a buffer from the pool and fills it with the additional data of a message. The caller must release it.
func takeAAD(mailboxID [16]byte, header []byte) *aad {
	a := aads.Get().(*aad)
	a.b = codec.AppendPAE(a.b[:0], labelMessage, mailboxID[:], header)
	return a
}

// release returns the buffer to the pool, unless it has grown large.
func (a *aad) release() {
	const keepBytes = 1024
	if cap(a.b) <= keepBytes {
		aads.Put(a)
	}
}

// sign returns the sender's signature over the mailbox id, a message's header and the hash of rest, which is the
// plaintext after the signature.
func (s *sealer) sign(header, rest []byte) []byte {
	sum := sha256.Sum256(rest)
	return s.signer.sign(labelMessageSig, s.mailboxID[:], header, sum[:])
}

// verify reports whether signature is the sender's signature over the mailbox id, a message's header and the hash of
// rest.
func (s *sealer) verify(header, rest, signature []byte) bool {
	sum := sha256.Sum256(rest)
	return verify(s.sender, signature, labelMessageSig, s.mailboxID[:], header, sum[:])
}
