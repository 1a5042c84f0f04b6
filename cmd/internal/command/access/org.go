package access

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/access"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/organisation"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/wire"
)

const orgHelp = `The organisation's key signs which identity key each name has, and which mailboxes a name
may own (a title). It is stored beside the certificate authorities (CAs), never on a node.
"sealmq id new" and "sealmq grant add NAME manage PATTERN" sign with it automatically, and
"sealmq renew" renews what it has signed.

Clients refuse every sender and owner that is not signed, so a node cannot put its own key
in the place of a service's.`

const orgInitHelp = `Brings a cluster from an earlier version to signed names. Run it where the CAs are, after
you have upgraded the nodes and before you upgrade the clients. It creates the
organisation's key unless there is one, signs the services on this machine, and renews all
certificates so that they name the key. The keys of blocked, retired and rekeyed services
on this machine are signed only for their stored messages.

It lists a command for each name and title that is left, and exits with 9 until each is
signed or given up with "sealmq block". Run it again until it exits with 0. Only receivers
can list the unsigned keys of stored messages: see "sealmq trust unsigned".

A partner that has no CAs creates its own organisation with --ca DIR, where DIR is new.

--replace creates a new key, signs everything again, and renews the certificates. The old
key signs the new one, so clients follow automatically. They can follow only one
replacement, so each further one needs --again. If the old key is lost, add --lost. Clients
then refuse the renewals, and you must copy each certificate to its host.

With --external-keys, the new key is in an HSM or KMS. See docs/operating/hsm.md.`

// NewOrgCommand returns the command "sealmq org".
func NewOrgCommand(a *cli.App) *cobra.Command {
	o := &orgCommand{App: a}
	c := cli.Group("org", "Sign names and ownership with the organisation's key", orgHelp, o.init(), o.show(), o.list(),
		o.status(), o.sign(), o.title(), o.withdraw(), o.renew(), o.uploadCopy(), o.adopt())
	c.PersistentFlags().StringVar(&o.operator.Dir, "ca", "",
		"`DIR` with the organisation's key (default: the CAs next to the context file)")
	return c
}

type orgCommand struct {
	*cli.App
	operator organisation.Operator
	life     lifetime
}

// prepare finds the organisation's directory, and connects the operator with this invocation.
func (o *orgCommand) prepare() (err error) {
	o.operator.Say, o.operator.Warn, o.operator.WithClient = o.Out.Say, o.Out.Line, o.WithClient
	o.operator.Renewal = withApp(new(renewal.Renewal), o.App)
	o.operator.Dir, err = o.CADir(o.operator.Dir)
	return err
}

// open returns the organisation in the directory.
func (o *orgCommand) open() (*ca.Organisation, error) {
	if err := o.prepare(); err != nil {
		return nil, err
	}
	return o.operator.Open()
}

// with returns a command that needs the organisation.
func (o *orgCommand) with(c *cobra.Command, run func(context.Context, *ca.Organisation, []string) error,
) *cobra.Command {
	c.RunE = func(cmd *cobra.Command, args []string) error {
		found, err := o.open()
		if err != nil {
			return err
		}
		return fail.Signing(run(cmd.Context(), found, args))
	}
	return c
}

func (o *orgCommand) offlineFlag(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVar(&o.operator.Offline, "offline", false,
		"only write local files; upload them later with sealmq org upload")
	return c
}

func (o *orgCommand) lifetimeFlag(c *cobra.Command) *cobra.Command {
	c.Flags().Var(&o.life, "lifetime", "how long the statement and each renewal last, a `TIME` of up to 400d "+
		"(default: one year)")
	c.PreRunE = func(*cobra.Command, []string) error {
		if time.Duration(o.life) > org.MaxLifetime {
			return fail.Usage("--lifetime can be at most 400d")
		}
		return nil
	}
	return o.offlineFlag(c)
}

func (o *orgCommand) init() *cobra.Command {
	var replace, lost, again bool
	c := &cobra.Command{
		Use: "init", Short: "Migrate a cluster to signed names, or replace the organisation's key",
		Long: orgInitHelp, Args: cobra.NoArgs,
	}
	c.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		named := o.operator.Dir != ""
		if err := o.prepare(); err != nil {
			return err
		}
		var found *ca.Organisation
		switch {
		case (lost || again) && !replace:
			return fail.Usage("--lost and --again require --replace")
		case replace && !o.Yes:
			return fail.Usage("every service will need a new certificate: add --yes to confirm")
		case replace:
			found, err = o.operator.ReplaceKey(cmd.Context(), lost, again)
		default:
			found, err = o.operator.Create(cmd.Context(), named)
		}
		if err != nil {
			return err
		}
		if replace {
			return o.Out.Document(o.describe(found))
		}
		return o.migrate(cmd.Context(), found)
	}
	c.Flags().BoolVar(&replace, "replace", false, "replace the organisation's key")
	c.Flags().BoolVar(&lost, "lost", false, "with --replace: the old key is lost, and cannot sign the new one")
	c.Flags().BoolVar(&again, "again", false, "with --replace: all clients have followed the last replacement")
	cli.AddSuccessorKeyFlags(c, &o.operator.Keys, "NAME-org")
	return o.offlineFlag(c)
}

