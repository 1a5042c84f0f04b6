package node

import (
	"errors"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
)

const configCheckHelp = `Runs the startup checks of "sealmq server", and fails with the same error and exit code.
It reads the settings and certificates, opens the data directory with the root key,
reads the journal and the stores, and binds the listen addresses. It changes nothing.
Run it on the node's host. When run as root, it acts as the owner of the node's files.

While the node is running, the journal, the stores and ports in use are not checked. The
command does not contact the other nodes, so it cannot detect that the data directory is
an outdated copy.`

// NewConfigCommand returns the command "sealmq config".
func NewConfigCommand(a *cli.App) *cobra.Command {
	return cli.Group("config", "Check and show the configuration of a node", "", newConfigCheck(a), newConfigShow(a))
}

func newConfigCheck(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "check FILE", Short: "Check whether a node would start", Long: configCheckHelp, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			c, err := a.LoadNode(args[0], nil)
			if err != nil {
				return wouldNotStart(err)
			}
			o := c.Options()
			found, err := broker.Rehearse(o)
			if err != nil {
				return wouldNotStart(c.Place(err))
			}
			d := api.Config{Kind: "Config", File: args[0], Notes: c.Notes()}
			for _, e := range found.Late {
				d.Notes = append(d.Notes, c.Problem(e.Option, e.Reason+": the node would wait for it").Error())
			}
			if certificates, ok := errors.AsType[fail.ConfigErrors](c.Place(found.OutOfDate)); ok {
				for _, p := range certificates {
					d.Notes = append(d.Notes, p.Error()+": the node would start, but clients refuse it. Check the "+
						"clock, and run sealmq renew on the CA machine")
				}
			}
			if found.Waiting {
				d.Notes = append(d.Notes, c.Problem("data", "is empty: the node would wait for another node, or for "+
					"sealmq cluster start").Error())
			}
			if slices.ContainsFunc(o.Members, nodeconfig.IsPublic) {
				d.Notes = append(d.Notes, c.Problem("cluster.members", "contains public addresses, which the "+
					"packaged systemd unit blocks: add them to IPAddressAllow= in the unit").Error())
			}
			if found.Running {
				d.Unchecked = []string{"journal", "stores", "ports"}
				a.Out.Say("the node is running, so its journal, stores and ports were not checked")
			}
			return a.Out.Document(d)
		},
	}
}

func newConfigShow(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show FILE", Short: "Show every setting and where its value comes from", Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			c, err := nodeconfig.Load(args[0], os.Environ(), nil)
			if err != nil {
				return wouldNotStart(err)
			}
			return a.Out.Document(api.Config{Kind: "Config", File: args[0], Items: c.Items()})
		},
	}
}

// wouldNotStart adds advice to the errors of a configuration that is only checked or shown.
func wouldNotStart(err error) error {
	if fail.Explain(err).Code == "key_service" {
		return fail.Advise(err, "the key service may be down, or this shell lacks environment variables that the "+
			"node's systemd unit sets.\nTo check a running node with its own environment: sealmq node restart-all "+
			"--dry-run")
	}
	if fail.Explain(err).Exit != fail.ExitUsage {
		return err
	}
	return fail.Advise(err,
		"a node would not start with this configuration: correct the settings above and check again")
}
