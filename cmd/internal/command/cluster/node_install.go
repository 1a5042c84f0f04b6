package cluster

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/install"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
)

const nodeInstallHelp = `Installs a node's bundle on this host, and starts the node. Run it as root, after you
have installed the package. FILE is a bundle from "sealmq init", "node add" or "node
bundle", or - for stdin. The command writes /etc/sealmq and /var/lib/sealmq, and creates
the node's root key as an encrypted systemd credential.

A node with an empty disk waits. If its cluster is running, it copies the data from the
other nodes. A new cluster needs "sealmq cluster start" once, and the first node of a
restored one needs "sealmq node bundle --with-data".

You can repeat the command. It keeps the configuration, the keys and the data, and takes
only newer certificates, CAs, variables and allowed addresses. It never restarts a node
that has data.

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
		"let the unit reach a public `RANGE` of IP addresses, or any (default: as in the bundle)")
	c.RunE = func(cmd *cobra.Command, args []string) (err error) {
		switch {
		case n.Dir == "" && (wait || cmd.Flags().Changed("dir")):
			return fail.Usage("missing --dir DIR: the node's directory")
		case n.Dir != "" && len(n.Allow) > 0:
			return fail.Usage("--allow-address changes the systemd unit, so it cannot be combined with --dir")
		}
		source, name := io.Reader(a.Stdin), "stdin"
		if args[0] != "-" {
			file, err := os.Open(args[0])
			if err != nil {
				return fail.Usage("%s: %s", args[0], fail.FileReason(err))
			}
			defer file.Close()
			source, name = file, args[0]
		}
		if n.Bundle, err = readBundle(source, name); err != nil {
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
			a.Out.Say("%s waits for its restored cluster. The first node gets the data from: "+
				"sealmq node bundle NAME --with-data", n.Bundle.Name.ID)
		} else if waits {
			a.Out.Say("%s waits for its cluster. If that is new, install all nodes, and run: sealmq cluster start",
				n.Bundle.Name.ID)
		}
		return a.Out.Document(api.DoneOf("installed", n.Bundle.Name.ID))
	}
	return c
}

func readBundle(r io.Reader, file string) (*bundle.Bundle, error) {
	b, err := bundle.Read(r)
	if _, unread := errors.AsType[*os.PathError](err); unread {
		return nil, fail.Usage("%s: %s", file, fail.FileReason(err))
	} else if err != nil {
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
