package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/raftlog/journal"
)

const (
	// GreetingConns is the default limit on accepted connections that have not completed the handshake.
	GreetingConns = 64
	// controlSlots and bulkSlots bound the requests under way on one connection. A connection at its limit is not
	// read, not even for pings. So there is room for all requests that a node has under way if it leads every group.
	controlSlots = 256
	bulkSlots    = journal.MaxGroups * appendSlots
)

// acceptConns accepts connections from other nodes and starts a goroutine for each, until the listener is closed.
func (h *Host) acceptConns() {
	greeting := cmp.Or(h.o.Lobby, share.NewLobby(GreetingConns))
	for {
		n, err := h.o.Listener.Accept()
		if err != nil {
			if h.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			h.repeated.Warn("accepting a peer failed", "error", err)
			select {
			case <-h.ctx.Done():
				return
			case <-time.After(firstBackoff):
			}
			continue
		}
		if greeting.Enter(n) {
			h.work.Go(func() { h.handleConn(n, greeting) })
		} else {
			h.repeated.Warn("peer connection refused", "error", "too many unfinished handshakes")
		}
	}
}

// handleConn performs the handshake on an accepted connection, and then serves its requests until it dies. The
// connection leaves the lobby, which limits unfinished handshakes, when the handshake ends.
func (h *Host) handleConn(n net.Conn, greeting *share.Lobby) {
	c := newConn(n)
	unhook := h.closeOnShutdown(c)
	defer unhook()
	late := time.AfterFunc(handshakeTimeout, func() { c.close(errTimeout) })
	p, ch, err := h.answerHello(c)
	late.Stop()
	greeting.Leave(n)
	if err != nil {
		c.close(err)
		h.repeated.Warn("peer connection refused", "error", err)
		return
	}
	p.control.skipBackoff()
	p.bulk.skipBackoff()
	p.accepted.Add(1)
	h.serveRequests(p, c, ch)
	p.accepted.Add(-1)
	p.unregisterConn(c, ch)
}

// answerHello authenticates an accepted connection, reads its hello and sends the welcome or a refusal. If the hello is
// accepted, it returns the peer with which the connection is now registered, and the channel.
func (h *Host) answerHello(c *conn) (*peer, channel, error) {
	name, keyErr := h.o.PeerName(c.net)
	if keyErr != nil && !errors.Is(keyErr, ErrOldKey) {
		return nil, 0, fmt.Errorf("identity of the peer: %w", keyErr)
	}
	var buf [smallFrameBytes]byte
	f, payload, err := c.readSmallFrame(&buf)
	if err != nil {
		return nil, 0, fmt.Errorf("hello: %w", err)
	}
	if f.typ != frameHello {
		return nil, 0, fmt.Errorf("%w: no hello", errFrame)
	}
	q, err := parseHello(payload)
	if err != nil {
		return nil, 0, err
	}
	p, refused := (*peer)(nil), refusedRemoved
	if keyErr == nil {
		p, refused = h.admitHello(q, name, c)
	} else if q.cluster != h.o.Cluster || nodeOf(q.from) != name || h.admission(q.from) != AdmitRemoved {
		// This may be the present node with the wrong certificate, and that must not be told to delete its data.
		return nil, 0, fmt.Errorf("identity of the peer: %w", keyErr)
	}
	w := welcome{refusal: refused}
	if refused == accepted {
		w.version, w.cluster, w.process, w.node = protocolVersion, h.o.Cluster, h.process, h.o.Replica
	}
	b := appendWelcome(nil, w)
	front := append(appendHead(nil, head{typ: frameWelcome, size: len(b)}), b...)
	if err := c.send(nil, nil, front, nil); err != nil {
		if p != nil {
			p.unregisterConn(c, q.channel)
		}
		return nil, 0, err
	}
	if refused != accepted {
		return nil, 0, fmt.Errorf("node %q: %w", name, refused.err())
	}
	return p, q.channel, nil
}

