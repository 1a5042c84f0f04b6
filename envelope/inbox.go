package envelope

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/sealmq/sealmq/internal/codec"
)

// MaxStepNameBytes is the maximum length of the name of a step.
const MaxStepNameBytes = 255

// InboxKey returns the text under which a receiver records that it has handled a message. Senders choose IDs and
// tokens, so the key has the sender's name, which keeps one sender from suppressing the messages of another.
func InboxKey(mailbox, sender string, id, token [16]byte) string {
	if token != [16]byte{} {
		return mailbox + " " + sender + " t-" + hex.EncodeToString(token[:])
	}
	return mailbox + " " + sender + " " + hex.EncodeToString(id[:])
}

// TokenKey returns the idempotency key of a message with an inbox token.
func TokenKey(token [16]byte) string { return "inbox-token:" + hex.EncodeToString(token[:]) }

// StepSource is what the tokens of an input's steps are derived from.
type StepSource [sha256.Size]byte

// NewStepSource returns the source of an input's steps. largeBytes is the size of a large body, and otherwise 0.
//
// An input without a token is also identified by its body, because its ID returns when an idempotency key is used again
// for new work.
func NewStepSource(inboxKey string, hasToken bool, body []byte, largeBytes uint64) StepSource {
	var content []byte
	switch {
	case hasToken:
	case largeBytes > 0:
		content = codec.AppendU64(nil, largeBytes)
	default:
		sum := sha256.Sum256(body)
		content = sum[:]
	}
	return sha256.Sum256(codec.PAE(labelStepSource, []byte(inboxKey), content))
}

// DeriveToken returns the inbox token of the step with a name.
func (s StepSource) DeriveToken(name string) [16]byte {
	sum := sha256.Sum256(codec.PAE(labelStep, s[:], []byte(name)))
	return [16]byte(sum[:16])
}
