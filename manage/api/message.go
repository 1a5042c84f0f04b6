package api

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
)

// Sent is the result of sending one message to one mailbox.
type Sent struct {
	Kind        string  `json:"kind"`
	Mailbox     string  `json:"mailbox"`
	ID          string  `json:"id"`
	Seq         uint64  `json:"seq,string"`
	Duplicate   bool    `json:"duplicate"`
	Differs     bool    `json:"differs,omitempty"` // see [client.Sent.Differs]
	BodyBytes   int64   `json:"body_bytes"`
	SealedBytes int     `json:"sealed_bytes"`
	StoredMS    float64 `json:"stored_ms"`
	DueAt       Time    `json:"due_at,omitzero"` // of a message that was sent with a delay

	Pieces       int   `json:"pieces,omitempty"`        // of a large body
	ResumedBytes int64 `json:"resumed_bytes,omitempty"` // bytes that an earlier attempt had uploaded

	ReceiptTo string `json:"receipt_to,omitempty"`
}

// SentOf describes a send that started at began and has just been acknowledged.
func SentOf(mailbox string, sent client.Sent, bodyBytes int, began time.Time) Sent {
	return Sent{
		Kind: "Sent", Mailbox: mailbox, ID: sent.ID.String(), Seq: sent.Seq, Duplicate: sent.Duplicate,
		BodyBytes: int64(bodyBytes), SealedBytes: sent.SealedBytes, StoredMS: Millis(time.Since(began)),
		DueAt: Time(sent.Due), Differs: sent.Differs,
	}
}

func (d Sent) Render(p *Page) { p.Table(nil, d.rows()) }

// rows returns the table rows that say how a message was sealed and stored.
func (d Sent) rows() [][]string {
	again := ""
	if d.Duplicate {
		again = "duplicate: already stored"
	}
	seq := "on a majority"
	if d.Seq != 0 {
		seq = "seq " + strconv.FormatUint(d.Seq, 10)
	}
	rows := [][]string{
		{"sealed", "to " + d.Mailbox, human.Bytes(d.BodyBytes) + " -> " + human.Bytes(int64(d.SealedBytes))},
		{"stored", seq, strings.TrimSpace(fmt.Sprintf("%.1f ms  %s", d.StoredMS, again))},
	}
	if d.ResumedBytes > 0 && !d.Duplicate {
		rows = append(rows, []string{"resumed", human.Bytes(d.ResumedBytes), "was already uploaded"})
	}
	if d.DueAt != (Time{}) {
		rows = append(rows, []string{"due", d.DueAt.String(), "id " + d.ID})
	}
	if d.ReceiptTo != "" {
		rows = append(rows, []string{"receipt", "to " + d.ReceiptTo, "id " + d.ID})
	}
	return rows
}

// Message is a received message.
type Message struct {
	Kind    string `json:"kind"`
	Mailbox string `json:"mailbox"`
	Seq     uint64 `json:"seq,string"`
	Handle  string `json:"handle"`
	ID      string `json:"id"`
	Sender  string `json:"sender"`
	Trust   string `json:"trust"`
	Attempt int    `json:"attempt"`
	SentAt  Time   `json:"sent_at"`
	Body    []byte `json:"body"`           // null if it was written to a file
	File    string `json:"file,omitempty"` // the file that --out wrote

	ContentType string `json:"content_type,omitempty"`
	Principal   string `json:"principal,omitempty"` // absent if the nodes did not record it

	Headers  map[string]string `json:"headers,omitempty"`
	Priority string            `json:"priority,omitempty"` // low, high or urgent; absent if it is normal

	ReplyTo     string `json:"reply_to,omitempty"`
	Correlation string `json:"correlation,omitempty"` // in hex, like IDs, because a reply may carry a message ID here

	Signed bool `json:"signed,omitempty"` // the sender's organisation has signed its name

	AfterGap bool `json:"after_gap,omitempty"` // the cluster has removed an earlier message of its ordering key

	InboxKey   string `json:"inbox_key"`
	InboxTag   string `json:"inbox_tag,omitempty"` // see [client.Message.InboxTag]
	StepOrigin string `json:"step_origin"`
}

