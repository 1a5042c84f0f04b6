package rest

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"sync"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/backend"
	"github.com/sealmq/sealmq/sidecar/route"
)

func (s *server) receive(w http.ResponseWriter, r *route.Request) error {
	d, err := s.backend.Receive(r.Context(), r.Params.Get("name").Text(), backend.Poll{
		Max: int(max(r.Params.Get("max").Int(), 1)), PerKey: int(r.Params.Get("per_key").Int()),
		Wait: r.Params.Get("wait").Duration(), Lease: r.Params.Get("lease").Duration(),
		Expired: r.Params.Get("expired").Bool(),
	})
	if errors.Is(err, client.CodeExpired) {
		p := explain(err)
		p.Hint = "The message stays in the mailbox. To receive it although it is too old, add expired=true."
		return p
	} else if err != nil {
		return err
	}
	if len(d.Messages) == 0 {
		d.Done(nil)
		return answer(w, http.StatusOK, messageList{Kind: "MessageList", Items: []message{}, Empty: d.Empty.String()})
	}
	list := listWriters.Get().(*listWriter)
	if err = list.write(w, d); err == nil {
		err = http.NewResponseController(w).Flush()
	}
	listWriters.Put(list)
	d.Done(err) // After an error, the client has not got the messages, and they are released.
	return nil
}

// messageList is the answer to a receive. A [listWriter] writes the lists that are not empty.
type messageList struct {
	Kind  string    `json:"kind"`
	Items []message `json:"items"`
	Empty string    `json:"empty,omitempty"`
}

// message is [api.Message] with additions, and without its body.
type message struct {
	api.Message
	Body        *struct{} `json:"body,omitempty"` // hides that of api.Message
	BodyBytes   int64     `json:"body_bytes"`
	BodyURL     string    `json:"body_url,omitempty"`
	Failures    int       `json:"failures"`
	LastTry     bool      `json:"last_try"`
	LeaseEndsAt api.Time  `json:"lease_ends_at"`
}

// messageOf does not call [api.MessageOf], which would encode the handle a second time.
func messageOf(m *client.Message, handle string) message {
	d := message{
		Message: api.Message{
			Kind: "Message", Mailbox: m.Mailbox, Seq: m.Seq, Handle: handle, ID: m.ID.String(), Sender: m.Sender,
			Trust: m.Trust, Attempt: m.Attempt, SentAt: api.Time(m.SentAt), ContentType: m.ContentType,
			Principal: m.Principal, Headers: m.Headers, Priority: api.PriorityOf(m.Priority), ReplyTo: m.ReplyTo,
			Correlation: hex.EncodeToString(m.Correlation), Signed: m.Signed, AfterGap: m.AfterGap,
			InboxKey: m.InboxKey(), InboxTag: m.InboxTag(), StepOrigin: m.StepOrigin(),
		},
		BodyBytes: m.Size(), Failures: m.Failures, LastTry: m.LastTry, LeaseEndsAt: api.Time(m.LeaseEnds()),
	}
	if m.IsLarge() {
		d.BodyURL = "/v1/messages/" + handle + "/body"
	}
	return d
}

// A listWriter writes a [messageList]. It encodes the bodies while it writes them, so an answer takes little memory
// besides its messages.
type listWriter struct {
	frame   bytes.Buffer // the answer without the contents of the bodies
	gaps    []int        // for each message, where its body belongs in frame
	encoder *json.Encoder
	out     *bufio.Writer
}

var listWriters = sync.Pool{New: func() any {
	l := &listWriter{out: bufio.NewWriterSize(nil, 32<<10)}
	l.encoder = json.NewEncoder(&l.frame)
	l.encoder.SetEscapeHTML(false)
	return l
}}

func (l *listWriter) write(w http.ResponseWriter, d *backend.Delivery) error {
	length, err := l.prepare(d)
	if err != nil {
		return err
	}
	route.WriteHeader(w, http.StatusOK, "application/json", int64(length))
	l.out.Reset(w)
	defer l.out.Reset(nil)
	frame, at := l.frame.Bytes(), 0
	for i, m := range d.Messages {
		l.out.Write(frame[at:l.gaps[i]])
		l.writeBase64(m.Body)
		at = l.gaps[i]
	}
	l.out.Write(frame[at:])
	return l.out.Flush() // It returns the first error of any write.
}

// prepare fills frame and gaps, and returns the length of the answer.
func (l *listWriter) prepare(d *backend.Delivery) (length int, _ error) {
	l.frame.Reset()
	l.gaps = l.gaps[:0]
	l.frame.WriteString(`{"kind":"MessageList","items":[`)
	var head message
	for i, m := range d.Messages {
		head = messageOf(m, d.Handles[i])
		if err := l.encoder.Encode(&head); err != nil {
			return 0, err
		}
		before, after := `,"body":"`, `"},`
		if m.IsLarge() {
			before, after = `,"body":null`, `},`
		}
		l.frame.Truncate(l.frame.Len() - len("}\n"))
		l.frame.WriteString(before)
		l.gaps = append(l.gaps, l.frame.Len())
		l.frame.WriteString(after)
		length += base64.StdEncoding.EncodedLen(len(m.Body))
	}
	l.frame.Truncate(l.frame.Len() - len(","))
	l.frame.WriteString("]}\n")
	return length + l.frame.Len(), nil
}

func (l *listWriter) writeBase64(body []byte) {
	for len(body) > 0 {
		if l.out.Available() < 4 && l.out.Flush() != nil {
			return
		}
		n := min(len(body), l.out.Available()/4*3) // Only the last part can need padding.
		if _, err := l.out.Write(base64.StdEncoding.AppendEncode(l.out.AvailableBuffer(), body[:n])); err != nil {
			return
		}
		body = body[n:]
	}
}
