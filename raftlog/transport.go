package raftlog

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// raftProtocol is the version of Raft's own messages. The version of the peer protocol fixes it.
	raftProtocol = raft.ProtocolVersionMax
	// linkConnectTimeout is how long AppendEntries waits for a link to come up. It is bounded because every term in
	// which this node leads starts another goroutine that waits.
	linkConnectTimeout = 30 * time.Second
)

var (
	_ raft.Transport   = (*transport)(nil)
	_ raft.WithPreVote = (*transport)(nil)
)

// transport is how one group's Raft reaches the other nodes. Raft knows them by their ids only: what it takes for the
// address of a leader or a candidate, and what it stores as its vote, is the name of the replica. So a node may change
// its address.
type transport struct {
	host  *Host
	id    uint16
	inbox chan raft.RPC
	logs  *logStore
	stop  <-chan struct{} // closed when the group stops
	// leader returns the current term and its leader, "" if unknown, as far as this node knows.
	leader func() (term uint64, node string)
	// transfers counts the transfers of leadership under way. Meanwhile, no pacer holds entries back.
	transfers atomic.Int32
}

// timeoutNow is Raft's TimeoutNow with the term of the leader that sent it.
type timeoutNow struct{ term uint64 }

// Consumer returns the channel of all requests for this group.
func (t *transport) Consumer() <-chan raft.RPC { return t.inbox }

// LocalAddr returns the name of the replica.
func (t *transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.host.o.Replica) }

// EncodePeer returns the name of the replica.
func (t *transport) EncodePeer(id raft.ServerID, _ raft.ServerAddress) []byte { return []byte(id) }

// DecodePeer is the reverse of EncodePeer.
func (t *transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler ignores the handler: Raft would run it beside its main loop.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntriesPipeline lets Raft send AppendEntries without waiting for the answers to those before.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	return newAppendPipeline(t, id, target), nil
}

// InstallSnapshot sends no state. It returns when the follower has the entry after which Raft goes on.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, _ io.Reader) error {
	if err := t.awaitFollowerEntry(id, target, args.Term,
		installRequest{args.LastLogIndex, args.LastLogTerm}); err != nil {
		return err
	}
	*resp = raft.InstallSnapshotResponse{RPCHeader: newRPCHeader(string(id)), Term: args.Term, Success: true}
	return nil
}

// fetchProgress asks a replica for its current term and applied index in the group.
func (t *transport) fetchProgress(id raft.ServerID, target raft.ServerAddress) (progress, error) {
	b, err := t.call(id, target, channelControl, request{typ: frameProgress, timeout: t.host.o.Timeout})
	if err != nil {
		return progress{}, err
	}
	return parseProgress(b)
}

// AppendEntries sends entries or a heartbeat and waits for the answer. If args.Entries do not fit in one frame it
// shortens them in place: Raft goes on from the last entry that is left.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	if err := trimToFrame(args); err != nil {
		return err
	}
	ch := channelControl
	if len(args.Entries) > 0 {
		ch = channelBulk
	} else if args.PrevLogEntry == 0 {
		// A heartbeat. Those of all groups leave together, so that they wake an idle node once.
		select {
		case <-time.After(beat.Until(t.host.o.Timeout / 4)):
		case <-t.stop:
			return errStopped
		}
	}
	send := func() error {
		s, err := t.beginAppend(id, target, ch, args)
		if err != nil {
			return err
		}
		return awaitAppendReply(s, id, t.stop, resp)
	}
	err := send()
	if errors.Is(err, errRefused) && args.PrevLogEntry > 0 && t.awaitGroup(id, target, args.Term) {
		err = send()
	}
	return err
}

// replicatesTo reports whether this node still leads in a term, and the replica is still a member of the group.
func (t *transport) replicatesTo(id raft.ServerID, leading uint64) bool {
	if term, leader := t.leader(); term != leading || leader != t.host.o.Replica {
		return false
	}
	servers := t.logs.raft.Load().GetConfiguration().Configuration().Servers
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == id })
}

// awaitGroup waits until the group runs on a node, which may be taking its snapshot, and reports whether it does.
// Failing instead would make Raft wait for up to 10 s after the node has started.
func (t *transport) awaitGroup(id raft.ServerID, target raft.ServerAddress, leading uint64) bool {
	for began := time.Now(); time.Since(began) < linkConnectTimeout; {
		if !t.replicatesTo(id, leading) {
			return false
		}
		if at, err := t.fetchProgress(id, target); err == nil && at.term > 0 {
			return true
		}
		select {
		case <-time.After(t.host.o.Timeout / 10):
		case <-t.stop:
			return false
		}
	}
	return false
}

