package cluster

import (
	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/nodes"
	"github.com/sealmq/sealmq/manage/renewal"
)

const nodeAdoptHelp = `Takes running nodes into a CA directory that lacks them, as after "sealmq authority
restore". "sealmq renew" and "sealmq node bundle" then cover them again. Each DIR has a
copy of config.toml and tls/ from a node's host.

The certificates must be from these CAs, and belong to a present member that serves
clients with the key in DIR. Otherwise nothing is adopted. They may have expired.

Without --yes, the command only checks and lists them.`

func newNodeAdopt(a *cli.App) *cobra.Command {
	var ca string
	c := &cobra.Command{
		Use: "adopt DIR...", Short: "Take the certificates of running nodes into the CA directory",
		Long: nodeAdoptHelp, Args: cobra.MinimumNArgs(1),
	}
	c.Flags().StringVar(&ca, "ca", "", "`DIR` with the cluster's CAs (default: next to the context file)")
	c.RunE = func(cmd *cobra.Command, dirs []string) (err error) {
		if ca, err = a.CADir(ca); err != nil {
			return err
		}
		r := &renewal.Renewal{CA: ca, Timeout: a.Env().Timeout, Say: a.Out.Say, LoadContext: a.LoadContext}
		d, err := nodes.Adopt(cmd.Context(), r, dirs, a.Yes)
		if err != nil {
			return err
		}
		if !a.Yes {
			a.Out.Say("nothing is adopted yet. If these nodes are yours, add --yes")
		}
		return a.Out.Document(d)
	}
	return c
}
