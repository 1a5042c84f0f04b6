package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/access"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

const orgHelp = `The organisation's key signs which identity key each name has, and which mailboxes a name
may own (a title). It is stored beside the certificate authorities (CAs), never on a node.
"sealmq id new" and "sealmq grant add NAME manage PATTERN" sign with it automatically, and
"sealmq renew" renews what it has signed.

After "sealmq org enforce", clients refuse every sender and owner that is not signed. A
node then cannot put its own key in the place of a service's, even on first contact.`

const orgInitHelp = `Creates the organisation's key for a cluster that has none. It signs the services whose
identities are on this machine, and renews the certificates of all services so that they
name the key. Nothing is refused yet. "sealmq org status" then lists what is left to sign.
It is safe to run the command again.

A partner that has no CAs creates its own organisation with --ca DIR, where DIR is new.

--replace creates a new key, signs everything again, and renews the certificates. The old
key signs the new one, so clients follow automatically. They can follow only one
replacement, so each further one needs --again. If the old key is lost, add --lost. Clients
then refuse the renewals, and you must copy each certificate to its host.`

const orgEnforceHelp = `Renews the certificates of all services so that they refuse senders and mailbox owners
that the organisation has not signed. The command first checks that every service is signed
and every mailbox has a title, and counts the stored messages.

A service fetches its renewal when it starts, and otherwise within a day. If a service
cannot save its certificate, copy the new one into its secret: until then, a node can
withhold the renewal from it. A renewal cannot turn enforcement off again. Clients that
predate signed names verify nothing: see docs/reference/compatibility.md.`

// NewOrgCommand returns the command "sealmq org".
func NewOrgCommand(a *cli.App) *cobra.Command {
	o := &orgCommand{App: a}
	c := cli.Group("org", "Sign names and ownership with the organisation's key", orgHelp, o.init(), o.show(), o.list(),
		o.status(), o.sign(), o.title(), o.withdraw(), o.renew(), o.uploadCopy(), o.adopt(), o.enforce())
	c.PersistentFlags().StringVar(&o.ca, "ca", "",
		"`DIR` with the organisation's key (default: the CAs next to the context file)")
	return c
}

type orgCommand struct {
	*cli.App
	ca      string
	offline bool
	force   bool
	life    lifetime
}

