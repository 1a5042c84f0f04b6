package push

import (
	"bytes"
	"encoding/base64"
	"io"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
)

// document is the JSON of a pushed message, without its body.
type document struct {
	api.Message
	Body      *struct{} `json:"body,omitempty"` // hides that of Message
	BodyBytes int64     `json:"body_bytes"`
	Failures  int       `json:"failures"`
	LastTry   bool      `json:"last_try"`
}

// A payload is the JSON of a pushed message. The body is its last member, so that a large one can be streamed.
type payload struct {
	head      []byte // up to the quotation mark that opens the body
	bodyBytes int64
}

const payloadEnd = `"}`

func payloadOf(m *client.Message) payload {
	d := document{Message: api.MessageOf(m.Mailbox, m), BodyBytes: m.Size(), Failures: m.Failures, LastTry: m.LastTry}
	return payload{append(bytes.TrimSuffix(api.Marshal(d), []byte("}\n")), `,"body":"`...), m.Size()}
}

// size returns the length of the payload in bytes.
func (p payload) size() int64 {
	return int64(len(p.head)) + (p.bodyBytes+2)/3*4 + int64(len(payloadEnd))
}

// with returns the whole payload for a body that is in memory.
func (p payload) with(body []byte) []byte {
	whole := append(make([]byte, 0, p.size()), p.head...)
	return append(base64.StdEncoding.AppendEncode(whole, body), payloadEnd...)
}

// stream writes the payload for a body that is read in parts. If reading fails, the payload stays incomplete.
func (p payload) stream(w io.Writer, body io.Reader) error {
	const partBytes = 3 << 14 // a multiple of three needs no padding
	if _, err := w.Write(p.head); err != nil {
		return err
	}
	part, encoded := make([]byte, partBytes), make([]byte, 0, partBytes/3*4)
	for left := p.bodyBytes; left > 0; left -= partBytes {
		part = part[:min(left, partBytes)]
		if _, err := io.ReadFull(body, part); err != nil {
			return err
		}
		if _, err := w.Write(base64.StdEncoding.AppendEncode(encoded, part)); err != nil {
			return err
		}
	}
	if _, err := io.Copy(io.Discard, body); err != nil { // only its end proves that a body is complete
		return err
	}
	_, err := io.WriteString(w, payloadEnd)
	return err
}
