package cluster

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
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
			return sendRestoredNode(a, ca, tree.NodeDir(treeDir, names[0]))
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

// sendRestoredNode writes the bundle and the data of the node in dir to stdout.
func sendRestoredNode(a *cli.App, ca, dir string) error {
	// The configuration may already name the paths on the node's host.
	restored := map[string]string{"data": "data", "root_key": "file:root.key", "old_root_key": ""}
	c, err := nodeconfig.Read(filepath.Join(dir, bundle.ConfigFile), nil, restored)
	if err != nil {
		return err
	}
	o := c.Options()
	hasData, err := broker.HasData(o.DataDir)
	switch {
	case err != nil:
		return err
	case rebuild.Interrupted(tree.OfCA(ca)) > 0:
		return fail.Exists("the restore is unfinished", "run the same sealmq backup restore again")
	case !hasData || o.Incarnation <= 1 || len(o.Members) == 0 || o.Members[0].Node != o.Node:
		return fail.NotFound("only the first node of a restore needs --with-data", "%s has no restored data", dir)
	case broker.InUse(o.DataDir):
		return fail.Exists("a node is running from "+o.DataDir, "stop it, and do not start it here again")
	}
	if _, err := broker.ReadRings(o); err != nil {
		return err
	}
	b, err := bundle.PackNode(ca, dir)
	if err != nil {
		return err
	}
	return b.WriteWithData(a.Out.Stdout, o.DataDir, c.Path("root_key"))
}
