package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/fail"
)

const (
	// levelKeptKeyrings is the feature level from which the cluster keeps the keyrings of a replaced identity.
	levelKeptKeyrings = 6
	// maxStakesListed limits the mailboxes and the connections that a replacement names.
	maxStakesListed = 10
)

// A replacement gives the mailboxes of a lost identity to a new one.
type replacement struct {
	*cli.App
	name     string
	surveyed bool // The person has been told what is at stake.
}

// confirm says what the replacement affects, before anything changes. It asks only on a terminal.
func (r *replacement) confirm(ctx context.Context) error {
	atStake := true
	err := r.With(ctx, func(ctx context.Context, c *client.Client) (err error) {
		atStake, err = r.sayStakes(ctx, c)
		return err
	})
	if r.Yes || !cli.IsTerminal(r.Stdin) || err == nil && !atStake {
		return nil
	}
	if err != nil {
		r.Out.Say("cannot see what is waiting and who is connected: %s", fail.Explain(err).Message)
	}
	if !r.AskToContinue(ctx, "A new identity cannot open the stored messages of %s, and its programs stop receiving.",
		r.name) {
		return fail.Usage("the replacement was not confirmed: nothing was changed")
	}
	return nil
}

// reclaimMailboxes connects as the new identity, and takes over the mailboxes of its name.
func (r *replacement) reclaimMailboxes(ctx context.Context) (names []string, err error) {
	a := *r.App
	a.As = r.name
	err = a.With(ctx, func(ctx context.Context, c *client.Client) error {
		if !r.surveyed {
			if _, err := r.sayStakes(ctx, c); err != nil {
				r.Out.Say("cannot see what is waiting and who is connected: %s", fail.Explain(err).Message)
			}
		}
		names, err = c.ReclaimMailboxes(ctx)
		return err
	})
	return names, err
}

// sayStakes warns of the name's connections and stored messages, and reports whether there may be any.
func (r *replacement) sayStakes(ctx context.Context, c *client.Client) (found bool, err error) {
	connections, err := r.describeConnections(ctx, c)
	if err != nil {
		return false, err
	}
	var mailboxes []string
	var total uint64
	for m, err := range c.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil {
			return false, err
		}
		if n := m.Ready + m.Leased + m.Parked + m.Behind + m.Dead + m.Retained; m.Owner == r.name && n > 0 {
			mailboxes = append(mailboxes, fmt.Sprintf("%d in %s", n, m.Name))
			total += n
		}
	}
	r.surveyed = true
	if len(connections) > 0 {
		r.Out.Say("warning: %s is connected, so its key is probably not lost: %s", r.name, listStakes(connections))
	}
	if total > 0 {
		r.Out.Say("warning: stored messages that only the lost key opens: %d (%s)", total, listStakes(mailboxes))
		r.sayWayBack(ctx, c)
	}
	return len(connections) > 0 || total > 0, nil
}

func (r *replacement) describeConnections(ctx context.Context, c *client.Client) (lines []string, err error) {
	list, err := admin.New(c).Connections(ctx, admin.ConnectionFilter{Principal: r.name})
	if err != nil {
		return nil, err
	}
	if list.OwnOnly && c.Principal() != r.name {
		return nil, errors.New("that needs an operator, which --as selects")
	}
	if len(list.Missing) > 0 {
		r.Out.Say("some nodes have not listed their connections")
	}
	for _, item := range list.Items {
		if !strings.HasSuffix(item.Client, "id new)") { // That is this command.
			lines = append(lines, fmt.Sprintf("%s on %s", item.Client, item.Instance))
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines), nil
}

func (r *replacement) sayWayBack(ctx context.Context, c *client.Client) {
	isTooOld := func(g admin.GroupStatus) bool { return g.Level > 0 && g.Level < levelKeptKeyrings }
	if status, err := admin.New(c).Status(ctx); err == nil && slices.ContainsFunc(status.Groups, isTooOld) {
		r.Out.Say("warning: below feature level %d, their keys are overwritten, and only a backup brings them back",
			levelKeptKeyrings)
		return
	}
	r.Out.Say("the cluster keeps their sealed keys, except with keys=local. If the lost file turns up, take over its " +
		"keys as the new identity: sealmq mailbox reclaim --former-key FILE --yes")
}

func listStakes(items []string) string {
	if len(items) > maxStakesListed {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:maxStakesListed], ", "), len(items)-maxStakesListed)
	}
	return strings.Join(items, ", ")
}
