// Package organisation does what an operator asks of the organisation that signs names and titles: it creates or
// replaces the key, signs and withdraws statements, and migrates a cluster. Package ca keeps the files and their
// rules. This package carries each change to the cluster, and says what is left to do.
//
// A statement is saved before it is uploaded, so a failed upload can be repeated. A withdrawal reaches the cluster
// before the statement leaves the register, for the same reason. Each operation is sequential, and the package has no
// locks.
package organisation

import (
	"context"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/renewal"
)

// Operator manages the organisation in a directory.
type Operator struct {
	Dir     string       // has the organisation's files, and usually the CAs
	Offline bool         // only write local files
	Keys    ca.KeyChoice // where a new key is kept

	Say  func(format string, args ...any) // reports something that the operator should know
	Warn func(text string)                // is like Say, even if the operator has asked for quiet
	// WithClient connects to the cluster, and calls do without a time limit.
	WithClient func(ctx context.Context, do func(context.Context, *client.Client) error) error
	// Renewal is the model of each run that renews the certificates. Operator sets the directory and the options.
	Renewal *renewal.Renewal
}

// newRenewal returns a renewal for one run in the directory.
func (o *Operator) newRenewal() *renewal.Renewal {
	run := *o.Renewal
	run.CA, run.Offline = o.Dir, o.Offline
	return &run
}

// Open returns the organisation in the directory. It is an error if there is none.
func (o *Operator) Open() (*ca.Organisation, error) {
	found, err := ca.OpenOrganisation(o.Dir)
	if found == nil && err == nil {
		err = fail.NotFound("pass its directory with --ca DIR. If there has never been one: sealmq org init",
			"there is no organisation in %s", o.Dir)
	}
	return found, err
}

// Status says how far the cluster is signed, and which of its statements are not renewed here. found may be nil.
func (o *Operator) Status(ctx context.Context, found *ca.Organisation) (d api.OrganisationStatus, err error) {
	names, err := o.readNames(ctx, found)
	if err != nil {
		return d, err
	}
	return o.describeStatus(found, names)
}

// describeStatus compares the cluster's names with the register. found may be nil.
func (o *Operator) describeStatus(found *ca.Organisation, names *doctor.Names) (d api.OrganisationStatus, _ error) {
	var notRenewed []*org.Statement
	for _, s := range names.Statements {
		if !found.CanSign() || found.WasWithdrawn(s.Subject) && s.Kind == org.Name {
			continue
		}
		if kept, err := found.Registered(s); err != nil {
			return d, err
		} else if ca.IsNewerThan(s, kept) {
			notRenewed = append(notRenewed, s)
		}
	}
	return api.OrganisationStatusOf(names, notRenewed), nil
}

// readNames asks the cluster which services and mailboxes are signed. found may be nil.
func (o *Operator) readNames(ctx context.Context, found *ca.Organisation) (names *doctor.Names, err error) {
	var key [32]byte
	if found != nil {
		key = found.Signer.Key
	}
	err = o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		names, err = doctor.ReadNames(ctx, c, key)
		return fail.NeedsAdmin(c, err)
	})
	return names, err
}
