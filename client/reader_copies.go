package client

import (
	"bytes"
	"encoding/json"

	"github.com/sealmq/sealmq/client/internal/pinstore"
)

// A sidecar seals an SQS message again when it moves it to another queue, and names the first sender in a header. That
// header can be in the second line of a wrapper; see docs/reference/formats.md.
const (
	firstSenderHeader = "sqs:sender"
	sqsWrapperType    = "application/vnd.sealmq.sqs"
)

// acceptCopy refuses a message of the client's own name if it is a copy, and a person has distrusted its first sender.
func (r *reader) acceptCopy(m *Message) *Error {
	first := firstSenderOf(m)
	if first == "" || first == m.Sender {
		return nil
	}
	if err := r.c.opts.Pins.store.JudgeCopy(first, m.SentAt); err != nil {
		return pinstore.CallError(err)
	}
	return nil
}

// firstSenderOf returns the original sender that a sidecar has named in a copied message, or "".
func firstSenderOf(m *Message) string {
	if m.ContentType == sqsWrapperType {
		var wrapped map[string]string
		lines := bytes.SplitN(m.Body, []byte{'\n'}, 3)
		if len(lines) == 3 && json.Unmarshal(lines[1], &wrapped) == nil && wrapped[firstSenderHeader] != "" {
			return wrapped[firstSenderHeader]
		}
	}
	return m.Headers[firstSenderHeader]
}
