package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// ConnectionInfo describes a connection between a client and a node. A client has one to each node that it uses. If the
// caller may see the connection only as a receiver of a mailbox, only the node, the principal and the counts are set.
type ConnectionInfo struct {
	ID        string // such as "n1/5f0c2a9e41b7"
	Node      string
	Principal string
	Address   string // the IP address and port that the node sees
	// Client is the name and version of the software, and Instance is usually the name of its host. They are the
	// client's own claims, and are safe to print.
	Client, Instance string
	Age              time.Duration
	Subscriptions    uint64   // including receive calls that are waiting
	Leases           uint64   // number of leased messages
	Sources          []string // up to four of the mailboxes and patterns from which it receives

	Receiver wire.ReceiverState // set only with [ConnectionFilter.Mailbox]
}

// ConnectionFilter selects connections. The zero value selects all that the caller may see.
type ConnectionFilter struct {
	Principal string
	// Mailbox selects the connections that receive from a mailbox or hold its leases. The counts then cover only that
	// mailbox. It needs the stat permission.
	Mailbox string
}

// ConnectionList is the result of [Client.Connections].
type ConnectionList struct {
	Items   []ConnectionInfo // sorted by principal, instance and id
	Missing []MissingNode    // the nodes whose connections are not in Items
	OwnOnly bool             // the caller may not see the connections of other principals
}

// Connections lists the client connections of all nodes. Operators, viewers and services with admin on ">" see all, and
// others see those of their own principal. It fails only if no node answers, so check Missing.
func (c *Client) Connections(ctx context.Context, filter ConnectionFilter) (*ConnectionList, error) {
	if filter.Principal != "" {
		if err := checkPrincipal(filter.Principal); err != nil {
			return nil, err
		}
	}
	if filter.Mailbox != "" {
		return c.listReceivers(ctx, filter)
	}
	parts, missing, err := askAllNodes(ctx, c, func(ctx context.Context, n *transport.Node) (*ConnectionList, error) {
		return readConnections(filter, func(m, reply wire.Message) error { return c.askNode(ctx, n, m, reply) })
	})
	if err != nil {
		return nil, c.explainDenial(err)
	}
	all := &ConnectionList{Missing: missing}
	for _, part := range parts {
		all.Items = append(all.Items, part.Items...)
		all.OwnOnly = all.OwnOnly || part.OwnOnly
	}
	all.sortItems()
	return all, nil
}

// listReceivers asks the leader of the mailbox's group, to which all of its receivers are connected.
func (c *Client) listReceivers(ctx context.Context, filter ConnectionFilter) (*ConnectionList, error) {
	if err := c.checkName(filter.Mailbox); err != nil {
		return nil, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	slot := wire.SlotOf(filter.Mailbox)
	list, err := readConnections(filter, func(m, reply wire.Message) error { return c.t.ToSlot(ctx, slot, m, reply) })
	if err != nil {
		return nil, err
	}
	list.sortItems()
	return list, nil
}

// readConnections reads all pages of one node.
func readConnections(filter ConnectionFilter, ask func(m, reply wire.Message) error) (*ConnectionList, error) {
	list := new(ConnectionList)
	for after := uint64(0); ; {
		var reply wire.ConnectionListReply
		m := &wire.ConnectionList{Only: filter.Principal, Mailbox: filter.Mailbox, After: after}
		if err := ask(m, &reply); err != nil {
			return nil, err
		}
		list.OwnOnly = reply.OwnOnly
		list.Items = slices.Grow(list.Items, len(reply.Items))
		for _, item := range reply.Items {
			info := ConnectionInfo{
				Node: reply.Node, Principal: item.Principal, Address: item.Address, Client: item.Client,
				Instance: item.Instance, Age: time.Duration(item.AgeMillis) * time.Millisecond,
				Subscriptions: item.Subscriptions, Leases: item.Leases, Sources: item.Sources,
				Receiver: item.ReceiverState(),
			}
			if item.ID != 0 {
				info.ID = fmt.Sprintf("%s/%012x", reply.Node, item.ID)
			}
			list.Items = append(list.Items, info)
		}
		if reply.Next <= after {
			return list, nil
		}
		after = reply.Next
	}
}

func (l *ConnectionList) sortItems() {
	slices.SortFunc(l.Items, func(a, b ConnectionInfo) int {
		return cmp.Or(strings.Compare(a.Principal, b.Principal), strings.Compare(a.Instance, b.Instance),
			strings.Compare(a.ID, b.ID))
	})
}

// CloseConnection closes the connection with an id from [Client.Connections], and records that in the audit log. A
// running client reconnects and keeps its leases; to keep it out, block its principal. The call needs admin on ">".
func (c *Client) CloseConnection(ctx context.Context, id string) error {
	node, digits, _ := strings.Cut(id, "/")
	number, err := strconv.ParseUint(digits, 16, 64)
	if err != nil {
		return errs.New(errs.CodeBadRequest, nil, "%q is not the id of a connection, such as n1/5f0c2a9e41b7", id)
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	nodes, err := c.findNodes(ctx, []string{node})
	if err != nil {
		return err
	}
	return c.explainDenial(c.askNode(ctx, nodes[0], &wire.ConnectionClose{ID: number}, &wire.Done{}))
}
