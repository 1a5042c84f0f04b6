package server

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/wire"
)

// handlePing replies with the time of the node or of the slot's group, and with a longer ping interval if the node has
// many connections.
func handlePing(r *request, m *wire.Ping) (wire.Message, error) {
	pong := &wire.Pong{TimeMillis: r.server.node.NowMillis()}
	if slot, ok := m.Slot(); ok {
		g := r.server.mail[slotGroup(slot, len(r.server.mail))-1]
		pong.TimeMillis = g.NowMillis()
		pong.SetHeldMillis(g.clockHoldMillis())
	}
	if millis := pingIntervalMillis(r.server.clients.count(), runtime.GOMAXPROCS(0)); millis > 0 {
		pong.SetIntervalMillis(millis)
	}
	return pong, nil
}

// pingIntervalMillis returns how long an idle subscriber should wait before its next ping, or 0 for the usual time.
//
// A node aims at 500 pings per second and CPU. If it hangs, its subscribers notice at that rate, which is
// about as fast as the next leader can accept them. The random part separates clients that once pinged together.
func pingIntervalMillis(connections, cpus int) uint32 {
	mean := meanPingMillis(connections, cpus)
	if mean == usualPingMillis {
		return 0
	}
	return uint32(mean*3/4 + rand.N(mean/2))
}

const usualPingMillis = 2000

// meanPingMillis returns the average time between the pings of an idle client. It grows with the connections per CPU,
// within fixed bounds.
func meanPingMillis(connections, cpus int) int {
	const pingsPerCPU, mostMillis = 500, 20_000
	return min(max(1000*connections/(pingsPerCPU*cpus), usualPingMillis), mostMillis)
}

// handleSlotMap returns the slots of each mail group, the addresses of the nodes and the known leaders.
func handleSlotMap(r *request, _ *wire.SlotMap) (wire.Message, error) {
	s := r.server
	// Slots are assigned to groups when a cluster is made, so only the nodes can change.
	reply := &wire.SlotMapReply{Version: 1 + s.node.LayoutVersion(), Groups: uint16(len(s.mail) + 1)}
	reply.Ranges = slotRanges(len(s.mail))
	for _, m := range s.node.Members() {
		reply.Nodes = append(reply.Nodes, wire.NodeAddress{Node: m.Node, Address: s.clientAddressOf(m.Node)})
	}
	for _, g := range s.groups() {
		if at := g.Status(); at.Leader != "" {
			reply.Leaders = append(reply.Leaders, wire.GroupLeader{Group: g.ID(), Node: at.Leader, Term: at.Term})
		}
	}
	return reply, nil
}

// handleClusterStatus returns this node's view of the cluster: its own log indexes, the leader of each group, and the
// nodes that it can reach. A client must ask the other nodes for their indexes.
func handleClusterStatus(r *request, _ *wire.ClusterStatus) (wire.Message, error) {
	if err := r.mayOnPattern(wire.ActionStat, ">"); err != nil {
		return nil, err
	}
	return r.server.Status(), nil
}

