package transport

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// Outsiders returns the nodes of the client's configuration that the newest slot map lacks.
func (r *routes) Outsiders() []*Node {
	return slices.DeleteFunc(r.KnownNodes(), func(n *Node) bool { return !r.isRemoved(n.ID) })
}

// AskAside makes one request on a connection of its own, and reports whether the node has answered it. The client
// learns no routes from that node, and sends it nothing else.
func (n *Node) AskAside(ctx context.Context, m, reply wire.Message) bool {
	n.mu.Lock()
	addresses := slices.Clone(n.addresses)
	n.mu.Unlock()
	return slices.ContainsFunc(addresses, func(address string) bool {
		c, err := n.t.newAttempt(n.ID, address).open(ctx)
		if err != nil {
			return false
		}
		defer c.End(errs.ErrClosed)
		defer context.AfterFunc(ctx, func() { c.tls.Conn.Close() })()
		if _, err := c.tls.Write(wire.AppendFrame(nil, c.calls.nextID(), m)); err != nil {
			return false
		}
		typ, _, payload, err := c.frames.Next()
		return err == nil && typ == reply.Type() && reply.Decode(slices.Clone(payload)) == nil
	})
}
