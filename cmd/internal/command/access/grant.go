package access

import (
	"context"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/access"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

const grantHelp = `Grants are the cluster's access control (ACL) rules. A service may do only what a grant
permits. A grant has three parts:

  SUBJECT   who gets the permissions: an identity or a wildcard pattern
  ACTION    one or more of the permissions below, separated by commas
  RESOURCE  where the permissions apply: a mailbox or a wildcard pattern

  send      send messages
  receive   receive messages; without ack, they are always redelivered and never fail
  ack       acknowledge and return messages
  peek      read messages without receiving them (peek, replay, export); also needs stat
  stat      list mailboxes and count their messages; on >, also see the cluster's status
  manage    create and delete mailboxes
  keys      publish the keys that messages are sealed to
  admin     create grants; includes stat and manage

In a pattern, * matches one token of a name, and a final > matches one or more tokens.
Both team.* and team.> match team.orders. The resource {self} stands for the mailbox with
the service's own name and all mailboxes below it. Its SUBJECT cannot contain >, and no
service's name may lie below one that matches SUBJECT.

The owner of a mailbox has every permission on it except admin, without a grant, so
removing grants does not lock an owner out. Operators have admin on all mailboxes, but
cannot send or receive.`

// NewGrantCommand returns the command "sealmq grant".
func NewGrantCommand(a *cli.App) *cobra.Command {
	return cli.Group("grant", "Grant and revoke permissions on mailboxes", grantHelp, newGrantAdd(a), newGrantList(a),
		newGrantRemove(a))
}

func newGrantAdd(a *cli.App) *cobra.Command {
	var rate, bytes string
	c := &cobra.Command{
		Use: "add SUBJECT ACTION[,ACTION] RESOURCE", Short: "Grant permissions to a service", Args: cobra.ExactArgs(3),
		Long: grantHelp + "\n\n" + grantTitleHelp + "\n\n" + grantLimitsHelp,
		Example: `  sealmq grant add billing send 'team.orders.>'
  sealmq grant add shop send billing --rate 100/s --bytes 1GiB/d
  sealmq grant add 'patients.*' manage '{self}'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			actions, err := wire.ParseActions(args[1])
			if err != nil {
				return fail.Usage("%v", err)
			}
			if err := signerHere(a).CheckTitle(args[0], args[2]); err != nil {
				return fail.Signing(err)
			}
			if org.CreatesMailboxes(actions) {
				if err := signerHere(a).ProbeKey(); err != nil {
					return err
				}
			}
			limits, err := parseLimits(rate, bytes)
			if err != nil {
				return err
			}
			warnNoService(a, args[0])
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				review, err := reviewProposal(ctx, a, c, "", proposeGrant(args[0], actions, args[2]))
				if err != nil {
					return err
				}
				ctx, cancel := a.Request(ctx)
				defer cancel()
				spec := admin.GrantSpec{Subject: args[0], Actions: args[1], Resource: args[2]}
				if cmd.Flags().Changed("rate") || cmd.Flags().Changed("bytes") {
					spec.Limits = &limits
				}
				g, err := a.Access(c).AddGrant(ctx, spec)
				if err != nil {
					return fail.HintOn(client.CodePermissionDenied, err, advice.AsOperator)
				}
				a.Leave(review.Unknown)
				if org.CreatesMailboxes(actions) {
					a.Leave(entitleGrantee(ctx, a, c, args[0], args[2]))
				}
				return a.Out.Document(api.GrantOf("Grant", g))
			})
		},
	}
	c.Flags().StringVar(&rate, "rate", "none", "rate limit in messages: `N/s`, /m, /h or /d")
	c.Flags().StringVar(&bytes, "bytes", "none", "rate limit in sealed bytes: `SIZE/s`, /m, /h or /d")
	return c
}

func proposeGrant(subject string, actions wire.Actions, resource string) access.Proposal {
	p := access.Proposal{Subject: subject, Undo: "remove this grant with sealmq grant rm ID"}
	if org.CreatesMailboxes(actions) {
		p.Owns = []string{resource}
		p.Undo += " and remove its title with sealmq org withdraw NAME"
	}
	if actions&wire.ActionSend != 0 {
		p.Sends = []string{resource}
	}
	return p
}

// signerHere returns the organisation beside the context's CAs, or nil if there is none or it cannot be read.
func signerHere(a *cli.App) *ca.Organisation {
	caDir, err := a.CADir("")
	if err != nil {
		return nil
	}
	signer, _ := ca.OpenOrganisation(caDir)
	return signer
}

// entitleGrantee signs the title for a grant that was made, if it needs one. It returns what is left to do.
func entitleGrantee(ctx context.Context, a *cli.App, c *client.Client, subject, resource string) error {
	ownership, err := readOwnership(ctx, a, c, "")
	if err != nil {
		return fail.UnfinishedBy(err, "then run this command again", "the grant is made, but has no title yet")
	}
	return ownership.EntitleGrantee(ctx, subject, resource)
}

// warnNoService says so if the identity of a name on this machine is one that grants do nothing for.
func warnNoService(a *cli.App, name string) {
	ctx, err := a.LoadContext()
	if err != nil || pki.CheckID(name) != nil {
		return
	}
	c, err := ca.ReadCertificate(filepath.Join(ctx.IdentityDir(name), "client.crt"))
	if err == nil {
		a.Access(nil).WarnNoService(name, c.Name.Principal())
	}
}

func newGrantList(a *cli.App) *cobra.Command {
	var subject, mailbox string
	c := &cobra.Command{
		Use: "ls", Short: "List grants", Args: cobra.NoArgs,
		Example: `  sealmq grant ls --mailbox orders   # who has which permissions on it`,
		RunE: a.Run(func(ctx context.Context, c *client.Client, _ []string) error {
			grants, err := client.Collect(admin.New(c).Grants(ctx, admin.GrantFilter{Subject: subject}))
			if err != nil {
				return err
			}
			d := api.GrantList{Kind: "GrantList", Items: []api.Grant{}}
			if mailbox != "" {
				box, err := c.ShowMailbox(ctx, mailbox)
				if err != nil {
					return fail.Needs(wire.ActionStat, mailbox, c, err)
				}
				d.Owner = box.Owner
			}
			for _, g := range grants {
				if mailbox != "" && !appliesTo(g, mailbox) {
					continue
				}
				d.Items = append(d.Items, api.GrantOf("", g))
			}
			return a.Out.Document(d)
		}),
	}
	c.Flags().StringVar(&subject, "subject", "", "only grants to `SUBJECT`")
	c.Flags().StringVar(&mailbox, "mailbox", "", "only grants that apply to `MAILBOX`; also show its owner")
	return c
}

// appliesTo reports whether a grant gives anybody a permission on a mailbox.
func appliesTo(g admin.Grant, mailbox string) bool {
	if g.Resource == wire.OwnName {
		return wire.Matches(g.Subject, mailbox) || wire.LiesBelow(mailbox, g.Subject)
	}
	return wire.Matches(g.Resource, mailbox)
}

func newGrantRemove(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "rm ID", Short: "Revoke a grant", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := admin.ParseGrantID(args[0])
			if err != nil {
				return fail.Usage("%v", err)
			}
			return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if err := a.Access(c).RemoveGrant(ctx, id); err != nil {
					return err
				}
				return a.Out.Document(api.DoneOf("removed", args[0]))
			})
		},
	}
}

