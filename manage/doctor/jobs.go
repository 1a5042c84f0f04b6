package doctor

import (
	"context"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
)

// formerVerifyJob is the principal that the verify job had up to version 0.4.0.
const formerVerifyJob = "operator/verify"

// ReplaceVerifyJob returns the steps that turn a verify job with an operator's identity into a verifier.
func ReplaceVerifyJob(principal string) string {
	return fmt.Sprintf("once all nodes are upgraded, end its access and its renewals: sealmq block %s; sealmq renew "+
		"--retire %[1]s. Then delete its directory in id/ and /etc/sealmq-verify/*.key, and run sealmq job install "+
		"verify or sealmq kubernetes secrets", principal)
}

// findOperatorJobs returns the operators that are programs, unless they are blocked. A retired certificate still
// counts, because it works until it expires.
func findOperatorJobs(ctx context.Context, c *client.Client) (principals []string, err error) {
	all, err := admin.New(c).UnblockedCertificates(ctx)
	for _, der := range all {
		held, err := pki.ParseCertificateDER(der)
		if err == nil && held.Role() == pki.Human && (held.IsUnattended() || held.Name.Principal() == formerVerifyJob) {
			principals = append(principals, held.Name.Principal())
		}
	}
	slices.Sort(principals)
	return slices.Compact(principals), err
}

// checkJobs reports the programs that have an operator's rights.
func (d *diagnosis) checkJobs(s *Security) {
	const harm = "whoever steals its files can erase every mailbox, and restores repeat those erasures"
	for _, principal := range s.OperatorJobs {
		if principal == formerVerifyJob {
			d.add(jobIsOperator, principal, harm).advise("%s", ReplaceVerifyJob(principal))
		} else { // Other programs may need these rights.
			d.add(operatorUnattended, principal, harm).
				advise("if it only verifies backups, then %s", ReplaceVerifyJob(principal))
		}
	}
}
