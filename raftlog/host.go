package raftlog

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/internal/sys/throttle"
)

const (
	defaultTimeout       = 2 * time.Second
	defaultCacheBytes    = 64 << 20
	defaultInFlightBytes = 64 << 20
	// defaultUnappliedBytes bounds the entries that a follower accepts before its machine has applied them: Raft's own
	// queue of committed entries has no bound in bytes.
	defaultUnappliedBytes = 64 << 20
)

// Member is a node in the initial configuration of a cluster.
type Member struct {
	Node, Address string
	Voter         bool
}

// Options configures a [Host]. Fields without a default are required.
type Options struct {
	Cluster [16]byte
	Node    string
	// Replica is this node's Raft server ID: either Node, which is the default, or a name that [Replica] returns.
	Replica string
	// Members is the initial Raft configuration of every group.
	Members []Member
	// Roster says which nodes belong to the cluster now. By default these are the Members.
	Roster Roster
	// Preferred maps a group to the node that should be its first leader in a new cluster. Groups may be omitted.
	Preferred map[uint16]string
	// Log returns a group's log.
	Log func(group uint16) Log
	// Listener accepts connections from other nodes. Either the listener or PeerName must authenticate them.
	Listener net.Listener
	// Lobby limits the accepted connections that have not completed the handshake. The default limit is
	// [GreetingConns].
	Lobby *share.Lobby
	// PeerName returns the name of the node at the other end of an accepted connection, and may perform the TLS
	// handshake. If it is nil, the connection must have a method PeerNode() (string, error).
	PeerName func(net.Conn) (string, error)
	// Dial connects to a node and verifies its identity. ctx applies only to establishing the connection. It has no
	// deadline, so Dial must limit each of its steps.
	Dial func(ctx context.Context, node, address string) (net.Conn, error)
	// CacheBytes limits the entry cache that all groups share. The default is 64 MiB.
	CacheBytes int64
	// InFlightBytes limits the size of each group's pending proposals. The default is 64 MiB.
	InFlightBytes int64
	// Timeout is Raft's heartbeat, election and lease timeout. The default is 2 s.
	Timeout time.Duration
	// Body serves [Group.Fetch] requests from other nodes. It returns part of an entry's data, even if the entry has
	// been compacted from the log. If Body is nil, this node serves no such requests.
	Body func(group uint16, index, term uint64, off, size int) ([]byte, error)
	// Admitting, if set, is called on the leader before it admits a new replica of a node. If it returns an error, the
	// configuration is unchanged and the leader retries.
	Admitting func(group uint16, node, replica string) error
	// Reach returns the durable position of the journal of all groups when it was opened, and the current one.
	// Positions never decrease. If Reach is nil, this node cannot detect that its log was rolled back.
	Reach func() (began, now uint64)
	// ServePeer answers a request from another node. The reply must not exceed [MaxReplyBytes]. If it is nil, every
	// request gets [ErrNotFound].
	ServePeer func(node string, question []byte) ([]byte, error)
	// Lacking is called, possibly repeatedly, when a group's log is missing entries that the leader has compacted. This
	// node then needs a snapshot transfer. Lacking must not block.
	Lacking func(group uint16)
	// Report returns the status that this node sends to every peer once per second, at most [MaxReportBytes] long. If
	// it is nil, the node sends no reports. [Host.Report] returns the reports of the peers.
	Report func() []byte
	// Logger receives log messages. If it is nil, nothing is logged.
	Logger *slog.Logger
	// Fatal is called once, with the first error of any log, possibly on the goroutine that writes the log. It must not
	// block and should exit the process. If it is nil, the host panics.
	Fatal func(error)
}

// Host holds the resources that all groups of a node share: the connections to other nodes and the entry cache.
type Host struct {
	o       Options
	process [16]byte
	log     *slog.Logger
	// repeated is for lines that another node can cause again and again.
	repeated *throttle.Log
	cache    *cache

	entriesPerAppend int
	unappliedBytes   int64

	ctx    context.Context // ends when the host closes
	cancel context.CancelFunc
	work   sync.WaitGroup

	mu     sync.Mutex
	closed bool
	peers  map[string]*peer
	groups map[uint16]*Group
	// running has the groups that have started. The list is replaced, never changed, so that readers need no lock.
	running atomic.Pointer[[]*Group]
	// appliedBeforeStart has the applied index of each group that does not run here yet: see Stand.
	appliedBeforeStart atomic.Pointer[map[uint16]uint64]

	peersChanged  chan struct{} // a dial has failed or succeeded; holds one signal
	rosterChanged chan struct{} // holds one signal

	aside  atomic.Bool
	failed sync.Once
}

