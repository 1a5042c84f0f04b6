package main

import (
	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
)

const reseedHelp = `Prepares a node that is not running to copy the state of the cluster from the other
nodes when it is next started. Then it also fetches the messages that it lacks.

Damaged stores: run this, and start the node. What is in them stays until the new state
is complete, and messages that can still be read are kept.

A lost disk, or a damaged journal, key ring or NODE file: move what is left of the data
directory aside, run this, and start the node. It gets a new data directory. Never
start it with the old one again: it could vote twice.

A node that was away for too long copies the state by itself. Nodes cannot be added
to a cluster this way. Run as root, the command acts as the owner of the node's files.`

func newReseed(a *app) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "reseed --config FILE", Short: "Let a node copy the state from the other nodes", Long: reseedHelp,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if file == "" {
				return errNoConfig
			}
			c, err := a.loadNode(file, nil)
			if err != nil {
				return err
			}
			o := c.options()
			if err := broker.CheckMember(cmd.Context(), o); err != nil {
				return c.place(err)
			}
			replica, err := broker.Reseed(o)
			if err != nil {
				return c.place(err)
			}
			return a.out.document(reseedDoc{Kind: "Reseed", Node: o.Node, Replica: replica})
		},
	}
	c.Flags().StringVar(&file, "config", "", "configuration `FILE` of the node")
	return c
}

type reseedDoc struct {
	Kind    string `json:"kind"`
	Node    string `json:"node"`
	Replica string `json:"replica,omitempty"` // if it has a new data directory
}

func (d reseedDoc) render(p *page) {
	if d.Replica != "" {
		p.line("%s has a new data directory, and joins the cluster as %s", d.Node, d.Replica)
	}
	p.line("start %s now: it copies the state from the other nodes", d.Node)
}
