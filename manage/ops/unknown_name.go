package ops

import (
	"slices"

	"github.com/sealmq/sealmq/manage/fail"
)

// UnknownName says that a command has acted on a name that nobody has. Its change is stored all the same, because the
// name may have a certificate from another machine, or get one later.
type UnknownName struct{ error }

// Unwrap returns the error with the exit code and the hint.
func (u UnknownName) Unwrap() error { return u.error }

// NewUnknownName returns an [UnknownName] with a message. undo says how to take the change back.
func NewUnknownName(message, undo string) error {
	return UnknownName{fail.Unfinished("the change is stored. If the name is mistyped, repeat the command with the "+
		"right one, and "+undo+". If it is right, add --yes", "%s", message)}
}

// renewalPrincipal is the operator as which "sealmq renew" connects, with a certificate that it issues itself.
const renewalPrincipal = "operator/signer"

// usualPrincipals are the names that SealMQ and its manual give to operators and jobs. The runbooks shut out all of
// them, whether or not a site has them.
var usualPrincipals = []string{
	renewalPrincipal, "operator/admin", "operator/verify", "viewer/verify", "viewer/report", "issuer/web",
	"monitor/prometheus",
}

// isUsualPrincipal reports whether a name cannot be mistyped, because it is among usualPrincipals.
func isUsualPrincipal(name string) bool { return slices.Contains(usualPrincipals, name) }