// MessageOf describes a message that was received from mailbox.
func MessageOf(mailbox string, m *client.Message) Message {
	body := m.Body
	if body == nil {
		body = []byte{} // an empty body is "", not null
	}
	return Message{
		Kind: "Message", Mailbox: mailbox, Seq: m.Seq, Handle: m.Handle(), ID: m.ID.String(), Sender: m.Sender,
		Trust: m.Trust, Attempt: m.Attempt, SentAt: Time(m.SentAt), Body: body, ContentType: m.ContentType,
		Principal: m.Principal, Headers: m.Headers, ReplyTo: m.ReplyTo, Correlation: hex.EncodeToString(m.Correlation),
		Priority: PriorityOf(m.Priority), Signed: m.Signed, AfterGap: m.AfterGap, InboxKey: m.InboxKey(),
		InboxTag: m.InboxTag(), StepOrigin: m.StepOrigin(),
	}
}

// PriorityOf returns the name of a priority, or "" for the normal one.
func PriorityOf(p client.Priority) string {
	if p == client.PriorityNormal {
		return ""
	}
	return p.String()
}

func (d Message) Render(p *Page) { p.b.Write(d.Body) }

// AckList is the result of "ack", "nack" and "extend".
type AckList struct {
	Kind  string    `json:"kind"`
	Items []AckItem `json:"items"`
}

func (d AckList) Render(p *Page) {
	for _, i := range d.Items {
		if i.OK {
			p.Line("ok          %s", i.Handle)
		} else {
			p.Line("%-11s %s", i.Code, i.Handle)
		}
	}
}

// AckItem is the outcome for one handle.
type AckItem struct {
	Handle string `json:"handle"`
	OK     bool   `json:"ok"`
	Code   string `json:"code,omitempty"`
}

// Answered shows a sent message and its reply in one table.
type Answered struct {
	Sent   Sent
	Answer Message
	Took   time.Duration
}

func (d Answered) Render(p *Page) {
	text := fmt.Sprintf("%d bytes", len(d.Answer.Body))
	if isPrintable(d.Answer.Body) {
		text = strconv.Quote(string(d.Answer.Body))
	}
	from := fmt.Sprintf("%.1f ms  from %s, seal and signature verified", Millis(d.Took), d.Answer.Sender)
	p.Table(nil, append(d.Sent.rows(), []string{"reply", text, from}))
}

// DeadList is one page of "dead ls".
type DeadList struct {
	Kind    string     `json:"kind"`
	Mailbox string     `json:"mailbox"`
	Items   []DeadItem `json:"items"`
	Next    Uint64     `json:"next"`
}

func (d DeadList) Render(p *Page) {
	Tabulate(p, d.Items, "NUMBER, REASON, ATTEMPTS, FAILURES, BYTES, DEAD SINCE, KEPT UNTIL, ID",
		func(m DeadItem) []string {
			return []string{m.Seq.String(), m.Reason, strconv.Itoa(m.Attempts),
				strconv.Itoa(m.Failures), human.Bytes(int64(m.Bytes)), m.LastFailedAt.String(), m.ExpiresAt.String(),
				m.ID}
		})
}

// DeadItem is one dead letter, without its body.
type DeadItem struct {
	Seq       Uint64 `json:"seq"`
	Reason    string `json:"reason"` // failures, verdict, bad_seal or expired
	Attempts  int    `json:"attempts"`
	Failures  int    `json:"failures"`
	Bytes     int    `json:"bytes"`
	StoredAt  Time   `json:"stored_at"`
	ExpiresAt Time   `json:"expires_at"`
	// FirstFailedAt and LastFailedAt are null if the cluster did not record them. The message became a dead letter at
	// LastFailedAt.
	FirstFailedAt Time `json:"first_failed_at"`
	LastFailedAt  Time `json:"last_failed_at"`

	ID string `json:"id,omitempty"` // absent if the node has not reported it
}

// DeadItemOf describes a dead letter.
func DeadItemOf(m *client.DeadMessage) DeadItem {
	return DeadItem{
		Uint64(m.Seq), m.Reason, m.Attempts, m.Failures, m.Bytes, Time(m.Stored), Time(m.Expires),
		Time(m.FirstFailed), Time(m.LastFailed), IDText(m.ID),
	}
}