// beginAppend sends an AppendEntries request that fits in one frame, without waiting for the reply. It lowers the
// request's commit index to what is durable here, and fails while the local log is stalled.
func (t *transport) beginAppend(id raft.ServerID, target raft.ServerAddress, ch channel,
	args *raft.AppendEntriesRequest) (*pendingCall, error) {
	if t.host.Stalled() {
		return nil, errStalled
	}
	args.LeaderCommitIndex = min(args.LeaderCommitIndex, t.logs.unsynced.durableIndex())
	q := request{typ: frameAppend, to: id, entries: args.Entries, timeout: t.host.o.Timeout}
	if ch == channelBulk {
		q.timeout = 2 * t.host.idleTimeout(channelBulk)
	}
	if args.PrevLogEntry > 0 {
		// Not a heartbeat. After a failure Raft waits up to 10 s, even if the peer is back long before that.
		q.connectTimeout = linkConnectTimeout
	}
	q.payload = appendAppendHead(make([]byte, 0, appendFixedBytes+len(args.Entries)*entryHeadBytes), args)
	return t.startCall(nodeOf(id), target, ch, q)
}

// awaitAppendReply waits for the reply to an AppendEntries request and decodes it into resp.
func awaitAppendReply(s *pendingCall, id raft.ServerID, stop <-chan struct{}, resp *raft.AppendEntriesResponse) error {
	b, err := s.awaitReply(stop)
	if err != nil {
		return err
	}
	a, err := parseAppendReply(b)
	if err != nil {
		return err
	}
	*resp = raft.AppendEntriesResponse{
		RPCHeader: newRPCHeader(string(id)), Term: a.term, LastLog: a.lastLog,
		Success: a.success, NoRetryBackoff: a.noRetryBackoff,
	}
	return nil
}

// trimToFrame shortens args to what fits in one frame, at least one entry, and lowers its commit index to the last
// entry that it carries. Otherwise the follower would commit whatever its log has after that entry.
func trimToFrame(args *raft.AppendEntriesRequest) error {
	size := 0
	for i, e := range args.Entries {
		if e.Index != args.PrevLogEntry+1+uint64(i) {
			return fmt.Errorf("entry %d does not follow entry %d", e.Index, args.PrevLogEntry+uint64(i))
		}
		size += len(e.Data)
		if i > 0 && (size > maxAppendBytes || i == maxAppendEntries) {
			args.Entries = args.Entries[:i]
			break
		}
	}
	args.LeaderCommitIndex = min(args.LeaderCommitIndex, args.PrevLogEntry+uint64(len(args.Entries)))
	return nil
}

// RequestVote asks for a vote. A peer that cannot be asked has not granted it.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse) error {
	r := t.sendVoteRequest(id, target, frameVote, vote{
		term: args.Term, lastIndex: args.LastLogIndex, lastTerm: args.LastLogTerm, transfer: args.LeadershipTransfer,
	}, t.host.o.Timeout)
	*resp = raft.RequestVoteResponse{RPCHeader: newRPCHeader(string(id)), Term: r.term, Granted: r.granted}
	return nil
}

// RequestPreVote asks whether a vote would be granted.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	r := t.sendVoteRequest(id, target, framePreVote, vote{
		term: args.Term, lastIndex: args.LastLogIndex, lastTerm: args.LastLogTerm,
	}, t.host.o.Timeout)
	*resp = raft.RequestPreVoteResponse{RPCHeader: newRPCHeader(string(id)), Term: r.term, Granted: r.granted}
	return nil
}

// sendVoteRequest asks a replica for a vote or a pre-vote and returns its reply. Any failure yields a refusal with term
// 0 instead of an error, because Raft reads "unexpected command" in a pre-vote's error as a granted vote.
func (t *transport) sendVoteRequest(id raft.ServerID, target raft.ServerAddress, typ frameType, v vote,
	timeout time.Duration) voteReply {
	b, err := t.call(id, target, channelControl, request{typ: typ, payload: appendVote(nil, v), timeout: timeout})
	if err != nil {
		return voteReply{}
	}
	r, err := parseVoteReply(b)
	if err != nil {
		return voteReply{}
	}
	return r
}

// TimeoutNow makes a caught-up follower campaign: the last step of a transfer of leadership.
func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, _ *raft.TimeoutNowRequest,
	resp *raft.TimeoutNowResponse) error {
	term, _ := t.leader()
	_, err := t.call(id, target, channelControl, request{
		typ: frameTimeoutNow, payload: appendTimeoutNow(nil, term), timeout: t.host.o.Timeout,
	})
	*resp = raft.TimeoutNowResponse{RPCHeader: newRPCHeader(string(id))}
	return err
}

