package client

import (
	"crypto/sha256"
	"encoding/base64"

	"github.com/sealmq/sealmq/wire"
)

// Digest returns 16 characters that identify the message as its sender sealed it. Every delivery, peek and replay of
// the message has the same digest, in every process of the owner. A message with another seal, sender or mailbox has
// another one. Compare it whenever you look a message up again, because nodes choose Seq and senders choose ID.
//
// The digest is empty for a message that the client has not opened.
func (m *Message) Digest() string {
	if m == nil || m.session == nil {
		return ""
	}
	sum := m.session.opened.Digest(m.mark[:])
	return base64.RawURLEncoding.EncodeToString(sum[:wire.HandleDigestBytes])
}

// sealMark tells a message from the others of its session. Its first byte says how the rest was made.
type sealMark [1 + sha256.Size]byte

const (
	markTag  = 1
	markHash = 2
)

// set takes the mark of a message that has opened. header is the encoding of h, and sealed is without a shared body.
//
// The authentication tag costs nothing, and only the sender can give two messages the same one. That would let it get
// a signed receipt for a body that the program never saw, so a message that asks for a receipt is hashed.
func (k *sealMark) set(h *wire.ClearHeader, header, sealed []byte) {
	if _, asked := h.ReceiptTo(); asked {
		ofHeader, ofSealed := sha256.Sum256(header), sha256.Sum256(sealed)
		sum := sha256.Sum256(append(ofHeader[:], ofSealed[:]...))
		k[0] = markHash
		copy(k[1:], sum[:])
		return
	}
	const tagBytes = 16
	k[0] = markTag
	copy(k[1:], h.ID[:])
	copy(k[1+len(h.ID):], sealed[len(sealed)-tagBytes:])
}
