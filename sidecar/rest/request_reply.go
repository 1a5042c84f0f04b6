package rest

import (
	"cmp"
	"encoding/hex"
	"errors"
	"net/http"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/backend"
	"github.com/sealmq/sealmq/sidecar/route"
)

// receivedReply is the answer to a request. The reply is already acknowledged, so it has no handle.
type receivedReply struct {
	Kind        string            `json:"kind"`
	Mailbox     string            `json:"mailbox"`
	ID          string            `json:"id"`
	Sender      string            `json:"sender"`
	InboxKey    string            `json:"inbox_key"`
	InboxTag    string            `json:"inbox_tag,omitempty"`
	Trust       string            `json:"trust"`
	Signed      bool              `json:"signed,omitempty"`
	Principal   string            `json:"principal,omitempty"`
	SentAt      api.Time          `json:"sent_at"`
	ContentType string            `json:"content_type,omitempty"`
	Headers     map[string]string `json:"headers,omitempty"`
	Priority    string            `json:"priority,omitempty"`
	ReplyTo     string            `json:"reply_to,omitempty"`
	Correlation string            `json:"correlation,omitempty"`
	BodyBytes   int               `json:"body_bytes"`
	Body        []byte            `json:"body"`
}

func (s *server) request(w http.ResponseWriter, r *route.Request) error {
	if r.HTTP().Header[keyHeader] != nil { // The caller would believe that the request is safe to repeat.
		return route.BadRequest("Remove the header. To let the receiver recognise a repeat, put an ID into the body.",
			"a request that waits for its reply cannot have the header %s", keyHeader)
	}
	opts, p := sendOptions(r.Params)
	if p != nil {
		return p
	}
	m, release, err := s.backend.Call(sendContext(r), r.Params.Get("name").Text(), backend.Call{
		Body: r, Length: r.Length, Options: requireOwner(opts, r),
	})
	defer release()
	if err != nil {
		return explainRequest(err)
	}
	d := receivedReply{
		Kind: "Reply", Mailbox: m.Mailbox, ID: m.ID.String(), Sender: m.Sender, Trust: m.Trust, Signed: m.Signed,
		Principal: m.Principal, SentAt: api.Time(m.SentAt), ContentType: m.ContentType, Headers: m.Headers,
		Priority: api.PriorityOf(m.Priority), ReplyTo: m.ReplyTo, Correlation: hex.EncodeToString(m.Correlation),
		BodyBytes: len(m.Body), Body: m.Body, InboxKey: m.InboxKey(), InboxTag: m.InboxTag(),
	}
	if d.Body == nil { // In JSON, null stands for a large body.
		d.Body = []byte{}
	}
	return answer(w, http.StatusOK, d)
}

// explainRequest is [explain] for a request that waits for its reply. It has no idempotency key, so it cannot safely be
// repeated after an unknown outcome.
func explainRequest(err error) *route.Problem {
	p := explain(err)
	if p.Unknown {
		advice := cmp.Or(describe(err).Hint, "Check the cluster with: sealmq status")
		return unknownOutcome(p, false, "The request may still be handled, so sending it again may repeat its effect. "+
			strings.TrimSuffix(advice, ".")+".")
	}
	if errors.Is(err, client.CodeTooLarge) {
		p.Hint = "A request is limited to 1 MiB. Send the body to another mailbox, and request with its message ID."
	}
	return p
}