// migrate prints what is left to sign, also if that makes the command fail.
func (o *orgCommand) migrate(ctx context.Context, found *ca.Organisation) error {
	status, err := o.operator.Migrate(ctx, found)
	if status == nil && err != nil {
		return err
	}
	d := o.describe(found)
	d.Status = status
	return cmp.Or(o.Out.Document(d), err)
}

func (o *orgCommand) describe(found *ca.Organisation) api.Organisation {
	d := api.OrganisationOf(found.Signer.Key, found.Enforced)
	d.HasCAs = ca.HasAuthorities(o.operator.Dir)
	d.ExternalKey = found.ExternalName()
	return d
}

func (o *orgCommand) show() *cobra.Command {
	var keyOnly bool
	c := &cobra.Command{Use: "show", Short: "Show the organisation's public key", Args: cobra.NoArgs}
	c.Flags().BoolVar(&keyOnly, "key", false, "print only the key, which partners pass to sealmq trust org add")
	return o.with(c, func(_ context.Context, found *ca.Organisation, _ []string) error {
		d := o.describe(found)
		if keyOnly && !o.Out.JSON {
			_, err := fmt.Fprintln(o.Out.Stdout, d.Key)
			return err
		}
		return o.Out.Document(d)
	})
}

func (o *orgCommand) list() *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List the signed names and titles", Args: cobra.NoArgs}
	history := c.Flags().Bool("history", false, "list the names that were replaced or withdrawn instead")
	return o.with(c, func(_ context.Context, found *ca.Organisation, _ []string) error {
		read := found.Statements
		if *history {
			if err := found.CompleteHistory(); err != nil {
				return err
			}
			read = found.History
		}
		all, err := read()
		if err != nil {
			return err
		}
		return o.Out.Document(api.StatementsOf(all...))
	})
}

func (o *orgCommand) status() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show which services and mailboxes are not signed yet", Args: cobra.NoArgs,
		Long: `Compares the cluster's services and mailboxes with what the organisation has signed, and
prints the commands that sign the rest. It needs the admin permission on '>', but not the
organisation's key.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			named := o.operator.Dir != ""
			found, err := o.open()
			if err != nil && (named || fail.CodeOf(err) != string(client.CodeNotFound)) {
				return err
			}
			d, err := o.operator.Status(cmd.Context(), found)
			if err != nil {
				return err
			}
			return o.Out.Document(d)
		},
	}
}

func (o *orgCommand) sign() *cobra.Command {
	c := &cobra.Command{
		Use: "sign NAME KEY", Short: "Sign the identity key of a service", Args: cobra.ExactArgs(2),
		Long: `Signs that the service NAME has the identity key KEY, in place of any other key. Get KEY
from the service's own host, with "sealmq id show --key", and never through the cluster.

You need this command only for a service that was created before the organisation, or
that was rekeyed on another host.

With --earlier, the key counts only for the messages that are stored already, and replaces
no other. Use it for a key that "sealmq trust unsigned" lists, once you know that it is
right. An erased name and a revoked key are refused.`,
	}
	routine := c.Flags().Bool("routine", false, "do not revoke the former key because of an earlier block")
	earlier := c.Flags().Bool("earlier", false, "sign the key only for the messages that are stored already")
	return o.with(o.lifetimeFlag(c), func(ctx context.Context, found *ca.Organisation, args []string) error {
		key, err := parseIdentityKey(args[1])
		if err != nil {
			return err
		}
		if err := pki.CheckID(args[0]); err != nil {
			return fail.Usage("service name: %v", err)
		}
		var s *org.Statement
		mayBeMistyped := !*earlier && o.isUnknownHere(found, args[0])
		switch {
		case !*earlier:
			s, err = o.operator.SignName(ctx, found, args[0], key, time.Duration(o.life), *routine)
		case *routine || o.life != 0:
			err = fail.Usage("--earlier replaces no key and ends now, so it takes neither --routine nor --lifetime")
		default:
			s, err = o.operator.SignEarlier(ctx, found, args[0], key)
		}
		if err != nil {
			return err
		}
		if mayBeMistyped {
			o.Leave(o.With(ctx, func(ctx context.Context, c *client.Client) error {
				return o.Access(c).CheckKnown(ctx, args[0], "remove this name with sealmq org withdraw NAME")
			}))
		}
		return o.Out.Document(api.StatementsOf(s))
	})
}

// isUnknownHere reports whether a name has neither a signature nor a certificate in the directory. It reports false
// without the CAs or the cluster, because only both together know every service.
func (o *orgCommand) isUnknownHere(found *ca.Organisation, name string) bool {
	signed, _ := found.Name(name) // Signing reports a damaged file.
	return signed == nil && !o.operator.Offline && ca.HasAuthorities(o.operator.Dir) &&
		len(ca.OpenRegister(o.operator.Dir).Of(name)) == 0
}

func checkTitle(subject, resource string) error {
	switch {
	case pki.CheckID(subject) != nil && (wire.CheckPattern(subject) != nil || !client.IsPattern(subject)):
		return fail.Usage("%q is neither the name of a service nor a pattern", subject)
	case resource == wire.OwnName && wire.CheckPattern(subject+".>") != nil:
		return fail.Usage("a title for %s needs a subject without >, such as 'patients.*'", wire.OwnName)
	case resource != wire.OwnName && wire.CheckPattern(resource) != nil:
		return fail.Usage("%q is neither a mailbox name, nor a pattern, nor %s", resource, wire.OwnName)
	}
	return nil
}

func (o *orgCommand) title() *cobra.Command {
	c := &cobra.Command{
		Use: "title NAME PATTERN", Short: "Sign that a service may own some mailboxes", Args: cobra.ExactArgs(2),
		Long: `Signs that NAME may own the mailboxes that match PATTERN. NAME can be a pattern too. A title
