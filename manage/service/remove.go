package service

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
)

// RemoveRights removes the grants and withdraws the titles whose subject is exactly the name. The name stays signed, so
// that the messages that the service has sent still open.
func (o Operator) RemoveRights(ctx context.Context, name string) error {
	s, err := o.surveyServices(ctx)
	if err != nil {
		return err
	}
	for _, g := range s.grants {
		if g.Subject != name {
			continue
		}
		if _, err := admin.New(o.Client).RemoveGrant(ctx, g.ID); err != nil {
			return err
		}
	}
	var registered []*org.Statement
	signer, err := ca.OpenOrganisation(o.CA)
	if signer != nil {
		registered, err = signer.ListWithdrawable()
	}
	if err != nil {
		return err
	}
	for _, t := range s.titles {
		if t.ForMany() && t.About(name) {
			o.Say("%s shares the title of %s for %s, which stays. Senders and topics go on storing messages in those "+
				"of its mailboxes until you delete them", name, t.Subject, t.Resource)
		}
	}
	isOther := func(t *org.Statement) bool { return t.Kind != org.Title || t.Subject != name }
	registered = slices.DeleteFunc(registered, isOther)
	titles := slices.Concat(registered, slices.DeleteFunc(s.titles, isOther))
	if err := admin.New(o.Client).WithdrawTitles(ctx, ca.Encode(titles...)); err != nil {
		return err
	}
	for i := 0; i < len(titles) && signer != nil; i++ {
		if err := signer.Withdraw(titles[i]); err != nil {
			return err
		}
	}
	return nil
}
