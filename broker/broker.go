// Package broker runs a SealMQ node as a program. It validates the options, loads and renews the certificates, binds
// the listeners, serves the health probes and metrics, and starts and stops the node. It also has the operations on a
// stopped node, such as [Format], [Reseed] and [Restore].
//
// The package connects two others. Package node runs the replicated state: the Raft logs, the stores, message bodies
// and time. Package server handles client connections, authorization and message delivery. The deterministic rules that
// every replica applies are in package machine.
//
// [Open] validates the options, loads the certificates and binds all ports before it touches the disk. It then opens
// the node, serves the operator listener, starts the groups, and admits clients last. [Broker.Shutdown] hands the
// leaderships over and completes the requests in flight before it closes the node. A node whose disk is empty first
// waits in [AwaitData], because it cannot know whether it has voted before.
package broker

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/history"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/internal/sys/throttle"
)

// Broker is a running node.
type Broker struct {
	o          Options
	log        *slog.Logger
	metrics    *metrics
	identities *identities
	unused     map[string]net.Listener // bound listeners that no part of the node has taken over yet
	listening  map[string]net.Addr

	descriptors *descriptors

	node          *node.Node
	server        *server.Server
	history       *history.Service
	operator      *http.Server
	operatorTasks sync.WaitGroup // goroutines that serve operators
	serving       atomic.Bool    // clients are admitted
	scrapedMillis atomic.Int64   // when an operator that may change things last read the metrics, in unix ms
	closing       sync.Once

	stopWatching func() // ends watchCertificates, watchDescriptors and the history
	watching     sync.WaitGroup
}

// Open starts a node. When Open returns, the node has joined its Raft groups and accepts clients. It becomes ready a
// little later: see [Broker.Ready]. If the node needs a snapshot transfer, Open blocks until the transfer is complete
// or ctx is done.
//
// Open takes ownership of the listeners in o. It closes them when the node closes or fails to start.
func Open(ctx context.Context, o Options) (_ *Broker, err error) {
	b := &Broker{listening: map[string]net.Addr{}, unused: givenListeners(&o)}
	defer func() {
		if err != nil {
			b.Close()
		}
	}()
	if err := o.fillAndValidate(); err != nil {
		return nil, err
	}
	b.o, b.log, b.metrics = o, o.Logger, newMetrics(o.Node)
	b.descriptors = newDescriptors(&b.o)
	b.identities, err = loadIdentities(&b.o)
	if err != nil {
		return nil, err
	}
	// Bind the ports before anything on disk is touched, so that a port in use changes nothing.
	if err := b.openListeners(); err != nil {
		return nil, err
	}
	if err := b.startNode(ctx); err != nil {
		datadir.CorrectCure(err, o.dirConfig())
		return nil, err
	}
	b.server = b.newServer()
	limit := b.enforceFileLimit(0)
	b.server.Serve()
	b.serving.Store(true)
	watch, stop := context.WithCancel(context.Background())
	b.stopWatching = stop
	b.watching.Go(func() { b.watchCertificates(watch) })
	b.watching.Go(func() { b.watchDescriptors(watch, limit) })
	b.watching.Go(func() { b.history.Run(watch) })
	b.metrics.labelled.MustRegister(b.history.Metrics)
	b.log.Info("node has started", "node", o.Node, "version", o.Version, "cluster", fmt.Sprintf("%x", o.Cluster),
		"client", b.listening["client"].String(), "peer", b.listening["peer"].String())
	return b, nil
}