// NewHost connects to the other members and starts serving their requests. Start each group with [Host.Start].
func NewHost(o Options) (*Host, error) {
	if err := o.applyDefaults(); err != nil {
		return nil, fmt.Errorf("raftlog options: %w", err)
	}
	h := &Host{
		o: o, log: o.Logger, repeated: throttle.New(o.Logger, quietFor), cache: newCache(o.CacheBytes),
		entriesPerAppend: maxEntriesPerAppend, unappliedBytes: defaultUnappliedBytes,
		peers: make(map[string]*peer), groups: make(map[uint16]*Group), peersChanged: make(chan struct{}, 1),
		rosterChanged: make(chan struct{}, 1),
	}
	rand.Read(h.process[:])
	h.running.Store(new([]*Group))
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.reconcilePeers()
	h.work.Go(h.followRoster)
	h.work.Go(h.acceptConns)
	h.work.Go(h.watchLeaders)
	if o.Report != nil {
		h.work.Go(h.exchangeReports)
	}
	return h, nil
}

// applyDefaults fills in the defaults, and returns an error if a required option is missing or a value is invalid.
func (o *Options) applyDefaults() error {
	if o.Cluster == [16]byte{} || o.Log == nil || o.Listener == nil || o.Dial == nil {
		return errors.New("the fields Cluster, Log, Listener and Dial are required")
	}
	if err := o.checkMembers(); err != nil {
		return err
	}
	if o.Replica == "" {
		o.Replica = o.Node
	}
	if err := checkReplica(o.Replica, o.Node); err != nil {
		return err
	}
	if o.Roster == nil {
		o.Roster = fixedRoster(o.Members)
	}
	if o.PeerName == nil {
		o.PeerName = peerNode
	}
	o.CacheBytes = cmp.Or(o.CacheBytes, defaultCacheBytes)
	o.InFlightBytes = cmp.Or(o.InFlightBytes, defaultInFlightBytes)
	o.Timeout = cmp.Or(o.Timeout, defaultTimeout)
	if o.Timeout < 20*time.Millisecond || o.CacheBytes < 0 || o.InFlightBytes < 0 {
		return errors.New("one of Timeout, CacheBytes and InFlightBytes is too small")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Fatal == nil {
		o.Fatal = func(err error) { panic(err) }
	}
	return nil
}

// checkMembers returns an error unless the members form a valid configuration that includes this node, and every
// preferred leader is a voter.
func (o *Options) checkMembers() error {
	if err := checkConfiguration(configurationOf(o.Members)); err != nil {
		return err
	}
	voters, self := make(map[string]bool), false
	for _, m := range o.Members {
		voters[m.Node] = m.Voter
		self = self || m.Node == o.Node
	}
	if !self {
		return fmt.Errorf("node %q is not among the members", o.Node)
	}
	for g, node := range o.Preferred {
		if !voters[node] {
			return fmt.Errorf("preferred leader %q of group %d is not a voter", node, g)
		}
	}
	return nil
}

// peerNode is the default of Options.PeerName: it asks the connection itself.
func peerNode(c net.Conn) (string, error) {
	if p, ok := c.(interface{ PeerNode() (string, error) }); ok {
		return p.PeerNode()
	}
	return "", errors.New("connection does not identify its peer")
}

// Start starts a group. If neither the group's log nor its state machine has been used before, Start first writes the
// initial configuration.
//
// events, if not nil, is called for every leadership change, possibly before Start returns. Calls do not overlap and
// hold no locks. events may propose entries, but must not close the host.
func (h *Host) Start(group uint16, m Machine, events func(LeaderState)) (*Group, error) {
	h.mu.Lock()
	_, exists := h.groups[group]
	refused := h.closed || exists
	if !refused {
		h.groups[group] = nil // reserved
	}
	h.mu.Unlock()
	if refused {
		return nil, fmt.Errorf("start group %d: the group is already running, or the host is closed", group)
	}
	g, err := newGroup(h, group, m, events)
	h.mu.Lock()
	if err != nil {
		delete(h.groups, group)
		h.mu.Unlock()
		return nil, fmt.Errorf("start group %d: %w", group, err)
	}
	h.groups[group] = g
	running := append([]*Group{g}, *h.running.Load()...)
	h.running.Store(&running)
	closed := h.closed
	h.mu.Unlock()
	if closed { // while it was starting
		g.close()
	}
	return g, nil
}

// Stop stops one group, which can be started again. Its log is not changed.
func (h *Host) Stop(g *Group) {
	g.close()
	h.mu.Lock()
	delete(h.groups, g.id)
	running := slices.DeleteFunc(slices.Clone(*h.running.Load()), func(other *Group) bool { return other == g })
	h.running.Store(&running)
	h.mu.Unlock()
	h.cache.drop(g.id, 0, math.MaxUint64)
}

// Close transfers leadership to other nodes, stops all groups, and closes all connections and the listener.
func (h *Host) Close() error {
	h.mu.Lock()
	closed := h.closed
	h.closed = true
	h.mu.Unlock()
	var stopping sync.WaitGroup
	for _, g := range *h.running.Load() {
		stopping.Go(g.close)
	}
	stopping.Wait()
	h.cancel()
	err := h.o.Listener.Close()
	h.work.Wait()
	if closed {
		return nil
	}
	return err
}

// Reachable reports whether this node has a connection to node that can carry votes and heartbeats.
func (h *Host) Reachable(node string) bool {
	if node == h.o.Node {
		return true
	}
	p := h.findPeer(node)
	return p != nil && p.control.connected()
}

// ReachedBy reports whether a node has dialled this one, and is still connected.
func (h *Host) ReachedBy(node string) bool {
	p := h.findPeer(node)
	return p != nil && p.accepted.Load() > 0
}

// Redirect makes the host dial an address at which a node has just said that it listens, before those of the roster.
// The roster may be unable to learn that address without the node's vote.
func (h *Host) Redirect(node, address string) {
	if p := h.findPeer(node); p != nil {
		p.control.redirect(address)
		p.bulk.redirect(address)
	}
}

// findPeer returns the peer with a node's name, or nil if this host does not connect to that node.
func (h *Host) findPeer(node string) *peer {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.peers[node]
}

// CachedBytes returns the memory used by the entry cache.
func (h *Host) CachedBytes() int64 { return h.cache.usedBytes() }

// ForgetEntries evicts all applied entries from the entry cache.
func (h *Host) ForgetEntries() { h.cache.evictApplied() }

// findGroup returns the group with an ID, or nil if it does not run on this node.
func (h *Host) findGroup(id uint16) *Group {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.groups[id]
}

// ensurePeer returns the peer of a node. If there is none, it creates one and starts dialling it, or returns nil if the
// host is closed. An address that is not empty becomes the fallback for when the roster has none.
func (h *Host) ensurePeer(node, address string) *peer {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.peers[node]
	if p == nil && !h.closed {
		ctx, cancel := context.WithCancel(h.ctx)
		p = &peer{node: node, address: address, conns: make(map[*conn]struct{}), stop: cancel}
		p.control = newLink(h, p, channelControl, h.idleTimeout(channelControl))
		p.bulk = newLink(h, p, channelBulk, h.idleTimeout(channelBulk))
		h.peers[node] = p
		h.work.Go(func() { p.control.run(ctx) })
		h.work.Go(func() { p.bulk.run(ctx) })
	}
	if p != nil && address != "" {
		p.setFallbackAddress(address)
	}
	return p
}

func (h *Host) allPeers() []*peer {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.peers))
}

