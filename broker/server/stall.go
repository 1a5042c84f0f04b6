package server

import (
	"context"

	"github.com/sealmq/sealmq/wire"
)

// watchStalls disconnects all clients when the node steps aside. Their requests wait for the disk and have no outcome
// yet. Clients of every version repeat such requests at the next leader once the connection is lost.
func (s *Server) watchStalls(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.node.SteppedAside():
			s.clients.trim(0)
		}
	}
}

// refuseIfAside rejects a service while the node stands aside. Operators and viewers may ask the node what is wrong.
func (c *caller) refuseIfAside() error {
	if !c.server.node.StandsAside() || c.hasRole() {
		return nil
	}
	return &hinted{refusal(wire.CodeUnavailable, "the disk of node %s is not responding", c.server.o.Node),
		"Other nodes take over if they have a majority. An operator can check that with: sealmq doctor"}
}