// startNode opens the node and starts its groups. It starts the operator listener first, because the node may have to
// copy a snapshot before its groups start, and the probes must answer meanwhile.
func (b *Broker) startNode(ctx context.Context) (err error) {
	o := b.o.nodeOptions()
	o.Metrics, o.Setup = b.metrics.labelled, b.backupSetup
	o.Listener = peerListener{b.unused["peer"], b.identities.peer, b.admitPeer("")}
	o.Dial, o.Lobby, o.OpenTables = b.dialPeer, b.descriptors.peerLobby, b.descriptors.tables
	b.node, err = node.Open(o)
	if err != nil {
		return err
	}
	if inspect := b.o.Testing.Inspect; inspect != nil {
		inspect(b.node, b.metrics.registry.Registry)
	}
	b.descriptors.members = b.node.Members
	b.identities.client.GoBy(b.clusterTime)
	b.registerMetrics()
	b.openHistory()
	b.takeListener("peer")
	if b.identities.operator != nil {
		b.operator = b.newOperatorServer()
		inner := b.takeListener("operator")
		b.operatorTasks.Go(func() { b.operator.ServeTLS(inner, "", "") })
	}
	if b.node.Seeding() {
		defer rejectConnections(b.unused["client"])()
	}
	return b.node.Start(ctx)
}

// clusterTime returns this node's time, corrected by the clocks of the other nodes once it has reached them. Clients'
// certificates are checked against it, so that one wrong clock does not lock them out.
func (b *Broker) clusterTime() time.Time { return time.UnixMilli(b.node.NowMillis()) }

// newServer creates the server for client connections on top of the started node, and gives it the client listener.
func (b *Broker) newServer() *server.Server {
	o := &b.o
	var mail []server.Mail
	for _, g := range b.node.MailGroups() {
		if o.Testing.WrapMail != nil {
			mail = append(mail, o.Testing.WrapMail(g))
		} else {
			mail = append(mail, g)
		}
	}
	return server.New(server.Options{
		Node: o.Node, Advertise: o.Client.Advertise, Cluster: o.Cluster, Version: o.Version,
		Listener: b.takeListener("client"), TLS: b.identities.clientTLS(o),
		CertificateEnds: b.identities.earliestExpiryToRenew, CheckRenewal: b.identities.checkRenewal,
		Trusted: b.identities.client.Lives,
		Copy:    b.node, Program: o.Program, Describe: b.describeNode, Posture: o.Posture,
		Keys: b.node.Keys(), Erasures: b.node.Erasures(), Sign: b.identities.client.Sign,
		BodyBytes: o.BodyBytes, Connections: o.Connections, OutboxBytes: o.outboxBytes(),
		LargeFrames: o.maxLargeFrames(), Subscriptions: o.maxSubscriptions(),
		Mailboxes: o.Mailboxes, Share: share.Percent(o.SharePercent),
		Places: b.descriptors.clientPlaces, Lobby: b.descriptors.clientLobby,
		Logger: o.Logger, LogNames: o.LogNames, Metrics: b.metrics.server, Backups: b.node.Backups(),
		Layouts: b.node.Layouts(), Inherited: o.Inherited(), History: b.history,
		ListCurrent: b.node.QuorumReads().ListCurrent,
	}, b.node, node.ServedControl{Control: b.node.Control()}, mail)
}

// givenListeners returns the listeners that the caller passed in the options, by section of the configuration.
func givenListeners(o *Options) map[string]net.Listener {
	all := map[string]net.Listener{}
	for section, l := range map[string]net.Listener{
		"client": o.ClientListener, "peer": o.PeerListener, "operator": o.OperatorListener,
	} {
		if l != nil {
			all[section] = l
		}
	}
	return all
}

// openListeners binds the listeners that the caller did not pass, and applies the allow-lists to all.
func (b *Broker) openListeners() error {
	lobbies := map[string]*share.Lobby{
		"client": b.descriptors.clientLobby, "peer": b.descriptors.peerLobby, "operator": b.descriptors.operatorLobby,
	}
	for section, l := range b.o.listensBySection() {
		if section == "operator" && b.identities.operator == nil {
			continue
		}
		if b.unused[section] == nil {
			bound, err := bind(section, l.Address)
			if err != nil {
				return err
			}
			b.unused[section] = bound
		}
		b.listening[section] = b.unused[section].Addr()
		refusals, repeated := b.metrics.addressRefusals.WithLabelValues(section), throttle.New(b.log, repeatedEvery)
		b.unused[section] = l.Ingress.Listen(b.unused[section], lobbies[section], func(remote net.Addr, why error) {
			refusals.Inc()
			repeated.Warn("connection refused by address", "listener", section, "remote", remote, "reason", why)
		})
	}
	return nil
}

