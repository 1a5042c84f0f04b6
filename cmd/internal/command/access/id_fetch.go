package access

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

const idFetchHelp = `Fetches the renewed certificate of the identity that commands act as, and writes it over
client.crt. Run it daily for a monitor, because Prometheus cannot fetch its own. It needs
a context, and access to the client port of the nodes.

It succeeds if there is no renewal, unless the certificate has expired.`

func newIDFetch(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "fetch", Short: "Fetch a renewed certificate from the cluster", Long: idFetchHelp, Args: cobra.NoArgs,
		Example: "  sealmq --as prometheus id fetch",
	}
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("dir") {
			return fail.Usage("--dir does not apply here: choose the identity with --context and --as")
		}
		if file := a.CredentialsFile(); file != "" {
			return fail.Usage("this command does not write credentials files. Run: sealmq service update %s",
				shell.Quote(file))
		}
		dir, err := a.IdentityDir()
		if err != nil {
			return err
		}
		file := filepath.Join(dir, "client.crt")
		before, err := pki.ReadCertificate(file)
		if err != nil {
			return err
		}
		o, err := a.ClientOptions()
		if err != nil {
			return err
		}
		o.Lazy = true
		ctx, cancel := a.Request(cmd.Context())
		defer cancel()
		c, err := client.Connect(ctx, o)
		if err != nil {
			return err
		}
		defer c.Close()
		leaf, err := c.FetchCertificate(ctx)
		if err != nil {
			return err
		}
		if saved, err := pki.ReadCertificate(file); err != nil || !saved.X509().Equal(leaf) {
			return fail.WithHint(fmt.Errorf("cannot write the renewed certificate to %s", file),
				"run this command as a user who may write in %s", dir)
		}
		if _, soon := c.CertificateEnds(); soon {
			a.Out.Say("the certificate expires on %s: run sealmq renew on the machine that has the CAs",
				leaf.NotAfter.UTC().Format(time.DateOnly))
		}
		return a.Out.Document(api.CertificateList{Kind: "CertificateList", Items: []api.CertificateItem{{
			Name: before.Name.Principal(), Files: []string{file}, Until: api.Time(leaf.NotAfter),
			Renewed: !before.X509().Equal(leaf),
		}}})
	}
	return c
}
