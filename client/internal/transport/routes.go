package transport

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// ControlGroup is the group that holds grants and members.
const ControlGroup = 0

// routes knows which node leads which group, as far as nodes have said. That may be out of date, which costs a round
// trip but never gives a wrong answer: a node that does not lead the group says so, and often names the leader.
type routes struct {
	t *Transport

	asking Flight[struct{}]

	mu      sync.Mutex
	known   bool
	of      uint64 // the incarnation of the slot map; a restore may change the number of groups
	version uint64
	groups  int
	slots   [wire.Slots]uint16
	leaders map[uint16]leader
	terms   map[uint16]uint64 // the highest of each group, which outlasts ForgetLeader
	nodes   map[string]*Node  // those of the configuration, the newest slot map and later hints
	members map[string]string // the addresses in the newest slot map
	widened time.Time         // see mayWiden
}

type leader struct {
	node string
	term uint64
}

func newRoutes(t *Transport, addresses map[string]string) *routes {
	r := &routes{t: t, leaders: map[uint16]leader{}, terms: map[uint16]uint64{}, nodes: map[string]*Node{}}
	r.addConfigured(addresses)
	return r
}

// allRefusingSince returns since when every node has refused connections, or the zero time if a node has not refused or
// was not tried. why is the error of one of them.
func (r *routes) allRefusingSince() (since time.Time, why error) {
	r.mu.Lock()
	nodes := slices.Collect(maps.Values(r.nodes))
	r.mu.Unlock()
	for _, n := range nodes {
		at, err := n.refusingSince()
		if at.IsZero() {
			return time.Time{}, nil
		}
		if at.After(since) {
			since, why = at, err
		}
	}
	return since, why
}

// blameDial describes an unfinished dial that holds calls up, or returns nil. Once a node is connected, only the dial
// of a leader does so.
func (r *routes) blameDial() *errs.Error {
	connected := r.t.hasConn()
	for _, n := range r.KnownNodes() {
		if a := n.attempt.Load(); a != nil && (!connected || r.isLeader(n.ID)) {
			return noConnectionError(describeNode(n.ID), a.blameStep(context.DeadlineExceeded))
		}
	}
	return nil
}

func (r *routes) isLeader(node string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(r.leaders)), func(l leader) bool { return l.node == node })
}

// AnyNode returns a connection to some node.
func (r *routes) AnyNode(ctx context.Context) (*Conn, error) {
	if !r.t.hasConn() {
		// Refresh dials in parallel, so that an address that hangs does not hold up the call.
		if err := r.Refresh(ctx); err != nil {
			return nil, err
		}
	}
	var refused error
	for _, n := range r.KnownNodes() {
		c, err := n.Connect(ctx)
		if err == nil {
			return c, nil
		}
		// An error from a node that answered says more than one from a node that could not be reached.
		if refused == nil || errs.Is(refused, errs.CodeUnreachable) {
			refused = err
		}
		if ctx.Err() != nil {
			break
		}
	}
	return nil, refused
}

// LeaderOf returns a connection to the node that leads a group. If no leader is known, it returns one to any node,
// which then names the leader.
func (r *routes) LeaderOf(ctx context.Context, group uint16) (*Conn, error) {
	n := r.Leader(group)
	if n == nil {
		if err := r.Refresh(ctx); err != nil {
			return nil, err
		}
		n = r.Leader(group)
		if n == nil {
			return r.AnyNode(ctx)
		}
	}
	n, c, err := r.connectLeader(ctx, group, n)
	if err != nil && ctx.Err() == nil {
		r.ForgetLeader(group, n.ID)
		var certificate *certificateError
		if errors.As(err, &certificate) {
			// The node that named this one as the leader may have lied. Another attempt may get the truth from another
			// node.
			e := *errs.As(err)
			e.Retryable = true
			return nil, &e
		}
	}
	return c, err
}

