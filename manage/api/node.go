package api

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/sys/shell"
)

// Config is the result of "config check" and "config show".
type Config struct {
	Kind  string       `json:"kind"`
	File  string       `json:"file"`
	Items []ConfigItem `json:"items,omitempty"` // `config show` only
	Notes []string     `json:"notes,omitempty"` // `config check` only: settings that are valid but unwise
	// Unchecked is what `config check` could not try, because the node runs.
	Unchecked []string `json:"unchecked,omitempty"`
}

func (d Config) Render(p *Page) {
	if d.Items == nil {
		for _, note := range d.Notes {
			p.Line("note: %s", note)
		}
		p.Line("%s: ok", d.File)
		return
	}
	Tabulate(p, d.Items, "KEY, VALUE, FROM", func(s ConfigItem) []string {
		from := s.Origin
		if s.Line > 0 {
			from += " line " + strconv.Itoa(s.Line)
		}
		return []string{s.Key, s.Value, from}
	})
}

// ConfigItem is one setting of a node and the origin of its value.
type ConfigItem struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Origin string `json:"origin"` // flag, environment, file or default
	Line   int    `json:"line,omitempty"`
}

// Frame is one protocol frame that "debug frame" lists.
type Frame struct {
	Kind    string `json:"kind"`
	Type    string `json:"type"`
	Request uint32 `json:"request"`
	Bytes   int    `json:"bytes"`
}

func (d Frame) Render(p *Page) { p.Line("%-22s request %-8d %d B", d.Type, d.Request, d.Bytes) }

// Recover is the result of "recover".
type Recover struct {
	Kind   string         `json:"kind"`
	Node   string         `json:"node"`
	Alone  bool           `json:"alone"` // the node runs as the only source of state from its next start
	Groups []RecoverGroup `json:"groups"`
	Lost   []string       `json:"lost,omitempty"`
	// Newer is a backup that has more than this node in groups that it would recover, or has recovered.
	Newer *NewerBackup `json:"newer_backup,omitempty"`
}

func (d Recover) Render(p *Page) {
	Tabulate(p, d.Groups, "GROUP, TERM, LAST ENTRY, WRITTEN", func(g RecoverGroup) []string {
		if g.Absent {
			return []string{strconv.Itoa(int(g.Group)), "-", "absent", "-"}
		}
		return []string{
			strconv.Itoa(int(g.Group)), strconv.FormatUint(g.Term, 10), g.LastIndex.String(),
			g.WrittenAt.String(),
		}
	})
	if len(d.Lost) > 0 {
		d.renderSteps(p)
		return
	}
	if d.Alone {
		p.Line("start %s now: it continues alone with this data. Before you start the other nodes, replace their "+
			"data with sealmq reseed",
			d.Node)
		return
	}
	p.Line("no entry was changed; the journal was opened as at startup, which begins a new segment")
	if slices.ContainsFunc(d.Groups, func(g RecoverGroup) bool { return g.Absent }) {
		p.Line("%s does not hold every group, so it cannot continue alone: add --lost NODES", d.Node)
		return
	}
	p.Line("if %s has the most recent entries, add --yes to make it continue alone with this data", d.Node)
}

// renderSteps says what "recover --lost" has done, and what is left to do.
func (d Recover) renderSteps(p *Page) {
	var recovered, here, elsewhere bool
	for _, g := range d.Groups {
		switch {
		case g.Recovered:
			recovered = true
			p.Line("group %d is recovered, and continues with the data of %s", g.Group, d.Node)
		case g.RecoverOn != "":
			here, elsewhere = here || g.RecoverOn == d.Node, elsewhere || g.RecoverOn != d.Node
			p.Line("group %d has no quorum, and %s has its latest entries", g.Group, g.RecoverOn)
		}
	}
	switch {
	case here:
		p.Line("no entry was changed; add --yes to recover the groups of which %s has the latest entries", d.Node)
	case elsewhere:
		p.Line("start %s now. Then stop the next node that is named above, and run this command there", d.Node)
	case recovered:
		p.Line("start %s now. Then reseed each lost node, or remove it: sealmq node rm NAME --force", d.Node)
	default:
		p.Line("start %s now: every group has a quorum without the lost nodes, so no entry was changed", d.Node)
	}
}