gives no permission: it only tells senders that the owner is the right one.

"sealmq grant add" signs the title for a manage or admin grant if the organisation's key is
on the same machine. You need this command for grants that were made elsewhere, such as in
the console.

If the title overlaps another service's, either could read the other's messages, so the
command exits with 6. To move the mailboxes, first run "sealmq org withdraw" for the other
title. To share them, add --yes.`,
		Example: `  sealmq org title billing 'billing.>'
  sealmq org title audit 'orders.*.audit' --lifetime 30d`,
	}
	return o.with(o.lifetimeFlag(c), func(ctx context.Context, found *ca.Organisation, args []string) error {
		if err := checkTitle(args[0], args[1]); err != nil {
			return err
		}
		review, err := o.reviewTitle(ctx, args[0], args[1])
		if err != nil {
			return err
		}
		s, err := o.operator.SignTitle(ctx, found, args[0], args[1], time.Duration(o.life))
		if err != nil {
			return err
		}
		o.Leave(review.Unknown)
		return o.Out.Document(api.StatementsOf(s))
	})
}

// reviewTitle refuses an overlap without consent, and looks for mistakes. It goes by the register alone if the cluster
// does not answer, because a title can be signed without it.
func (o *orgCommand) reviewTitle(ctx context.Context, subject, resource string) (access.Review, error) {
	var c *client.Client
	if !o.operator.Offline {
		briefly, cancel := context.WithTimeout(ctx, access.ReviewWithin)
		defer cancel()
		if c, _ = o.Connect(briefly); c != nil {
			defer c.Close()
		}
	}
	p := access.Proposal{
		Subject: subject, Owns: []string{resource}, Undo: "remove this title with sealmq org withdraw NAME PATTERN",
	}
	if err := checkExclusive(ctx, o.App, c, o.operator.Dir, p); err != nil {
		return access.Review{}, err
	}
	return reviewProposal(ctx, o.App, c, o.operator.Dir, p)
}

func (o *orgCommand) withdraw() *cobra.Command {
	c := &cobra.Command{
		Use: "withdraw NAME [PATTERN]", Short: "Withdraw a title, or stop renewing a name", Args: cobra.RangeArgs(1, 2),
		Long: `Removes a title from the register and from the cluster. Within five minutes, publishers
skip the mailboxes that it covered. Senders stop when their session ends, by default
within an hour. Nodes refuse the title and its renewals from then on, also after a restore.
"sealmq org title" gives it anew. A compromised node can go on showing the title until it
expires.

Without PATTERN, the command removes a name and its titles from the register, so that the
name expires. To end the access of a service at once, use "sealmq block".`,
	}
	return o.with(c, func(ctx context.Context, found *ca.Organisation, args []string) error {
		if err := o.operator.Withdraw(ctx, found, args[0], args[1:]...); err != nil {
			return err
		}
		return o.Out.Document(api.DoneOf("withdrawn", strings.Join(args, " ")))
	})
}

func (o *orgCommand) renew() *cobra.Command {
	c := &cobra.Command{
		Use: "renew", Short: "Renew names and titles, and upload them", Args: cobra.NoArgs,
		Long: `Signs the names and titles again that have used a third of their lifetime, and uploads the
whole register to the cluster. "sealmq renew" does this too. Use this command if the
organisation's key is not beside the CAs.`,
	}
	return o.with(o.offlineFlag(c), func(ctx context.Context, found *ca.Organisation, _ []string) error {
		renewed, valid, err := o.operator.RenewStatements(ctx, found)
		if err != nil {
			return err
		}
		return o.Out.Document(api.DoneOf("renewed", fmt.Sprintf("%d of %d statements", renewed, valid)))
	})
}
