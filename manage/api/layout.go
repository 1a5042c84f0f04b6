package api

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/human"
)

// NodeList is the result of "node ls", and of the commands that change nodes.
type NodeList struct {
	Kind               string `json:"kind"`
	Copies             int    `json:"copies"`
	RepairAfterSeconds int64  `json:"repair_after_seconds"` // 0 is off
	MoveRate           int64  `json:"move_rate"`            // bytes per second; 0 is off
	LeaderZone         string `json:"leader_zone,omitempty"`
	// Settled is true if no node and no group waits for anything.
	Settled   bool        `json:"settled"`
	MovesLeft int         `json:"moves_left"` // the copies of groups that are still to be made
	BytesLeft int64       `json:"bytes_left"`
	Items     []NodeItem  `json:"items"`
	Groups    []GroupItem `json:"groups"`
	// Dir is the directory that "node add" has created for the new node.
	Dir string `json:"dir,omitempty"`
}

// NodeItem is a node of a [NodeList].
type NodeItem struct {
	Node          string `json:"node"`
	Client        string `json:"client"`
	Peer          string `json:"peer"`
	Zone          string `json:"zone,omitempty"`
	State         string `json:"state"`  // added, joining, member, leaving, wiping, forced or removed
	Groups        []int  `json:"groups"` // in which it should vote
	Leads         []int  `json:"leads"`
	Responds      bool   `json:"responds"`
	SilentSeconds int64  `json:"silent_seconds,omitempty"`
	Destroyed     bool   `json:"destroyed"`
	Waiting
}

// GroupItem is a group of a [NodeList].
type GroupItem struct {
	Group    int      `json:"group"`
	Voters   []string `json:"voters"` // the preferred leader comes first
	Learners []string `json:"learners,omitempty"`
	Leaving  []string `json:"leaving,omitempty"`
	Leader   string   `json:"leader"`
	Bytes    int64    `json:"bytes"`
	Waiting
}

// Waiting is what a node or a group waits for, with the progress of the transfer if there is one.
type Waiting struct {
	WaitsFor    string `json:"waits_for,omitempty"`
	DoneBytes   uint64 `json:"done_bytes,omitempty"`
	TotalBytes  uint64 `json:"total_bytes,omitempty"`
	LeftSeconds int64  `json:"left_seconds,omitempty"`
}

// waitingOf describes what a node or a group waits for, and the progress of its transfer.
func waitingOf(waitsFor string, t admin.Transfer) Waiting {
	return Waiting{waitsFor, t.DoneBytes, t.TotalBytes, int64((t.Left + time.Second - 1) / time.Second)}
}

// Progress says what is waited for, and how far it is.
func (w Waiting) Progress() string {
	if w.TotalBytes == 0 {
		return w.WaitsFor
	}
	left := ""
	if w.LeftSeconds > 0 {
		left = ", about " + human.Span(w.LeftSeconds) + " left"
	}
	return fmt.Sprintf("%s (%s of %s%s)", w.WaitsFor, human.Bytes(int64(w.DoneBytes)), human.Bytes(int64(w.TotalBytes)),
		left)
}

// NodeListOf describes a layout. Unless all is true, it omits the removed nodes whose disks are destroyed.
func NodeListOf(l *admin.Layout, all bool) NodeList {
	d := NodeList{
		Kind: "NodeList", Copies: l.Copies, RepairAfterSeconds: int64(l.RepairAfter / time.Second),
		MoveRate: l.MoveRate, Settled: l.Settled(), MovesLeft: l.MovesLeft, BytesLeft: l.BytesLeft,
		Items: []NodeItem{}, Groups: []GroupItem{}, LeaderZone: l.LeaderZone,
	}
	for _, g := range l.Groups {
		d.Groups = append(d.Groups, GroupItem{
			int(g.Group), g.Voters, g.Learners, g.Leaving, g.Leader, g.Bytes, waitingOf(g.WaitsFor, g.Transfer),
		})
	}
	for _, n := range l.Nodes {
		if !all && n.State == admin.NodeRemoved && n.Destroyed {
			continue
		}
		item := NodeItem{
			Node: n.Name, Client: n.Client, Peer: n.Peer, Zone: n.Zone, State: n.State, Groups: []int{}, Leads: []int{},
			Responds: n.Responds, Destroyed: n.Destroyed, Waiting: waitingOf(n.WaitsFor, n.Transfer),
		}
		if n.State != admin.NodeRemoved && n.State != admin.NodeAdded {
			item.SilentSeconds = int64(n.SilentFor / time.Second)
		}
		for _, g := range d.Groups {
			if slices.Contains(g.Voters, n.Name) {
				item.Groups = append(item.Groups, g.Group)
			}
			if g.Leader == n.Name {
				item.Leads = append(item.Leads, g.Group)
			}
			// A node that is leaving waits for the transfer to its successor.
			if n.State == admin.NodeLeaving && slices.Contains(g.Leaving, n.Name) && g.TotalBytes > 0 {
				item.Waiting = Waiting{n.WaitsFor, g.DoneBytes, g.TotalBytes, g.LeftSeconds}
			}
		}
		d.Items = append(d.Items, item)
	}
	return d
}

