package access

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

const addressHelp = `Ties a service, an operator or a person to IP address ranges, so that its certificate is
useless anywhere else. NAME is a service, a pattern of services such as 'apps.>',
operator/NAME, person/NAME, issuer/NAME or monitor/NAME. RANGE is a range in CIDR
notation, or a single address.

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
	ch.Subject = args[0]
	if _, err := ingress.ParseRanges(ch.Subject); err == nil {
		return fail.Usage("%q is not a name: put the service or operator before the ranges", ch.Subject)
	}
	for _, arg := range args[1:] {
		ranges, err := ingress.ParseRanges(arg)
		if err != nil {
			return fail.Usage("%v", err)
		}
		if len(ranges) == 0 {
			return fail.Usage("an argument is empty: name a range such as 10.2.0.0/16")
		}
		ch.Ranges = append(ch.Ranges, ranges...)
	}
	return nil
}

func (ch *addressChange) show(ranges []netip.Prefix, late []string) error {
	if len(late) > 0 {
		ch.Out.Say("%s did not respond, and will apply the change on catching up", strings.Join(late, ", "))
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
			ranges, late, err := admin.New(c).AddAddresses(ctx, ch.AddressChange)
			if err != nil {
				return fail.NeedsAdmin(c, err)
			}
			if !ch.Force {
				warnIfUnknown(ctx, a, c, ch.Subject)
				sayOtherRules(ctx, a, c, ch.Subject)
			}
			return ch.show(ranges, late)
		}),
	}
	ch.addForce(c)
	return c
}

// sayOtherRules names the other rules that a subject must satisfy, because together they may allow no address at all.
func sayOtherRules(ctx context.Context, a *cli.App, c *client.Client, subject string) {
	rules, _, _ := admin.New(c).AddressRules(ctx)
	for _, r := range rules {
		if r.Subject != subject && r.Covers(subject) {
			a.Out.Say("the rule of %s also applies, so the address must be in one of %v too", r.Subject, r.Ranges)
		}
	}
}

// renewer is the operator as which "sealmq renew" connects, with a certificate that it issues itself.
const renewer = "operator/signer"

// warnIfUnknown warns if a rule matches no known principal, because a mistyped name would seem to be protected.
func warnIfUnknown(ctx context.Context, a *cli.App, c *client.Client, subject string) {
	known, err := admin.New(c).Principals(ctx, "")
	if err != nil {
		return
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(issuedHere(a))), maps.Keys(known.ByName))
	names = append(names, renewer)
	if !slices.ContainsFunc(names, admin.AddressRule{Subject: subject}.Covers) {
		a.Out.Say("warning: %s matches no name that has a grant, mailbox, connection or certificate here%s", subject,
			fail.DidYouMean(nearPrincipals(subject, names)))
	}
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
			ranges, late, err := admin.New(c).RemoveAddresses(ctx, ch.AddressChange)
			if err != nil {
				return fail.NeedsAdmin(c, fail.HintOn(client.CodeNotFound, err, "sealmq address ls lists the rules"))
			}
			return ch.show(ranges, late)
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
				warnIfUnknown(ctx, a, c, name)
				rules = slices.DeleteFunc(rules, func(r admin.AddressRule) bool { return !r.Covers(name) })
			}
			if len(rules) == 0 {
				a.Out.Say("no address rule applies. To add one, run: sealmq address add NAME RANGE")
			}
			return a.Out.Document(api.AddressList{Kind: "AddressList", Items: api.AddressesOf(rules), Source: source})
		}),
	}
}
