package access

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

// personPrefix begins the principal of a person.
const personPrefix = "person/"

const accountHelp = `An account lets a person sign in to the console of sealmq-web, and to the command line
with "sealmq login". The person chooses a passkey, a password with a one-time code, or
your OpenID Connect provider. Other commands and the audit log call the person
person/NAME.

An operator may do what a certificate from "sealmq id new --operator" may, except open a
restored cluster. A viewer may read the same, and change nothing. Neither can send or
receive messages. Only operators can change accounts.`

// NewAccountCommand returns the command "sealmq account".
func NewAccountCommand(a *cli.App) *cobra.Command {
	return cli.Group("account", "Manage the accounts of people who sign in", accountHelp,
		newAccountAdd(a), newAccountList(a), newAccountShow(a), newAccountSet(a), newAccountReset(a),
		newAccountRemove(a))
}

// onAccount returns the RunE of a command whose argument names an account, with or without its prefix.
func onAccount(a *cli.App, do func(ctx context.Context, c *client.Client, name string) error,
) func(*cobra.Command, []string) error {
	return a.Run(func(ctx context.Context, c *client.Client, args []string) error {
		return fail.NeedsAdmin(c, do(ctx, c, ops.AccountName(args[0])))
	})
}

func roleFlag(c *cobra.Command, role *string) {
	c.Flags().StringVar(role, "role", "", "`ROLE` of the account: operator or viewer")
	c.PreRunE = func(*cobra.Command, []string) error {
		if r := admin.Role(*role); r != admin.Operator && r != admin.Viewer {
			return fail.Usage("choose a role: --role operator or --role viewer")
		}
		return nil
	}
}

func showInvitation(a *cli.App, name string, i admin.Invitation) error {
	if len(i.Links) == 0 {
		a.Out.Say("no sealmq-web has connected to the cluster yet, so this is only the code. Once it runs, the link " +
			"is its URL followed by /invite#CODE. To set it up, see: sealmq issuer new --help")
	}
	a.Out.Say("give this invitation to %s alone. It works once, and for a day", name)
	return a.Out.Document(api.InvitationOf(name, i))
}

func newAccountAdd(a *cli.App) *cobra.Command {
	var role string
	c := &cobra.Command{
		Use: "add NAME --role ROLE", Short: "Create an account, and print its invitation", Args: cobra.ExactArgs(1),
		Example: `  sealmq --as admin account add ann --role operator`,
		RunE: a.Run(func(ctx context.Context, c *client.Client, args []string) error {
			name := ops.AccountName(args[0])
			i, err := a.Access(c).AddAccount(ctx, name, admin.Role(role))
			if err != nil {
				return err
			}
			return showInvitation(a, name, i)
		}),
	}
	roleFlag(c, &role)
	return c
}

func newAccountReset(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "reset NAME", Short: "Delete the credentials of an account, and print a new invitation",
		Long: `Deletes the passkeys, the password and the link to a provider of an account, ends its
sign-ins, and prints a new invitation. Use it if a credential was lost or stolen, or if
an invitation has expired.`,
		Args: cobra.ExactArgs(1),
		RunE: onAccount(a, func(ctx context.Context, c *client.Client, name string) error {
			account, err := findAccount(ctx, c, name)
			if err != nil {
				return err
			}
			if len(account.Methods) > 0 && !a.Yes {
				return fail.Usage("this deletes the credentials of %s (%s): add --yes to confirm", name,
					strings.Join(account.Methods, ", "))
			}
			i, err := a.Access(c).ResetAccount(ctx, name)
			if err != nil {
				return err
			}
			return showInvitation(a, name, i)
		}),
	}
}

func newAccountSet(a *cli.App) *cobra.Command {
	var role string
	c := &cobra.Command{
		Use: "set NAME --role ROLE", Short: "Change the role of an account", Args: cobra.ExactArgs(1),
		RunE: onAccount(a, func(ctx context.Context, c *client.Client, name string) error {
			if err := a.Access(c).SetRole(ctx, name, admin.Role(role)); err != nil {
				return err
			}
			return showAccount(ctx, a, c, name)
		}),
	}
	roleFlag(c, &role)
	return c
}

func newAccountRemove(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "rm NAME", Short: "Remove an account, and end its sign-ins", Args: cobra.ExactArgs(1),
		RunE: onAccount(a, func(ctx context.Context, c *client.Client, name string) error {
			if err := a.Access(c).RemoveAccount(ctx, name); err != nil {
				return err
			}
			return a.Out.Document(api.DoneOf("removed", personPrefix+name))
		}),
	}
}

func newAccountShow(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show an account", Args: cobra.ExactArgs(1),
		RunE: onAccount(a, func(ctx context.Context, c *client.Client, name string) error {
			return showAccount(ctx, a, c, name)
		}),
	}
}

func showAccount(ctx context.Context, a *cli.App, c *client.Client, name string) error {
	account, err := findAccount(ctx, c, name)
	if err != nil {
		return err
	}
	d := api.AccountOf("Account", account, time.Now())
	if d.State == "needs_reset" {
		a.Out.Say("%s cannot sign in. To delete its credentials and get a new invitation, run: sealmq account reset "+
			"%[1]s", name)
	}
	return a.Out.Document(d)
}

func findAccount(ctx context.Context, c *client.Client, name string) (admin.Account, error) {
	if name != "" {
		for account, err := range admin.New(c).Accounts(ctx, admin.AccountFilter{Name: name}) {
			return account, err
		}
	}
	return admin.Account{}, fail.NotFound("sealmq account ls lists the accounts", "there is no account %q", name)
}

func newAccountList(a *cli.App) *cobra.Command {
	var after string
	var limit int
	c := &cobra.Command{
		Use: "ls", Short: "List the accounts", Args: cobra.NoArgs,
		RunE: a.Run(func(ctx context.Context, c *client.Client, _ []string) error {
			accounts, more, err := ops.Page(admin.New(c).Accounts(ctx, admin.AccountFilter{After: after}), limit)
			if err != nil {
				return fail.NeedsAdmin(c, err)
			}
			d := api.AccountList{Kind: "AccountList", Items: []api.Account{}}
			for _, account := range accounts {
				d.Items = append(d.Items, api.AccountOf("", account, time.Now()))
			}
			if more {
				d.Next = accounts[limit-1].Name
			} else if len(accounts) == 0 && after == "" {
				a.Out.Say("there are no accounts. To add one, run: sealmq account add NAME --role operator")
			}
			return a.Out.Page(d, more, d.Next)
		}),
	}
	c.Flags().StringVar(&after, "after", "", "start after `NAME`, the last one of the previous page")
	cli.LimitFlag(c, &limit)
	return c
}
