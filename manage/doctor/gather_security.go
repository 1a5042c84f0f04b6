package doctor

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
)

// Security has the facts that only a security audit needs.
type Security struct {
	// Read is true if the cluster has returned all of the following facts. Otherwise Err may say why it has not.
	Read bool
	Err  error

	Grants     []admin.Grant
	Addresses  []admin.AddressRule
	Principals *admin.Principals
	Accounts   []admin.Account
	Quotas     []admin.Usage
	Names      *Names

	OperatorJobs []string // the principals of programs that are operators

	// Issued has the principals to which the CAs on this machine have issued a certificate, and when they did.
	Issued map[string]time.Time
	// SigningKeys are the keys in the cluster's CA directory. It is nil if that is not on this machine.
	SigningKeys []SigningKey
	SoughtKeys  bool // if SigningKeys is nil, a finding says so
}

// readPermissions fills s with the cluster's principals, grants, accounts, quotas, signed names and address rules. It
// stops at the first error, which it leaves in s.Err.
func (s *Security) readPermissions(ctx context.Context, c *client.Client) {
	// This comes first, because it fails for a caller that would see only some of the grants.
	if s.Principals, s.Err = admin.New(c).Principals(ctx, ""); s.Err != nil {
		return
	}
	if s.Grants, s.Err = client.Collect(admin.New(c).Grants(ctx, admin.GrantFilter{})); s.Err != nil {
		return
	}
	if s.Accounts, s.Err = client.Collect(admin.New(c).Accounts(ctx, admin.AccountFilter{})); s.Err != nil {
		return
	}
	if s.OperatorJobs, s.Err = findOperatorJobs(ctx, c); s.Err != nil {
		return
	}
	if s.Quotas, _, s.Err = admin.New(c).Quotas(ctx, ""); s.Err != nil {
		return
	}
	if s.Names, s.Err = ReadNames(ctx, c, [32]byte{}); s.Err != nil {
		return
	}
	s.Addresses, _, s.Err = admin.New(c).AddressRules(ctx)
	s.Read = s.Err == nil
}