// call sends a request to a replica and waits for its reply.
func (t *transport) call(id raft.ServerID, target raft.ServerAddress, ch channel, q request) ([]byte, error) {
	q.to = id
	return t.callNode(nodeOf(id), target, ch, q)
}

// callNode sends a request to a node and waits for the reply. Unless q.to is set, any replica of the node may answer,
// even one that the local configuration lacks.
func (t *transport) callNode(node string, target raft.ServerAddress, ch channel, q request) ([]byte, error) {
	s, err := t.startCall(node, target, ch, q)
	if err != nil {
		return nil, err
	}
	return s.awaitReply(t.stop)
}

// startCall sends a request about this group to a node on the given channel, without waiting for the reply.
func (t *transport) startCall(node string, target raft.ServerAddress, ch channel, q request) (*pendingCall, error) {
	p := t.host.ensurePeer(node, string(target))
	if p == nil {
		return nil, errClosed
	}
	q.group, q.stop = t.id, t.stop
	return p.link(ch).startCall(q)
}

// newRPCHeader makes the part of Raft's messages that names the sender. The name comes from the authenticated
// connection, never from a frame.
func newRPCHeader(node string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raftProtocol, ID: []byte(node), Addr: []byte(node)}
}

// deliverPeerCommand passes a peer's AppendEntries or TimeoutNow request to Raft and returns the response, or fails
// when gone is closed. It acknowledges entries only once they are durable, and accepts TimeoutNow only from the current
// leader.
func (t *transport) deliverPeerCommand(from string, command any, gone <-chan struct{}) (any, error) {
	switch c := command.(type) {
	case orderedAppend:
		c.RPCHeader = newRPCHeader(from)
		last := c.PrevLogEntry + uint64(len(c.Entries))
		if err := t.logs.stripCompactedEntries(c.AppendEntriesRequest); err != nil {
			return nil, err
		}
		response, err := t.callRaftInOrder(c, gone)
		r, ok := response.(*raft.AppendEntriesResponse)
		if !ok || !r.Success {
			return response, err
		}
		// Raft answers while entries are still being written, and does not write entries again that it has. A leader
		// counts them as durable here, and takes any answer for a sign of life. So no answer leaves before the disk has
		// the entries, and none to a heartbeat while the disk hangs.
		switch {
		case last == 0 && t.host.Stalled():
			return nil, errStalled
		case last > 0 && !t.logs.unsynced.awaitDurable(last, gone):
			return nil, errClosed
		}
		return response, err
	case timeoutNow:
		if term, node := t.leader(); term != c.term || node != from {
			return nil, errRefused
		}
		command = &raft.TimeoutNowRequest{RPCHeader: newRPCHeader(from)}
	}
	return t.callRaft(command, gone)
}

// callRaft passes a command to Raft's main loop and waits for the response. It fails if the group stops or gone is
// closed.
func (t *transport) callRaft(command any, gone <-chan struct{}) (any, error) {
	answer, err := t.enqueueForRaft(command, gone)
	if err != nil {
		return nil, err
	}
	return t.awaitRaftResponse(answer, gone)
}

// callRaftInOrder passes an AppendEntries request to Raft once the previous one from its connection has been passed,
// and waits for the response. It does not wait for the response to the previous request.
func (t *transport) callRaftInOrder(c orderedAppend, gone <-chan struct{}) (any, error) {
	if c.before != nil {
		select {
		case <-c.before:
		case <-gone:
			return nil, errClosed
		}
	}
	answer, err := t.enqueueForRaft(c.AppendEntriesRequest, gone)
	if err != nil {
		return nil, err
	}
	c.pass()
	return t.awaitRaftResponse(answer, gone)
}

// enqueueForRaft passes a command to Raft's main loop, and returns the channel on which the response will come.
func (t *transport) enqueueForRaft(command any, gone <-chan struct{}) (<-chan raft.RPCResponse, error) {
	answer := make(chan raft.RPCResponse, 1)
	select {
	case t.inbox <- raft.RPC{Command: command, RespChan: answer}:
		return answer, nil
	case <-t.stop:
		return nil, errStopped
	case <-gone:
		return nil, errClosed
	}
}

// awaitRaftResponse waits for Raft's response to a command. It fails if the group stops or gone is closed.
func (t *transport) awaitRaftResponse(answer <-chan raft.RPCResponse, gone <-chan struct{}) (any, error) {
	select {
	case r := <-answer:
		return r.Response, r.Error
	case <-t.stop:
		return nil, errStopped
	case <-gone:
		return nil, errClosed
	}
}

// campaignNow makes this node campaign at once, without a pre-vote.
func (t *transport) campaignNow() error {
	_, err := t.callRaft(&raft.TimeoutNowRequest{RPCHeader: newRPCHeader(t.host.o.Replica)}, nil)
	return err
}