// Status returns this node's view of the cluster.
func (s *Server) Status() *wire.ClusterStatusReply {
	reply := &wire.ClusterStatusReply{
		Cluster: s.o.Cluster, Incarnation: s.node.Incarnation(), Node: s.o.Node, TimeMillis: s.node.NowMillis(),
		Health: wire.HealthOK,
	}
	members := s.node.MemberStatuses()
	working := map[string]bool{}
	for _, m := range members {
		n := wire.NodeStatus{Node: m.Node, Address: s.clientAddressOf(m.Node), State: wire.NodeUnreachable}
		if m.Level > 0 {
			n.SetLevel(m.Level)
		}
		if m.SlowDisk {
			n.SetSlowDisk()
		}
		if m.Zone != "" {
			n.SetZone(m.Zone)
		}
		if m.Node == s.o.Node && s.o.CertificateEnds != nil {
			if at := s.o.CertificateEnds(); !at.IsZero() {
				n.SetCertificateEnds(at.UnixMilli())
			}
		}
		switch {
		case m.Node == s.o.Node && s.node.Ready():
			n.State, n.Version = wire.NodeOK, s.o.Version
		case m.Node == s.o.Node:
			n.State, n.Version = wire.NodeStarting, s.o.Version
		case m.Reachable, m.Lacks == node.LacksState: // a node disconnects while it installs a snapshot
			n.State = wire.NodeOK
		}
		if n.State != wire.NodeUnreachable && m.Stalled {
			n.State = wire.NodeStalled
		}
		if n.State == wire.NodeOK && m.Full {
			n.State, reply.Health = wire.NodeFull, wire.HealthDegraded
		}
		if n.State == wire.NodeOK && (m.Lacks != node.LacksNothing || m.NoVote) {
			n.State, reply.Health = wire.NodeSeeding, wire.HealthDegraded
		}
		working[m.Node] = n.State != wire.NodeUnreachable && m.Lacks != node.LacksState && !m.Stalled
		if !working[m.Node] || m.NoVote {
			reply.Health = wire.HealthDegraded
		}
		reply.Nodes = append(reply.Nodes, n)
	}
	quorums := s.describeQuorums(members, working)
	reply.CanLose = math.MaxUint8
	for _, g := range s.groups() {
		at, q := g.Status(), quorums[g.ID()]
		// While voters are being replaced, the former ones still form the quorum.
		if q.margin < 0 && (q.margin+q.unsure < 0 || at.Leader == "") {
			reply.Health = wire.HealthNoQuorum
		} else if (at.Leader == "" || q.margin < 0 || q.lost > 0) && reply.Health == wire.HealthOK {
			reply.Health = wire.HealthDegraded
		}
		canLose := uint8(min(max(q.margin, 0), math.MaxUint8))
		reply.CanLose = min(reply.CanLose, uint32(canLose))
		status := wire.GroupStatus{Group: g.ID(), Leader: at.Leader, Term: at.Term, Commit: at.Commit}
		if slices.Contains(q.voters, s.o.Node) { // clients would take any other node for one that lags
			status.Applied = []wire.NodeApplied{{Node: s.o.Node, Index: at.Applied}}
		}
		status.SetVoters(q.voters, canLose)
		if q.lost > 0 {
			status.SetLostVoters(uint8(q.lost))
		}
		status.SetLevel(g.Level())
		if t := g.TimeState(); t != (node.TimeState{}) {
			status.SetTime(t.Held.Milliseconds(), t.Ahead.Milliseconds())
		}
		reply.Groups = append(reply.Groups, status)
	}
	return reply
}

// handleNodeShow describes this node. Only operators and viewers also get its security checks.
func handleNodeShow(r *request, _ *wire.NodeShow) (wire.Message, error) {
	if err := r.mayOnPattern(wire.ActionStat, ">"); err != nil {
		return nil, err
	}
	info := r.server.o.Describe()
	r.server.names.Certificates.AddExpiryInfo(info)
	info.SetSenderNames(r.server.names.CountSenders())
	info.SetActivity(r.server.activity())
	if posture := r.server.o.Posture; posture != nil && r.hasRole() {
		info.SetPosture(posture())
	}
	return info, nil
}

const (
	// confirmTolerance is how far the clock of a client that confirms the time may be from this node's.
	confirmTolerance = 2 * time.Minute
	// confirmWait is how long the reply waits for the messages that become due or expire at the confirmed time.
	confirmWait = 5 * time.Second
)

