package organisation

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/renewal"
)

// SignName signs that a name has an identity key, and uploads that. It revokes the key that this replaces if a block
// covers it, unless the rekey is routine.
func (o *Operator) SignName(ctx context.Context, found *ca.Organisation, name string, key [32]byte,
	lifetime time.Duration, routine bool) (*org.Statement, error) {
	if err := o.checkPresentKey(ctx, name, key); err != nil {
		return nil, err
	}
	rekey := ca.Rekey{Name: name, Next: key, Routine: routine}
	if former, _ := found.Name(name); former != nil && !routine && !o.Offline && !ca.HasAuthorities(o.Dir) {
		rekey.Certified = o.fetchCertificateDates(ctx, name)
	}
	if err := found.NoteRekey(rekey); err != nil {
		return nil, err
	}
	plan := renewal.PlanReplacement(o.Dir, name)
	s, err := found.SignName(name, key, lifetime)
	if err != nil {
		return nil, err
	}
	return s, o.uploadSigned(ctx, found, s, plan.WithoutKept(o.Dir))
}

// checkPresentKey refuses a revoked key and an erased name, if the cluster can be asked.
func (o *Operator) checkPresentKey(ctx context.Context, name string, key [32]byte) error {
	if o.Offline {
		return nil
	}
	err := o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		return renewal.CheckPresentKey(ctx, c, name, key)
	})
	switch {
	case errors.Is(err, renewal.ErrKeyRevoked):
		return fail.Exists(name+": "+err.Error(), "get the newest key from the service's host: sealmq id show --key")
	case errors.Is(err, renewal.ErrNameErased):
		return fail.Exists(name+": "+err.Error(), "to give the name to a new service, first run: sealmq unblock "+name)
	}
	return nil // The upload reports any other failure.
}

// fetchCertificateDates returns when the certificates of a name were issued, as far as the cluster tells. A node gains
// nothing by false dates: they can only prevent a revocation, which it can also do by hiding the block.
func (o *Operator) fetchCertificateDates(ctx context.Context, name string) (dates []time.Time) {
	_ = o.WithClient(ctx, func(ctx context.Context, c *client.Client) error { // The upload reports a failure.
		known, err := admin.New(c).Principals(ctx, name)
		if err != nil || known.ByName[name] == nil {
			return err
		}
		for _, certificate := range known.ByName[name].Certificates {
			dates = append(dates, certificate.Issued)
		}
		return nil
	})
	return dates
}

// SignTitle signs that the names which match subject may own the mailboxes that match resource, and uploads that.
func (o *Operator) SignTitle(ctx context.Context, found *ca.Organisation, subject, resource string,
	lifetime time.Duration) (*org.Statement, error) {
	s, err := found.SignTitle(subject, resource, lifetime)
	if err != nil {
		return nil, err
	}
	return s, o.uploadSigned(ctx, found, s, renewal.Replacement{})
}

// uploadSigned gives a new statement to the cluster, and then revokes the replaced keys that a block covers.
func (o *Operator) uploadSigned(ctx context.Context, found *ca.Organisation, s *org.Statement,
	replaced renewal.Replacement) error {
	return o.putUnlessOffline(ctx, func(ctx context.Context, c *client.Client) error {
		err := renewal.GiveStatements(ctx, c, found, ca.Encode(s))
		if err == nil && !replaced.IsEmpty() {
			revoked, failed := renewal.RevokeReplaced(ctx, c, o.Dir, s.Subject)
			replaced.Report(o.Say, revoked, failed)
		}
		return err
	})
}

// Withdraw withdraws a subject's titles for some resources in the cluster, and takes them out of the register. Without
// resources, it does so for all its titles and its name.
func (o *Operator) Withdraw(ctx context.Context, found *ca.Organisation, subject string, resources ...string) error {
	all, err := found.ListWithdrawable()
	if err != nil {
		return err
	}
	meant := func(s *org.Statement) bool {
		return s.Subject == subject &&
			(len(resources) == 0 || s.Kind == org.Title && slices.Contains(resources, s.Resource))
	}
	all = slices.DeleteFunc(all, func(s *org.Statement) bool { return !meant(s) })
	titles := slices.DeleteFunc(slices.Clone(all), func(s *org.Statement) bool { return s.Kind != org.Title })
	err = o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		// The cluster may also have the title from a former key of the organisation, or from before a restore.
		stored, _ := admin.New(c).Statements(ctx) // A partner may not list them.
		for _, b := range stored {
			if s, err := org.Parse(b); err == nil && s.Kind == org.Title && meant(s) &&
				(s.From(found.Signer.Key) || found.Signer.SpeaksFor(s.Signer.Key)) {
				titles = append(titles, s)
			}
		}
		if err := admin.New(c).WithdrawTitles(ctx, ca.Encode(titles...)); err != nil {
			return fail.NeedsAdmin(c, err)
		}
		return o.recordNames(ctx, c, all)
	})
	if err != nil {
		return err
	}
	if len(all)+len(titles) == 0 && !found.WasEnded(subject, strings.Join(resources, "")) {
		return fail.NotFound("sealmq org ls lists the names and titles", "there is no such statement")
	}
	for _, s := range slices.Concat(all, titles) {
		if err := found.Withdraw(s); err != nil {
			return err
		}
	}
	return nil
}

// recordNames tells the cluster of the names among some withdrawn statements, so that an older kit does not renew them.
func (o *Operator) recordNames(ctx context.Context, c *client.Client, withdrawn []*org.Statement) error {
	names := slices.DeleteFunc(slices.Clone(withdrawn), func(s *org.Statement) bool { return s.Kind != org.Name })
	err := admin.New(c).WithdrawTitles(ctx, ca.Encode(names...))
	if errors.Is(err, client.CodePermissionDenied) {
		o.Say("the cluster has not recorded that the name is withdrawn, so create a new recovery kit")
		return nil
	}
	return err
}
