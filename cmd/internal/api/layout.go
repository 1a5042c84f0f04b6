package api

import (
	"fmt"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/human"
)

// NodeList is the result of "node ls", and of the commands that change nodes.
type NodeList struct {
	Kind   string     `json:"kind"`
	Copies int        `json:"copies"`
	Voters int        `json:"voters"`
	Items  []NodeItem `json:"items"`
	// Dir is the directory that "node add" has created for the new node.
	Dir string `json:"dir,omitempty"`
}

// NodeItem is a node of a [NodeList].
type NodeItem struct {
	Node       string `json:"node"`
	Client     string `json:"client"`
	Peer       string `json:"peer"`
	State      string `json:"state"` // added, joining, member, leaving, wiping, forced or removed
	Voter      bool   `json:"voter"`
	Responds   bool   `json:"responds"`
	Destroyed  bool   `json:"destroyed"`
	WaitsFor   string `json:"waits_for,omitempty"`
	DoneBytes  uint64 `json:"done_bytes,omitempty"`
	TotalBytes uint64 `json:"total_bytes,omitempty"`
}

// NodeListOf describes a layout. Unless all is true, it omits the removed nodes whose disks are destroyed.
func NodeListOf(l *admin.Layout, all bool) NodeList {
	d := NodeList{Kind: "NodeList", Copies: l.Copies, Items: []NodeItem{}}
	for _, n := range l.Nodes {
		if n.Voter {
			d.Voters++
		}
		if all || n.State != admin.NodeRemoved || !n.Destroyed {
			d.Items = append(d.Items, NodeItem{
				n.Name, n.Client, n.Peer, n.State, n.Voter, n.Responds, n.Destroyed, n.WaitsFor, n.DoneBytes,
				n.TotalBytes,
			})
		}
	}
	return d
}

// Progress says what a node is waiting for, and how far it is.
func (n NodeItem) Progress() string {
	if n.TotalBytes == 0 {
		return n.WaitsFor
	}
	return fmt.Sprintf("%s (%s of %s)", n.WaitsFor, human.Bytes(int64(n.DoneBytes)), human.Bytes(int64(n.TotalBytes)))
}

func (d NodeList) render(p *page) {
	rows := make([][]string, len(d.Items))
	for i, n := range d.Items {
		role, responds := "spare", "no"
		switch {
		case n.Voter:
			role = "voter"
		case n.State != admin.NodeMember:
			role = "-"
		}
		if n.Responds {
			responds = "yes"
		}
		rows[i] = []string{n.Node, n.Client, n.State, role, responds}
	}
	p.table([]string{"NODE", "ADDRESS", "STATE", "ROLE", "RESPONDS"}, rows)
	p.line("copies=%d, voters: %d, so %d may fail", d.Copies, d.Voters, max(d.Voters-1, 0)/2)
	for _, n := range d.Items {
		if n.WaitsFor != "" {
			p.line("%s: %s", n.Node, n.Progress())
		} else if n.State == admin.NodeRemoved && !n.Destroyed {
			p.line("%s: its disk may still be readable, so no erasure is complete. When you have destroyed it, run: "+
				"sealmq node rm %[1]s --destroyed", n.Node)
		}
	}
}
