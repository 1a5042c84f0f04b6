package identity

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/renewal"
)

const (
	// maxStakesListed limits the mailboxes and the connections that a replacement names.
	maxStakesListed = 10
)

// confirmReplacement says what the replacement affects, before anything changes. It returns an error if the operator
// is asked and declines.
func (c *Creation) confirmReplacement(ctx context.Context) error {
	atStake := true
	err := c.Ask(ctx, func(ctx context.Context, conn *client.Client) (err error) {
		atStake, err = c.sayStakes(ctx, conn)
		return err
	})
	if c.Confirm == nil || err == nil && !atStake {
		return nil
	}
	if err != nil {
		c.Say("cannot see what is waiting and who is connected: %s", fail.Explain(err).Message)
	}
	if !c.Confirm(ctx, "A new identity cannot open the stored messages of %s, and its programs stop receiving.",
		c.Name) {
		return fail.Usage("the replacement was not confirmed: nothing was changed")
	}
	return nil
}

// finishReplacement retires the lost identity's certificates, revokes its keys if they are blocked, and takes over its
// mailboxes. It returns their names.
func (c *Creation) finishReplacement(ctx context.Context, lost ca.Copies, plan renewal.Replacement) ([]string, error) {
	c.Say("the new identity has no pins and trusts no other organisation. If the lost one did, repeat " +
		"sealmq trust add and sealmq trust org add")
	if err := lost.Retire(c.CA); err != nil {
		return nil, err
	}
	c.Renewal.FinishReplacement(ctx, plan)
	names, err := c.reclaimMailboxes(ctx)
	return names, fail.WithHint(err, "the identity was created. When the cluster is up, take over the mailboxes: "+
		"sealmq --as %s mailbox reclaim --yes", c.Name)
}

// reclaimMailboxes connects as the new identity, and takes over the mailboxes of its name.
func (c *Creation) reclaimMailboxes(ctx context.Context) (names []string, err error) {
	err = c.AskAsNew(ctx, func(ctx context.Context, conn *client.Client) error {
		if !c.surveyed {
			if _, err := c.sayStakes(ctx, conn); err != nil {
				c.Say("cannot see what is waiting and who is connected: %s", fail.Explain(err).Message)
			}
		}
		names, err = conn.ReclaimMailboxes(ctx)
		return err
	})
	return names, err
}

// sayStakes warns of the name's connections and stored messages, and reports whether there may be any.
func (c *Creation) sayStakes(ctx context.Context, conn *client.Client) (found bool, err error) {
	connections, err := c.describeConnections(ctx, conn)
	if err != nil {
		return false, err
	}
	var mailboxes []string
	var total uint64
	for m, err := range conn.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil {
			return false, err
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
	return len(connections) > 0 || total > 0, nil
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
