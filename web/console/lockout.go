package console

import (
	"context"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/fail"
)

// dependsOn reports whether a principal is the issuer that has vouched for the person, or may be.
func (v *visit) dependsOn(principal string) bool {
	if v.Issuer != "" {
		return principal == v.Issuer
	}
	return strings.HasPrefix(v.Name, fail.PersonPrefix) && strings.HasPrefix(principal, string(pki.Issuing)+"/")
}

// warnOfOwnBlock adds to the plan of a block what it does to the session's own access.
func (v *visit) warnOfOwnBlock(p *plan, who string) error {
	switch {
	case v.dependsOn(who):
		p.farewell = "Blocked " + who + "."
		p.Danger = "Everybody who has signed in through " + who + " is locked out, and nobody can sign in there. " +
			"That includes you. To undo it with an operator's certificate, run: sealmq unblock " + who
	case who != v.Name:
	case strings.HasPrefix(who, fail.PersonPrefix):
		return mistake("who", "This is you, and you cannot block yourself. Ask another operator.")
	default:
		p.Danger = "This is you. The block covers only the certificates that are older than the one in use."
	}
	return nil
}

// describeWayBack says who can restore the access of a person who gives up the role of an operator.
func (v *visit) describeWayBack() string {
	ctx, cancel := context.WithTimeout(v.ctx, lookUpWithin)
	defer cancel()
	for a, err := range v.admin().Accounts(ctx, admin.AccountFilter{}) {
		canSignIn := !a.Blocked && len(a.Methods) > 0
		if err != nil || a.Role == admin.Operator && canSignIn && fail.PersonPrefix+a.Name != v.Name {
			return "Only another operator can let you back in."
		}
	}
	return "You are the last operator who can sign in. Only an operator's certificate can let anybody back in, " +
		"with sealmq account."
}
