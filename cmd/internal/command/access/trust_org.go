package access

import (
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

const trustOrgHelp = `Makes another organisation the only authority for a scope of names, for this identity.
Senders and mailbox owners in the scope are refused unless that organisation has signed
them, and so are mailboxes in the scope without its title. Its signature counts for nothing
outside the scope, and your own organisation's counts for nothing inside it.

The scopes are stored in the credentials file, or in orgs.toml in the identity's directory.
Give that file to every host of the service. Programs read orgs.toml when they start.`

func newTrustOrg(a *cli.App) *cobra.Command {
	edit := func(change func(all []client.Organisation, args []string) ([]client.Organisation, error),
	) func(*cobra.Command, []string) error {
		editIn := func(dir string, args []string) error {
			all, err := client.ReadOrganisations(dir)
			if err != nil {
				return &fail.Error{Exit: fail.ExitUsage, Code: "config", Message: err.Error(), Err: err}
			}
			if change != nil {
				if all, err = change(all, args); err != nil {
					return err
				}
				if err := client.WriteOrganisations(dir, all); err != nil {
					return fail.Usage("%v", err)
				}
			}
			return a.Out.Document(api.TrustedOrganisationsOf(all))
		}
		return func(_ *cobra.Command, args []string) error {
			return withTrustFiles(a, false, func(dir string) error { return editIn(dir, args) })
		}
	}
	var scopes []string
	add := &cobra.Command{
		Use: "add KEY --names SCOPE", Short: "Trust an organisation for a scope of names", Args: cobra.ExactArgs(1),
		Long: trustOrgHelp + "\n\nGet KEY from the partner, who prints it with \"sealmq org show --key\". Adding a " +
			"scope\nagain replaces its key.",
		Example: `  sealmq --context clinic.creds trust org add KEY --names 'lab.>'`,
		RunE: edit(func(all []client.Organisation, args []string) ([]client.Organisation, error) {
			return addScopes(a, all, args[0], scopes)
		}),
	}
	add.Flags().StringArrayVar(&scopes, "names", nil, "`SCOPE`: a name, or a prefix followed by > (repeatable)")
	return cli.Group("org", "Trust other organisations for their own names", trustOrgHelp, add,
		&cobra.Command{Use: "ls", Short: "List the trusted organisations", Args: cobra.NoArgs, RunE: edit(nil)},
		&cobra.Command{
			Use: "rm SCOPE", Short: "Return a scope to your own organisation", Args: cobra.ExactArgs(1),
			RunE: edit(removeScope),
		})
}

func addScopes(a *cli.App, all []client.Organisation, text string, scopes []string) ([]client.Organisation, error) {
	key, err := parseIdentityKey(text)
	if err != nil {
		return nil, fail.Usage("KEY must be 64 hexadecimal digits. The partner prints it with: sealmq org show --key")
	}
	if len(scopes) == 0 {
		return nil, fail.Usage("missing --names: say which names the organisation signs, such as --names 'acme.>'")
	}
	for _, scope := range scopes {
		if i := slices.IndexFunc(all, func(o client.Organisation) bool { return o.Names == scope }); i >= 0 {
			if all[i].Key != key {
				a.Out.Line("the key " + envelope.Fingerprint(all[i].Key) + " no longer signs " + scope)
			}
			all[i].Key = key
		} else {
			all = append(all, client.Organisation{Names: scope, Key: key, Since: time.Now()})
		}
	}
	return all, nil
}

func removeScope(all []client.Organisation, args []string) ([]client.Organisation, error) {
	i := slices.IndexFunc(all, func(o client.Organisation) bool { return o.Names == args[0] })
	if i < 0 {
		return nil, fail.NotFound("sealmq trust org ls lists the scopes", "no organisation is trusted for %q", args[0])
	}
	return slices.Delete(all, i, i+1), nil
}
