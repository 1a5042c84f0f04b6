package organisation

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/renewal"
)

// RenewStatements signs the statements again that are due, and uploads the whole register. It returns the number of
// renewed statements, and of all that are valid.
func (o *Operator) RenewStatements(ctx context.Context, found *ca.Organisation) (renewed, total int, _ error) {
	if !found.CanSign() {
		return 0, 0, fail.NotFound("run the command where the key is. To upload what was signed there: sealmq "+
			"org upload", "%v", ca.ErrNoOrgKey)
	}
	certificates := ca.OpenRegister(o.Dir)
	o.learnSuccessors(ctx, found)
	valid, renewed, err := found.Renew(certificates)
	if err == nil {
		var replaced []error
		for _, f := range renewal.CheckReplaced(found, certificates, nil, o.Say) {
			replaced = append(replaced, f.Err)
		}
		err = cmp.Or(o.uploadRegister(ctx, found, valid), renewal.CheckConfirmed(found, o.Dir, nil, o.Say),
			fail.JoinUnfinished(replaced...))
	}
	if err != nil {
		return 0, 0, err
	}
	return renewed, len(valid), nil
}

// learnSuccessors notes the rekeys that the cluster's mailboxes show, if a name is due.
func (o *Operator) learnSuccessors(ctx context.Context, found *ca.Organisation) {
	all, _ := found.Statements() // The renewal reports a damaged file.
	isDueName := func(s *org.Statement) bool { return s.Kind == org.Name && s.Due(time.Now()) }
	if o.Offline || !slices.ContainsFunc(all, isDueName) {
		return
	}
	_ = o.WithClient(ctx, func(ctx context.Context, c *client.Client) error { // The upload reports a failure.
		return renewal.LearnFromMailboxes(ctx, c, found, "")
	})
}

// Upload gives the register to the cluster without signing anything, and returns the number of valid statements.
func (o *Operator) Upload(ctx context.Context, found *ca.Organisation) (int, error) {
	valid, err := found.Statements()
	if err != nil {
		return 0, err
	}
	valid = slices.DeleteFunc(valid, func(s *org.Statement) bool { return time.Now().After(s.Until) })
	if len(valid) == 0 {
		return 0, fail.NotFound("run sealmq renew --offline where the key is, and copy signed/ again",
			"%s has no statement that is still valid", o.Dir)
	}
	if err := o.uploadRegister(ctx, found, valid); err != nil {
		return 0, err
	}
	return len(valid), nil
}

// renewAndUpload renews the certificates that lack the organisation's key or its enforcement, and uploads the register.
func (o *Operator) renewAndUpload(ctx context.Context, found *ca.Organisation) error {
	if !ca.HasAuthorities(o.Dir) {
		valid, _, err := found.Renew(ca.OpenRegister(o.Dir))
		if err != nil {
			return err
		}
		return o.uploadRegister(ctx, found, valid)
	}
	d, err := provision.Renew(ctx, o.newRenewal(), nil)
	if d != nil {
		renewed := slices.DeleteFunc(d.Items, func(c api.CertificateItem) bool { return !c.Renewed })
		o.Say("renewed %d certificate(s)", len(renewed))
	}
	if err != nil {
		return fail.Advise(err, "the organisation is saved, but the renewal is not complete. Continue with: "+
			"sealmq renew")
	}
	return nil
}

// uploadRegister uploads the valid statements, and all others as past ones.
func (o *Operator) uploadRegister(ctx context.Context, found *ca.Organisation, valid []*org.Statement) error {
	var withdrawn []admin.WithdrawnTitle
	var unfit []*org.Statement
	if len(valid) > 0 {
		valid = o.withoutBlocked(ctx, valid)
		err := o.putUnlessOffline(ctx, func(ctx context.Context, c *client.Client) (err error) {
			unfit, err = renewal.PutWhatFits(ca.Encode(valid...), func(batch [][]byte) error {
				err := admin.New(c).PutStatements(ctx, batch)
				if refused, is := errors.AsType[*admin.WithdrawnError](err); is {
					withdrawn = append(withdrawn, refused.Titles...)
					return nil
				}
				return err
			})
			return err
		})
		if err != nil {
			return err
		}
	}
	return cmp.Or(o.uploadPast(ctx, found, valid), o.uploadConfirmedKeys(ctx, found),
		renewal.ExplainWithdrawn(withdrawn), renewal.ExplainUnfit(unfit))
}

// uploadPast uploads the history, and the statements of the register that are not in valid, as past statements.
func (o *Operator) uploadPast(ctx context.Context, found *ca.Organisation, valid []*org.Statement) error {
	past, err := found.PastStatements(valid)
	if err != nil || len(past) == 0 || o.Offline {
		return err
	}
	return o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		err := admin.New(c).PutStatements(ctx, past)
		if !errors.Is(err, client.CodePermissionDenied) {
			return err
		}
		o.Say("the history was not uploaded, which takes the admin permission. If the " +
			"organisation's key was replaced, the messages of former senders need it")
		return nil
	})
}

// withoutBlocked returns the statements except those about services that are blocked and have no newer certificate,
// because their metadata may have been erased. A partner may not ask for blocks, but cannot connect if it is blocked
// itself.
func (o *Operator) withoutBlocked(ctx context.Context, all []*org.Statement) []*org.Statement {
	if o.Offline {
		return all
	}
	blocked := map[string]bool{}
	_ = o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		blocks, err := client.Collect(admin.New(c).Blocks(ctx))
		if err != nil || len(blocks) == 0 {
			return err
		}
		certificates, err := admin.New(c).Certificates(ctx)
		for _, b := range blocks {
			blocked[b.Principal] = err == nil
		}
		for _, der := range certificates {
			if usable, err := pki.ParseCertificateDER(der); err == nil {
				delete(blocked, usable.Name.Principal())
			}
		}
		return err
	})
	return slices.DeleteFunc(slices.Clone(all), func(s *org.Statement) bool { return blocked[s.Subject] })
}

// putUnlessOffline connects to the cluster and calls put. Offline, it only says how to upload the statements later.
func (o *Operator) putUnlessOffline(ctx context.Context, put func(context.Context, *client.Client) error) error {
	if o.Offline {
		o.Say(renewal.UploadAdvice)
		return nil
	}
	err := o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		return fail.NeedsAdmin(c, put(ctx, c))
	})
	if err == nil || errors.As(err, new(*ca.Error)) { // The cluster has no room, and the error says what to do.
		return err
	}
	return fail.Advise(err, "%s; the signatures are saved. To upload them later: sealmq org upload",
		fail.Explain(err).Hint)
}