// connectLeader connects to n, which leads a group. A host that hangs neither answers nor refuses. So while that takes
// long, connectLeader asks who leads now, and turns to that node. It returns the node that it tried last.
func (r *routes) connectLeader(ctx context.Context, group uint16, n *Node) (*Node, *Conn, error) {
	if c := n.liveConn(); c != nil {
		return n, c, nil
	}
	for {
		waiting, stop := context.WithCancel(ctx)
		successor, old := make(chan *Node, 1), n
		r.t.Go(func() {
			for beat.Sleep(waiting, old.hedgeAfter(SuspectAfter)) == nil {
				r.Refresh(waiting) // if it fails, the leader stays
				if now := r.Leader(group); now != nil && now != old {
					successor <- now
					stop()
				}
			}
		})
		// Every failure makes its caller ask for the leader again, which a crowded cluster cannot afford.
		if pause := n.crowdedFor(); pause > 0 && !r.isHinted(group) {
			beat.Sleep(waiting, pause)
		}
		c, err := n.Connect(waiting)
		stop()
		if err == nil || len(successor) == 0 {
			return n, c, err
		}
		n = <-successor
	}
}

// isHinted reports whether only a hint has named a group's leader. A slot map would show an election, which ends the
// pause before the next dial.
func (r *routes) isHinted(group uint16) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leaders[group].term == 0
}

// Leader returns the node that is believed to lead a group, or nil.
func (r *routes) Leader(group uint16) *Node {
	r.mu.Lock()
	defer r.mu.Unlock()
	if l, known := r.leaders[group]; known {
		return r.nodes[l.node]
	}
	return nil
}

// ForgetLeader forgets that a node leads a group.
func (r *routes) ForgetLeader(group uint16, node string) {
	r.t.health.requestCheck()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leaders[group].node == node {
		delete(r.leaders, group)
	}
}

// forgetLeaders forgets all leaders, because terms and versions begin lower in a restored cluster.
func (r *routes) forgetLeaders() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.leaders)
	clear(r.terms)
	r.version = 0
}

// handleLeaderHint handles a hint from a node that does not lead a group. The hint may be empty.
func (r *routes) handleLeaderHint(group uint16, from string, to wire.Leader) {
	r.ForgetLeader(group, from)
	if to.Node == "" || to.Node == from || r.learnNode(to.Node, to.Address) == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leaders[group] = leader{node: to.Node}
}

// replacedTimeout limits a call of isReplaced.
const replacedTimeout = time.Second

// isReplaced asks for the slot map again, and reports whether every group has a leader and none of them is this node.
func (r *routes) isReplaced(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, replacedTimeout)
	defer cancel()
	if r.Refresh(ctx) != nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.leaders {
		if l.node == node {
			return false
		}
	}
	return r.known && len(r.leaders) >= r.groups
}

// GroupOf returns the group that a slot belongs to.
func (r *routes) GroupOf(ctx context.Context, slot uint16) (uint16, error) {
	for {
		r.mu.Lock()
		known, group := r.known && r.of == r.t.Incarnation(), r.slots[slot]
		r.mu.Unlock()
		if known {
			return group, nil
		}
		if err := r.Refresh(ctx); err != nil {
			return 0, err
		}
	}
}

// KnownGroup is GroupOf without asking a node. Call it only once the slot map is known, as it is after any request.
func (r *routes) KnownGroup(slot uint16) uint16 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.slots[slot%wire.Slots]
}

func (r *routes) hasSlotMap() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.known
}

// Groups returns the number of groups, including the control group. Afterwards, KnownGroup is up to date too.
func (r *routes) Groups(ctx context.Context) (groups int, err error) {
	if err := r.t.Reached(ctx); err != nil {
		return 0, err
	}
	if groups, current := r.knownGroups(); current {
		return groups, nil
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	err = r.t.Retry(ctx, func(ctx context.Context) (err error) {
		groups, err = r.TryGroups(ctx)
		return err
	})
	return groups, err
}

// TryGroups is Groups with a single attempt.
func (r *routes) TryGroups(ctx context.Context) (groups int, err error) {
	groups, current := r.knownGroups()
	if !current {
		err = r.Refresh(ctx)
		groups, _ = r.knownGroups()
	}
	return groups, err
}

// knownGroups returns the number of groups in the slot map. Without a connection, that number is not current, because
// the cluster may have been restored with another one.
func (r *routes) knownGroups() (groups int, current bool) {
	connected := r.t.hasConn()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.groups, connected && r.known && r.of == r.t.Incarnation()
}

// Refresh asks nodes for the slot map. Concurrent callers share one attempt.
func (r *routes) Refresh(ctx context.Context) error {
	_, err := r.asking.Do(ctx, r.t, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, r.fetchSlotMap(ctx)
	})
	return err
}

