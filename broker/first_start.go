package broker

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/share"
)

// StartALPN is the protocol that a waiting node speaks on its client port. An operator sends one [StartStep], and the
// node answers with a [StartReply] in JSON.
const StartALPN = "sealmq-start/1"

// StartStep is a step of a cluster's first start.
type StartStep byte

// The steps. No node may be prepared unless all nodes are waiting, and none may be released until all are prepared.
const (
	StartAsk     StartStep = 1 // changes nothing
	StartPrepare StartStep = 2 // formats the first replica, and keeps the node from reseeding
	StartRelease StartStep = 3 // lets a prepared node run
)

// StartReply describes a waiting node after a step.
type StartReply struct {
	Prepared bool              `json:"prepared"`
	HasRun   bool              `json:"has_run"` // the node has seen the cluster running
	Members  map[string]string `json:"members"` // the client addresses by node
	Error    string            `json:"error,omitempty"`
}

const (
	// peersInterval is how often a waiting node looks for a running one.
	peersInterval = time.Second
	// startHandshakes is how many connections a waiting node serves at a time.
	startHandshakes = 64
)

// AwaitData returns when a node that [MarkWaiting] has marked can be opened. The node gets its first replica if an
// operator starts the cluster, and a later one as soon as another node turns out to be running. For any other node,
// AwaitData returns at once.
func AwaitData(ctx context.Context, o Options) error {
	w := &waitingNode{o: o, disk: emptyDisk{o}}
	if !IsWaiting(o.DataDir) {
		return w.disk.removeMark()
	}
	err := w.o.fillAndValidate()
	if err == nil {
		w.ids, err = loadIdentities(&w.o)
	}
	if err != nil {
		return err
	}
	operators, err := listenWhileWaiting("client", o.Client) // This also keeps a second process away from the drafts.
	if err != nil {
		return err
	}
	peers, err := listenWhileWaiting("peer", o.Peer)
	if err != nil {
		operators.Close()
		return err
	}
	w.o.Logger.Warn("the node has an empty disk, and waits for another node to copy a snapshot from",
		"do", "if this cluster has never run, start it with: sealmq cluster start")
	waiting, stop := context.WithCancel(ctx)
	w.stop = stop
	w.tasks.Go(func() { w.acceptOperators(waiting, operators) })
	w.tasks.Go(func() { w.acceptPeers(waiting, peers) })
	err = w.watchPeers(waiting)
	stop()
	operators.Close()
	peers.Close()
	w.tasks.Wait()
	if err != nil {
		return err
	}
	return ctx.Err()
}

// listenWhileWaiting binds a listener, with its allow-list, for a node that waits with an empty disk.
func listenWhileWaiting(section string, at Listen) (net.Listener, error) {
	bound, err := bind(section, at.Address)
	if err != nil {
		return nil, err
	}
	return at.Ingress.Listen(bound, share.NewLobby(startHandshakes), func(net.Addr, error) {}), nil
}

// waitingNode is a node with an empty disk.
type waitingNode struct {
	o     Options
	ids   *identities
	stop  func() // ends the wait
	tasks sync.WaitGroup

	mu   sync.Mutex
	disk emptyDisk
}

