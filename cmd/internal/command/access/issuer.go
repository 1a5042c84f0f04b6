package access

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
)

const issuerHelp = `An issuer exchanges a person's sign-in for a short-lived certificate. Each sealmq-web has
one, whose principal is issuer/NAME. Whoever has its key can act as any person with an
account, but can neither send nor receive messages. "sealmq block issuer/NAME" ends the
access of the issuer and of everybody who has signed in through it.`

const issuerNewHelp = `Writes all that sealmq-web needs into a directory: web.toml, a context, the issuer's
certificate and key, and web.key, which encrypts the credentials of people. Run it on the
host that has the cluster's CAs, and move the directory to the host of sealmq-web.

Keep a copy of web.key with ca/. Without it, everybody needs a new invitation. A web.key
that is already in the directory is kept, so a new issuer can take over the accounts.

The certificate lasts a year. "sealmq renew" renews it, and sealmq-web fetches the renewal.
It is marked as unattended, because sealmq-web writes no files.`

// NewIssuerCommand returns the command "sealmq issuer".
func NewIssuerCommand(a *cli.App) *cobra.Command {
	var i provision.Issuer
	var people bool
	c := &cobra.Command{
		Use: "new NAME --people --out DIR --url URL", Short: "Create the files of a sealmq-web", Long: issuerNewHelp,
		Example: "  sealmq issuer new web --people --out web/ --url https://mq.example.com",
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) (err error) {
			switch i.Name = args[0]; {
			case !people:
				return fail.Usage("add --people to confirm that this issuer can sign anybody in who has an account")
			case i.Out == "":
				return fail.Usage("missing --out DIR: where to write the files")
			case i.URL == "":
				return fail.Usage("missing --url URL: where people will open the console")
			}
			if i.Context, err = a.LoadContext(); err != nil {
				return err
			}
			if i.CA, err = a.CADir(i.CA); err != nil {
				return err
			}
			paths, err := provision.NewIssuer(i)
			if err != nil {
				return err
			}
			a.Out.Say("keep a copy of %s with ca/: without it, everybody needs a new invitation",
				filepath.Join(i.Out, provision.WebKeyFile))
			config := filepath.Join(i.Out, provision.WebConfigFile)
			a.Out.Say("check %s, and then run: sealmq-web --config %s", config, shell.Quote(config))
			return a.Out.Document(api.FilesOf(paths...))
		},
	}
	c.Flags().BoolVar(&people, "people", false, "the issuer signs people in")
	c.Flags().StringVar(&i.Out, "out", "", "`DIR` for the files")
	c.Flags().StringVar(&i.URL, "url", "", "`URL` at which people open the console; it needs a host name")
	c.Flags().StringVar(&i.Listen, "listen", "", "`ADDRESS` on which sealmq-web listens (default: the port of the URL)")
	c.Flags().StringVar(&i.CA, "ca", "", "`DIR` with the cluster's CAs (default: next to the context file)")
	return cli.Group("issuer", "Set up sealmq-web, at which people sign in", issuerHelp, c)
}