const grantTitleHelp = `For a manage or admin grant, the organisation's key also signs a title, which tells senders
that the service may own these mailboxes. If the key is not on this machine, the grant is
made, and the command prints how to sign and exits with 9. The title outlasts the grant: see
"sealmq org".

A grant never signs a title that overlaps another service's. Its holder can manage those
mailboxes, but cannot become their reader.

A grant for a name that no service has is made too, but the exit code is 9 unless you add
--yes.`

const grantLimitsHelp = `--rate and --bytes add a rate limit to a send grant. The limit applies to each matching
service separately, across all mailboxes that the grant covers, even if another grant
also permits the send. A service may use a full period's allowance in one burst. Beyond
the limit, senders are told when to retry, and they wait. Each node counts separately,
and its counters reset when it restarts.

To change the limits, add the grant again with all the limits that it should have.
--rate none on its own removes both limits.`

// parseLimits parses the flags of `grant add`.
func parseLimits(rate, bytes string) (l admin.GrantLimits, err error) {
	if l.Messages, err = access.ParseRate(rate); err != nil {
		return l, fail.Usage("--rate %v", err)
	}
	if l.Bytes, err = access.ParseByteRate(bytes); err != nil {
		return l, fail.Usage("--bytes %v. To limit the size of a mailbox, use sealmq mailbox set", err)
	}
	return l, nil
}
