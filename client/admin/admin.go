// Package admin provides the calls that operate a SealMQ cluster: status, grants and blocks, backups, the audit log,
// erasure, disk encryption keys, restarts and upgrades. Programs that only send and receive do not need it.
//
// Connect with package client, and pass the client to [New]:
//
//	c, err := client.Connect(ctx, client.FromContext("context.toml"))
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//	status, err := admin.New(c).Status(ctx)
//
// Most calls require an operator's certificate or a grant of the admin action. If the context's default identity is a
// service, select an operator with Options.As: client.FromContext("context.toml").As("admin").
//
// Errors are of the type *client.Error.
// Unless its comment says otherwise, a call whose context has no deadline times out after 30 seconds.
//
// Mailboxes belong to applications, so package client provides the calls that create, configure and inspect them.
package admin

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// Connection is a *client.Client, or a type that embeds one. No other type can implement it.
type Connection interface{ transport.Linked }

// Client makes operator calls over the connections of a client, with that client's identity and permissions. It is
// safe for concurrent use, and does not need to be closed.
type Client struct {
	t      *transport.Transport
	erased func(name string, id [16]byte)
}

// New returns a Client that uses c. It sends no request. Once c is closed, all calls fail with client.CodeClosed.
func New(c Connection) *Client {
	t, erased := transport.Follow(c)
	return &Client{t, erased}
}

// askAgain is the pause between two requests that wait for a change in the cluster.
const askAgain = 100 * time.Millisecond

// explainDenial makes a permission error name the grant that operator calls need.
func (c *Client) explainDenial(err error) error { return c.t.LacksOn(">", wire.ActionAdmin, err) }

func (c *Client) checkName(mailbox string) error {
	switch {
	case c.t == nil:
		return errs.NotConnected()
	case wire.CheckName(mailbox) != nil:
		return errs.BadName(mailbox)
	}
	return nil
}

// findNodes returns nodes in the order of their names, all if none is named.
func (c *Client) findNodes(ctx context.Context, names []string) ([]*transport.Node, error) {
	nodes, err := c.t.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if !slices.ContainsFunc(nodes, func(n *transport.Node) bool { return n.ID == name }) {
			return nil, errs.New(errs.CodeNotFound, nil, "the cluster has no node %q", name)
		}
	}
	slices.SortFunc(nodes, func(a, b *transport.Node) int { return strings.Compare(a.ID, b.ID) })
	return slices.DeleteFunc(nodes, func(n *transport.Node) bool {
		return len(names) > 0 && !slices.Contains(names, n.ID)
	}), nil
}

// askNode makes a request that only one node can answer. It waits a little for a node that is starting, and not at all
// for one that is down.
func (c *Client) askNode(ctx context.Context, n *transport.Node, m, reply wire.Message) error {
	for began := time.Now(); ; {
		conn, err := n.Connect(ctx)
		if err == nil {
			err = conn.RoundTrip(ctx, m, reply)
		}
		starting := errs.Is(err, errs.CodeUnavailable)
		if !starting || time.Since(began) > statusTimeout || beat.Sleep(ctx, askAgain) != nil {
			return err
		}
	}
}

// statusTimeout is how long a node may take to answer.
const statusTimeout = 3 * time.Second
