package doctor

import (
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

const (
	// MailboxBytes is about what a new mailbox with its keys takes on the disk of a node.
	MailboxBytes = 3600
	// Scattered is how many times their size messages take at most, when those between them were consumed.
	Scattered = 2.3

	insideSeal = 16  // beside the body
	besideSeal = 120 // header, command and row
)

// MessageBytes returns about what a message with a body of some size takes on the disk of a node.
func MessageBytes(body int64) int64 {
	return int64(envelope.PaddedLen(int(body)+insideSeal) + wire.SealedMinBytes + besideSeal)
}
