package organisation

import (
	"context"
	"errors"

	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/tree"
)

// Create creates the organisation unless the directory has one. [Operator.Migrate] puts it into use. Only a directory
// that the operator has named may be without CAs.
func (o *Operator) Create(ctx context.Context, dirIsNamed bool) (*ca.Organisation, error) {
	switch {
	case ca.HasAuthorities(tree.CADir(o.Dir)):
		return nil, fail.Usage("%s is the directory of a cluster: pass --ca %s", o.Dir, shell.Quote(tree.CADir(o.Dir)))
	case !dirIsNamed && !ca.HasAuthorities(o.Dir):
		return nil, fail.NotFound("run this where the CAs are, or pass their directory with --ca DIR",
			"there are no CAs in %s", o.Dir)
	}
	if err := ca.ProbeKeys(o.Dir, ca.AnyKey); err != nil {
		return nil, err
	}
	found, err := ca.OpenOrganisation(o.Dir)
	if found == nil && (err == nil || errors.Is(err, ca.ErrNoOrgRules)) {
		found, err = o.createKey(ctx, err != nil)
	}
	if err != nil {
		return nil, err
	}
	if !o.Keys.MatchesOrganisation(found) {
		return nil, fail.Exists("the organisation already has another key", "to replace it, add --replace")
	}
	return found, nil
}

// createKey creates the organisation, unless the cluster already has one. hasFiles says that only the public file is
// missing.
func (o *Operator) createKey(ctx context.Context, hasFiles bool) (*ca.Organisation, error) {
	if !ca.HasAuthorities(o.Dir) {
		return o.Keys.CreateOrganisation(o.Dir)
	}
	if err := ca.OpenRegister(o.Dir).CheckCreation(); err != nil {
		return nil, fail.Usage("%v", err)
	}
	if !hasFiles && !o.Offline {
		// The renewals that follow report a cluster that does not answer.
		if names, err := o.readNames(ctx, nil); err == nil && names != nil && names.Key != [32]byte{} {
			return nil, fail.Usage("the cluster already has an organisation. %s", ca.CopyOrganisation)
		}
	}
	return o.Keys.CreateOrganisation(o.Dir)
}

// ReplaceKey gives the organisation a new key, and renews all certificates so that they name it. For lost and again,
// see [ca.KeyChoice.ReplaceOrganisationKey].
func (o *Operator) ReplaceKey(ctx context.Context, lost, again bool) (*ca.Organisation, error) {
	if err := ca.ProbeKeys(o.Dir, ca.SigningKey.IsOfCA); err != nil { // The renewals that follow need them.
		return nil, err
	}
	if lost {
		if err := ca.OpenRegister(o.Dir).RecallOrganisation(); err != nil {
			return nil, err
		}
	}
	found, err := o.Keys.ReplaceOrganisationKey(o.Dir, lost, again)
	switch {
	case errors.Is(err, ca.ErrNoOrgKey):
		return nil, fail.NotFound("run the command where the key is. If it is lost, add --lost", "%v", err)
	case errors.Is(err, ca.ErrReplacedBefore):
		return nil, fail.WithHint(fail.Usage("%v", err), "to finish the last replacement, run: sealmq org init\n"+
			"if all services and partners have the present key, also in read-only files, add --again")
	case found == nil && err == nil:
		_, err = o.Open() // Its error says that there is no organisation.
	}
	if err != nil {
		return nil, err
	}
	return found, o.putKeyIntoUse(ctx, found, true)
}

// putKeyIntoUse signs the services on this machine with a new or replaced key, renews the certificates, and tells the
// operator what is left to do.
func (o *Operator) putKeyIntoUse(ctx context.Context, found *ca.Organisation, replaced bool) error {
	if err := found.KeepEnforcing(ca.OpenRegister(o.Dir)); err != nil {
		return err
	}
	if found.CanSign() {
		signed, err := found.SignLocal(ca.OpenRegister(o.Dir))
		if signing.IsFailure(err) {
			return fail.Advise(err, "the organisation is saved, but not in use yet. Continue with: sealmq org init")
		} else if err != nil {
			return fail.Signing(err)
		}
		for _, s := range signed {
			o.Say("signed %s", s.Subject)
		}
	}
	if err := o.renewAndUpload(ctx, found); err != nil {
		return err
	}
	if ca.HasAuthorities(o.Dir) {
		o.Say("create a new recovery kit")
		return nil
	}
	if replaced {
		o.Warn("if this is the cluster's own organisation, its services still believe the old key. Copy " +
			"org.pem beside the CAs, and run there: sealmq org init")
	}
	o.Say("back up %s. Partners trust this key with: sealmq trust org add KEY --names SCOPE", o.Dir)
	return nil
}
