package envelope

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/codec"
)

// An owner that changes a mailbox's keys reads the same record and extension several times, and has just signed some of
// them itself. So the process remembers the last of these signatures, by a hash that also covers the key and the text.

var validSignatures [1024]atomic.Pointer[[sha256.Size]byte]

// locateSignature returns the hash of a signature, and its place among the valid ones.
func locateSignature(key [32]byte, sig, text []byte) (*[sha256.Size]byte, *atomic.Pointer[[sha256.Size]byte]) {
	sum := sha256.Sum256(codec.PAE("", key[:], sig, text))
	return &sum, &validSignatures[int(binary.BigEndian.Uint16(sum[:]))%len(validSignatures)]
}

// verifyOnce is like verify, and skips the work for a signature that it remembers.
func verifyOnce(key [32]byte, sig []byte, label string, fields ...[]byte) bool {
	text := codec.PAE(label, fields...)
	sum, place := locateSignature(key, sig, text)
	if known := place.Load(); known != nil && *known == *sum {
		return true
	}
	valid := ed25519.Verify(key[:], text, sig)
	if valid {
		place.Store(sum)
	}
	return valid
}

// signAndRemember is like sign, for a signature that verifyOnce will soon meet.
func (i *Identity) signAndRemember(label string, fields ...[]byte) []byte {
	sig := i.sign(label, fields...)
	sum, place := locateSignature(i.public, sig, codec.PAE(label, fields...))
	place.Store(sum)
	return sig
}