// handleClockConfirm confirms the time of a group that this node leads. The client's clock must agree, because
// confirming a time in the future deletes messages.
func handleClockConfirm(r *request, m *wire.ClockConfirm) (wire.Message, error) {
	s := r.server
	g, err := s.group(m.Group)
	if err != nil {
		return nil, err
	}
	r.group = g
	now := s.node.NowMillis()
	err = cmp.Or(g.MustLead(), r.mayAdminister())
	if most := confirmTolerance.Milliseconds(); err == nil && (m.TimeMillis < now-most || m.TimeMillis > now+most) {
		err = refusal(wire.CodePreconditionFailed,
			"the clocks differ too much: the cluster's time is %s, and this client's time is %s",
			formatUnixMillis(now), formatUnixMillis(m.TimeMillis))
	}
	if err != nil {
		return nil, err
	}
	act := r.newAuditEvent(audit.ClockConfirm, "", "group=%d from=%s to=%s", g.ID(), formatUnixMillis(confirmedNow(g)),
		formatUnixMillis(now))
	return r.respondInBackground(func() (wire.Message, error) {
		err := r.runAudited(act, g.ConfirmTime)
		if mail, ok := g.(*mailGroup); ok && err == nil {
			ctx, cancel := context.WithTimeout(context.Background(), confirmWait)
			defer cancel()
			mail.awaitDueWork(ctx)
		}
		return &wire.Done{}, err
	})
}

// handleUpgradeFinish raises the feature level of a group that this node leads. It fails while any node is unreachable
// or does not support the level, because a node without support would exit.
func handleUpgradeFinish(r *request, m *wire.UpgradeFinish) (wire.Message, error) {
	s := r.server
	g, err := s.group(m.Group)
	if err != nil {
		return nil, err
	}
	r.group = g
	decide := func() error {
		if err := r.mayAdminister(); err != nil {
			return err
		}
		return s.checkAllNodesSupport(m.Level)
	}
	err = g.MustLead()
	if err == nil && m.Level == 0 {
		err = refusal(wire.CodeBadRequest, "the feature level must be at least 1")
	}
	if err == nil {
		err = decide()
	}
	if err != nil {
		return nil, err
	}
	return r.respondInBackground(func() (wire.Message, error) {
		return &wire.Done{}, raiseLevel(r, g, m.Level, decide)
	})
}

// raiseLevel raises the feature level of a group and waits for the result.
func raiseLevel(r *request, g Group, level uint8, decide func() error) error {
	act := r.newAuditEvent(audit.UpgradeFinish, "", "group=%d level=%d", g.ID(), level)
	return r.runAudited(act, func() error {
		done := make(awaited, 1)
		return done.wait(r.proposeIf(decide, g, node.NewCommand((&machine.Raise{Level: level}).Append, done)))
	})
}

// checkAllNodesSupport returns an error unless all nodes support a feature level.
func (s *Server) checkAllNodesSupport(level uint8) error {
	for _, m := range s.node.MemberStatuses() {
		switch {
		case m.Level == 0:
			return refusal(wire.CodePreconditionFailed,
				"node %s does not respond, so its version is unknown", m.Node)
		case m.Level < level:
			return refusal(wire.CodePreconditionFailed, "node %s runs an older version", m.Node)
		}
	}
	return nil
}

// Copy checks and prepares the restart of the node as one of the cluster's replicas. See [node.Node.Whole] and
// [node.Node.Leave].
type Copy interface {
	Whole(ctx context.Context) error
	Leave(ctx context.Context) error
}

// Program is the process that runs a node and can restart it.
type Program interface {
	// Rehearse checks that the currently installed program would start and supports a feature level. It returns that
	// program's version.
	Rehearse(ctx context.Context, level uint8) (version string, err error)
	// Restart shuts the node down and starts the installed program. It returns immediately.
	Restart()
}

// restartTimeout limits a restart request, so that the client learns the reason for a delay before its own timeout.
const restartTimeout = 25 * time.Second

// handleNodeRestart checks, rehearses or performs a restart of this node. It admits only operators. The client cannot
// choose the program or its arguments.
func handleNodeRestart(r *request, m *wire.NodeRestart) (wire.Message, error) {
	if !r.isOperator() {
		return nil, notOperator("only operators can restart nodes")
	}
	if err := r.mayAdminister(); err != nil {
		return nil, err
	}
	s := r.server
	if m.Step == wire.RestartNow && m.Start != s.start {
		m.Step = wire.RestartLook
	}
	return r.respondInBackground(func() (wire.Message, error) {
		installed, err := restartUpTo(r, m.Step)
		return &wire.NodeRestartReply{Start: s.start, Running: printable(s.o.Version), Installed: installed}, err
	})
}

