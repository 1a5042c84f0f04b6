package ops

import (
	"context"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/fail"
)

// RemoveAccount removes an account, and says what the person leaves behind.
func (a Access) RemoveAccount(ctx context.Context, name string) error {
	return a.endAccess(ctx, fail.PersonPrefix+name, func() error {
		return admin.New(a.Client).RemoveAccount(ctx, name)
	})
}

// ResetAccount resets an account, and says what its former credentials leave behind.
func (a Access) ResetAccount(ctx context.Context, name string) (i admin.Invitation, err error) {
	err = a.endAccess(ctx, fail.PersonPrefix+name, func() error {
		i, err = admin.New(a.Client).ResetAccount(ctx, name)
		return err
	})
	return i, err
}

// SetRole changes the role of an account, and says what a former operator leaves behind.
func (a Access) SetRole(ctx context.Context, name string, role admin.Role) error {
	change := func() error { return admin.New(a.Client).SetRole(ctx, name, role) }
	if role == admin.Operator {
		return change()
	}
	return a.endAccess(ctx, fail.PersonPrefix+name, change)
}

// endAccess makes a change that takes a principal's access away. It then names the accounts that the principal has
// created, and the invitations that the nodes have ended.
func (a Access) endAccess(ctx context.Context, principal string, change func() error) error {
	if !strings.HasPrefix(principal, fail.PersonPrefix) && !strings.HasPrefix(principal, fail.OperatorPrefix) {
		return change()
	}
	return a.compareAccounts(ctx, principal, change, func(ctx context.Context) ([]admin.Account, error) {
		return client.Collect(admin.New(a.Client).Accounts(ctx, admin.AccountFilter{}))
	})
}

type accountLister func(context.Context) ([]admin.Account, error)

// compareAccounts lists the accounts before and after a change, and reports those that concern the principal.
func (a Access) compareAccounts(ctx context.Context, principal string, change func() error, list accountLister) error {
	before, timedOut := listAccountsBriefly(ctx, list)
	if err := change(); err != nil {
		return err
	}
	var created, ended, open []string
	invited := map[string]bool{}
	for _, account := range before {
		if fail.PersonPrefix+account.Name == principal {
			continue
		}
		if account.InvitedUntil.After(time.Now()) {
			invited[account.Name] = true
		}
		if account.By == principal {
			created = append(created, account.Name)
		}
	}
	if len(invited) > 0 && principal != a.Client.Principal() {
		after, late := listAccountsBriefly(ctx, list)
		timedOut = timedOut || late
		for _, account := range after {
			switch {
			case !invited[account.Name] || len(account.Methods) > 0:
			case account.InvitedUntil.IsZero():
				ended = append(ended, account.Name)
			case account.By == principal:
				open = append(open, account.Name)
			}
		}
	}
	if timedOut {
		a.Alert("warning: the accounts could not be listed in time. Accounts and invitations that " + principal +
			" has created may remain. To check, run: sealmq account ls")
	}
	if len(created) > 0 {
		a.Say("%s created these accounts, which remain: %s", principal, strings.Join(created, ", "))
	}
	if len(ended) > 0 {
		a.Say("the invitations of %s have ended. To delete an account's credentials and invite it again, run: sealmq "+
			"account reset NAME",
			strings.Join(ended, ", "))
	}
	if len(open) > 0 {
		a.Alert("warning: the invitations of " + strings.Join(open, ", ") + " are still valid. If " + principal +
			" has seen one, replace it: sealmq account reset NAME")
	}
	return nil
}

// listAccountsBriefly calls list with a short time limit, because ending access may be urgent. It reports whether that
// limit has passed.
func listAccountsBriefly(ctx context.Context, list accountLister) (_ []admin.Account, timedOut bool) {
	within := 10 * time.Second
	if deadline, ok := ctx.Deadline(); ok {
		within = min(within, time.Until(deadline)/4)
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	accounts, err := list(ctx)
	return accounts, err != nil && ctx.Err() != nil
}
