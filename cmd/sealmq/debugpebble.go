package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/tool"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/storage/sealedfs"
)

const debugPebbleHelp = `Runs a tool of Pebble, the storage engine, on a store of a node that is not running.
In the tool's arguments, STORE means the directory of the store. Only tools that
read are allowed.`

// readingTools are Pebble's tools that change nothing.
var readingTools = []string{
	"db check", "db lsm", "db properties", "db scan", "db space", "db get",
	"manifest dump", "manifest summarize", "manifest check",
	"sstable check", "sstable layout", "sstable properties", "sstable scan", "sstable space",
	"lsm", "find",
}

func newDebugPebble(a *app) *cobra.Command {
	var file, store string
	c := &cobra.Command{
		Use: "pebble --config FILE [--store NAME] TOOL...", Short: "Run a tool of the storage engine on a store",
		Long:    debugPebbleHelp,
		Example: "  sealmq debug pebble --config config.toml --store state db properties STORE",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			kind, known := map[string]atrest.RingKind{
				"state": atrest.RingMessages, "bodies": atrest.RingMessages, "keys": atrest.RingKeys,
			}[store]
			if !known {
				return usage("--store %s: must be state, bodies or keys", store)
			}
			line := strings.Join(args, " ") + " "
			if !slices.ContainsFunc(readingTools, func(t string) bool { return strings.HasPrefix(line, t+" ") }) {
				return usage("only tools that read are allowed: %s", strings.Join(readingTools, ", "))
			}
			n, err := a.openNodeFiles(file)
			if err != nil {
				return err
			}
			if broker.InUse(n.data) {
				return fmt.Errorf("%s: %w", n.data, broker.ErrInUse)
			}
			dir := filepath.Join(n.data, store)
			id, err := storeOf(dir)
			if err != nil {
				return err
			}
			t := tool.New(tool.FS(sealedfs.New(vfs.Default, n.rings.Ring(kind), id, sealedfs.Options{})))
			root := &cobra.Command{Use: "sealmq debug pebble", SilenceUsage: true, SilenceErrors: true}
			root.AddCommand(t.Commands...)
			for i := range args {
				if args[i] == "STORE" {
					args[i] = dir
				}
			}
			root.SetArgs(args)
			root.SetOut(a.out.stdout)
			root.SetErr(a.out.stderr)
			return root.ExecuteContext(cmd.Context())
		},
	}
	c.Flags().StringVar(&file, "config", "", "configuration `FILE` of the node")
	c.Flags().SetInterspersed(false) // flags after the tool's name are the tool's
	c.Flags().StringVar(&store, "store", "state", "store `NAME`: state, bodies or keys")
	return c
}
