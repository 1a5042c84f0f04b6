package transport

import (
	"context"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/org"
)

// RequiredMembership is [Certificate.Membership], but fails for a service without an organisation. Such a service could
// only take a node's word for a key. Operators have no mail, and need none.
func (o *Certificate) RequiredMembership() (*org.Membership, *errs.Error) {
	m, err := o.Membership()
	switch {
	case err != nil:
		return nil, errs.New(errs.CodeConfig, err, "cannot use the client certificate")
	case m != nil || o == nil || !hasRole(o.leaf(), "svc"):
		return m, nil
	}
	e := errs.New(errs.CodeConfig, nil, "the client certificate names no organisation, so no name can be verified")
	e.Hint = "Run this where the CAs are, and follow what it prints: sealmq org init. Stored messages wait meanwhile"
	return nil, e
}

// RequireOrganisation fetches the renewal of a service's certificate that names no organisation, and fails if there is
// none that does.
func (t *Transport) RequireOrganisation(ctx context.Context) error {
	if t.hasJoined.Load() || t.CheckOrganisation() == nil {
		return nil
	}
	failed := t.fetchRenewal(ctx)
	missing := t.CheckOrganisation()
	if missing != nil && failed != nil {
		return failed
	}
	return missing
}

// CheckOrganisation is like [Transport.RequireOrganisation], but makes no request.
func (t *Transport) CheckOrganisation() error {
	if _, missing := t.Certificate.RequiredMembership(); missing != nil {
		return missing
	}
	t.hasJoined.Store(true)
	return nil
}
