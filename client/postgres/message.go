package postgres

import (
	"cmp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// Message is a message for the outbox. Only To is required.
type Message struct {
	To   string // a mailbox or a topic
	Body []byte // at most 1 MiB
	// OrderKey keeps the messages with the same To and key in order, within a transaction and between transactions that
	// do not overlap. If they can overlap, update or lock the row that the key stands for before the send.
	OrderKey    string
	ContentType string
	Headers     client.Headers
	// Delay and TTL count from the call. A TTL has at least a minute.
	Delay, TTL time.Duration
	Priority   client.Priority // It cannot go with an OrderKey.
}

// maxTTL is ten years, as PostgreSQL compares intervals.
const maxTTL = 3600 * 24 * time.Hour

// check applies the rules of the table's trigger, whose own refusal would abort the caller's transaction.
func (m *Message) check() error {
	isUnprintable := func(r rune) bool { return r < ' ' || r > '~' }
	switch {
	case wire.CheckPattern(m.To) != nil:
		return refuseMessage("the destination must be the name of a mailbox, or a topic")
	case len(m.Body) > envelope.MaxBodyBytes:
		return refuseMessage("the body has %d bytes, but the limit is %d", len(m.Body), envelope.MaxBodyBytes)
	case len(m.ContentType) > envelope.MaxContentTypeBytes || strings.ContainsFunc(m.ContentType, isUnprintable):
		return refuseMessage("the content type must have at most %d printable ASCII characters",
			envelope.MaxContentTypeBytes)
	case len(m.OrderKey) > wire.OrderKeyBytes || !isStorable(m.OrderKey):
		return refuseMessage("the ordering key must have at most %d bytes of UTF-8, without NUL", wire.OrderKeyBytes)
	case m.Priority < client.PriorityLow || m.Priority > client.PriorityUrgent:
		return refuseMessage("the priority must be low, normal, high or urgent")
	case m.Priority != client.PriorityNormal && m.OrderKey != "":
		return refuseMessage("a message cannot have both an ordering key and a priority")
	case m.TTL != 0 && (m.TTL < time.Minute || m.TTL > maxTTL):
		return refuseMessage("the TTL must be between 1 minute and 3600 days")
	case m.Delay.Microseconds() >= cmp.Or(m.TTL, maxTTL).Microseconds():
		return refuseMessage("the delay must be shorter than the TTL, and than 3600 days")
	}
	if err := envelope.CheckHeaders(m.Headers); err != nil {
		return errs.New(client.CodeBadRequest, err, "the message has invalid headers")
	}
	for _, value := range m.Headers {
		if !isStorable(value) {
			return refuseMessage("a header has a NUL character, which PostgreSQL cannot store")
		}
	}
	return nil
}

func isStorable(text string) bool { return utf8.ValidString(text) && !strings.Contains(text, "\x00") }

func refuseMessage(detail string, args ...any) error {
	return errs.New(client.CodeBadRequest, nil, detail, args...)
}
