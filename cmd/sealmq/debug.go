package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/wire"
)

const debugHelp = `Looks into the files of a node without changing them. The tools need the node's
configuration, because its root key decrypts the files. They show structure,
numbers and lengths, never messages: those are sealed by their senders.`

func newDebug(a *app) *cobra.Command {
	c := group("debug", "Look into the files of a node", newDebugJournal(a), newDebugPebble(a), newDebugFrame(a))
	c.Long = debugHelp
	return c
}

// nodeFiles is a data directory with the keys that open its files.
type nodeFiles struct {
	data  string
	rings *atrest.Rings
}

// openNodeFiles reads the key ring of the node that a configuration describes.
func (a *app) openNodeFiles(file string) (*nodeFiles, error) {
	if file == "" {
		return nil, errNoConfig
	}
	c, err := a.loadNode(file, nil)
	if err != nil {
		return nil, err
	}
	data := c.path("data")
	rings, err := broker.ReadRings(c.options())
	if errors.As(err, new(*broker.DataError)) && errors.Is(err, fs.ErrNotExist) {
		return nil, notThere("check `data` in the configuration", "%s is not the data directory of a node", data)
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
	return id, notThere("", "no sealed file in %s", dir)
}

func newDebugJournal(a *app) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "journal --config FILE", Short: "List the records of a node's journal", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			n, err := a.openNodeFiles(file)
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
				return a.out.document(journalItemDoc{"JournalItem", i})
			})
		},
	}
	c.Flags().StringVar(&file, "config", "", "configuration `FILE` of the node")
	return c
}

type journalItemDoc struct {
	Kind string `json:"kind"`
	item journal.Item
}

// MarshalJSON writes identifiers as strings, as every document does.
func (d journalItemDoc) MarshalJSON() ([]byte, error) {
	i := d.item
	return marshal(struct {
		Kind   string `json:"kind"`
		File   string `json:"file"`
		Offset int64  `json:"offset"`
		What   string `json:"what"`
		Group  uint16 `json:"group"`
		Index  uint64 `json:"index,string"`
		Term   uint64 `json:"term,string"`
		Bytes  int    `json:"bytes"`
		Note   string `json:"note,omitempty"`
	}{d.Kind, i.File, i.Offset, i.What, i.Group, i.Index, i.Term, i.Bytes, i.Note}), nil
}

func (d journalItemDoc) render(p *page) {
	i := d.item
	line := fmt.Sprintf("%s %9d %-9s", i.File, i.Offset, i.What)
	if i.Index != 0 || i.Term != 0 {
		line += fmt.Sprintf(" group %d index %d term %d", i.Group, i.Index, i.Term)
	}
	if i.Candidate != "" {
		line += fmt.Sprintf(" vote %d for %s", i.VoteTerm, i.Candidate)
	}
	if i.Bytes != 0 {
		line += " " + strconv.Itoa(i.Bytes) + " B"
	}
	if i.Note != "" {
		line += "  " + i.Note
	}
	p.line("%s", line)
}

func newDebugFrame(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "frame [FILE]", Short: "List the protocol frames in a recording of one side of a connection",
		Args: cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			in := a.stdin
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
					return &failure{exit: exitIntegrity, code: "bad_frame", message: err.Error(), err: err}
				}
				if err := a.out.document(frameDoc{"Frame", t.String(), request, len(payload)}); err != nil {
					return err
				}
			}
		},
	}
}

type frameDoc struct {
	Kind    string `json:"kind"`
	Type    string `json:"type"`
	Request uint32 `json:"request"`
	Bytes   int    `json:"bytes"`
}

func (d frameDoc) render(p *page) { p.line("%-22s request %-8d %d B", d.Type, d.Request, d.Bytes) }
