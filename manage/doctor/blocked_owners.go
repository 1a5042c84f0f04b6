package doctor

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/wire"
)

// findShutOut returns the principals among names that are blocked and have no certificate from after the block, like a
// removed service. It leaves out a principal about which the cluster gives no answer.
func findShutOut(ctx context.Context, c *client.Client, names ...string) map[string]bool {
	shutOut := map[string]bool{}
	if len(names) == 0 {
		return shutOut
	}
	blocks, _ := client.Collect(admin.New(c).Blocks(ctx))
	for _, b := range blocks {
		if !slices.Contains(names, b.Principal) {
			continue
		}
		works := func(p admin.PrincipalCertificate) bool { return !p.Issued.Before(b.Before) }
		if known, err := admin.New(c).Principals(ctx, b.Principal); err == nil && known.ByName[b.Principal] != nil {
			shutOut[b.Principal] = !slices.ContainsFunc(known.ByName[b.Principal].Certificates, works)
		}
	}
	return shutOut
}

// blockedOwnerError says that a mailbox is unsigned because its owner is removed or blocked, so a new title would not
// help.
type blockedOwnerError struct{ owner string }

func (e blockedOwnerError) Error() string { return "its owner " + e.owner + " is removed or blocked" }

// noteBlockedOwner replaces check.Unsigned with a blockedOwnerError if the mailbox is unsigned and its owner is removed
// or blocked. The client must be allowed to list blocks.
func noteBlockedOwner(ctx context.Context, c *client.Client, check *client.MailboxCheck) {
	if check.Unsigned == nil && check.Troubles&wire.TroubleUnsigned == 0 {
		return
	}
	if box, err := c.ShowMailbox(ctx, check.Name); err == nil && findShutOut(ctx, c, box.Owner)[box.Owner] {
		check.Unsigned = blockedOwnerError{box.Owner}
	}
}

// markBlockedOwners sets [Untitled.Blocked] and [Service.Blocked] for the unsigned owners that are removed or blocked.
func markBlockedOwners(ctx context.Context, c *client.Client, n *Names) {
	owners := n.Unsigned()
	for _, u := range n.Untitled {
		owners = append(owners, u.Owner)
	}
	shutOut := findShutOut(ctx, c, owners...)
	for i := range n.Untitled {
		n.Untitled[i].Blocked = shutOut[n.Untitled[i].Owner]
	}
	for i := range n.Services {
		n.Services[i].Blocked = shutOut[n.Services[i].Name]
	}
}
