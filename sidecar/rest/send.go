package rest

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/backend"
	"github.com/sealmq/sealmq/sidecar/route"
)

func (s *server) send(w http.ResponseWriter, r *route.Request) error {
	began, mailbox := time.Now(), r.Params.Get("name").Text()
	opts, p := sendOptions(r.Params)
	if p != nil {
		return p
	}
	up, err := s.backend.Upload(sendContext(r), mailbox, r, r.Length, requireOwner(opts, r)...)
	if err != nil {
		return explainSend(err, isKeyed(r.Params))
	}
	d := api.SentOf(mailbox, up.Sent, 0, began)
	d.BodyBytes, d.Pieces, d.ResumedBytes = up.Bytes, up.Pieces, up.Resumed
	return answer(w, http.StatusOK, d)
}

func (s *server) reply(w http.ResponseWriter, r *route.Request) error {
	began := time.Now()
	opts, p := sendOptions(r.Params)
	if p != nil {
		return p
	}
	body, release, err := s.backend.ReadBody(r.Context(), r, r.Length, envelope.MaxBodyBytes)
	defer release()
	if errors.Is(err, client.CodeTooLarge) {
		p = explain(err)
		p.Hint = "A reply is limited to 1 MiB. Send the result to another mailbox, and reply with its message ID."
		return p
	} else if err != nil {
		return err
	}
	sent, mailbox, err := s.backend.Reply(sendContext(r), r.Params.Get("handle").Text(), body, opts...)
	if err != nil {
		return explainSend(err, isKeyed(r.Params))
	}
	return answer(w, http.StatusOK, api.SentOf(mailbox, sent, len(body), began))
}

type sentList struct {
	Kind    string     `json:"kind"`
	Mailbox string     `json:"mailbox"`
	Failed  int        `json:"failed"`
	Items   []sentItem `json:"items"`
}

type sentItem struct {
	OK bool `json:"ok"`
	*stored
	Error *route.Problem `json:"error,omitempty"`
}

type stored struct {
	ID        string   `json:"id"`
	Seq       uint64   `json:"seq,string"`
	Duplicate bool     `json:"duplicate"`
	Differs   bool     `json:"differs,omitempty"`
	DueAt     api.Time `json:"due_at,omitzero"`
}

func (s *server) sendBatch(w http.ResponseWriter, r *route.Request) error {
	if r.HTTP().Header[keyHeader] != nil { // The caller would believe that the request is safe to repeat.
		return route.BadRequest("Remove the header, and give each message its own key in the field "+keyField+".",
			"a batch cannot have the header %s", keyHeader)
	}
	mailbox, messages := r.Params.Get("name").Text(), r.JSON.Get("messages").Items()
	batch := make([]backend.Outgoing, len(messages))
	for i := range messages {
		var p *route.Problem
		if batch[i], p = outgoing(&messages[i]); p != nil {
			p.Detail = fmt.Sprintf("in messages[%d], %s", i, p.Detail)
			return p
		}
		batch[i].Options = requireOwner(batch[i].Options, r)
	}
	d := sentList{Kind: "SentList", Mailbox: mailbox, Items: make([]sentItem, len(batch))}
	var t tally
	for i, result := range s.backend.SendBatch(sendContext(r), mailbox, batch) {
		if item := &d.Items[i]; result.Err == nil {
			item.OK = true
			item.stored = &stored{
				result.ID.String(), result.Seq, result.Duplicate, result.Differs, api.Time(result.Due),
			}
		} else {
			item.Error = t.add(explainSend(result.Err, isKeyed(&messages[i])))
		}
	}
	d.Failed = t.failed
	return t.answer(w, len(batch), &d)
}

func outgoing(m *route.Value) (out backend.Outgoing, p *route.Problem) {
	body, text := m.Get("body"), m.Get("text")
	if (body == nil) == (text == nil) {
		return out, route.BadRequest(`Use "body" for bytes in base64, or "text" for a string.`,
			"exactly one of the fields body and text is required")
	}
	if out.Body = body.Bytes(); text != nil {
		out.Body = []byte(text.Text())
	}
	out.Options, p = sendOptions(m)
	return out, p
}