// admitHello checks a hello's version, cluster, names and membership, and returns the reason for refusing it. If it
// accepts the hello, it registers the connection with its peer and returns that peer. name is the node's name in the
// connection's certificate.
func (h *Host) admitHello(q hello, name string, c *conn) (*peer, refusal) {
	switch {
	case q.minVersion > protocolVersion || q.maxVersion < protocolVersion:
		return nil, refusedVersion
	case q.cluster != h.o.Cluster:
		return nil, refusedCluster
	case q.to != h.o.Node:
		return nil, refusedWrongNode
	case nodeOf(q.from) != name || checkReplica(q.from, name) != nil:
		return nil, refusedIdentity
	case name == h.o.Node:
		return nil, refusedDuplicate
	}
	switch admission := h.admission(q.from); {
	case admission == AdmitStranger:
		return nil, refusedNotMember
	case admission == AdmitRemoved:
		return nil, refusedRemoved
	case admission == AdmitReplaced, h.isReplaced(q.from):
		return nil, refusedReplaced
	}
	p := h.ensurePeer(name, h.configuredAddress(name))
	if p == nil {
		return nil, refusedNotMember
	}
	if p.registerConn(q.process, q.from, c) != nil {
		return nil, refusedDuplicate
	}
	return p, accepted
}

// serveRequests answers the requests of a connection until it dies.
func (h *Host) serveRequests(p *peer, c *conn, ch channel) {
	h.work.Go(func() { c.closeWhenIdle(h.idleTimeout(ch), false) })
	err := h.readRequests(p, c, ch)
	c.close(err)
	if errors.Is(err, errFrame) {
		h.repeated.Write(slog.LevelWarn, "peer connection closed"+p.node, "peer connection closed",
			"peer", p.node, "error", err)
	}
}

// readRequests reads the requests of an accepted connection until a read fails. It answers pings itself, and starts a
// goroutine for each other request, up to a limit. The AppendEntries requests of each group keep their order.
func (h *Host) readRequests(p *peer, c *conn, ch channel) error {
	limit, under := smallFrameBytes, make(semaphore, controlSlots)
	if ch == channelBulk {
		limit, under = bulkFrameBytes, make(semaphore, bulkSlots)
	}
	turns := make(map[uint16]<-chan struct{})
	for {
		f, err := readHead(c.r, limit)
		if err != nil {
			return err
		}
		if f.typ == framePing {
			if f.size != 0 {
				return fmt.Errorf("%w: ping with a payload", errFrame)
			}
			if err := c.trySend(head{typ: framePong, id: f.id}); err != nil {
				return err
			}
			continue
		}
		command, err := readRequest(c.r, f)
		if err != nil {
			return err
		}
		taken := slotsFor(f.size)
		if under.acquire(taken, c.dead, nil) != nil {
			return c.cause
		}
		pass := func() {}
		if a, ok := command.(*raft.AppendEntriesRequest); ok {
			passed := make(chan struct{})
			pass = sync.OnceFunc(func() { close(passed) })
			command = orderedAppend{a, turns[f.group], pass}
			turns[f.group] = passed
		}
		h.work.Go(func() {
			defer under.release(taken)
			defer pass()
			h.answerRequest(p, c, f, command)
		})
	}
}

// orderedAppend is an AppendEntries with its place in the order of arrival. A leader sends several without waiting for
// answers, and each one is handled by a goroutine of its own. Raft refuses entries that come before their predecessors.
type orderedAppend struct {
	*raft.AppendEntriesRequest
	before <-chan struct{} // closed when Raft has the AppendEntries before this one; nil if there is none
	pass   func()          // lets the next AppendEntries go to Raft
}

// readRequest reads and decodes the payload of a request whose header is f. The type of the result identifies the
// request.
func readRequest(r io.Reader, f head) (any, error) {
	if f.typ == frameAppend {
		return readAppend(r, f.size)
	}
	if f.size > smallFrameBytes && (f.typ != frameCall || f.size > maxCallBytes) {
		return nil, fmt.Errorf("%w: %d bytes of type %d", errFrame, f.size, f.typ)
	}
	b := make([]byte, f.size)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	switch f.typ {
	case frameVote:
		v, err := parseVote(b, f.typ)
		return &raft.RequestVoteRequest{
			Term: v.term, LastLogIndex: v.lastIndex, LastLogTerm: v.lastTerm, LeadershipTransfer: v.transfer,
		}, err
	case framePreVote:
		v, err := parseVote(b, f.typ)
		return &raft.RequestPreVoteRequest{Term: v.term, LastLogIndex: v.lastIndex, LastLogTerm: v.lastTerm}, err
	case frameTimeoutNow:
		term, err := parseTimeoutNow(b)
		return timeoutNow{term: term}, err
	case frameProgress:
		return progressRequest{}, checkEmptyPayload(b)
	case frameReadIndex:
		return readIndexRequest{}, checkEmptyPayload(b)
	case frameReport:
		return parseReport(b)
	case frameBody:
		return parseBodyRequest(b)
	case frameInstall:
		return parseInstallRequest(b)
	case frameCall:
		return callRequest(b), nil
	case frameReminder:
		return parseReminder(b)
	case frameAdmit:
		return admitRequest{}, checkEmptyPayload(b)
	}
	return nil, fmt.Errorf("%w: type %d in a request", errFrame, f.typ)
}

