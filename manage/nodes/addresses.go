package nodes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
)

// warnOfLostAddress names the clients that may depend on a node's former address.
func (c *Change) warnOfLostAddress(ctx context.Context, node string) {
	c.Say("%s", AdviseOnAddresses("the former address of "+node, c.listClients(ctx)))
}

// listClients returns the principals that may connect. A failure is only reported, so that it holds up no change.
func (c *Change) listClients(ctx context.Context) (clients []string) {
	if c.CA != "" {
		clients = ListIssued(c.CA)
	}
	ctx, cancel := c.RequestContext(ctx)
	defer cancel()
	certificates, err := c.Admin.Certificates(ctx)
	if err != nil {
		c.Say("warning: cannot ask the cluster for its clients, so some may be missing below: %v", err)
	} else if c.CA == "" {
		c.Say("this machine has no CAs, so services that have never connected may be missing below")
	}
	return append(clients, ListHolders(certificates)...)
}

// ListIssued returns the principals whose certificates in a CA directory are neither blocked nor retired.
func ListIssued(caDir string) (principals []string) {
	for _, c := range ca.OpenRegister(caDir).All() {
		if !c.Blocked && !c.Retired {
			principals = append(principals, c.Name.Principal())
		}
	}
	return principals
}

// ListHolders returns the principals of some certificates in DER form.
func ListHolders(certificates [][]byte) (principals []string) {
	for _, der := range certificates {
		if c, err := pki.ParseCertificateDER(der); err == nil {
			principals = append(principals, c.Name.Principal())
		}
	}
	return principals
}

// AdviseOnAddresses says how to update the file of each principal after some addresses have gone. The files are on
// other hosts, so it cannot leave out those that have one address for the whole cluster.
func AdviseOnAddresses(gone string, principals []string) string {
	var services, jobs, others []string
	for _, principal := range slices.Compact(slices.Sorted(slices.Values(principals))) {
		switch role, name, hasRole := strings.Cut(principal, "/"); {
		case !hasRole:
			services = append(services, principal)
		case pki.Role(role) == pki.Node, pki.Role(role) == pki.Person:
		case name == "verify", name == "report":
			jobs = append(jobs, name)
		default:
			others = append(others, principal)
		}
	}
	advice := fmt.Sprintf("warning: a client cannot start once all addresses in its credentials file or context are "+
		"gone. Update and deploy each file that has %s.", gone)
	if services != nil {
		advice += "\n  Run sealmq service update FILE, for the credentials of: " + strings.Join(services, ", ")
	}
	for _, job := range slices.Compact(jobs) {
		advice += fmt.Sprintf("\n  Run sealmq job install %s, or on Kubernetes: sealmq kubernetes secrets", job)
	}
	if others != nil {
		advice += "\n  Edit the nodes in the contexts, on other machines, of: " + strings.Join(others, ", ")
	}
	return advice
}