// Remaining describes the copies that are still to be made, or returns "" if there are none.
func (d NodeList) Remaining() string {
	if d.MovesLeft == 0 {
		return ""
	}
	text := fmt.Sprintf("%d move(s) with %s to go", d.MovesLeft, human.Bytes(d.BytesLeft))
	// The estimate assumes that the later moves are as fast as the running ones.
	left, perSecond := float64(d.BytesLeft), 0.0
	for _, g := range d.Groups {
		if g.LeftSeconds > 0 && g.TotalBytes > g.DoneBytes {
			left -= float64(g.DoneBytes)
			perSecond += float64(g.TotalBytes-g.DoneBytes) / float64(g.LeftSeconds)
		}
	}
	if perSecond > 0 && left >= perSecond {
		text += ", about " + human.Span(int64(left/perSecond))
	}
	return text
}

// groupNumbers converts the numbers of groups to the type that documents have.
func groupNumbers(groups []uint16) (numbers []int) {
	for _, g := range groups {
		numbers = append(numbers, int(g))
	}
	return numbers
}

// joinNumbers joins numbers with commas, and returns a dash if there are none.
func joinNumbers(numbers []int) string {
	words := make([]string, len(numbers))
	for i, n := range numbers {
		words[i] = strconv.Itoa(n)
	}
	return cmp.Or(strings.Join(words, ","), "-")
}

func (d NodeList) Render(p *Page) {
	Tabulate(p, d.Items, "NODE, ADDRESS, ZONE, STATE, RESPONDS, GROUPS, LEADS", func(n NodeItem) []string {
		responds := "no"
		if n.Responds {
			responds = "yes"
		}
		return []string{
			n.Node, n.Client, cmp.Or(n.Zone, "-"), n.State, responds, joinNumbers(n.Groups), joinNumbers(n.Leads),
		}
	})
	repair, rate := "off", "off"
	if d.RepairAfterSeconds > 0 {
		repair = human.Span(d.RepairAfterSeconds)
	}
	if d.MoveRate > 0 {
		rate = Rate{Count: uint64(d.MoveRate), PerSeconds: 1}.text("B", "KiB", "MiB", "GiB", "TiB")
	}
	p.Line("copies: %d, repair-after: %s, move-rate: %s", d.Copies, repair, rate)
	if d.LeaderZone != "" {
		p.Line("leader-zone: %s", d.LeaderZone)
	}
	fewest := d.Copies
	for _, g := range d.Groups {
		fewest = min(fewest, len(g.Voters))
	}
	if fewest < d.Copies && d.Settled {
		p.Line("groups have only %d of %d voters, so %d may fail. Add nodes: sealmq node add NAME=HOST:PORT", fewest,
			d.Copies, (fewest-1)/2)
	}
	for _, n := range d.Items {
		d.renderNode(p, n)
	}
	for _, g := range d.Groups {
		if g.WaitsFor != "" {
			p.Line("group %d: %s", g.Group, g.Progress())
		}
	}
	if d.MovesLeft > 0 {
		p.Line("%s", d.Remaining())
	}
}

// renderNode prints a note about a node that is waiting, is silent, or was removed with a readable disk. It prints
// nothing for other nodes.
func (d NodeList) renderNode(p *Page, n NodeItem) {
	switch left := d.RepairAfterSeconds - n.SilentSeconds; {
	case n.WaitsFor != "":
		p.Line("%s: %s", n.Node, n.Progress())
	case n.State == admin.NodeRemoved && !n.Destroyed:
		p.Line("%s: its disk may still be readable, so no erasure is complete. When you have destroyed it, run: "+
			"sealmq node rm %[1]s --destroyed", n.Node)
	case n.State != admin.NodeMember || n.Responds:
	case left > 0 && len(n.Groups) > 0:
		p.Line("%s: it has not responded for %s. In %s, other nodes take its groups if they can", n.Node,
			human.Span(n.SilentSeconds), human.Span(left))
	default:
		p.Line("%s: it has not responded for %s. Start it, or if it is dead, remove it: sealmq node rm %[1]s "+
			"--force", n.Node,
			human.Span(n.SilentSeconds))
	}
}