// checkEmptyPayload returns an error that wraps errFrame unless the payload is empty.
func checkEmptyPayload(payload []byte) error {
	r := codec.NewReader(payload)
	return finishDecoding(&r, "question")
}

// answerRequest handles one decoded request from a peer, passing it to its group if it is about one, and sends the
// reply on c. It closes the connection instead if the peer's replica has been replaced.
func (h *Host) answerRequest(p *peer, c *conn, f head, command any) {
	var response any
	err := error(errNoGroup)
	switch q := command.(type) {
	case report:
		p.storeReport(q)
		response, err = h.ownReport(), nil
	case bodyRequest:
		err = errRefused
		if h.admission(c.replica) == AdmitMember {
			response, err = h.serveBody(f.group, q)
		}
	case callRequest:
		err = errRefused
		if h.admission(c.replica) == AdmitMember {
			response, err = h.answerCall(p.node, q)
		}
	case reminder:
		response, err = h.answerReminder(q)
	default:
		g := h.findGroup(f.group)
		if h.replacedSinceHello(c) {
			c.close(ErrReplaced) // the replica dials again, and its hello is refused
			return
		}
		if _, asked := command.(progressRequest); asked && g == nil {
			response, err = h.progressOfStoppedGroup(f.group)
		}
		asksForVote := f.typ == frameVote || f.typ == framePreVote
		if asksForVote && !p.wasReminded(c.replica, c.process) {
			g, err = nil, errRefused // it may run on an older copy of its data
		}
		if g != nil {
			response, err = g.answerRequest(c.replica, command, c.dead)
		}
	}
	typ, payload := encodeReply(f.typ, response, err)
	front := appendHead(make([]byte, 0, headBytes), head{typ: typ, group: f.group, id: f.id, size: len(payload)})
	c.send(nil, nil, front, []*raft.Log{{Data: payload}}) // as entries go, without a copy: it may be bodies
}

// encodeReply makes the reply to a request of type asked. If a vote or pre-vote fails, the reply is a vote that is not
// granted, never a failure.
func encodeReply(asked frameType, response any, err error) (frameType, []byte) {
	switch r := response.(type) {
	case *raft.RequestVoteResponse:
		if asked == frameVote {
			return frameVoteReply, appendVoteReply(nil, voteReply{term: r.Term, granted: r.Granted && err == nil})
		}
	case *raft.RequestPreVoteResponse:
		if asked == framePreVote {
			return framePreVoteReply, appendVoteReply(nil, voteReply{term: r.Term, granted: r.Granted && err == nil})
		}
	case *raft.AppendEntriesResponse:
		if asked == frameAppend && err == nil {
			return frameAppendReply, appendAppendReply(nil, appendReply{
				term: r.Term, lastLog: r.LastLog, success: r.Success, noRetryBackoff: r.NoRetryBackoff,
			})
		}
	case *raft.TimeoutNowResponse:
		if asked == frameTimeoutNow && err == nil {
			return frameTimeoutReply, nil
		}
	case progress:
		if asked == frameProgress && err == nil {
			return frameProgressReply, appendProgress(nil, r)
		}
	case bodyReply:
		if asked == frameBody && err == nil {
			return frameBodyReply, r
		}
	case hasEntry:
		if asked == frameInstall && err == nil {
			return frameInstallReply, appendHasEntry(nil, r)
		}
	case durablePosition:
		if asked == frameReminder && err == nil {
			return frameReminderReply, appendDurablePosition(nil, r)
		}
	case admitted:
		if asked == frameAdmit && err == nil {
			return frameAdmitReply, appendAdmitted(nil, r)
		}
	case callReply:
		if asked == frameCall && err == nil {
			return frameCallReply, r
		}
	case report:
		if asked == frameReport {
			return frameReportReply, appendReport(nil, r)
		}
	case readIndex:
		if asked == frameReadIndex && err == nil {
			return frameReadIndexReply, appendReadIndex(nil, r)
		}
	}
	if asked == frameVote || asked == framePreVote {
		return asked + 1, appendVoteReply(nil, voteReply{})
	}
	why := failRefused
	if errors.Is(err, errNoGroup) {
		why = failNoGroup
	}
	return frameFailure, []byte{byte(why)}
}
