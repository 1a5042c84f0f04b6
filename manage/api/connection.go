package api

import (
	"cmp"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/human"
)

// ConnectionList is the result of "connection ls".
type ConnectionList struct {
	Kind    string        `json:"kind"`
	Items   []Connection  `json:"items"`
	Missing []MissingNode `json:"missing"`  // the nodes whose connections are not listed
	OwnOnly bool          `json:"own_only"` // the caller may not see the connections of other names
}

// Connection is a connection between a client and a node. If the caller may see it only as a receiver of a mailbox, it
// has nothing but the node, the name and the counts.
type Connection struct {
	ID            string   `json:"id"`
	Node          string   `json:"node"`
	Name          string   `json:"name"`
	Instance      string   `json:"instance"`
	Address       string   `json:"address"`
	Client        string   `json:"client"`
	AgeMS         int64    `json:"age_ms"`
	Subscriptions uint64   `json:"subscriptions"`
	Leases        uint64   `json:"leases"`
	ReceivesFrom  []string `json:"receives_from"` // up to four mailboxes and patterns
}

// ConnectionListOf describes a list of connections.
func ConnectionListOf(list *admin.ConnectionList) ConnectionList {
	return ConnectionList{"ConnectionList", ConnectionsOf(list.Items), MissingNodesOf(list.Missing), list.OwnOnly}
}

// ConnectionsOf describes connections. The result is never nil.
func ConnectionsOf(all []admin.ConnectionInfo) []Connection {
	items := make([]Connection, len(all))
	for i, c := range all {
		items[i] = Connection{
			ID: c.ID, Node: c.Node, Name: c.Principal, Instance: c.Instance, Address: c.Address, Client: c.Client,
			AgeMS: c.Age.Milliseconds(), Subscriptions: c.Subscriptions, Leases: c.Leases,
			ReceivesFrom: append([]string{}, c.Sources...),
		}
	}
	return items
}

// formatCells returns the table cells that describe a connection. Without an ID, only the name is known.
func (c Connection) formatCells() []string {
	if c.ID == "" {
		return []string{"-", c.Name, "-", "-", "-", "-"}
	}
	return []string{c.ID, c.Name, cmp.Or(c.Instance, "-"), c.Address, cmp.Or(c.Client, "-"), human.Span(c.AgeMS / 1000)}
}

func (d ConnectionList) Render(p *Page) {
	Tabulate(p, d.Items, "ID, NAME, INSTANCE, ADDRESS, CLIENT, AGE, SUBSCRIPTIONS, LEASES, RECEIVES FROM",
		func(c Connection) []string {
			return append(c.formatCells(), count(c.Subscriptions), count(c.Leases), strings.Join(c.ReceivesFrom, ","))
		})
	for _, m := range d.Missing {
		p.Line("the connections of node %s are missing: %s", m.Node, m.Reason)
	}
}

// Receiving says who receives from a mailbox, and when a message was last acknowledged.
type Receiving struct {
	Connections []Connection `json:"connections"`       // the ten with the most leases
	More        int          `json:"more"`              // the number of further connections
	Unknown     string       `json:"unknown,omitempty"` // why the group's leader has not listed them
	// If the group's leader has seen no acknowledgement, it knows only that there was none since NoAckSince. Older
	// nodes report neither time.
	LastAckAt  Time `json:"last_ack_at"`
	NoAckSince Time `json:"no_ack_since"`
	// The last acknowledgement came from there. Both are empty unless the caller may see that connection.
	LastAckInstance string `json:"last_ack_instance,omitempty"`
	LastAckAddress  string `json:"last_ack_address,omitempty"`
}

// AckTime returns whichever of the two times is set.
func (d *Receiving) AckTime() time.Time { return time.Time(cmp.Or(d.LastAckAt, d.NoAckSince)) }

// HasAck reports whether [Receiving.AckTime] is the time of an acknowledgement.
func (d *Receiving) HasAck() bool { return !time.Time(d.LastAckAt).IsZero() }

// render prints a mailbox's last acknowledgement, and a table of its receivers.
func (d *Receiving) render(p *Page, mailbox string) {
	if d.LastAckAddress != "" {
		p.Line("last acknowledgement: %s, from %q at %s", d.LastAckAt, d.LastAckInstance, d.LastAckAddress)
	} else if d.HasAck() {
		p.Line("last acknowledgement: %s", d.LastAckAt)
	} else if !d.AckTime().IsZero() {
		p.Line("last acknowledgement: none since %s, and unknown before", d.NoAckSince)
	}
	Tabulate(p, d.Connections, "CONNECTION, RECEIVER, INSTANCE, ADDRESS, CLIENT, AGE, LEASES",
		func(c Connection) []string { return append(c.formatCells(), count(c.Leases)) })
	if d.More > 0 {
		p.Line("and %s more: sealmq connection ls --mailbox %s", count(d.More), mailbox)
	}
	if d.Unknown != "" {
		p.Line("the group's leader has not listed the receivers: %s", d.Unknown)
	}
}
