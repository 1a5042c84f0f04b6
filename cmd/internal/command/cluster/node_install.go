package cluster

import (
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/install"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/parse"
)

const nodeInstallHelp = `Installs a node's bundle on this host, and starts the node. Run it as root, after you
have installed the package. FILE is a bundle from "sealmq init" or "sealmq node add", or
- for stdin. The command writes /etc/sealmq and /var/lib/sealmq, and creates the node's
root key as an encrypted systemd credential.

A node with an empty disk waits. If its cluster is running, it copies the data from the
other nodes. A new cluster needs "sealmq cluster start" once.

You can repeat the command. It keeps the configuration, the keys and the data, and takes
only newer certificates, CAs and environment variables. It never restarts a node.

With --dir, it only writes files, as a container needs it.`

func newNodeInstall(a *cli.App) *cobra.Command {
	var n install.Node
	var wait bool
	c := &cobra.Command{
		Use: "install FILE", Short: "Install a node's bundle on this host", Long: nodeInstallHelp,
		Example: "  ssh root@10.0.0.1 sealmq node install - <cluster/bundles/n1.bundle", Args: cobra.ExactArgs(1),
	}
	c.Flags().StringVar(&n.Dir, "dir", "", "put the node into `DIR`, and do not use systemd")
	c.Flags().BoolVar(&wait, "wait", false, "with --dir, wait here until a node with an empty disk may start")
	c.Flags().StringVar(&n.RootKey, "root-key", "", "use the root key at this `SOURCE`, such as exec:PATH")
	c.Flags().StringSliceVar(&n.Allow, "allow-address", nil,
		"let the unit reach a public `RANGE` of IP addresses, or any")
	c.RunE = func(cmd *cobra.Command, args []string) (err error) {
		switch {
		case n.Dir == "" && (wait || cmd.Flags().Changed("dir")):
			return fail.Usage("missing --dir DIR: the node's directory")
		case n.Dir != "" && len(n.Allow) > 0:
			return fail.Usage("--allow-address changes the systemd unit, so it cannot be combined with --dir")
		}
		if n.Bundle, err = readBundle(a, args[0]); err != nil {
			return err
		}
		n.Say = a.Out.Say
		config, err := n.Install(cmd.Context())
		if err != nil {
			return err
		}
		if wait {
			if err := awaitData(cmd.Context(), a, config.File); err != nil {
				return err
			}
		} else if waits := broker.IsWaiting(config.Path("data")); waits && config.Options().Incarnation > 1 {
			a.Out.Say("%s waits for its restored cluster. A bundle has no data, so if no node runs yet, see: "+
				"docs/operating/disaster-recovery.md#3-start-the-nodes", n.Bundle.Name.ID)
		} else if waits {
			a.Out.Say("%s waits for its cluster. If that is new, install all nodes, and run: sealmq cluster start",
				n.Bundle.Name.ID)
		}
		return a.Out.Document(api.DoneOf("installed", n.Bundle.Name.ID))
	}
	return c
}

func readBundle(a *cli.App, file string) (_ *local.Bundle, err error) {
	var text []byte
	if file == "-" {
		file = "stdin"
		text, err = io.ReadAll(io.LimitReader(a.Stdin, 1<<20))
	} else {
		text, err = parse.SmallFile(file)
	}
	if err != nil {
		return nil, fail.Usage("%s: %s", file, fail.FileReason(err))
	}
	b, err := local.ParseBundle(text)
	if err != nil {
		return nil, fail.WithHint(fail.Usage("%s %v", file, err),
			"to write the bundle again, run this on the CA machine: sealmq node bundle NAME")
	}
	return b, nil
}

func awaitData(ctx context.Context, a *cli.App, file string) error {
	c, err := a.LoadNode(file, nil)
	if err != nil {
		return err
	}
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	o := c.Options()
	o.Logger = cli.NewLogger(a.Out.Stderr, c.Text("log.format"), new(slog.LevelVar))
	return c.Place(broker.AwaitData(ctx, o))
}

func newNodeBundle(a *cli.App) *cobra.Command {
	var ca, environment string
	c := &cobra.Command{
		Use: "bundle NAME...", Short: "Write the current bundles of nodes", Args: cobra.MinimumNArgs(1),
		Long: `Writes bundles/NAME.bundle beside the CA directory, from nodes/NAME. The bundle has the
present CAs and the newest certificates. Use it to replace a lost host, or to give a node
new CAs or environment variables with "sealmq node install".`,
	}
	c.Flags().StringVar(&ca, "ca", "", "`DIR` with the cluster's CAs (default: next to the context file)")
	c.Flags().StringVar(&environment, "node-env", "",
		"`FILE` with the environment variables for these and all later bundles")
	c.RunE = func(_ *cobra.Command, names []string) (err error) {
		if ca, err = a.CADir(ca); err != nil {
			return err
		}
		tree := filepath.Dir(filepath.Clean(ca))
		for _, name := range names {
			if _, err := os.Stat(local.NodeDir(tree, name)); err != nil || pki.CheckID(name) != nil {
				return fail.NotFound("run this on the CA machine, or see: sealmq node adopt --help",
					"there is no node in %s", local.NodeDir(tree, name))
			}
		}
		variables, err := install.ReadEnvironment(environment)
		if variables != nil {
			err = durable.Replace(local.NodeEnvFile(tree), variables)
		}
		paths := make([]string, len(names))
		for i := 0; i < len(names) && err == nil; i++ {
			paths[i], err = local.WriteBundle(ca, local.NodeDir(tree, names[i]))
		}
		if err != nil {
			return err
		}
		return a.Out.Document(api.FilesOf(paths...))
	}
	return c
}