// watchPeers polls the other nodes until one is running, and then formats this node as a new replica that will copy a
// snapshot. It returns nil if ctx ends first.
func (w *waitingNode) watchPeers(ctx context.Context) error {
	isRunning := func(m Member) bool { return m.Node != w.o.Node && isPeerRunning(ctx, &w.o, w.ids, m) }
	for {
		if slices.ContainsFunc(w.o.Members, isRunning) && !runsElsewhere(ctx, &w.o, w.ids) && ctx.Err() == nil {
			if done, err := w.reseed(); done {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(peersInterval):
		}
		if err := w.ids.reload(); err != nil {
			w.o.Logger.Debug("cannot load the changed certificate files", "err", err)
		}
	}
}

// reseed formats the data directory as a new replica that will copy a snapshot. It does nothing and returns false if an
// operator has prepared or released the node for the cluster's first start.
func (w *waitingNode) reseed() (done bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.disk.hasDraft(firstDraft) || !IsWaiting(w.o.DataDir) {
		return false, nil
	}
	w.o.Logger.Info("the cluster has run before, so this node joins it as a new replica")
	if err := w.disk.formatDraft(laterDraft); err != nil {
		return true, err
	}
	return true, w.disk.adoptDraft(laterDraft)
}

// acceptOperators serves the operators who start a new cluster on the client port, until ctx ends.
func (w *waitingNode) acceptOperators(ctx context.Context, l net.Listener) {
	operators := w.ids.client.Server(func(n pki.Name) error {
		if n.Cluster != w.o.Cluster || n.Kind != pki.Operator || n.Role != pki.Human {
			return &strangerError{n, "client", w.o.LogNames}
		}
		return nil
	}, StartALPN)
	isWanted := func(protocols []string) bool { return slices.Contains(protocols, StartALPN) }
	w.acceptCalls(ctx, l, operators, isWanted, w.serveOperator)
}

// acceptPeers accepts connections from running nodes until ctx ends, only to learn that the cluster has run.
// cluster.members need not list those nodes.
func (w *waitingNode) acceptPeers(ctx context.Context, l net.Listener) {
	peers := w.ids.peer.ServerAnyDate(func(h pki.Holder) error {
		if h.Cluster != w.o.Cluster || h.Kind != pki.Peer || h.Role != pki.Node {
			return &strangerError{h.Name, "peer", w.o.LogNames}
		}
		return nil
	}, peerProtocol)
	isWanted := func(protocols []string) bool {
		return !slices.Contains(protocols, visitorMark) && !w.disk.hasSeenCluster()
	}
	w.acceptCalls(ctx, l, peers, isWanted, w.recordPeerCall)
}

// recordPeerCall authenticates a calling node, and records on disk that the cluster is running. After that, this node
// refuses to be prepared for a first start.
func (w *waitingNode) recordPeerCall(c *tls.Conn) {
	if c.Handshake() != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !IsWaiting(w.o.DataDir) || w.disk.hasSeenCluster() {
		return
	}
	if err := durable.MakeDir(w.disk.path(calledMark)); err != nil {
		w.o.Logger.Error("cannot note that the cluster is running", "err", err)
	}
	caller, _ := pki.PeerName(c.ConnectionState()) // The handshake has checked it.
	if !slices.ContainsFunc(w.o.Members, func(m Member) bool { return m.Node == caller.ID }) {
		w.o.Logger.Warn("the cluster is running, and has a node that cluster.members lacks", "peer", caller.ID,
			"do", "if this node keeps waiting, add that one to cluster.members, and restart this one")
	}
}

// acceptCalls serves the connections that offer the wanted protocols, until ctx is done.
func (w *waitingNode) acceptCalls(ctx context.Context, l net.Listener, server *tls.Config,
	isWanted func(protocols []string) bool, serve func(*tls.Conn)) {
	config := &tls.Config{MinVersion: tls.VersionTLS13}
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if !isWanted(hello.SupportedProtos) {
			hello.Conn.Close() // A client would take an alert for a refusal, and might not try another node.
			return nil, net.ErrClosed
		}
		return server.GetConfigForClient(hello)
	}
	places := make(chan struct{}, startHandshakes)
	for ctx.Err() == nil {
		raw, err := l.Accept()
		if err != nil {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		places <- struct{}{}
		w.tasks.Go(func() {
			defer func() { <-places }()
			defer raw.Close()
			defer context.AfterFunc(ctx, func() { raw.Close() })()
			raw.SetDeadline(time.Now().Add(visitTimeout))
			serve(tls.Server(raw, config))
		})
	}
}

// serveOperator reads one step of the first start from an operator's connection, takes it, and replies with the node's
// state. It ends the wait once the node is released.
func (w *waitingNode) serveOperator(c *tls.Conn) {
	var step [1]byte
	if _, err := io.ReadFull(c, step[:]); err != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !IsWaiting(w.o.DataDir) {
		return
	}
	reply := StartReply{Members: map[string]string{}}
	for _, m := range w.o.Members {
		reply.Members[m.Node] = m.Client
	}
	if err := w.takeStep(StartStep(step[0])); err != nil {
		reply.Error = err.Error()
	}
	reply.Prepared = w.disk.hasDraft(firstDraft)
	reply.HasRun = w.disk.hasSeenCluster()
	c.SetDeadline(time.Now().Add(visitTimeout))
	json.NewEncoder(c).Encode(reply) // An operator who gets no reply asks again.
	if !IsWaiting(w.o.DataDir) {
		w.o.Logger.Info("an operator has started the cluster")
		w.stop()
	}
}

// takeStep takes one step of the cluster's first start, or returns an error if the node's state does not allow it.
func (w *waitingNode) takeStep(step StartStep) error {
	switch {
	case step == StartAsk:
		return nil
	case step == StartPrepare && w.disk.hasSeenCluster():
		return errors.New("the node has seen this cluster running")
	case step == StartPrepare:
		return w.disk.formatDraft(firstDraft)
	case step == StartRelease && w.disk.hasDraft(firstDraft):
		return w.disk.adoptDraft(firstDraft)
	}
	return errors.New("the node is not prepared for this step")
}
