package node

import (
	"context"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
)

// peerHandlers returns the handlers for the requests of other nodes. Requests can arrive before this node's groups have
// started, so a handler that needs them must check that first.
func (n *Node) peerHandlers() peerrpc.Table[string] {
	return peerrpc.NewTable(
		peerrpc.Handle(n.snapshots.HandleBegin),
		peerrpc.Handle(n.snapshots.HandlePage),
		peerrpc.Handle(n.snapshots.HandleEnd),

		peerrpc.Handle(n.backups.HandleProgress),
		peerrpc.Handle(n.backups.HandleLoan),
		peerrpc.Handle(n.backups.HandleTrial),
		peerrpc.Handle(n.backups.HandleCheck),
		peerrpc.Handle(n.handleSetup),
		peerrpc.Handle(n.handleCut),
		peerrpc.Handle(n.handleFollowLedger),

		peerrpc.Handle(n.checksums.handleDigest),
		peerrpc.Handle(n.bodies.HandleEntryParts),
		peerrpc.Handle(n.handleGroupQuestion),
		peerrpc.Handle(n.quorumReads.handleRead),

		peerrpc.Handle(n.membership.Holdings.HandleExchange),
		peerrpc.Handle(n.membership.Layouts.HandleAnnounce),
		peerrpc.Handle(n.handleReplicaStatus),
		peerrpc.Handle(n.handleConfirmReplica),
		peerrpc.Handle(n.handleComplete),
		peerrpc.Handle(n.handleSurvey),

		peerrpc.Handle(func(_ string, c *peerrpc.RecordAudit) error {
			return n.proposeForPeer(&c.Command, &c.Outcome)
		}),
		peerrpc.Handle(func(_ string, c *peerrpc.KeepCertificate) error {
			return n.proposeForPeer(&c.Command, &c.Outcome)
		}),
		peerrpc.Handle(func(_ string, c *peerrpc.KeepStatements) error {
			return n.proposeForPeer(&c.Command, &c.Outcome)
		}),
	)
}

// newPeerClient returns a client without local handlers. It can reach other nodes once the node has its host.
func newPeerClient(n *Node) *peerrpc.Client {
	return &peerrpc.Client{
		Self:      n.o.Node,
		Timeout:   2 * n.o.RaftTimeout,
		Reachable: func(node string) bool { return n.host.Reachable(node) },
		Remote: func(ctx context.Context, node string, request []byte) ([]byte, error) {
			return n.host.CallPeer(ctx, node, request)
		},
	}
}