// open returns the organisation in the directory.
func (o *orgCommand) open() (found *ca.Organisation, err error) {
	if o.ca, err = o.CADir(o.ca); err != nil {
		return nil, err
	}
	if found, err = ca.OpenOrganisation(o.ca); found == nil && err == nil {
		err = fail.NotFound("pass its directory with --ca DIR. If there has never been one: sealmq org init",
			"there is no organisation in %s", o.ca)
	}
	return found, err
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
	c.Flags().BoolVar(&o.offline, "offline", false, "only write local files; upload them later with sealmq org upload")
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
		Use: "init", Short: "Create or replace the organisation's key", Long: orgInitHelp, Args: cobra.NoArgs,
	}
	c.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		named := o.ca != ""
		if o.ca, err = o.CADir(o.ca); err != nil {
			return err
		}
		var found *ca.Organisation
		switch {
		case (lost || again) && !replace:
			return fail.Usage("--lost and --again require --replace")
		case replace && !o.Yes:
			return fail.Usage("every service will need a new certificate: add --yes to confirm")
		case replace:
			if lost {
				if err := ca.OpenRegister(o.ca).RecallOrganisation(); err != nil {
					return err
				}
			}
			found, err = ca.ReplaceOrganisationKey(o.ca, lost, again)
			if errors.Is(err, ca.ErrNoOrgKey) {
				return fail.NotFound("run the command where the key is. If it is lost, add --lost", "%v", err)
			} else if errors.Is(err, ca.ErrReplacedBefore) {
				return fail.WithHint(fail.Usage("%v", err), "to finish the last replacement, run: sealmq org init\n"+
					"if all services and partners have the present key, also in read-only files, add --again")
			} else if found == nil && err == nil {
				_, err = o.open()
			}
		case ca.HasAuthorities(tree.CADir(o.ca)):
			return fail.Usage("%s is the directory of a cluster: pass --ca %s", o.ca, tree.CADir(o.ca))
		case !named && !ca.HasAuthorities(o.ca):
			return fail.NotFound("run this where the CAs are, or pass their directory with --ca DIR",
				"there are no CAs in %s", o.ca)
		default:
			found, err = ca.OpenOrganisation(o.ca)
			if found == nil && (err == nil || errors.Is(err, ca.ErrNoOrgRules)) {
				found, err = o.create(cmd.Context(), err != nil)
			}
		}
		if err == nil {
			err = found.KeepEnforcing(ca.OpenRegister(o.ca))
		}
		if err != nil {
			return err
		}
		if found.CanSign() {
			signed, err := found.SignLocal(ca.OpenRegister(o.ca))
			if err != nil {
				return fail.Signing(err)
			}
			for _, s := range signed {
				o.Out.Say("signed %s", s.Subject)
			}
		}
		if err := o.spread(cmd.Context(), found); err != nil {
			return err
		}
		if ca.HasAuthorities(o.ca) {
			o.Out.Say("create a new recovery kit. To see what is left to sign, run: sealmq org status")
		} else {
			if replace {
				o.Out.Line("if this is the cluster's own organisation, its services still believe the old key. Copy " +
					"org.pem beside the CAs, and run there: sealmq org init")
			}
			o.Out.Say("back up %s. Partners trust this key with: sealmq trust org add KEY --names SCOPE", o.ca)
		}
		return o.Out.Document(o.describe(found))
	}
	c.Flags().BoolVar(&replace, "replace", false, "replace the organisation's key")
	c.Flags().BoolVar(&lost, "lost", false, "with --replace: the old key is lost, and cannot sign the new one")
	c.Flags().BoolVar(&again, "again", false, "with --replace: all clients have followed the last replacement")
	return o.offlineFlag(c)
}

// create refuses to give a cluster a second organisation. hasFiles says that only the public file is missing.
func (o *orgCommand) create(ctx context.Context, hasFiles bool) (*ca.Organisation, error) {
	if !ca.HasAuthorities(o.ca) {
		return ca.CreateOrganisation(o.ca)
	}
	if err := ca.OpenRegister(o.ca).CheckCreation(); err != nil {
		return nil, fail.Usage("%v", err)
	}
	if !hasFiles && !o.offline {
		// The renewals that follow report a cluster that does not answer.
		if names, err := o.survey(ctx, nil); err == nil && names != nil && names.Key != [32]byte{} {
			return nil, fail.Usage("the cluster already has an organisation. %s", ca.CopyOrganisation)
		}
	}
	return ca.CreateOrganisation(o.ca)
}

func (o *orgCommand) describe(found *ca.Organisation) api.Organisation {
	d := api.OrganisationOf(found.Signer.Key, found.Enforced)
	d.HasCAs = ca.HasAuthorities(o.ca)
	return d
}

// spread renews the certificates that lack the organisation's key or its enforcement, and uploads the register.
func (o *orgCommand) spread(ctx context.Context, found *ca.Organisation) error {
	if !ca.HasAuthorities(o.ca) {
		valid, _, err := found.Renew(ca.OpenRegister(o.ca))
		if err != nil {
			return err
		}
		return o.uploadRegister(ctx, found, valid)
	}
	r := &renewal.Renewal{CA: o.ca, Offline: o.offline, AcceptMissing: o.force}
	d, err := provision.Renew(ctx, withApp(r, o.App), nil)
	if d != nil {
		renewed := slices.DeleteFunc(d.Items, func(c api.CertificateItem) bool { return !c.Renewed })
		o.Out.Say("renewed %d certificate(s)", len(renewed))
	}
	if err != nil {
		return fail.Advise(err, "the organisation is saved, but the renewal is not complete. Continue with: "+
			"sealmq renew")
	}
	return nil
}

