package wire

import (
	"crypto/sha256"

	"github.com/sealmq/sealmq/internal/codec"
)

// OrderKeyBytes is the maximum length of an ordering key, before it is hashed.
const OrderKeyBytes = 255

// HashOrderKey returns the value of the option [HeaderOrderingKey] for an ordering key and the id of a mailbox. The
// hash has no secret input, so whoever knows the id can test guesses of the key.
func HashOrderKey(mailbox [16]byte, key string) [8]byte {
	var memory [64 + OrderKeyBytes]byte
	sum := sha256.Sum256(codec.AppendPAE(memory[:0], "sealmq/order-key/v1", mailbox[:], []byte(key)))
	return [8]byte(sum[:8])
}