// Dead is the result of "dead show".
type Dead struct {
	Kind    string `json:"kind"`
	Mailbox string `json:"mailbox"`
	DeadItem
	Contents
}

func (d Dead) Render(p *Page) {
	rows := labeled{
		{"message", d.Seq.String() + " of " + d.Mailbox},
		{"reason", d.Reason},
		{"deliveries", strconv.Itoa(d.Attempts)},
		{"failures", strconv.Itoa(d.Failures)},
		{"first failure", d.FirstFailedAt.String()},
		{"last failure", d.LastFailedAt.String()},
		{"stored", d.StoredAt.String()},
		{"kept until", d.ExpiresAt.String()},
		{"size", human.Bytes(int64(d.Bytes)) + " sealed"},
	}
	rows.addIf(d.ID != "", "id", "%s", d.ID)
	d.Contents.renderAfter(p, rows)
}

// DeadMoved is the result of "dead requeue" and "dead discard".
type DeadMoved struct {
	Kind     string `json:"kind"`
	Mailbox  string `json:"mailbox"`
	Messages int    `json:"messages"`
	Missing  int    `json:"missing"` // given numbers that are not dead letters
	DryRun   bool   `json:"dry_run"`
	// Expired counts the requeued messages that only receivers with the option expired open.
	Expired int `json:"expired,omitempty"`

	Discarded bool `json:"-"`
}

// Verb returns the words for what happened to the messages.
func (d DeadMoved) Verb() string {
	what := "requeued"
	if d.Discarded {
		what = "removed"
	}
	if d.DryRun {
		what = "would be " + what
	}
	return what
}

// Notes returns advice about requeued messages that are too old to open.
func (d DeadMoved) Notes() (lines []string) {
	if d.Expired > 0 {
		lines = append(lines, "too old for ordinary receivers: "+count(d.Expired),
			"  Ordinary receivers return these messages for a minute each time. Stop those receivers, then print and "+
				"delete the messages:",
			"  sealmq recv "+d.Mailbox+" --expired --wait 2m",
			"  To process them, use work --expired, sidecar --push-expired, or client.Expired in Go.")
	}
	return lines
}

func (d DeadMoved) Render(p *Page) {
	p.Line("%s: %s", d.Verb(), count(d.Messages))
	for _, note := range d.Notes() {
		p.Line("%s", note)
	}
	if d.Missing > 0 {
		p.Line("not found in the dead-letter queue: %s", count(d.Missing))
	}
}

// Retried is the result of "mailbox retry".
type Retried struct {
	Kind     string `json:"kind"`
	Mailbox  string `json:"mailbox"`
	Messages int    `json:"messages"`
	Missing  int    `json:"missing"` // given numbers whose messages do not wait for a retry
}

func (d Retried) Render(p *Page) {
	p.Line("ready for their retry: %s", count(d.Messages))
	if d.Missing > 0 {
		p.Line("not waiting for a retry: %s", count(d.Missing))
	}
}

// ScheduledList is one page of "scheduled ls".
type ScheduledList struct {
	Kind    string          `json:"kind"`
	Mailbox string          `json:"mailbox"`
	Items   []ScheduledItem `json:"items"`
	Next    string          `json:"next"` // --after of the next page, empty if this is the last
}

func (d ScheduledList) Render(p *Page) {
	Tabulate(p, d.Items, "NUMBER, DUE, BYTES, STORED, ID", func(m ScheduledItem) []string {
		return []string{m.Seq.String(), m.DueAt.String(), human.Bytes(int64(m.Bytes)), m.StoredAt.String(), m.ID}
	})
}

// ScheduledItem is one message that is not due yet.
type ScheduledItem struct {
	Seq       Uint64 `json:"seq"`
	DueAt     Time   `json:"due_at"`
	Bytes     int    `json:"bytes"`
	StoredAt  Time   `json:"stored_at"`
	ExpiresAt Time   `json:"expires_at"`
	ID        string `json:"id,omitempty"` // absent if the node has not reported it
}

