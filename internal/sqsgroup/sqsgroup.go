// Package sqsgroup says how a message carries its SQS message group. The sidecar and the outbox's relay both write it.
package sqsgroup

import "strings"

const (
	// Header is the header that the SQS API returns as the MessageGroupId.
	Header = "sqs:group"
	// FIFOSuffix ends the name of a FIFO queue and of its mailbox.
	FIFOSuffix = ".fifo"
	// RedriveLabel is the label of a queue whose failing messages move to another queue, and so leave their groups.
	RedriveLabel = "sqs.RedrivePolicy"
	// MaxIDBytes is the maximum length of an ID.
	MaxIDBytes = 128
)

// IsValidID reports whether SQS accepts s as a MessageGroupId. Its other IDs that applications choose follow the same
// rule.
func IsValidID(s string) bool {
	return s != "" && len(s) <= MaxIDBytes && !strings.ContainsFunc(s, func(c rune) bool { return c < '!' || c > '~' })
}
