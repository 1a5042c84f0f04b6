package node

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/tool"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage/sealedfs"
	"github.com/sealmq/sealmq/wire"
)

const debugHelp = `Inspects the files of a node without changing them. The tools need the node's
configuration, because its root key decrypts the files. They show structure, numbers and
lengths. They cannot show message contents, which are encrypted end to end.`

// NewDebugCommand returns the command "sealmq debug".
func NewDebugCommand(a *cli.App) *cobra.Command {
	return cli.Group("debug", "Inspect the files of a node", debugHelp, newDebugJournal(a), newDebugPebble(a),
		newDebugFrame(a))
}

// nodeFiles is a data directory with the keys that open its files.
type nodeFiles struct {
	data  string
	rings *atrest.Rings
}

// openNodeFiles reads the key ring of the node that a configuration describes.
func openNodeFiles(a *cli.App, file string) (*nodeFiles, error) {
	if file == "" {
		return nil, fail.ErrNoConfig
	}
	c, err := a.LoadNode(file, nil)
	if err != nil {
		return nil, err
	}
	data := c.Path("data")
	rings, err := broker.ReadRings(c.Options())
	if errors.As(err, new(*broker.DataError)) && errors.Is(err, fs.ErrNotExist) {
		return nil, fail.NotFound("check `data` in the configuration", "%s is not the data directory of a node", data)
	}
	if err != nil {
		return nil, err
	}
	return &nodeFiles{data, rings}, nil
}

// storeOf returns the id of the store that a directory's files belong to. Every sealed file has it in clear. Whether it
// is true shows only when a file is opened.
func storeOf(dir string) (id atrest.StoreID, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return id, err
	}
	for _, e := range entries {
		f, err := os.Open(filepath.Join(dir, e.Name()))
		if err != nil {
			return id, err
		}
		front := make([]byte, atrest.HeaderSize)
		_, err = io.ReadFull(f, front)
		f.Close()
		if err != nil {
			continue
		}
		if h, err := atrest.ParseHeader(front); err == nil {
			return h.Store, nil
		}
	}
	return id, fail.NotFound("", "no encrypted file in %s", dir)
}

func newDebugJournal(a *cli.App) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "journal --config FILE", Short: "List the records of a node's journal", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			n, err := openNodeFiles(a, file)
			if err != nil {
				return err
			}
			dir := filepath.Join(n.data, "journal")
			store, err := storeOf(dir)
			if err != nil {
				return err
			}
			o := journal.Options{Dir: dir, Ring: n.rings.Ring(atrest.RingJournal), Store: store}
			return journal.Walk(o, func(i journal.Item) error {
				return a.Out.Document(clidoc.JournalItem{Kind: "JournalItem", Item: i})
			})
		},
	}
	c.Flags().StringVar(&file, "config", "", "configuration `FILE` of the node")
	return c
}

func newDebugFrame(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "frame [FILE]", Short: "List the protocol frames in a recording of one side of a connection",
		Args: cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			in := a.Stdin
			if len(args) == 1 {
				f, err := os.Open(args[0])
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			}
			r := wire.NewFrameReader(in)
			r.SetLimit(wire.FrameBytes)
			for {
				t, request, payload, err := r.Next()
				if errors.Is(err, io.EOF) {
					return nil
				}
				if err != nil {
					return &fail.Error{Exit: fail.ExitIntegrity, Code: "bad_frame", Message: err.Error(), Err: err}
				}
				if err := a.Out.Document(api.Frame{Kind: "Frame", Type: t.String(), Request: request,
					Bytes: len(payload)}); err != nil {
					return err
				}
			}
		},
	}
}

const debugPebbleHelp = `Runs a tool of the Pebble storage engine on a store of a stopped node. In the tool's
arguments, STORE stands for the store's directory. Only read-only tools are allowed.`

// readingTools are Pebble's tools that change nothing.
var readingTools = []string{
	"db check", "db lsm", "db properties", "db scan", "db space", "db get",
	"manifest dump", "manifest summarize", "manifest check",
	"sstable check", "sstable layout", "sstable properties", "sstable scan", "sstable space",
	"lsm", "find",
}

func newDebugPebble(a *cli.App) *cobra.Command {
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
				return fail.Usage("--store %s: must be state, bodies or keys", store)
			}
			line := strings.Join(args, " ") + " "
			if !slices.ContainsFunc(readingTools, func(t string) bool { return strings.HasPrefix(line, t+" ") }) {
				return fail.Usage("only read-only tools are allowed: %s", strings.Join(readingTools, ", "))
			}
			n, err := openNodeFiles(a, file)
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
			root.SetOut(a.Out.Stdout)
			root.SetErr(a.Out.Stderr)
			return root.ExecuteContext(cmd.Context())
		},
	}
	c.Flags().StringVar(&file, "config", "", "configuration `FILE` of the node")
	c.Flags().SetInterspersed(false) // flags after the tool's name are the tool's
	c.Flags().StringVar(&store, "store", "state", "store `NAME`: state, bodies or keys")
	return c
}
