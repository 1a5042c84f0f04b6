package api

import (
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/fail"
)

// StoredList is one page of "peek".
type StoredList struct {
	Kind    string       `json:"kind"`
	Mailbox string       `json:"mailbox"`
	Items   []StoredItem `json:"items"`
	Next    Uint64       `json:"next"`
}

func (d StoredList) Render(p *Page) {
	if !slices.ContainsFunc(d.Items, func(m StoredItem) bool { return m.Opened != nil }) {
		Tabulate(p, d.Items, "NUMBER, STATE, ATTEMPTS, STORED, BYTES, ID", func(m StoredItem) []string {
			return append(m.formatColumns(), human.Bytes(m.Bytes), m.ID)
		})
		return
	}
	Tabulate(p, d.Items, "NUMBER, STATE, ATTEMPTS, STORED, SENDER, BODY", func(m StoredItem) []string {
		if m.Opened == nil {
			return append(m.formatColumns(), "-", "(not opened: "+m.Unopened.Code+")")
		}
		return append(m.formatColumns(), m.Sender, m.preview())
	})
}

// StoredItem is a message that was read without a lease.
type StoredItem struct {
	Seq       Uint64 `json:"seq"`
	ID        string `json:"id,omitempty"` // absent if no node can read the message
	State     string `json:"state"`
	Attempts  int    `json:"attempts"`
	Failures  int    `json:"failures"`
	Bytes     int64  `json:"bytes"`
	StoredAt  Time   `json:"stored_at"`
	ExpiresAt Time   `json:"expires_at"`

	Until         Time   `json:"until,omitzero"`   // when the delay or the lease ends
	Reason        string `json:"reason,omitempty"` // of a dead letter
	FirstFailedAt Time   `json:"first_failed_at,omitzero"`
	LastFailedAt  Time   `json:"last_failed_at,omitzero"`

	Contents
}

// StoredItemOf describes a message that was read without a lease.
func StoredItemOf(m *client.StoredMessage) StoredItem {
	return StoredItem{
		Seq: Uint64(m.Seq), ID: IDText(m.ID), State: string(m.State), Attempts: m.Attempts, Failures: m.Failures,
		Bytes: m.Bytes, StoredAt: Time(m.StoredAt), ExpiresAt: Time(m.Expires), Until: Time(m.Until),
		Reason: m.DeadReason, FirstFailedAt: Time(m.FirstFailed), LastFailedAt: Time(m.LastFailed),
		Contents: ContentsOf(m),
	}
}

// IDText returns a message ID in hex, or "" if the node has not reported it.
func IDText(id client.MessageID) string {
	if id == (client.MessageID{}) {
		return ""
	}
	return id.String()
}

// formatColumns returns the table cells with a stored message's number, state, attempts and time.
func (m *StoredItem) formatColumns() []string {
	attempts := strconv.Itoa(m.Attempts)
	if m.State == string(client.StateRetained) {
		attempts = "-" // the mailbox no longer knows
	}
	return []string{m.Seq.String(), m.State, attempts, m.StoredAt.String()}
}

// Stored is the result of "peek" for one message, and one message of "replay".
type Stored struct {
	Kind    string `json:"kind"`
	Mailbox string `json:"mailbox"`
	Next    Uint64 `json:"next,omitzero"` // with "replay": the --from that continues after this message
	StoredItem
	File   string `json:"file,omitempty"`   // the file that --out wrote
	Cursor string `json:"cursor,omitempty"` // like Next, but another mailbox refuses it
}

// StoredOf describes a message that was read without a lease.
func StoredOf(m *client.StoredMessage) Stored {
	return Stored{Kind: "StoredMessage", Mailbox: m.Mailbox, StoredItem: StoredItemOf(m)}
}

func (d Stored) Render(p *Page) {
	var rows labeled
	rows.addIf(true, "message", "%v of %s", d.Seq, d.Mailbox)
	rows.addIf(d.ID != "", "id", "%s", d.ID)
	rows.addIf(true, "state", "%s", d.State)
	rows.addIf(d.Until != Time{}, "until", "%v", d.Until)
	rows.addIf(d.Reason != "", "reason", "%s", d.Reason)
	rows.addIf(d.State != string(client.StateRetained), "deliveries", "%d", d.Attempts)
	rows.addIf(d.Failures > 0, "failures", "%d", d.Failures)
	rows.addIf(d.FirstFailedAt != Time{}, "first failure", "%v", d.FirstFailedAt)
	rows.addIf(d.LastFailedAt != Time{}, "last failure", "%v", d.LastFailedAt)
	rows.addIf(true, "stored", "%v", d.StoredAt)
	rows.addIf(true, "kept until", "%v", d.ExpiresAt)
	rows.addIf(true, "size", "%s sealed", human.Bytes(d.Bytes))
	d.Contents.renderAfter(p, rows)
}

// Contents is what only the owner of a mailbox can read of a stored message.
type Contents struct {
	LastError *LastError `json:"last_error,omitempty"`
	Unopened  *Unopened  `json:"unopened,omitempty"`
	*Opened              // nil if the message was not opened
}

// LastError is the reason that a receiver gave for returning a message.
type LastError struct {
	Code     uint32    `json:"code"`
	Text     string    `json:"text"`
	At       Time      `json:"at"`
	Unopened *Unopened `json:"unopened,omitempty"`
}

