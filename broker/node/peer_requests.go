package node

import (
	"context"
	"fmt"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/raftlog"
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
		peerrpc.Handle(n.handleListeners),
		peerrpc.Handle(n.handleCut),
		peerrpc.Handle(n.handleFollowLedger),
		peerrpc.Handle(n.handleLacksPoint),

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

// proposeForPeer proposes a command that a node has sent to this one as the leader of the control group.
func (n *Node) proposeForPeer(command interface{ Append([]byte) []byte }, reply *peerrpc.Outcome) (err error) {
	if n.joined.Load() == nil || n.control.MustLead() != nil {
		return peerrpc.ErrRefused
	}
	ctx, cancel := context.WithTimeout(context.Background(), FreshFor)
	defer cancel()
	reply.Code, err = n.control.Commit(ctx, command)
	return err
}

// handleGroupQuestion passes a question to the function that [MailGroup.OnAsk] has set.
func (n *Node) handleGroupQuestion(from string, call *peerrpc.GroupQuestion) (err error) {
	if call.Group == controlGroup || int(call.Group) > len(n.mail) {
		return peerrpc.ErrRefused
	}
	g := n.mail[call.Group-1]
	answer := g.onAsk.Load()
	if answer == nil || !g.Held() {
		return peerrpc.ErrRefused
	}
	call.Reply, err = (*answer)(from, call.Question)
	return err
}

// recordAdmission writes to the audit log that a replica has asked to join a group. The replica is admitted even if its
// node has used up its allowance of audit events, because the cluster needs its copy.
func (n *Node) recordAdmission(group uint16, node, replica string) error {
	if n.joined.Load() == nil {
		return raftlog.ErrNotFound
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.o.RaftTimeout)
	defer cancel()
	_, err := n.control.Record(ctx, &machine.Audit{Act: audit.Act{
		Principal: "node/" + node, Kind: audit.NodeAdmit, Subject: "node/" + node,
		Detail: fmt.Sprintf("replica=%s group=%d", replica, group),
	}})
	return err
}