// restartUpTo performs the restart procedure up to a step. A node that shuts down still answers the requests in flight.
func restartUpTo(r *request, step wire.RestartStep) (installed string, err error) {
	s := r.server
	ctx, cancel := context.WithTimeout(context.Background(), restartTimeout)
	defer cancel()
	if err := s.o.Copy.Whole(ctx); err != nil || step == wire.RestartLook {
		return "", restartError(err)
	}
	if installed, err = s.rehearseRestart(ctx); err != nil || step == wire.RestartRehearse {
		return installed, restartError(err)
	}
	act := r.newAuditEvent(audit.NodeRestart, "node/"+s.o.Node, "from=%s to=%s", s.o.Version, installed)
	return installed, r.runAudited(act, func() error {
		if err := r.mayAdminister(); err != nil {
			return err
		}
		if err := s.o.Copy.Leave(ctx); err != nil {
			return restartError(err)
		}
		s.o.Program.Restart()
		return nil
	})
}

// rehearseRestart checks that the installed program would start and supports the feature levels of all groups, and
// returns its version. It restarts nothing.
func (s *Server) rehearseRestart(ctx context.Context) (version string, err error) {
	if s.o.Program == nil {
		// Clients look for the words "cannot restart itself".
		return "", errors.New(
			"the node cannot restart itself: only a \"sealmq server\" process can, and not on Windows")
	}
	s.rehearsing.Lock() // a rehearsal may take the memory of a passphrase's key derivation
	defer s.rehearsing.Unlock()
	var level uint8
	for _, g := range s.groups() {
		level = max(level, g.Level())
	}
	version, err = s.o.Program.Rehearse(ctx, level)
	return printable(version), err
}

// restartError converts an obstacle to a restart into the error for the client. It returns nil for nil.
func restartError(err error) error {
	if err == nil {
		return nil
	}
	return refusal(wire.CodePreconditionFailed, "%s", printable(err.Error()))
}

// Keys manages the node's keys for encryption at rest. See [node.Keys].
type Keys interface {
	Status() node.KeyStatus
	Rotate() error
	RotateRoot() error
}

// handleKeyStatus describes this node's keys for encryption at rest.
func handleKeyStatus(r *request, _ *wire.KeyStatus) (wire.Message, error) {
	if err := r.mayInspect(">"); err != nil {
		return nil, err
	}
	return r.server.keyStatus(), nil
}

// handleKeyRotate rotates the keys of this node only. The client cannot specify the new root key, because that would
// let it run any program on the node.
func handleKeyRotate(r *request, m *wire.KeyRotate) (wire.Message, error) {
	if err := r.mayAdminister(); err != nil {
		return nil, err
	}
	rotate, which := r.server.o.Keys.Rotate, "data"
	if m.Root {
		rotate, which = r.server.o.Keys.RotateRoot, "root"
	}
	return r.respondInBackground(func() (wire.Message, error) {
		// This runs in the background, because a key service may take longer than the client waits for a pong.
		err := r.runAudited(r.newAuditEvent(audit.KeyRotate, "node/"+r.server.o.Node, "keys=%s", which), func() error {
			err := rotate()
			if err == nil || errors.Is(err, node.ErrStopping) {
				return err
			}
			r.server.repeated.Warn("key rotation failed", "err", err)
			return refusal(wire.CodePreconditionFailed, "%s", printable(err.Error()))
		})
		if err != nil {
			return nil, err
		}
		return r.server.keyStatus(), nil
	})
}

// keyStatus describes this node's keys for encryption at rest.
func (s *Server) keyStatus() *wire.KeyStatusReply {
	k := s.o.Keys.Status()
	return &wire.KeyStatusReply{
		Root: k.Root, OldRoot: k.OldRoot, RotatedMillis: k.Rotated.UnixMilli(), OldKeys: uint64(k.OldKeys),
		OldFiles: uint64(k.OldFiles), OldBytes: uint64(k.OldBytes), Obstacle: printable(k.Obstacle),
	}
}
