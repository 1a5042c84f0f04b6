package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/wire"
)

// ReviewWithin is how long a review may wait for the cluster.
const ReviewWithin = 3 * time.Second

// Proposal is what a single command is about to give to a service, or to a pattern of services.
type Proposal struct {
	Subject     string
	Creates     bool     // the command creates the service, so its name may be unknown
	Owns, Sends []string // patterns of mailboxes
	Undo        string   // says how to take the change back, if the subject is mistyped
}

// Review is what the user should know about a [Proposal].
type Review struct {
	Warnings []string
	Unknown  error // an [ops.UnknownName] if no service has the subject's name
	// Kept has a sentence for each grant of a service that a repeated creation does not name.
	Kept []string
}

// Review looks for likely mistakes in a proposal. It goes by whatever it can read, and verifies nothing, because it
// refuses nothing. Without a client, it reads only the files on this machine.
func (c Cluster) Review(ctx context.Context, p Proposal) (r Review) {
	if checkSubject(p.Subject) != nil {
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, ReviewWithin)
	defer cancel()
	v := c.surveyAccess(ctx)
	if !p.Creates && !isPattern(p.Subject) {
		if names, complete := c.listNames(ctx, v, p.Subject); complete && !slices.Contains(names, p.Subject) {
			r.Unknown = ops.NewUnknownName(describeUnknown(p.Subject, ops.NearPrincipals(p.Subject, names)), p.Undo)
		}
	}
	owners := append(v.listOwners(), p.listScopes(p.Owns)...)
	for _, scope := range p.listScopes(p.Sends) {
		if v.seesAll && !hasOwner(owners, scope.Resource) {
			r.Warnings = append(r.Warnings, describeUnowned(scope, fail.Nearest(scope.Resource, listResources(owners))))
		}
	}
	if p.Creates && len(p.Owns)+len(p.Sends) > 0 {
		r.Kept = v.describeKept(p)
	}
	return r
}

// listScopes pairs the proposal's subject with each resource. It leaves out invalid patterns, which the command itself
// refuses.
func (p Proposal) listScopes(resources []string) (all []Scope) {
	for _, resource := range resources {
		if scope := (Scope{p.Subject, resource}); scope.checkResource() == nil {
			all = append(all, scope)
		}
	}
	return all
}

// A survey is the part of a cluster's access that a caller can read quickly.
type survey struct {
	rules
	grantIDs    map[Grant]admin.GrantID
	signedNames []string
	hasKey      bool // the organisation's key is here, and so is its whole register
	seesAll     bool // the cluster has listed the grants of all services
}

// surveyAccess reads the grants, valid titles and signed names from the CA directory and the cluster. It leaves out
// what it cannot read.
func (c Cluster) surveyAccess(ctx context.Context) *survey {
	v := &survey{rules: newRules(), grantIDs: map[Grant]admin.GrantID{}}
	var statements []*org.Statement
	if signer, _ := ca.OpenOrganisation(c.CA); signer != nil {
		statements, _ = signer.Statements() // Renewals report a damaged file.
		v.hasKey = signer.CanSign()
	}
	if c.Client != nil {
		grants, err := client.Collect(admin.New(c.Client).Grants(ctx, admin.GrantFilter{}))
		for _, g := range grants {
			v.grants[grantOf(g)], v.grantIDs[grantOf(g)] = g.Limits, g.ID
		}
		v.seesAll = err == nil && !isServiceName(c.Client.Principal())
		if !v.hasKey {
			stored, _ := readStatements(ctx, admin.New(c.Client))
			statements = append(statements, stored...)
		}
	}
	for _, s := range statements {
		if s.Kind == org.Name {
			v.signedNames = append(v.signedNames, s.Subject)
		} else if s.ValidAt(time.Now()) {
			v.titles[scopeOf(s)] = true
		}
	}
	return v
}

// listNames returns the known principals, and stops looking when it has found one name. complete is false if neither
// the cluster nor the organisation may be asked, or if the cluster has not answered.
func (c Cluster) listNames(ctx context.Context, v *survey, wanted string) (names []string, complete bool) {
	names = slices.Clone(v.signedNames)
	if !slices.Contains(names, wanted) {
		for _, issued := range c.listIssued() {
			names = append(names, issued.Name.ID)
		}
	}
	if slices.Contains(names, wanted) || c.Client == nil {
		return names, v.hasKey
	}
	known, err := admin.New(c.Client).Principals(ctx, "")
	if err != nil {
		return names, v.hasKey && errors.Is(err, client.CodePermissionDenied)
	}
	for name, p := range known.ByName {
		if len(p.Certificates) > 0 || p.Mailboxes > 0 {
			names = append(names, name)
		}
	}
	return names, true
}

// describeKept returns a notice for each grant that the proposal's subject keeps although the proposal does not name
// it.
func (v *survey) describeKept(p Proposal) (all []string) {
	for _, g := range v.listGrants() {
		isNamed := g.Actions == wire.ActionManage && slices.Contains(p.Owns, g.Resource) ||
			g.Actions == wire.ActionSend && slices.Contains(p.Sends, g.Resource)
		if g.Subject != p.Subject || isNamed {
			continue
		}
		text := fmt.Sprintf("%s keeps %s on %s, because this command only adds. To remove that: sealmq grant rm %s",
			g.Subject, g.Actions, g.Resource, v.grantIDs[g])
		if org.CreatesMailboxes(g.Actions) && v.titles[g.Scope] && !slices.Contains(p.Owns, g.Resource) {
			text += fmt.Sprintf("\n  To remove its title too: sealmq org withdraw %s '%s'", g.Subject, g.Resource)
		}
		all = append(all, text)
	}
	return all
}
