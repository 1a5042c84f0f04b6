package cluster

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/restore"
	"github.com/sealmq/sealmq/manage/tree"
)

const nodeBundleHelp = `Writes bundles/NAME.bundle beside the CA directory, from nodes/NAME. The bundle has the
present CAs and the newest certificates. Use it to replace a lost host, or to give a node
new CAs, environment variables or allowed addresses with "sealmq node install".

After "sealmq backup restore", the first node needs --with-data, once. Its bundle then
goes to stdout, followed by the restored data.`

func newNodeBundle(a *cli.App) *cobra.Command {
	var ca string
	var hosts cli.HostFlags
	var withData bool
	c := &cobra.Command{
		Use: "bundle NAME...", Short: "Write the current bundles of nodes", Args: cobra.MinimumNArgs(1),
		Long: nodeBundleHelp, Example: "  sealmq node bundle n1 --with-data | ssh root@10.0.0.1 sealmq node install -",
	}
	c.Flags().StringVar(&ca, "ca", "", "`DIR` with the cluster's CAs (default: next to the context file)")
	c.Flags().BoolVar(&withData, "with-data", false, "write a restored node's bundle and data to stdout")
	hosts.Add(c)
	c.RunE = func(_ *cobra.Command, names []string) (err error) {
		if withData && (len(names) > 1 || a.Out.StdoutTerminal) {
			return fail.Usage("--with-data takes one node, and writes to a pipe or a file")
		}
		if ca, err = a.CADir(ca); err != nil {
			return err
		}
		treeDir := tree.OfCA(ca)
		for _, name := range names {
			if _, err := os.Stat(tree.NodeDir(treeDir, name)); err != nil || pki.CheckID(name) != nil {
				return fail.NotFound("run this on the CA machine, or see: sealmq node adopt --help",
					"there is no node in %s", tree.NodeDir(treeDir, name))
			}
		}
		settings, err := hosts.Read()
		if err != nil {
			return err
		}
		if err := settings.Save(treeDir); err != nil {
			return err
		}
		if withData {
			return restore.WriteFirstNode(a.Out.Stdout, ca, tree.NodeDir(treeDir, names[0]))
		}
		paths := make([]string, len(names))
		for i, name := range names {
			if paths[i], err = bundle.Write(ca, tree.NodeDir(treeDir, name)); err != nil {
				return err
			}
		}
		return a.Out.Document(api.FilesOf(paths...))
	}
	return c
}
