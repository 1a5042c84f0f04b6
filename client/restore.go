package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// A cluster that was restored from a backup has a higher incarnation. Whatever the client has from a node (routes, key
// records, sessions, leases) is marked with the incarnation of that node, and is not used with another.

// Restore says that the cluster was restored from a backup. Messages that were sent after the backup are lost. Those
// that were acknowledged after it come again, with the same [Message.ID] and a higher [Message.Seq]. All leases have
// ended.
//
// It comes from the nodes, and nothing proves it.
type Restore struct {
	Incarnation uint64    // see [Client.Incarnation]
	At          time.Time // of the restore; the backup is older
}

// Incarnation returns a number that rises each time that the cluster is restored from a backup. A program that stores
// it can tell whether that happened while it did not run.
func (c *Client) Incarnation() uint64 {
	if c.unmade() {
		return 0
	}
	if hello := c.hello.Load(); hello != nil {
		return hello.Incarnation
	}
	return 0
}

// errRestored ends connections and attempts that began before a restore.
var errRestored = errors.New("the cluster was restored from a backup")

// adopt makes a node's hello the one that the client goes by. It refuses a node that is left over from before a
// restore: a client that changed sides would spread its messages over two clusters.
func (c *Client) adopt(hello *wire.HelloReply) error {
	c.mu.Lock()
	before := c.hello.Load()
	same := before != nil && before.Cluster == hello.Cluster
	if same && hello.Incarnation < before.Incarnation {
		c.mu.Unlock()
		return leftOver(hello)
	}
	c.hello.Store(hello)
	if !same || hello.Incarnation == before.Incarnation {
		c.mu.Unlock()
		return nil
	}
	old := slices.Collect(maps.Keys(c.conns))
	c.mu.Unlock()

	c.log.Warn("the cluster was restored: what was sent before may be missing", "incarnation", hello.Incarnation)
	c.routes.forget()
	for _, conn := range old {
		conn.end(errRestored)
	}
	c.emit(Event{Kind: EventRestored, Restore: Restore{hello.Incarnation, wire.RestoredAt(hello.Incarnation)}})
	return nil
}

func leftOver(hello *wire.HelloReply) *Error {
	e := unreachable(errRestored, "node %s is left over", hello.Node)
	e.Hint = "Stop the old nodes. If they are the right ones, start this program again"
	return e
}

// findSuccessor looks into why an address of the node could not be used. The nodes of a restored cluster may have other
// names at the same addresses: such a node is added under the name in its certificate, and the error becomes one that
// passes. In a cluster that was never restored, another name stays a mistake.
func (n *node) findSuccessor(ctx context.Context, address string, err error) error {
	var other otherNodeError
	if !errors.As(err, &other) {
		return err
	}
	if wire.RestoredAt(n.c.Incarnation()).IsZero() {
		conn, refused := n.c.transport.openConn(ctx, other.node, address, n.c.opts.Name)
		if refused != nil {
			return refused // it may not be open yet
		}
		conn.end(errClosed)
		if wire.RestoredAt(conn.hello.Incarnation).IsZero() {
			return err
		}
	}
	n.c.routes.node(other.node, address)
	return unreachable(errRestored, "node %s has the address of node %s now", other.node, n.id)
}

// readContext adds the nodes that the context file names now, if the client has its nodes from there. That is how it
// finds a cluster that was restored at other addresses. A file that cannot be read changes nothing.
func (r *routes) readContext() {
	path := r.c.opts.nodesFrom
	if path == "" {
		return
	}
	info, err := statFile(path)
	if err != nil || sameFile(info, r.context) {
		return
	}
	file, err := LoadContext(path)
	if err != nil || file.Cluster != r.c.opts.Cluster {
		return
	}
	r.context = info
	for id, address := range file.Nodes {
		r.node(id, address)
	}
}
