package access

import (
	"context"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

const addressHelp = `Ties a service, an operator or a person to IP address ranges, so that its certificate is
useless anywhere else. NAME is a service, a pattern of services such as 'apps.>',
operator/NAME, viewer/NAME, person/NAME, issuer/NAME or monitor/NAME. RANGE is a range in
CIDR notation, or a single address.

A name without a rule can connect from anywhere. If several rules match a service, each
of them must allow its address. A change closes the open connections that it forbids.

A change that would lock you out needs --force. If all operators are locked out, create
one with an unused name where you keep the CAs: "sealmq id new NAME --operator".`

// NewAddressCommand returns the command "sealmq address".
func NewAddressCommand(a *cli.App) *cobra.Command {
	return cli.Group("address", "Restrict the IP addresses from which a name can connect", addressHelp,
		newAddressAdd(a), newAddressRemove(a), newAddressList(a))
}

// addressChange is "address add" or "address rm".
type addressChange struct {
	*cli.App
	admin.AddressChange
}

func (ch *addressChange) addForce(c *cobra.Command) {
	c.Flags().BoolVar(&ch.Force, "force", false, "make the change even if it locks you out")
}

// parse reads NAME and the ranges.
func (ch *addressChange) parse(args []string) error {
	parsed, err := ops.ParseAddressChange(args[0], args[1:])
	ch.Subject, ch.Ranges = parsed.Subject, parsed.Ranges
	return err
}

func (ch *addressChange) show(ranges []netip.Prefix, err error) error {
	if err != nil {
		return err
	}
	return ch.Out.Document(api.AddressRule{
		Kind: "AddressRule", Name: ch.Subject, Ranges: append([]netip.Prefix{}, ranges...),
	})
}

func newAddressAdd(a *cli.App) *cobra.Command {
	ch := &addressChange{App: a}
	c := &cobra.Command{
		Use: "add NAME RANGE...", Short: "Allow a name to connect from ranges, and from nowhere else",
		Long: `Adds ranges to the rule of a name. The first range creates the rule, and shuts out all
other addresses at once. Therefore name all ranges that are in use in the first command.`,
		Example: `  sealmq --as admin address add billing 10.2.0.0/16 2001:db8:2::/48
  sealmq --as admin address add 'apps.>' 10.4.0.0/16`,
		Args:    cobra.MinimumNArgs(2),
		PreRunE: func(_ *cobra.Command, args []string) error { return ch.parse(args) },
		RunE: a.Run(func(ctx context.Context, c *client.Client, _ []string) error {
			return ch.show(a.Access(c).AddAddresses(ctx, ch.AddressChange))
		}),
	}
	ch.addForce(c)
	return c
}

func newAddressRemove(a *cli.App) *cobra.Command {
	ch, all := &addressChange{App: a}, false
	c := &cobra.Command{
		Use: "rm NAME [RANGE...]", Short: "Remove ranges from the rule of a name, or the whole rule",
		Long: `Removes ranges from the rule of a name, and closes the connections that depended on
them. One range must remain. With --all, the command removes the rule, so that the name
can connect from anywhere.`,
		Example: `  sealmq --as admin address rm billing 10.2.0.0/16
  sealmq --as admin address rm billing --all`,
		Args: cobra.MinimumNArgs(1),
		PreRunE: func(_ *cobra.Command, args []string) error {
			if all == (len(args) > 1) {
				return fail.Usage("name either the ranges to remove, or --all")
			}
			return ch.parse(args)
		},
		RunE: a.Run(func(ctx context.Context, c *client.Client, _ []string) error {
			return ch.show(a.Access(c).RemoveAddresses(ctx, ch.AddressChange))
		}),
	}
	c.Flags().BoolVar(&all, "all", false, "remove the whole rule")
	ch.addForce(c)
	return c
}

func newAddressList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "ls [NAME]", Short: "List the address rules, or those that apply to a name", Args: cobra.MaximumNArgs(1),
		RunE: a.Run(func(ctx context.Context, c *client.Client, args []string) error {
			rules, source, err := admin.New(c).AddressRules(ctx)
			if err != nil {
				return fail.NeedsAdmin(c, err)
			}
			for _, name := range args {
				if unknown := a.Access(c).CheckKnown(ctx, name, ""); unknown != nil {
					a.Out.Say("warning: %v", unknown)
				}
				rules = slices.DeleteFunc(rules, func(r admin.AddressRule) bool { return !r.Covers(name) })
			}
			if len(rules) == 0 {
				a.Out.Say("no address rule applies. To add one, run: sealmq address add NAME RANGE")
			}
			return a.Out.Document(api.AddressList{Kind: "AddressList", Items: api.AddressesOf(rules), Source: source})
		}),
	}
}
