package rest

import (
	"errors"
	"net/http"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/route"
)

// published is the document of "sealmq publish -o json", with additions.
type published struct {
	Kind      string          `json:"kind"`
	BodyBytes int             `json:"body_bytes"`
	Failed    int             `json:"failed"`
	Items     []publishedItem `json:"items"`
	Skipped   []publishedItem `json:"skipped"`
}

type publishedItem struct {
	api.FanoutItem
	OK    bool           `json:"ok"`
	Error *route.Problem `json:"error,omitempty"`
}

func (s *server) publish(w http.ResponseWriter, r *route.Request) error {
	opts, p := sendOptions(r.Params)
	if p != nil {
		return p
	}
	for _, owner := range r.Params.Get(ownerHeader).Items() {
		opts = append(opts, client.AllowOwners(owner.Text()))
	}
	if r.Params.Get(requireAllHeader).Bool() {
		opts = append(opts, client.RequireAll())
	}
	body, release, err := s.backend.ReadBody(r.Context(), r, r.Length, envelope.MaxBodyBytes)
	defer release()
	if errors.Is(err, client.CodeTooLarge) {
		p = explain(err)
		p.Hint = "A published message is limited to 1 MiB. Send a larger one to each mailbox separately."
		return p
	} else if err != nil {
		return err
	}
	result, err := s.backend.Publish(sendContext(r), r.Params.Get("pattern").Text(), body, opts...)
	if len(result.Recipients) == 0 {
		return explainUnpublished(err, result.Skipped, isKeyed(r.Params))
	}
	d := published{Kind: "Published", BodyBytes: len(body), Skipped: []publishedItem{}}
	var t tally
	for _, to := range result.Recipients {
		if to.Err == nil {
			d.Items = append(d.Items, storedCopy(to))
		} else if p := t.add(explainCopy(to, isKeyed(r.Params))); p.Unknown {
			d.Items = append(d.Items, missingCopy(to.Mailbox, "unknown", p))
		} else {
			d.Items = append(d.Items, missingCopy(to.Mailbox, "failed", p))
		}
	}
	for _, to := range result.Skipped {
		d.Skipped = append(d.Skipped, missingCopy(to.Mailbox, "skipped", explain(to.Err)))
	}
	d.Failed = t.failed
	return t.answer(w, len(d.Items), &d)
}

func storedCopy(to client.FanoutResult) publishedItem {
	return publishedItem{OK: true, FanoutItem: api.FanoutItem{
		Mailbox: to.Mailbox, Result: "stored", ID: to.Sent.ID.String(), Seq: to.Sent.Seq, Duplicate: to.Sent.Duplicate,
		Differs: to.Sent.Differs, Shared: to.Shared, DueAt: api.Time(to.Sent.Due),
	}}
}

func missingCopy(mailbox, result string, why *route.Problem) publishedItem {
	return publishedItem{FanoutItem: api.FanoutItem{Mailbox: mailbox, Result: result, Code: why.Code}, Error: why}
}

// explainCopy is [explainSend] for one subscriber. It names the mailbox, because the problem may be the whole answer.
func explainCopy(to client.FanoutResult, keyed bool) *route.Problem {
	p := explainSend(to.Err, keyed)
	p.Detail = "mailbox " + to.Mailbox + ": " + p.Detail
	return p
}

// explainUnpublished is [explainSend] for a message without recipients.
func explainUnpublished(err error, skipped []client.FanoutResult, keyed bool) *route.Problem {
	p := explainSend(err, keyed)
	if p.Unknown {
		return p
	}
	if e, ok := errors.AsType[*client.Error](err); ok && e.Code == client.CodeNotFound && len(skipped) == 0 {
		p.Hint = e.Hint // It names the grant that may be missing.
	}
	return p
}