// removePeer deletes a peer from the host, stops dialling it and closes its connections.
func (h *Host) removePeer(p *peer) {
	h.mu.Lock()
	delete(h.peers, p.node)
	h.mu.Unlock()
	p.stop()
	for c := range p.replicasByConn() { // one may have been accepted meanwhile
		c.close(errClosed)
	}
}

// idleTimeout returns how long a connection may make no progress before it counts as dead. The time is longer for a
// bulk connection, where a ping may wait behind a socket buffer full of entries.
func (h *Host) idleTimeout(ch channel) time.Duration {
	if ch == channelBulk {
		return 5 * h.o.Timeout
	}
	return h.o.Timeout
}

// Stalled reports whether a write to any group's log has been pending for so long that this node should not pass for
// a healthy leader. The groups of a node share a disk.
func (h *Host) Stalled() bool { return h.WritePending() > 2*h.o.Timeout }

// SetAside hides or shows what Raft knows of leaders, which stands still while Raft waits for a stalled log. While the
// host stands aside, no [LeaderState] has a leader. Raft itself is not affected.
func (h *Host) SetAside(aside bool) {
	h.aside.Store(aside)
	for _, g := range *h.running.Load() {
		g.leadership.wakeTracker()
	}
}

// StandsAside returns the value of the last call of [Host.SetAside].
func (h *Host) StandsAside() bool { return h.aside.Load() }

// WritePending returns the age of the oldest unfinished write to any group's log, or 0 if no write is pending.
func (h *Host) WritePending() (longest time.Duration) {
	for _, g := range *h.running.Load() {
		longest = max(longest, g.logs.busy.elapsed(), g.logs.unsynced.oldestWriteAge())
	}
	return longest
}

// closeOnShutdown arranges for a connection to be closed when the host closes. Calling unhook cancels that.
func (h *Host) closeOnShutdown(c *conn) (unhook func() bool) {
	return context.AfterFunc(h.ctx, func() { c.close(errClosed) })
}

// reportFatal reports err to Options.Fatal if it is the first error of any log. It returns err.
func (h *Host) reportFatal(err error) error {
	h.failed.Do(func() { h.o.Fatal(err) })
	return err
}
