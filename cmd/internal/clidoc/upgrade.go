package clidoc

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
)

// Upgrade is the result of the "upgrade" commands.
type Upgrade struct {
	Kind   string        `json:"kind"`
	State  string        `json:"state"`  // finished, ready or waiting
	Level  int           `json:"level"`  // the feature level that all groups have
	Newest int           `json:"newest"` // the highest level that any node supports
	Nodes  []UpgradeNode `json:"nodes"`
}

// UpgradeOf describes how far the upgrade of a cluster is.
func UpgradeOf(s *admin.Status) Upgrade {
	d := Upgrade{Kind: "Upgrade", Nodes: []UpgradeNode{}}
	for i, g := range s.Groups {
		if i == 0 || g.Level < d.Level {
			d.Level = g.Level
		}
	}
	for _, n := range s.Nodes {
		d.Newest = max(d.Newest, n.Level)
		d.Nodes = append(d.Nodes, UpgradeNode{n.Node, n.State, n.Version, n.Level})
	}
	older := func(n admin.NodeStatus) bool { return n.Level < d.Newest }
	switch {
	case s.Upgraded():
		d.State = "finished"
	case slices.ContainsFunc(s.Nodes, older):
		d.State = "waiting"
	default:
		d.State = "ready"
	}
	return d
}

// Strict returns d with "waiting" instead of "finished" if the nodes differ in version or are older than this program.
func (d Upgrade) Strict() Upgrade {
	differs := func(n UpgradeNode) bool { return n.Version != d.Nodes[0].Version || n.Level < machine.Level }
	if d.State == "finished" && slices.ContainsFunc(d.Nodes, differs) {
		d.State = "waiting"
	}
	return d
}

func (d Upgrade) Render(p *api.Page) {
	switch d.State {
	case "finished":
		p.Line("finished: the cluster uses all features that its nodes support")
	case "ready":
		p.Line("ready: all nodes support a higher feature level. When you need no rollback, finish with: sealmq " +
			"upgrade finish --yes")
	default:
		p.Line("waiting: not all nodes are known to run the newest version")
	}
	api.Tabulate(p, d.Nodes, "NODE, STATE, VERSION, KNOWS LEVEL", func(n UpgradeNode) []string {
		level := "?"
		if n.Level > 0 {
			level = strconv.Itoa(n.Level)
		}
		return []string{n.Node, n.State, n.Version, fmt.Sprintf("%s of %d", level, max(d.Newest, machine.Level))}
	})
}

// UpgradeNode is the version and feature level of one node.
type UpgradeNode struct {
	Node    string `json:"node"`
	State   string `json:"state"`
	Version string `json:"version"`
	Level   int    `json:"level"` // the highest level that the node supports; 0 if it does not respond
}
