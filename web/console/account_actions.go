package console

import (
	"context"
	"errors"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

func invited(who string, i admin.Invitation, err error) (*notice, error) {
	if err != nil {
		return nil, err
	}
	n := &notice{Text: "Give this invitation to " + who + ".", Secrets: i.Links,
		Hint: "It is a secret, and cannot be looked up later. It works once, within a day."}
	if len(i.Links) == 0 {
		n.Secrets = []string{i.Code}
		n.Hint += " No sealmq-web has run yet. The link will be its URL, followed by /invite# and this code."
	}
	return n, nil
}

func planInvite(v *visit) (*plan, error) {
	who, role := ops.AccountName(v.Get("who")), v.Get("role")
	return &plan{Verb: "Invite", Object: who + " as " + role, Recent: true,
		Args: []string{"account", "add", who, "--role", role},
		run: func(ctx context.Context) (*notice, error) {
			i, err := v.access().AddAccount(ctx, who, admin.Role(role))
			if errors.Is(err, client.CodeBadRequest) || errors.Is(err, client.CodeExists) {
				return nil, blame("who", err)
			}
			return invited(who, i, err)
		}}, nil
}

// findAccount returns the account that an action names.
func (v *visit) findAccount() (admin.Account, error) {
	who := ops.AccountName(v.Get("who"))
	for a, err := range v.admin().Accounts(v.ctx, admin.AccountFilter{Name: who}) {
		return a, err
	}
	return admin.Account{}, unchanged("%s has no account. Somebody may have removed it.", who)
}

func planRole(v *visit) (*plan, error) {
	a, err := v.findAccount()
	who, role := a.Name, v.Get("role")
	if err != nil {
		return nil, err
	} else if a.Role == admin.Role(role) {
		return nil, unchanged("%s has the role %s already.", who, role)
	}
	p := &plan{Verb: "Change", Object: "the role of " + who + " to " + role, Asks: true, Recent: true,
		Args: []string{"account", "set", who, "--role", role}, Effects: []string{"This applies at once."},
		run: func(ctx context.Context) (*notice, error) {
			return done("The role of "+who+" is now "+role+".", v.access().SetRole(ctx, who, admin.Role(role)))
		}}
	if v.Name == fail.PersonPrefix+who {
		p.Danger = "This is your own account, which can change nothing as a viewer. " + v.describeWayBack()
	}
	return p, nil
}

func planReset(v *visit) (*plan, error) {
	a, err := v.findAccount()
	who := a.Name
	if err != nil {
		return nil, err
	} else if v.Name == fail.PersonPrefix+who {
		return nil, invalid("a reset of your own account would sign you out before you see the new invitation. " +
			"Ask another operator")
	}
	return &plan{Verb: "Reset", Object: "the account of " + who, Destroy: true,
		Args:    []string{"account", "reset", who, "--yes"},
		Effects: []string{"This deletes the person's credentials and ends their sign-ins. You get a new invitation."},
		run: func(ctx context.Context) (*notice, error) {
			i, err := v.access().ResetAccount(ctx, who)
			return invited(who, i, err)
		}}, nil
}

func planRemoveAccount(v *visit) (*plan, error) {
	a, err := v.findAccount()
	if err != nil {
		return nil, err
	}
	who := a.Name
	result := "Removed the account of " + who + "."
	p := &plan{Verb: "Remove", Object: "the account of " + who, Destroy: true, Args: []string{"account", "rm", who},
		Effects: []string{"The person is signed out everywhere. Their events stay in the audit log."},
		run: func(ctx context.Context) (*notice, error) {
			return done(result, v.access().RemoveAccount(ctx, who))
		}}
	if v.Name == fail.PersonPrefix+who {
		p.Danger, p.farewell = "This is your own account, so you are locked out. "+v.describeWayBack(), result
	}
	return p, nil
}