// uploadRegister uploads the valid statements, and all others as past ones.
func (o *orgCommand) uploadRegister(ctx context.Context, found *ca.Organisation, valid []*org.Statement) error {
	withdrawn := new(admin.WithdrawnError)
	if len(valid) > 0 {
		valid = o.withoutBlocked(ctx, valid)
		err := o.upload(ctx, func(ctx context.Context, c *client.Client) error {
			if err := admin.New(c).PutStatements(ctx, ca.Encode(valid...)); !errors.As(err, &withdrawn) {
				return err
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return cmp.Or(o.uploadPast(ctx, found, valid), renewal.ExplainWithdrawn(withdrawn.Titles))
}

func (o *orgCommand) uploadPast(ctx context.Context, found *ca.Organisation, valid []*org.Statement) error {
	past, err := found.PastStatements(valid)
	if err != nil || len(past) == 0 || o.offline {
		return err
	}
	return o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		err := admin.New(c).PutStatements(ctx, past)
		if !errors.Is(err, client.CodeBadRequest) && !errors.Is(err, client.CodePermissionDenied) {
			return err
		}
		o.Out.Say("the history was not uploaded, which takes upgraded nodes and the admin permission. If the " +
			"organisation's key was replaced, the messages of former senders need it")
		return nil
	})
}

// withoutBlocked leaves out the statements about services that are blocked and have no newer certificate, because their
// metadata may have been erased. A partner may not ask for blocks, but cannot connect if it is blocked itself.
func (o *orgCommand) withoutBlocked(ctx context.Context, all []*org.Statement) []*org.Statement {
	if o.offline {
		return all
	}
	blocked := map[string]bool{}
	_ = o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		blocks, err := client.Collect(admin.New(c).Blocks(ctx))
		if err != nil || len(blocks) == 0 {
			return err
		}
		certificates, err := admin.New(c).Certificates(ctx)
		for _, b := range blocks {
			blocked[b.Principal] = err == nil
		}
		for _, der := range certificates {
			if usable, err := pki.ParseCertificateDER(der); err == nil {
				delete(blocked, usable.Name.Principal())
			}
		}
		return err
	})
	return slices.DeleteFunc(slices.Clone(all), func(s *org.Statement) bool { return blocked[s.Subject] })
}

func (o *orgCommand) upload(ctx context.Context, put func(context.Context, *client.Client) error) error {
	if o.offline {
		o.Out.Say(renewal.UploadAdvice)
		return nil
	}
	err := o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		return fail.NeedsAdmin(c, put(ctx, c))
	})
	if err != nil {
		return fail.Advise(err, "%s; the signatures are saved. To upload them later: sealmq org upload",
			fail.Explain(err).Hint)
	}
	return nil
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
			named := o.ca != ""
			found, err := o.open()
			if err != nil && (named || fail.CodeOf(err) != string(client.CodeNotFound)) {
				return err
			}
			names, err := o.survey(cmd.Context(), found)
			if err != nil {
				return err
			}
			var notRenewed []*org.Statement
			for _, s := range names.Statements {
				if !found.CanSign() || found.WasWithdrawn(s.Subject) && s.Kind == org.Name {
					continue
				}
				if kept, err := found.Registered(s); err != nil {
					return err
				} else if kept == nil {
					notRenewed = append(notRenewed, s)
				}
			}
			return o.Out.Document(api.OrganisationStatusOf(names, notRenewed))
		},
	}
}

// survey asks the cluster how far it is signed. found may be nil.
func (o *orgCommand) survey(ctx context.Context, found *ca.Organisation) (names *doctor.Names, err error) {
	var key [32]byte
	if found != nil {
		key = found.Signer.Key
	}
	err = o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		names, err = doctor.ReadNames(ctx, c, key)
		return fail.NeedsAdmin(c, err)
	})
	return names, err
}

