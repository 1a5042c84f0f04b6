package doctor

import (
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

const (
	// MailboxBytes is the approximate disk space that a new mailbox and its keys use on a node.
	MailboxBytes = 3600

	insideSeal = 16  // beside the body
	besideSeal = 120 // header, command and row
)

// MessageBytes returns the approximate disk space that a message with a body of the given size uses on a node.
func MessageBytes(body int64) int64 {
	return int64(envelope.PaddedLen(int(body)+insideSeal) + wire.SealedMinBytes + besideSeal)
}
