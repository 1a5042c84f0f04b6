package main

import (
	"strconv"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
)

const recoverHelp = `For a cluster in which more than half of the nodes have lost their data for good. The
nodes that are left cannot go on by themselves: they may lack messages that were
acknowledged, and nobody can tell.

1. Stop all nodes. Run "sealmq recover" on each that still has data. It changes
   no entry, and shows how far the node is in each group.
2. Choose the node that is furthest: the highest term counts first, then the last
   entry. Run "sealmq recover --yes" there, and start it. It goes on alone with what it
   has. Messages that only the others had are lost.
3. On every other node, move the data directory aside, run "sealmq reseed", and start
   the node. Clients are served as soon as the second node is there.

Never start a node with a data directory that you moved aside.`

func newRecover(a *app) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "recover --config FILE", Short: "Restart the cluster from one surviving node", Long: recoverHelp,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if file == "" {
				return errNoConfig
			}
			c, err := a.loadNode(file, nil)
			if err != nil {
				return err
			}
			o := c.options()
			look := broker.Inspect
			if a.yes {
				look = broker.Recover
			}
			ends, err := look(o)
			if err != nil {
				return c.place(err)
			}
			d := recoverDoc{Kind: "Recover", Node: o.Node, Alone: a.yes}
			for _, e := range ends {
				d.Groups = append(d.Groups, recoverGroup{e.Group, e.Term, index64(e.Index), stamp(e.Written)})
			}
			return a.out.document(d)
		},
	}
	c.Flags().StringVar(&file, "config", "", "configuration `FILE` of the node")
	return c
}

type recoverDoc struct {
	Kind   string         `json:"kind"`
	Node   string         `json:"node"`
	Alone  bool           `json:"alone"` // the node goes on alone from its next start on
	Groups []recoverGroup `json:"groups"`
}

type recoverGroup struct {
	Group     uint16  `json:"group"`
	Term      uint64  `json:"term"`
	LastIndex index64 `json:"last_index"`
	WrittenAt stamp   `json:"written_at"`
}

func (d recoverDoc) render(p *page) {
	var rows [][]string
	for _, g := range d.Groups {
		rows = append(rows, []string{
			strconv.Itoa(int(g.Group)), strconv.FormatUint(g.Term, 10), strconv.FormatUint(uint64(g.LastIndex), 10),
			g.WrittenAt.String(),
		})
	}
	p.table([]string{"GROUP", "TERM", "LAST ENTRY", "WRITTEN"}, rows)
	if d.Alone {
		p.line("start %s now: it goes on alone with this. On all other nodes, run sealmq reseed before you start them",
			d.Node)
		return
	}
	p.line("no entry was changed; the journal was opened as at a start, which begins a new segment")
	p.line("if %s is the furthest node, add --yes: it then goes on alone with this", d.Node)
}