// Cancelled is the result of "scheduled cancel".
type Cancelled struct {
	Kind     string `json:"kind"`
	Mailbox  string `json:"mailbox"`
	Messages int    `json:"messages"`
	Missing  int    `json:"missing"` // due already, not there, or named by an id and sent by others

	ByID bool `json:"-"` // some messages were named by their ids
}

func (d Cancelled) Render(p *Page) {
	p.Line("cancelled: %s", count(d.Messages))
	if d.Missing > 0 {
		p.Line("already due or not found: %s", count(d.Missing))
	}
	if d.ByID && d.Missing > 0 {
		p.Line("an ID matches only messages that you sent; for other messages, see sealmq scheduled ls %s", d.Mailbox)
	}
}

// Fanout is the result of sending one message to several mailboxes.
type Fanout struct {
	Kind      string       `json:"kind"`
	BodyBytes int          `json:"body_bytes"`
	Items     []FanoutItem `json:"items"`
	Skipped   []FanoutItem `json:"skipped,omitempty"` // matching mailboxes to which nothing was published
	ReceiptTo string       `json:"receipt_to,omitempty"`
}

func (d Fanout) Render(p *Page) {
	Tabulate(p, d.Items, "MAILBOX, RESULT, SEQ, NOTE", func(it FanoutItem) []string {
		seq, note := "-", "own copy"
		if it.Seq != 0 {
			seq = strconv.FormatUint(it.Seq, 10)
		}
		switch {
		case it.Code != "":
			note = it.Code
		case it.Duplicate:
			note = "was already stored"
		case it.Shared:
			note = "shared body"
		}
		if it.DueAt != (Time{}) {
			note += ", due " + it.DueAt.String() + ", id " + it.ID
		} else if d.ReceiptTo != "" && it.ID != "" {
			note += ", id " + it.ID
		}
		return []string{it.Mailbox, it.Result, seq, note}
	})
}

// FanoutItem is the outcome of a fan-out for one mailbox.
type FanoutItem struct {
	Mailbox   string `json:"mailbox"`
	Result    string `json:"result"`         // stored, failed, unknown or skipped
	Code      string `json:"code,omitempty"` // of the error
	ID        string `json:"id,omitempty"`
	Seq       uint64 `json:"seq,string"`
	Duplicate bool   `json:"duplicate"`
	Differs   bool   `json:"differs,omitempty"` // see [client.Sent.Differs]
	Shared    bool   `json:"shared"`
	DueAt     Time   `json:"due_at,omitzero"`
}

// UploadList is one page of "upload ls".
type UploadList struct {
	Kind    string       `json:"kind"`
	Mailbox string       `json:"mailbox"`
	Items   []UploadItem `json:"items"`
	Next    Uint64       `json:"next"`
}

func (d UploadList) Render(p *Page) {
	Tabulate(p, d.Items, "NUMBER, PIECES, BYTES, LAST PIECE, EXPIRES", func(u UploadItem) []string {
		return []string{u.Seq.String(), count(u.Pieces), human.Bytes(u.Bytes),
			u.LastPieceAt.String(), u.ExpiresAt.String()}
	})
}

// UploadItem is one unfinished upload.
type UploadItem struct {
	Seq         Uint64 `json:"seq"`
	Pieces      int    `json:"pieces"`
	Bytes       int64  `json:"bytes"`
	LastPieceAt Time   `json:"last_piece_at"`
	ExpiresAt   Time   `json:"expires_at"`
}

// UploadsDiscarded is the result of "upload discard".
type UploadsDiscarded struct {
	Kind    string `json:"kind"`
	Mailbox string `json:"mailbox"`
	Uploads int    `json:"uploads"`
	Missing int    `json:"missing"` // numbers that are not those of unfinished uploads
}

func (d UploadsDiscarded) Render(p *Page) {
	p.Line("removed: %s", count(d.Uploads))
	if d.Missing > 0 {
		p.Line("already finished or not found: %s", count(d.Missing))
	}
}

// isPrintable reports whether a body can be shown on a terminal as it is.
func isPrintable(b []byte) bool {
	hidden := func(r rune) bool { return !unicode.IsPrint(r) && r != '\n' && r != '\t' }
	return utf8.Valid(b) && !bytes.ContainsFunc(b, hidden)
}
