package identity

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/renewal"
)

const (
	// maxStakesListed limits the mailboxes and the connections that a replacement names.
	maxStakesListed = 10
)

// confirmReplacement says what the replacement affects, before anything changes. It returns an error unless the
// operator consents, or if nobody has the name.
func (c *Creation) confirmReplacement(ctx context.Context) error {
	var unknown error
	err := c.Ask(ctx, func(ctx context.Context, conn *client.Client) error {
		if unknown = c.refuseUnknownName(ctx, conn); unknown != nil {
			return nil
		}
		return c.sayStakes(ctx, conn)
	})
	if unknown != nil || c.Confirmed {
		return unknown
	}
	if err != nil {
		c.Say("cannot see what is waiting and who is connected: %s", fail.Explain(err).Message)
	}
	const risk = "cannot open the stored messages of %s, and its present files are revoked permanently"
	if c.Confirm == nil {
		return fail.Usage("a new identity "+risk+": add --yes to confirm", c.Name)
	}
	if !c.Confirm(ctx, "A new identity "+risk+".", c.Name) {
		return fail.Usage("the replacement was not confirmed: nothing was changed")
	}
	return nil
}

// refuseUnknownName returns an error if neither the CAs nor the cluster know the name. The service that was meant would
// keep its access.
func (c *Creation) refuseUnknownName(ctx context.Context, conn *client.Client) error {
	if len(ca.OpenRegister(c.CA).Of(c.Name)) > 0 {
		return nil
	}
	if known, err := admin.New(conn).Principals(ctx, c.Name); err != nil || known.ByName[c.Name] != nil {
		return nil
	}
	return fail.NotFound("sealmq service ls lists the services", "there is no service %s to replace", c.Name)
}

// isSavedReplacement reports whether the directory has a replacement from an earlier run that is still in use. It sets
// c.replacement.
func (c *Creation) isSavedReplacement() bool {
	_, key, _, unread := client.PublicIdentity(filepath.Join(c.Dir, provision.IdentityFile))
	certificate, err := pki.ReadCertificate(filepath.Join(c.Dir, credentials.Certificate))
	if unread != nil || err != nil {
		return false
	}
	c.replacement = pki.ReplacementOf(certificate.X509())
	issued := ca.OpenRegister(c.CA).ForKey(certificate)
	return c.replacement.Key == key && issued != nil && !issued.Retired && issued.Name.Principal() == c.Name
}

// repeatReplacement finishes the replacement that the directory has, and describes it.
func (c *Creation) repeatReplacement(ctx context.Context) (api.Identity, error) {
	c.Warn("no further key is made: " + c.Dir + " has a replacement already, and this finishes it")
	c.leaveUnsigned(ctx, c.replacement.Key)
	d := api.IdentityOf(c.Name, c.replacement.Key)
	c.surveyed = true
	d.Reclaimed = c.finishReplacement(ctx)
	return d, nil
}

// finishReplacement revokes the lost identity's keys and takes over its mailboxes, whose names it returns. The new keys
// are saved by now, so a failure never leaves the service without any.
func (c *Creation) finishReplacement(ctx context.Context) []string {
	c.Say("the new identity has no pins and trusts no other organisation. If the lost one did, repeat " +
		"sealmq trust add and sealmq trust org add")
	if err := revokeLost(ctx, c.Renewal, c.Name, c.replacement, c.Say); err != nil {
		c.Leave(err)
		return nil
	}
	names, err := c.reclaimMailboxes(ctx)
	c.Leave(fail.UnfinishedBy(err, repeatReplacement, "the mailboxes of %s still have the lost key", c.Name))
	return names
}

const repeatReplacement = "the new identity is saved. To finish, run this command again"

// revokeLost revokes the keys of a lost identity. If it cannot, the error is one of [fail.Unfinished].
func revokeLost(ctx context.Context, r *renewal.Renewal, name string, by pki.Replacement, say func(string, ...any),
) error {
	if err := r.RevokeLost(ctx, name, by); err != nil {
		return fail.Unfinished(repeatReplacement+" where it reaches the cluster",
			"the lost files of %s are not revoked, and still work: %s", name, fail.Explain(err).Message)
	}
	say("the lost files of %s are revoked permanently", name)
	return nil
}

// reclaimMailboxes connects as the new identity, and takes over the mailboxes of its name.
func (c *Creation) reclaimMailboxes(ctx context.Context) (names []string, err error) {
	err = c.AskAsNew(ctx, func(ctx context.Context, conn *client.Client) error {
		if !c.surveyed {
			if err := c.sayStakes(ctx, conn); err != nil {
				c.Say("cannot see what is waiting and who is connected: %s", fail.Explain(err).Message)
			}
		}
		names, err = conn.ReclaimMailboxes(ctx)
		return err
	})
	return names, err
}

// sayStakes warns of the name's connections and stored messages.
func (c *Creation) sayStakes(ctx context.Context, conn *client.Client) error {
	connections, err := c.describeConnections(ctx, conn)
	if err != nil {
		return err
	}
	var mailboxes []string
	var total uint64
	for m, err := range conn.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil {
			return err
		}
		if n := m.Ready + m.Leased + m.Parked + m.Behind + m.Dead + m.Retained; m.Owner == c.Name && n > 0 {
			mailboxes = append(mailboxes, fmt.Sprintf("%d in %s", n, m.Name))
			total += n
		}
	}
	c.surveyed = true
	if len(connections) > 0 {
		c.Say("warning: %s is connected, so its key is probably not lost: %s", c.Name, listStakes(connections))
	}
	if total > 0 {
		c.Say("warning: stored messages that only the lost key opens: %d (%s)", total, listStakes(mailboxes))
		c.sayWayBack()
	}
	return nil
}

// describeConnections returns the program and the instance of each connection that the name has, except this command's.
func (c *Creation) describeConnections(ctx context.Context, conn *client.Client) (lines []string, err error) {
	list, err := admin.New(conn).Connections(ctx, admin.ConnectionFilter{Principal: c.Name})
	if err != nil {
		return nil, err
	}
	if list.OwnOnly && conn.Principal() != c.Name {
		return nil, errors.New("that needs an operator, which --as selects")
	}
	if len(list.Missing) > 0 {
		c.Say("some nodes have not listed their connections")
	}
	for _, item := range list.Items {
		if !strings.HasSuffix(item.Client, "id new)") { // That is this command.
			lines = append(lines, fmt.Sprintf("%s on %s", item.Client, item.Instance))
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines), nil
}

// sayWayBack tells the operator how the stored messages could be opened if the lost key turns up.
func (c *Creation) sayWayBack() {
	c.Say("the cluster keeps their sealed keys, except with keys=local. If the lost file turns up, take over its " +
		"keys as the new identity: sealmq mailbox reclaim --former-key FILE --yes")
}

// listStakes joins the first few items with commas, and counts the others.
func listStakes(items []string) string {
	if len(items) > maxStakesListed {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:maxStakesListed], ", "), len(items)-maxStakesListed)
	}
	return strings.Join(items, ", ")
}
