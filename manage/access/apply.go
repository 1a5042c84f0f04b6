package access

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/wire"
)

// Apply performs the pending steps, and stops at the first that fails. The next comparison finds what is left. No step
// touches a mailbox.
func (p *Plan) Apply(ctx context.Context) error {
	if p.mode == Check {
		return fail.Usage("a check changes nothing")
	}
	if err := p.CheckSigning(); err != nil {
		return err
	}
	for _, s := range p.steps {
		if s.State != api.AccessPending {
			continue
		}
		request, cancel := p.cluster.RequestContext(ctx)
		err := s.perform(request)
		cancel()
		if err != nil {
			return explainFailure(s, err)
		}
		s.State = api.AccessDone
	}
	return nil
}

// explainFailure adds to an error which step has failed, and that running the command again finishes the rest.
func explainFailure(s *step, err error) error {
	problem := fail.Explain(err)
	hint := "the changes that are marked as done stay. Run the same command again to finish"
	if problem.Hint != "" {
		hint = problem.Hint + "\n" + hint
	}
	return &fail.Error{Exit: problem.Exit, Code: problem.Code, Hint: hint, Err: err,
		Message: fmt.Sprintf("cannot %s the %s of %s: %s", s.Change, s.What, s.Subject, problem.Message)}
}

func (p *Plan) access() ops.Access { return ops.Access{Client: p.cluster.Client, Say: p.cluster.Say} }

// signTitle signs a title, and uploads it to the cluster.
func (p *Plan) signTitle(ctx context.Context, title Scope) error {
	statements, err := p.state.signer.SignGrant(title.Subject, wire.ActionManage, title.Resource)
	if err != nil {
		return err
	}
	return renewal.GiveStatements(ctx, p.cluster.Client, p.state.signer, statements)
}

// withdrawTitle withdraws a title in the cluster, and then takes it out of the register. In that order, a repeat still
// finds the title after a failure.
func (p *Plan) withdrawTitle(ctx context.Context, title Scope) error {
	forms := slices.Clone(p.state.stored[title])
	if registered := p.state.registered[title]; registered != nil {
		forms = append(forms, registered)
	}
	if err := admin.New(p.cluster.Client).WithdrawTitles(ctx, ca.Encode(forms...)); err != nil {
		return err
	}
	if owner := p.state.services[title.Subject]; isPattern(title.Subject) || owner != nil && owner.mailboxes > 0 {
		p.cluster.Say("%s keeps its mailboxes under %s with their messages. Senders stop sending "+
			"within an hour to those that no other title covers", title.Subject, title.Resource)
	}
	if !p.state.signer.CanSign() {
		p.cluster.Say("the register still has the title. To remove it there too, run the same command where the " +
			"organisation's key is")
	}
	for i := 0; i < len(forms) && p.state.signer != nil; i++ {
		if err := p.state.signer.Withdraw(forms[i]); err != nil {
			return err
		}
	}
	return nil
}

// ensureGrant creates a grant if it is missing, and changes its rate limits if wanted differs from present.
func (p *Plan) ensureGrant(ctx context.Context, g Grant, present, wanted admin.GrantLimits) error {
	spec := admin.GrantSpec{Subject: g.Subject, Actions: g.Actions.String(), Resource: g.Resource}
	if present != wanted {
		spec.Limits = &wanted
	}
	_, err := p.access().AddGrant(ctx, spec)
	return err
}

func (p *Plan) removeGrant(ctx context.Context, g Grant) error {
	return ignoreNotFound(p.access().RemoveGrant(ctx, p.state.grantIDs[g]))
}

// setQuota sets an owner's storage quota, or removes it if bytes is 0. It passes on any warning about the new quota.
func (p *Plan) setQuota(ctx context.Context, owner string, bytes uint64) error {
	if err := admin.New(p.cluster.Client).SetQuota(ctx, owner, bytes); err != nil || bytes == 0 {
		return fail.NeedsAdmin(p.cluster.Client, ignoreNotFound(err))
	}
	if warning := p.access().QuotaWarning(ctx, owner, bytes); warning != "" {
		p.cluster.Say("warning: %s", warning)
	}
	return nil
}

// ignoreNotFound returns nil if err says that the thing to remove is already gone, and otherwise err.
func ignoreNotFound(err error) error {
	if errors.Is(err, client.CodeNotFound) {
		return nil
	}
	return err
}