const (
	// askNext is how long a node may take to answer before the client also asks the next one.
	askNext = 100 * time.Millisecond
	// askPatience is how long to wait for a better answer once a node has answered that does not know every leader.
	askPatience = 250 * time.Millisecond
)

// fetchSlotMap asks one node for the slot map, and others a little later. It returns once the leader of every group is
// known, or askPatience after the first answer. It asks several nodes because a node that was cut off is the last to
// learn who leads, and one that is down must not hold up the call.
func (r *routes) fetchSlotMap(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		all bool
		err error
	}
	r.addConfigured(r.t.MoreAddresses())
	nodes := failingLast(r.KnownNodes())
	answers, recovered := make(chan answer, len(nodes)), make(chan struct{}, len(nodes))
	asked, answered, heard := 0, 0, 0
	next := time.NewTimer(askNext)
	defer next.Stop()
	askAnother := func() {
		if asked == len(nodes) || !r.worthAsking(nodes[asked], heard) {
			return
		}
		n := nodes[asked]
		asked++
		if asked < len(nodes) {
			next.Reset(nodes[asked].hedgeAfter(askNext))
		}
		if !r.t.Go(func() {
			all, err := r.fetchSlotMapFrom(ctx, n)
			answers <- answer{all, err}
			if err != nil && r.pollRefusingNode(ctx, n) {
				recovered <- struct{}{}
			}
		}) {
			answers <- answer{false, errs.New(errs.CodeClosed, errs.ErrClosed, "")}
		}
	}
	var failed error
	var enough <-chan time.Time
	for askAnother(); answered < asked; {
		select {
		case a := <-answers:
			answered++
			if a.err == nil {
				heard++
			}
			switch {
			case a.all:
				return nil
			case a.err == nil && enough == nil:
				patience := time.NewTimer(askPatience)
				defer patience.Stop()
				enough = patience.C
			case a.err != nil && (failed == nil || errs.Is(failed, errs.CodeUnreachable)):
				failed = a.err
			}
			askAnother()
		case <-next.C:
			askAnother()
		case <-recovered:
			return nil
		case <-enough:
			return nil
		}
	}
	if enough != nil {
		return nil
	}
	return failed
}

// pollRefusingNode keeps asking a node that refuses connections, and reports whether it has answered. A node can
// restart in much less time than fetchSlotMap waits for another one that hangs.
func (r *routes) pollRefusingNode(ctx context.Context, n *Node) bool {
	for pause := askPatience; n.isRefusing() && beat.Sleep(ctx, pause) == nil; pause *= 2 {
		if _, err := r.fetchSlotMapFrom(ctx, n); err == nil {
			return true
		}
	}
	return false
}

// fetchSlotMapFrom asks one node for the slot map. It reports whether the leader of every group is known now.
func (r *routes) fetchSlotMapFrom(ctx context.Context, n *Node) (all bool, err error) {
	c, err := n.Connect(ctx)
	if err != nil {
		return false, err
	}
	var reply wire.SlotMapReply
	if err := c.RoundTrip(ctx, &wire.SlotMap{}, &reply); err != nil {
		return false, err
	}
	return r.applySlotMap(&reply, c), nil
}

// applySlotMap learns from a slot map, and passes a change of the members on. It reports whether the leader of every
// group is known now.
func (r *routes) applySlotMap(m *wire.SlotMapReply, from *Conn) (all bool) {
	all, members := r.storeSlotMap(m, from.Hello.Incarnation)
	if members != nil {
		r.forgetRemoved()
		r.t.OnNodes(members)
	}
	return all
}

