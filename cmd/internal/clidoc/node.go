package clidoc

import (
	"encoding/hex"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/raftlog/journal"
)

// InitOf describes a provisioned cluster whose context file is at the path context.
func InitOf(c *local.Cluster, context string) api.Init {
	id := c.Nodes[0].Options.Cluster
	d := api.Init{Kind: "Init", Cluster: hex.EncodeToString(id[:]), Data: c.Dir, Context: context}
	for _, m := range c.Nodes[0].Options.Members {
		config := filepath.Join(tree.NodeDir(c.Dir, m.Node), "config.toml")
		d.Nodes = append(d.Nodes, api.InitNode{Node: m.Node, Client: m.Client, Peer: m.Peer, Config: config})
	}
	return d
}

// JournalItem is one record that "debug journal" lists.
type JournalItem struct {
	Kind string       `json:"kind"`
	Item journal.Item `json:"-"`
}

// MarshalJSON writes identifiers as strings, as every document does.
func (d JournalItem) MarshalJSON() ([]byte, error) {
	i := d.Item
	return api.Marshal(struct {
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

func (d JournalItem) Render(p *api.Page) {
	i := d.Item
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
	p.Line("%s", line)
}