// Unopened says why something cannot be opened.
type Unopened struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

// UnopenedOf describes an error. It returns nil for nil.
func UnopenedOf(err error) *Unopened {
	if err == nil {
		return nil
	}
	p := fail.Explain(err)
	return &Unopened{p.Code, p.Message}
}

// Opened has the fields that the sender has sealed. They have the same meaning as in [Message].
type Opened struct {
	Sender      string            `json:"sender"`
	InboxKey    string            `json:"inbox_key"`
	InboxTag    string            `json:"inbox_tag,omitempty"`
	Trust       string            `json:"trust"`
	Signed      bool              `json:"signed,omitempty"`
	Principal   string            `json:"principal,omitempty"`
	SentAt      Time              `json:"sent_at"`
	ContentType string            `json:"content_type,omitempty"`
	ReplyTo     string            `json:"reply_to,omitempty"`
	Correlation string            `json:"correlation,omitempty"`
	Priority    string            `json:"priority,omitempty"`
	Digest      string            `json:"digest,omitempty"` // see [client.Message.Digest]
	BodyBytes   int64             `json:"body_bytes"`
	Body        []byte            `json:"body"` // null if the body is large, or was written to a file
	Headers     map[string]string `json:"headers,omitempty"`
}

// ContentsOf describes the contents of a stored message.
func ContentsOf(s *client.StoredMessage) Contents {
	c := Contents{Unopened: UnopenedOf(s.Err)}
	if e := s.LastError; e != nil {
		c.LastError = &LastError{e.Code, e.Text, Time(e.At), UnopenedOf(e.Err)}
	}
	if m := s.Message; m != nil {
		c.Opened = &Opened{
			Sender: m.Sender, Trust: m.Trust, Signed: m.Signed, Principal: m.Principal, SentAt: Time(m.SentAt),
			ContentType: m.ContentType, ReplyTo: m.ReplyTo, Correlation: hex.EncodeToString(m.Correlation),
			Priority: PriorityOf(m.Priority), BodyBytes: m.Size(), Body: m.Body, Headers: m.Headers,
			Digest: m.Digest(), InboxKey: m.InboxKey(), InboxTag: m.InboxTag(),
		}
	}
	return c
}

// renderAfter writes a table that begins with rows, and then the body. Text from other services is quoted in the table,
// so that it cannot pose as a row.
func (c *Contents) renderAfter(p *Page, rows labeled) {
	if e := c.LastError; e != nil {
		rows.addIf(e.Text != "", "last error", "%q", e.Text)
		if e.Unopened != nil {
			rows.addIf(true, "last error", "(not opened: %s)", e.Unopened.Code)
		}
		rows.addIf(e.Code != 0, "error code", "%d", e.Code)
		rows.addIf(true, "error time", "%v", e.At)
	}
	if c.Unopened != nil {
		rows.addIf(true, "not opened", "%s", c.Unopened.Message)
	}
	o := c.Opened
	if o == nil {
		p.Table(nil, rows)
		return
	}
	rows.addIf(true, "sender", "%s (%s)", o.Sender, o.Trust)
	rows.addIf(o.Signed, "name", "signed by the sender's organisation")
	rows.addIf(o.Principal != "" && o.Principal != o.Sender, "certificate", "%s", o.Principal)
	rows.addIf(o.Digest != "", "digest", "%s", o.Digest)
	rows.addIf(true, "sent", "%v", o.SentAt)
	rows.addIf(o.ContentType != "", "content type", "%q", o.ContentType)
	rows.addIf(o.Priority != "", "priority", "%s", o.Priority)
	rows.addIf(o.ReplyTo != "", "reply to", "%s", o.ReplyTo)
	rows.addIf(o.Correlation != "", "correlation", "%s", o.Correlation)
	for _, name := range slices.Sorted(maps.Keys(o.Headers)) {
		rows.addIf(true, "header", "%s=%q", name, o.Headers[name])
	}
	shown := int64(len(o.Body)) == o.BodyBytes && isPrintable(o.Body)
	rows.addIf(shown, "body", "%s", human.Bytes(o.BodyBytes))
	rows.addIf(!shown, "body", "%s, not shown: add --body to write it to standard output", human.Bytes(o.BodyBytes))
	p.Table(nil, rows)
	if shown && len(o.Body) > 0 {
		p.b.WriteByte('\n')
		p.b.Write(o.Body)
		if o.Body[len(o.Body)-1] != '\n' {
			p.b.WriteByte('\n')
		}
	}
}

// previewBytes is how much of a body a list shows.
const previewBytes = 48

// preview returns the beginning of the body as one quoted line, or its size if it is not text.
func (o *Opened) preview() string {
	n := min(len(o.Body), previewBytes)
	for n < len(o.Body) && n > 0 && !utf8.RuneStart(o.Body[n]) {
		n--
	}
	switch size := "(" + human.Bytes(o.BodyBytes) + ")"; {
	case n == 0 && o.BodyBytes > 0, !utf8.Valid(o.Body[:n]):
		return size
	case n < len(o.Body):
		return strconv.Quote(string(o.Body[:n])) + "... " + size
	}
	return strconv.Quote(string(o.Body))
}