func (o *orgCommand) sign() *cobra.Command {
	c := &cobra.Command{
		Use: "sign NAME KEY", Short: "Sign the identity key of a service", Args: cobra.ExactArgs(2),
		Long: `Signs that the service NAME has the identity key KEY, in place of any other key. Get KEY
from the service's own host, with "sealmq id show --key", and never through the cluster.

You need this command only for a service that was created before the organisation, or
that was rekeyed on another host.`,
	}
	routine := c.Flags().Bool("routine", false, "do not revoke the former key because of an earlier block")
	return o.with(o.lifetimeFlag(c), func(ctx context.Context, found *ca.Organisation, args []string) error {
		key, err := parseIdentityKey(args[1])
		if err != nil {
			return err
		}
		if err := pki.CheckID(args[0]); err != nil {
			return fail.Usage("service name: %v", err)
		}
		if *routine {
			if err := found.NoteRoutineRekey(args[0], key); err != nil {
				return err
			}
		}
		plan := renewal.PlanReplacement(o.ca, args[0])
		s, err := found.SignName(args[0], key, time.Duration(o.life))
		return o.publish(ctx, found, s, plan.WithoutKept(o.ca), err)
	})
}

func (o *orgCommand) publish(ctx context.Context, found *ca.Organisation, s *org.Statement,
	replaced renewal.Replacement, err error) error {
	if err == nil {
		err = o.upload(ctx, func(ctx context.Context, c *client.Client) error {
			err := renewal.GiveStatements(ctx, c, found, ca.Encode(s))
			if err == nil && !replaced.IsEmpty() {
				revoked, failed := renewal.RevokeReplaced(ctx, c, o.ca, s.Subject)
				replaced.Report(o.Out.Say, revoked, failed)
			}
			return err
		})
	}
	if err != nil {
		return err
	}
	return o.Out.Document(api.StatementsOf(s))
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
the console.`,
		Example: `  sealmq org title billing 'billing.>'
  sealmq org title audit 'orders.*.audit' --lifetime 30d`,
	}
	return o.with(o.lifetimeFlag(c), func(ctx context.Context, found *ca.Organisation, args []string) error {
		if err := checkTitle(args[0], args[1]); err != nil {
			return err
		}
		if err := o.reviewTitle(ctx, args[0], args[1]); err != nil {
			return err
		}
		s, err := found.SignTitle(args[0], args[1], time.Duration(o.life))
		return o.publish(ctx, found, s, renewal.Replacement{}, err)
	})
}

// reviewTitle goes by the register alone if the cluster does not answer, because a title can be signed without it.
func (o *orgCommand) reviewTitle(ctx context.Context, subject, resource string) error {
	var c *client.Client
	if !o.offline {
		briefly, cancel := context.WithTimeout(ctx, access.ReviewWithin)
		defer cancel()
		if c, _ = o.Connect(briefly); c != nil {
			defer c.Close()
		}
	}
	_, err := reviewProposal(ctx, o.App, c, o.ca, access.Proposal{Subject: subject, Owns: []string{resource}})
	return err
}

func (o *orgCommand) withdraw() *cobra.Command {
	c := &cobra.Command{
		Use: "withdraw NAME [PATTERN]", Short: "Withdraw a title, or stop renewing a name", Args: cobra.RangeArgs(1, 2),
		Long: `Removes a title from the register and from the cluster. Within five minutes, publishers
skip the mailboxes that it covered. Senders that enforce signed names stop when their
session ends, by default within an hour. Nodes refuse the title and its renewals from then
on, also after a restore. "sealmq org title" gives it anew. A compromised node can go on
showing the title until it expires.

Without PATTERN, the command removes a name and its titles from the register, so that the
name expires. To end the access of a service at once, use "sealmq block".`,
	}
	return o.with(c, func(ctx context.Context, found *ca.Organisation, args []string) error {
		all, err := found.ListWithdrawable()
		if err != nil {
			return err
		}
		meant := func(s *org.Statement) bool {
			return s.Subject == args[0] && (len(args) == 1 || s.Kind == org.Title && s.Resource == args[1])
		}
		all = slices.DeleteFunc(all, func(s *org.Statement) bool { return !meant(s) })
		titles := slices.DeleteFunc(slices.Clone(all), func(s *org.Statement) bool { return s.Kind != org.Title })
		err = o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
			// The cluster may also have the title from a former key of the organisation, or from before a restore.
			stored, _ := admin.New(c).Statements(ctx) // A partner may not list them.
			for _, b := range stored {
				if s, err := org.Parse(b); err == nil && s.Kind == org.Title && meant(s) &&
					(s.From(found.Signer.Key) || found.Signer.SpeaksFor(s.Signer.Key)) {
					titles = append(titles, s)
				}
			}
			if err := admin.New(c).WithdrawTitles(ctx, ca.Encode(titles...)); err != nil {
				return fail.NeedsAdmin(c, err)
			}
			return o.recordNames(ctx, c, all)
		})
		if err != nil {
			return err
		}
		if len(all)+len(titles) == 0 {
			return fail.NotFound("sealmq org ls lists the names and titles", "there is no such statement")
		}
		for _, s := range all {
			if err := found.Remove(s); err != nil {
				return err
			}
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
		if !found.CanSign() {
			return fail.NotFound("run the command where the key is. To upload what was signed there: sealmq org upload",
				"%v", ca.ErrNoOrgKey)
		}
		valid, renewed, err := found.Renew(ca.OpenRegister(o.ca))
		if err == nil {
			err = cmp.Or(o.uploadRegister(ctx, found, valid), renewal.CheckConfirmed(found, o.Out.Say))
		}
		if err != nil {
			return err
		}
		return o.Out.Document(api.DoneOf("renewed", fmt.Sprintf("%d of %d statements", renewed, len(valid))))
	})
}

func (o *orgCommand) enforce() *cobra.Command {
	c := &cobra.Command{
		Use: "enforce", Short: "Make clients refuse unsigned names", Long: orgEnforceHelp, Args: cobra.NoArgs,
	}
	c.Flags().BoolVar(&o.force, "force", false, "enforce even if some services or mailboxes are not signed")
	return o.with(c, func(ctx context.Context, found *ca.Organisation, _ []string) error {
		if !ca.HasAuthorities(o.ca) {
			return fail.NotFound("run this where the CAs are. Names that you add with sealmq trust org add are always "+
				"enforced", "there are no CAs in %s", o.ca)
		}
		names, err := o.survey(ctx, found)
		if err != nil {
			return err
		}
		if unsigned := len(names.Unsigned()); unsigned+len(names.Untitled) > 0 && !o.force {
			return &fail.Error{Exit: fail.ExitUsage, Code: string(client.CodePreconditionFailed),
				Message: fmt.Sprintf("%d service(s) are not signed and %d title(s) are missing, so their messages "+
					"would be refused", unsigned, len(names.Untitled)),
				Hint: "sealmq org status prints the commands that sign them. To enforce anyway, add --force"}
		}
		if found.Enforced.IsZero() {
			o.Out.Say("%d message(s) are stored in %d mailbox(es). Those whose sender is not signed open only for a "+
				"receiver that has pinned the sender, or that runs sealmq trust add", names.Messages, names.Occupied)
			if !o.Yes {
				return fail.Usage("enforcement cannot be turned off by a renewal: add --yes to confirm")
			}
		}
		if err := found.Enforce(); err != nil {
			return err
		}
		if err := o.spread(ctx, found); err != nil {
			return err
		}
		o.Out.Say("copy the new certificates to services with read-only files, and create a new recovery kit")
		return o.Out.Document(o.describe(found))
	})
}