// RecoverGroup is the last log entry that a node has of one group.
type RecoverGroup struct {
	Group     uint16 `json:"group"`
	Term      uint64 `json:"term"`
	LastIndex Uint64 `json:"last_index"`
	WrittenAt Time   `json:"written_at"`
	Absent    bool   `json:"absent,omitempty"` // the node does not hold the group
	// RecoverOn is set with --lost if the group has no quorum. It names the surviving node with the latest entries.
	RecoverOn string `json:"recover_on,omitempty"`
	Recovered bool   `json:"recovered,omitempty"` // by this run with --lost
}

// Reseed is the result of "reseed".
type Reseed struct {
	Kind    string `json:"kind"`
	Node    string `json:"node"`
	Replica string `json:"replica,omitempty"` // if it has a new data directory
}

func (d Reseed) Render(p *Page) {
	if d.Replica != "" {
		p.Line("%s has a new data directory, and joins the cluster as %s", d.Node, d.Replica)
	}
	p.Line("start %s now: it copies the state from the other nodes", d.Node)
}

// Ready is what "server" prints when the node serves clients.
type Ready struct {
	Kind   string `json:"kind"`
	Node   string `json:"node"`
	Client string `json:"client"`
}

func (d Ready) Render(p *Page) { p.Line("ready %s %s", d.Node, d.Client) }

// Demo is the result of "demo". The demo fails unless the counts from Lost to PlaintextHits are zero.
type Demo struct {
	Kind          string  `json:"kind"`
	OK            bool    `json:"ok"`
	Files         int     `json:"files"`
	Messages      int     `json:"messages"`
	Bytes         int64   `json:"bytes"`
	FailoverMS    float64 `json:"failover_ms"`
	Lost          int     `json:"lost"`
	Duplicates    int     `json:"duplicates"`
	OutOfOrder    int     `json:"out_of_order"`
	WrongSender   int     `json:"wrong_sender"`
	WrongHash     int     `json:"wrong_hash"`
	PlaintextHits int     `json:"plaintext_hits"`
	BytesScanned  int64   `json:"bytes_scanned"`
	LeftOut       int     `json:"left_out,omitempty"` // files and directories

	Killed string        `json:"-"`
	Took   time.Duration `json:"-"`
}

func (d Demo) Render(p *Page) {
	killed := "no node"
	if d.Killed != "" {
		killed = fmt.Sprintf("%s, the leader, with messages in flight; restarted later", d.Killed)
	}
	files := fmt.Sprintf("%s, and 4 generated bodies of 0, 1, limit-1 and limit bytes", count(d.Files))
	if d.LeftOut > 0 {
		files += fmt.Sprintf("; %d left out", d.LeftOut)
	}
	verdict := "OK: every message arrived once, unchanged and in order; nothing readable on disk"
	if !d.OK {
		verdict = "NOT OK"
	}
	p.Table(nil, [][]string{
		{"files", files},
		{"messages", count(d.Messages) + " sealed, " + human.Bytes(d.Bytes)},
		{"killed", killed},
		{"failover", fmt.Sprintf("%.0f ms from the kill to the next acknowledged message", d.FailoverMS)},
		{"lost", count(d.Lost)},
		{"duplicates", count(d.Duplicates)},
		{"out of order", count(d.OutOfOrder)},
		{"wrong sender", count(d.WrongSender)},
		{"wrong SHA-256", count(d.WrongHash)},
		{"plaintext found", fmt.Sprintf("%d times in %s on the nodes' disks", d.PlaintextHits,
			human.Bytes(d.BytesScanned))},
		{"verdict", fmt.Sprintf("%s (%.1f s)", verdict, d.Took.Seconds())},
	})
}

// Dev describes the running cluster and how to use it.
type Dev struct {
	Kind       string   `json:"kind"`
	Data       string   `json:"data"`
	Fresh      bool     `json:"fresh"`
	Nodes      []string `json:"nodes"` // client addresses
	Identities []string `json:"identities"`
	Context    string   `json:"context"`
	Linked     bool     `json:"linked"` // whether this is the default context
	ReadyMS    float64  `json:"ready_ms"`

	Sidecar *DevSidecar `json:"sidecar,omitempty"`
	Web     *DevWeb     `json:"web,omitempty"`

	Next    string `json:"-"` // the command to try first
	Console string `json:"-"` // the command that opens the console
	Link    string `json:"-"` // the default context, if Linked
}