// takeListener returns the bound listener of a section of the configuration. From then on, the caller must close it.
func (b *Broker) takeListener(section string) net.Listener {
	l := b.unused[section]
	delete(b.unused, section)
	return l
}

// rejectConnections closes every connection that comes to a listener until stop is called, so that clients try another
// node at once.
func rejectConnections(l net.Listener) (stop func()) {
	lent, returned := node.Lend(l)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := lent.Accept()
			if err != nil {
				return
			}
			c.Close()
		}
	}()
	return func() {
		lent.Close()
		<-done
		returned()
	}
}

// Ready reports whether the node can serve requests. A node is ready when it knows the leader of every group, its
// grants are up to date, it has compared its clock with the other nodes, and its certificates are valid.
func (b *Broker) Ready() bool { return b.notReadyReason(false) == "" }

// Connections returns the number of client connections.
func (b *Broker) Connections() int { return b.server.Connections() }

// ClientAddress returns the address of the client listener.
func (b *Broker) ClientAddress() net.Addr { return b.listening["client"] }

// PeerAddress returns the address of the peer listener, which other nodes connect to.
func (b *Broker) PeerAddress() net.Addr { return b.listening["peer"] }

// OperatorAddress returns the address of the operator listener, or nil if that listener is disabled.
func (b *Broker) OperatorAddress() net.Addr { return b.listening["operator"] }

// Reload reloads all certificates from their files. The node also does this automatically within a minute after a file
// changes. The error names each certificate that fails to load or belongs to another node. The affected listener keeps
// its previous certificate.
func (b *Broker) Reload() error { return b.identities.reload() }

// CheckBodies verifies the bodies of all live messages on this node's disk. See [node.Node.CheckBodies].
func (b *Broker) CheckBodies(ctx context.Context) (*BodyCheck, error) { return b.node.CheckBodies(ctx) }

// Shutdown stops the node gracefully. It stops accepting connections, transfers leadership to other nodes, completes
// the requests in flight, flushes the stores and closes the node. If ctx is done first, Shutdown disconnects the
// remaining clients, and the next start may have to replay more of the log. No acknowledged write is lost in either
// case.
func (b *Broker) Shutdown(ctx context.Context) error {
	b.log.Info("node is stopping", "node", b.o.Node)
	b.node.Stop()
	b.server.Stop()
	b.node.HandOver(ctx)
	b.server.Close(ctx, b.node.Refuse)
	err := b.close(ctx, true)
	b.log.Info("node has stopped", "node", b.o.Node)
	return err
}

// Close stops the node immediately, without waiting for clients. No goroutine of the node runs after Close returns.
func (b *Broker) Close() error {
	now, cancel := context.WithDeadline(context.Background(), time.Now())
	defer cancel()
	if b.node != nil {
		b.node.Refuse()
	}
	if b.server != nil {
		b.server.Close(now, func() {})
	}
	return b.close(now, false)
}

// operatorGrace is how long a node that stops waits for answers to operators to finish.
const operatorGrace = time.Second

// close stops the background tasks, the operator listener and the node, and closes the remaining listeners. It also
// works after an Open that failed halfway. If flush is true, it saves the history and flushes the stores. The server
// for clients must already be closed.
func (b *Broker) close(ctx context.Context, flush bool) (err error) {
	b.closing.Do(func() {
		if b.stopWatching != nil {
			b.stopWatching()
			b.watching.Wait()
		}
		if flush {
			b.history.Finish()
		}
		if b.operator != nil {
			ctx, cancel := context.WithTimeout(context.Background(), operatorGrace)
			b.operator.Shutdown(ctx)
			cancel()
			b.operator.Close()
			b.operatorTasks.Wait()
		}
		if b.node != nil {
			b.metrics.registry.close()
			err = b.node.Close(ctx, flush)
		}
		for _, l := range b.unused {
			l.Close()
		}
	})
	return err
}

// repeatedEvery is how often a repeating log line is written at most.
const repeatedEvery = time.Second