// storeSlotMap stores what a slot map says. It reports whether the leader of every group is known now, and returns the
// members if they have changed.
func (r *routes) storeSlotMap(m *wire.SlotMapReply, incarnation uint64) (all bool, changed map[string]string) {
	members := map[string]string{}
	for _, n := range m.Nodes {
		r.learnNode(n.Node, n.Address)
		members[n.Node] = n.Address
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.known && incarnation != r.t.Incarnation() {
		return false, nil
	}
	if !r.known || r.of != incarnation || m.Version >= r.version {
		r.known, r.of, r.version, r.groups = true, incarnation, m.Version, int(m.Groups)
		if !maps.Equal(members, r.members) {
			r.members, changed = members, members
		}
		for _, s := range m.Ranges {
			for slot := int(s.First); slot <= int(s.Last); slot++ {
				r.slots[slot] = s.Group
			}
		}
	}
	for _, l := range m.Leaders {
		if old, ok := r.leaders[l.Group]; l.Node != "" && (!ok || l.Term >= old.term) {
			r.leaders[l.Group] = leader{l.Node, l.Term}
		}
		if n := r.nodes[l.Node]; n != nil && l.Node != "" && l.Term > r.terms[l.Group] {
			r.terms[l.Group] = l.Term
			n.elected.Store(true)
		}
	}
	return len(r.leaders) >= r.groups, changed
}

// connectedNodes returns the names of the nodes that have a connection, in order.
func (r *routes) connectedNodes() (names []string) {
	for _, n := range r.KnownNodes() {
		if n.liveConn() != nil {
			names = append(names, n.ID)
		}
	}
	slices.Sort(names)
	return names
}

// probeCluster returns nil if some node names a leader for every group. Routes cannot tell: they remember leaders until
// a request fails.
func (r *routes) probeCluster(ctx context.Context) (why error) {
	if !r.hasSlotMap() || len(r.connectedNodes()) == 0 {
		if err := r.Refresh(ctx); err != nil {
			return err
		}
	}
	heard := 0
	for _, n := range r.KnownNodes() {
		if !r.worthAsking(n, heard) {
			break
		}
		err := r.probeNode(ctx, n)
		if err == nil {
			return nil
		}
		if errs.Is(err, errs.CodeNotLeader) || n.liveConn() != nil {
			heard++
		}
		if why == nil || errs.Is(err, errs.CodeNotLeader) {
			why = err
		}
	}
	return why
}

// urgentCall does not wait behind the program's requests.
type urgentCall struct{ *Call }

func (urgentCall) urgent() {}

// probeNode calls checkLeaders for a node. If that fails after answerStaleAfter, it also asks a connected node again,
// because an election may have ended meanwhile.
func (r *routes) probeNode(ctx context.Context, n *Node) error {
	began := time.Now()
	err := checkLeaders(ctx, n)
	if err == nil || time.Since(began) < answerStaleAfter {
		return err
	}
	if nodes := r.KnownNodes(); len(nodes) > 0 && nodes[0].liveConn() != nil && checkLeaders(ctx, nodes[0]) == nil {
		return nil
	}
	return err
}

// checkLeaders returns nil if a node names a leader for every group, and the leaders that the client has lost can be
// reached again.
func checkLeaders(ctx context.Context, n *Node) error {
	r := n.t.routes
	ctx, stop := context.WithTimeout(ctx, AnswerTimeout)
	defer stop()
	conn, err := n.Connect(ctx)
	if err != nil {
		return err
	}
	call := urgentCall{NewCall(&wire.SlotMap{})}
	if !conn.Enqueue(call) {
		return errs.Unreachable(errs.ErrNotSent, "the connection to node %s was closed", n.ID)
	}
	<-call.Done // keepAliveLoop ends a connection that stays silent
	var reply wire.SlotMapReply
	if err := call.Result(&reply); err != nil {
		return err
	}
	r.applySlotMap(&reply, conn) // a leader may have a new address
	leaders := slices.DeleteFunc(reply.Leaders, func(l wire.GroupLeader) bool { return l.Node == "" })
	if len(leaders) < int(reply.Groups) {
		return errs.FromCode(wire.CodeNotLeader, 0, "a group has no leader")
	}
	for _, l := range leaders {
		if leader := r.learnNode(l.Node, ""); leader != nil && leader.wasLost() {
			if _, err := leader.Connect(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// answerStaleAfter is for how long a health check relies on a node's answer that a group has no leader. It must be
// shorter than outageAfter, or an election could count as an outage.
const answerStaleAfter = 2 * time.Second