func (d Dev) Render(p *Page) {
	made := "existing"
	if d.Fresh {
		made = "new"
	}
	link := d.Context
	if d.Linked {
		link = d.Link + " links to it: commands use the identity \"you\""
	}
	nodes := fmt.Sprintf("%s in this process, ready in %.1f s", NodeCount(len(d.Nodes)), d.ReadyMS/1000)
	rows := [][]string{
		{"  data", fmt.Sprintf("%s (%s, encrypted; to start over: rm -r %s)", d.Data, made, shell.Quote(d.Data))},
		{"  TLS 1.3", "client and server certificates; CAs in " + filepath.Join(d.Data, "ca")},
		{"  identities", strings.Join(d.Identities, ", ") + " (end-to-end keys: ML-KEM-768 + X25519, Ed25519)"},
		{"  cluster", nodes + ": " + strings.Join(d.Nodes, " ")},
		{"  logs", filepath.Join(d.Data, "nodes", "*", "log")},
		{"  context", link},
	}
	if s := d.Sidecar; s != nil {
		rows = append(rows, []string{"  sidecar", fmt.Sprintf("%s (HTTP and SQS, as %q)", s.URL, s.Identity)})
	}
	p.Table(nil, rows)
	p.Line("For the web console:   %s", d.Console)
	p.Line("In another terminal:   %s", d.Next)
	if d.Sidecar != nil {
		d.Sidecar.Render(p)
	}
	if d.Web != nil {
		d.Web.Render(p)
	}
}

// DevWeb describes the sealmq-web of "sealmq dev --web".
type DevWeb struct {
	URL        string `json:"url"`
	Account    string `json:"account"`
	Invitation string `json:"invitation,omitempty"` // a link; there is none if the account can sign in
	Config     string `json:"config"`
	Log        string `json:"log"`
}

func (d *DevWeb) Render(p *Page) {
	p.Line("\nsealmq-web runs at %s, with its settings in %s and its log in %s.", d.URL, d.Config, d.Log)
	if d.Invitation == "" {
		p.Line("Sign in as %q. To delete its credentials and get a new invitation, run as an operator: sealmq "+
			"account reset %[1]s", d.Account)
		return
	}
	p.Line("Open this invitation to choose how you sign in as %q:\n%s", d.Account, d.Invitation)
}

// Init describes the files of a new cluster.
type Init struct {
	Kind    string     `json:"kind"`
	Cluster string     `json:"cluster"`
	Data    string     `json:"data"`
	Context string     `json:"context"`
	Nodes   []InitNode `json:"nodes"`
	First   string     `json:"-"` // the command that writes the bundles of a restored cluster
}

func (d Init) Render(p *Page) {
	p.Line("cluster %s in %s", d.Cluster, d.Data)
	if d.First != "" {
		p.Line("first: %s", d.First)
	}
	next := "status"
	Tabulate(p, d.Nodes, "NODE, CLIENTS, PEERS, START IT WITH", func(n InitNode) []string {
		if n.Install != "" {
			return []string{n.Node, n.Client, n.Peer, n.Install}
		}
		if n.Bundle != "" {
			next = "cluster start"
			return []string{n.Node, n.Client, n.Peer, "sealmq node install " + shell.Quote(n.Bundle)}
		}
		return []string{n.Node, n.Client, n.Peer, fmt.Sprintf("sealmq server --config %s", shell.Quote(n.Config))}
	})
	p.Line("then:  sealmq --context %s %s", shell.Quote(d.Context), next)
}

// InitNode is one node of a new cluster.
type InitNode struct {
	Node   string `json:"node"`
	Client string `json:"client"`
	Peer   string `json:"peer"`
	Config string `json:"config"`
	Bundle string `json:"bundle,omitempty"` // set if the node has a host of its own

	Install string `json:"-"` // the command that brings a restored node to another host
}

// NodeCount returns "1 node" or "n nodes".
func NodeCount(n int) string {
	if n == 1 {
		return "1 node"
	}
	return fmt.Sprintf("%d nodes", n)
}
