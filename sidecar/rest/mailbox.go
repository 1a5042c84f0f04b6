package rest

import (
	"net/http"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/sidecar/route"
	"github.com/sealmq/sealmq/sidecar/token"
)

func (s *server) showMailbox(w http.ResponseWriter, r *route.Request) error {
	ctx, cancel := s.backend.Request(r.Context())
	defer cancel()
	c, name := s.backend.Client(), r.Params.Get("name").Text()
	d, err := ops.ShowMailbox(ctx, c, name)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, d)
}

func (s *server) ensureMailbox(w http.ResponseWriter, r *route.Request) (err error) {
	spec := client.MailboxSpec{Name: r.Params.Get("name").Text()}
	if r.JSON.Get("signed").Bool() {
		spec.Policy = envelope.PolicySigned
	}
	var settings []string
	for _, v := range r.JSON.Get("settings").Items() {
		settings = append(settings, v.Name()+"="+v.Text())
	}
	if spec.Settings, err = parse.Settings(settings); err != nil {
		return route.BadRequest("For the settings and their values, run: sealmq help mailbox set",
			"the settings are invalid: %v", err)
	}
	ctx, cancel := s.backend.Request(r.Context())
	defer cancel()
	c := s.backend.Client()
	isDeployment := s.tokens.ScopeOf(r.Token()) != token.Full
	spec.ShortKeysByDefault = isDeployment
	if err := ops.ResolveSpec(ctx, c, settings, &spec); err != nil {
		return err
	}
	if isDeployment {
		if err := limitToDeployment(ctx, c, &spec); err != nil {
			return err
		}
	}
	ensured, err := c.EnsureMailboxes(ctx, spec)
	if err != nil {
		return s.backend.OfCreation(ctx, spec.Name, err)
	}
	d, err := ops.ShowMailbox(ctx, c, spec.Name)
	switch {
	case err != nil:
		return unknownOutcome(explain(err), true, "The mailbox is set up, but cannot be shown. Repeat the request.")
	case ensured[0].Created:
		return answer(w, http.StatusCreated, d)
	}
	silent := ops.Env{Timeout: s.backend.Timeout(), Say: func(string, ...any) {}}
	if r.JSON.Get("prolong").Bool() {
		d.Prolongation, err = ops.ProlongBacklog(r.Context(), silent, c, spec.Name)
	} else if ensured[0].Changed {
		d.Prolongation = ops.WarnOfBacklog(ctx, silent, c, spec.Name, spec.Settings)
	}
	if err != nil {
		return unknownOutcome(explain(err), true, "Some messages may have kept their expiry. Repeat the request.")
	}
	return answer(w, http.StatusOK, d)
}
