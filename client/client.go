package client

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/identity"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/wire"
)

// This comment is for maintainers. The one in doc.go is for users.
//
// A Client has a transport, which connects to nodes and routes requests, and one mailbox value for each name in use. A
// mailbox caches the verified key record and the current session. Package identity holds the client's own key and
// follows its changes. Package names judges other identities by their signed names, package pinstore by their pins,
// and package mailboxkeys renews the keys of the client's own mailboxes.
//
// Sending (sender.go): a Sender waits for room in its buffer, seals the message in the mailbox's session, and adds it
// to a batch. The connection's writer asks for the next batch, and its reader hands back the results. After a failure,
// Pending.classifyFailure decides whether to retry, and Sender.repair reconnects and seals again. Fan-outs and topics
// (fanout.go) give their copies to Senders, and schedule only lookups and shared bodies themselves, by the same rule.
// An upload (upload.go) sends its pieces through a Sender.
//
// Receiving: messages arrive sealed, in deliveries that share a lease. Receive pulls them (pull_call.go). A
// subscription gets them on a stream, queues them for its workers, and extends their leases (subscription*.go). A
// pattern uses a feed, which has one stream for each mail group (feed.go). In every case, a reader decrypts each
// message and checks its sender before the program sees it (reader.go). Acks, nacks and extensions are called verdicts.
// A settler collects them and sends them in rounds (settler.go).
//
// Locks:
//
//   - The identity.Holder has a lock for changes of the key and the credentials. It is taken before all locks below.
//   - Sender.sealing is held while a message is sealed and added to a batch. It is taken before Sender.mu, which guards
//     the batches. Sender.mu is taken before sendBuffer.filling and mailbox.mu. The callbacks of [Then] run without
//     any of them.
//   - subscription.mu guards the queue, the held messages, the lanes and the credit window. A feed has no lock of its
//     own, and uses that of its sink. Handlers and hooks run without it.
//   - Client.mu guards the map of settlers, mailbox.mu the cached state of one mailbox, and settler.mu the waiting
//     verdicts. mailboxCache.mu is taken before mailbox.mu, and that before mailboxMemory.mu. None of them is held
//     during a request.
//   - eventQueue.mu is taken last, so Client.emit may be called under any lock. OnEvent runs without it.
//
// Invariants:
//
//   - The client does not depend on how nodes replicate or store messages.
//   - Every request stops when its context is done, or after 30 s if the context has no deadline. Subscriptions and
//     calls that document a longer wait are the exceptions.
//   - A message is resent with the same ID only until its deadline, or until the cluster may have forgotten the ID.
//     Until then, the cluster stores an ID only once.
//   - Nothing is sealed to a key whose record does not verify, has expired, or is not signed by an owner with a
//     signed name and a title. No message reaches the application if its sender is unsigned or contradicts the pins.
//   - A private key is stored durably before its public key is published.
//   - Memory is bounded by a sender's buffer, a subscription's credit, the cache of mailboxes (mailbox_cache.go), and
//     the limits that nodes announce.
//   - No message has its own goroutine or timer, except a running job with a time limit. A connection asks senders for
//     the next batch when its previous write has returned, and replies arrive in batches.
//   - The only global state is buffer pools, spentReaders and the registry in internal/rig. Connect consults that
//     registry to find the clock and faults of a clienttest cluster. It is empty outside tests.
//
// docs/reference/formats.md specifies the client's files: keyring/MAILBOX.keys, pins.toml and context.toml.

// Client is a connection to a SealMQ cluster. It connects to nodes as needed and routes each request to the leader of
// the mailbox's group. A Client is safe for concurrent use, so create one with [Connect] and share it throughout the
// program.
type Client struct {
	link
	opts           Options
	log            *slog.Logger
	transport      *transport.Transport
	ctx            context.Context // ends when Close begins
	receiver       [16]byte        // the id under which Receive leases messages
	boxes          *mailboxCache
	accepted       *acceptedSessions
	events         eventQueue
	warnings       warnings
	patterns       patternState
	topics         transport.Flights[string, subscriberList]
	recentLists    recentLists
	statements     transport.Flights[[2]string, [][]byte] // by name and mailbox
	askers         askers
	receiptTargets receiptTargets
	suspects       suspects
	renewer        *mailboxkeys.Renewer
	keys           *mailboxkeys.Owner
	abandoned      abandonedPulls
	unsent         unsentMessages
	directory      *names.Directory
	self           identity.Holder
	rig            *rig.Rig  // nil but with a cluster of package clienttest
	recorder       *recorder // nil but behind a message that a test has made
	standsIn       bool      // It is the dry run of an operator, which stands for any signed sender.

	mu       sync.Mutex
	settlers map[settleLane]*settler
}

// link is embedded under this name so that the field is not exported.
type link = transport.Link

// Connect connects to a cluster and returns as soon as one node responds. It retries until ctx is done, or for 30 s if
// ctx has no deadline. Set [Options.Lazy] to return without waiting, or [Options.GiveUpRefused] to fail sooner when the
// cluster is down. ctx does not limit the lifetime of the client.
//
// If the certificate of a service names no organisation, Connect fetches its renewal, and otherwise fails with
// [CodeConfig]. A lazy client reports that in its calls and its health.
func Connect(ctx context.Context, opts Options) (*Client, error) {
	if ctx == nil {
		return nil, errs.NoContext()
	}
	opts, err := opts.load()
	if e := (*Error)(nil); errors.As(err, &e) {
		return nil, e
	} else if err != nil {
		return nil, errs.New(CodeConfig, err, "")
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	opts.Trace = opts.identifyInTraces()
	c := &Client{
		opts: opts, log: opts.Logger, accepted: newAcceptedSessions(), rig: rigOf(&opts),
		receiver: newID(), boxes: newMailboxCache(), settlers: map[settleLane]*settler{},
		suspects: suspects{isolating: make(chan struct{}, 1)}, unsent: unsentMessages{ended: make(chan struct{}, 1)},
	}
	if c.rig != nil && c.rig.KeyCacheBytes > 0 {
		c.boxes.maxBytes = c.rig.KeyCacheBytes
	}
	c.directory = newDirectory(c)
	c.initIdentity()
	c.self.Follow(opts.source, opts.identityPath)
	opts.Pins.store.LogTo(c.log)
	known := &knownNodes{context: opts.nodesFrom, learned: opts.nodesLearned, cluster: opts.Cluster, log: c.log}
	c.transport = transport.New(transport.Config{
		Cluster: opts.Cluster, Addresses: addressesOf(opts.Nodes, opts.Address),
		MoreAddresses: known.reloadAddresses, FormerAddresses: known.loadSaved(), OnNodes: known.saveNodes,
		Roots: opts.roots, Certificate: opts.certificate, Dial: opts.Dial,
		Software: opts.describeSoftware(), Instance: opts.describeInstance(),
		SessionWindow: sessionWindow, Lazy: opts.Lazy, GiveUpRefused: c.opts.GiveUpRefused, LookEvery: opts.lookEvery,
		NewPacker: newParcels, OnEvent: c.emitTransport, Log: c.log, Rig: c.rig,
		BeforeJoining: opts.Pins.store.NoteArrival, AnyNodeVersion: opts.AnyNodeVersion,
	})
	c.ctx, c.link = c.transport.Calls(), transport.NewLink(c.transport, c.forgetErased)
	c.initKeys()
	if err := c.transport.Start(ctx, opts.OnEvent != nil); err != nil {
		c.Close()
		return nil, err
	}
	if !opts.Lazy && !opts.AnyNodeVersion {
		if err := c.transport.RequireOrganisation(ctx); err != nil {
			c.Close()
			return nil, err
		}
	}
	if !opts.Lazy {
		c.self.LookForSwitch(ctx, 0)
	}
	c.self.Start(c.transport)
	return c, nil
}

// isZero reports whether c is nil, or was not created by Connect.
func (c *Client) isZero() bool { return c.transportOrNil() == nil }

// transportOrNil returns the client's transport, or nil if c is not from Connect. The methods below use it, so that a
// call that begins with one of them returns an error for such a client.
func (c *Client) transportOrNil() *transport.Transport {
	if c == nil {
		return nil
	}
	return c.transport
}

// checkUsable returns an error if ctx is nil, or if the client was not created by Connect.
func (c *Client) checkUsable(ctx context.Context) error { return c.transportOrNil().Usable(ctx) }

// awaitFirstNode waits until a node has answered for the first time, which with [Options.Lazy] may be after Connect.
func (c *Client) awaitFirstNode(ctx context.Context) error { return c.transportOrNil().Reached(ctx) }

// retry calls attempt, with backoff, until it succeeds, fails permanently, or ctx ends.
func (c *Client) retry(ctx context.Context, attempt func(context.Context) error) error {
	return c.transportOrNil().Retry(ctx, attempt)
}

// callGroup sends a request to the leader of a group, with retries, and decodes the answer into reply.
func (c *Client) callGroup(ctx context.Context, group uint16, m, reply wire.Message) error {
	return c.transportOrNil().ToGroup(ctx, group, m, reply)
}

// callSlot is like callGroup, for the group that holds a slot.
func (c *Client) callSlot(ctx context.Context, slot uint16, m, reply wire.Message) error {
	return c.transportOrNil().ToSlot(ctx, slot, m, reply)
}

// explainDenial makes a permission error name the action that the client lacks on a mailbox. It returns any other
// error, or nil, unchanged.
func (c *Client) explainDenial(mailbox string, action wire.Actions, err error) error {
	return c.transportOrNil().LacksOn(mailbox, action, err)
}

// Principal returns the name in the client's TLS certificate. Nodes authenticate and authorize the client by this name.
func (c *Client) Principal() string {
	if c.isZero() {
		return ""
	}
	return c.transport.Hello().Principal
}

// Cluster returns the cluster ID as 32 hexadecimal digits. Until a node has responded, it returns [Options.Cluster].
func (c *Client) Cluster() string {
	if c.isZero() {
		return ""
	}
	id := c.transport.Hello().Cluster
	if id == [16]byte{} {
		return c.opts.Cluster
	}
	return hex.EncodeToString(id[:])
}

// ClusterTime returns the present time by the cluster's clock, as far as the client knows it. It makes no request.
func (c *Client) ClusterTime() time.Time {
	if c.isZero() {
		return time.Now()
	}
	return c.now().Add(c.transport.Skew())
}

// limits returns the limits that the node announced on the newest connection.
func (c *Client) limits() *wire.Limits { return &c.transport.Hello().Limits }

// CertificateEnds returns the expiry time of the client's certificate. After that time, nodes reject the client and
// close its connections within a minute. soon reports whether the certificate is due for renewal.
//
// To renew it, run "sealmq renew" on the host with the CA keys. The client then fetches the new certificate
// automatically. It also reloads a replaced certificate file without a restart.
func (c *Client) CertificateEnds() (at time.Time, soon bool) {
	if c.isZero() {
		return time.Time{}, false
	}
	return c.transport.CertificateEnds()
}

// Health describes the client's connection to the cluster. Package admin reports on the cluster itself.
type Health struct {
	// Err is nil if a node responds and every group has a leader. Otherwise it describes a problem that has lasted for
	// several seconds, or reports that the client is not connected yet or is closed. It has [CodeKeyChanged] if
	// the credentials are outdated, so that the client cannot receive or cannot send.
	Err error
	// Since is the last time that Err changed from nil to non-nil or back.
	Since time.Time
	// Nodes lists the nodes that the client is connected to. The client connects only to the nodes it needs.
	Nodes []string
}

// Health returns the client's health without contacting a node, so it is suitable for a readiness probe. After the
// first call, or if [Options.OnEvent] is set, the client checks the cluster in the background every 10 s and whenever
// it loses a connection or a leader.
func (c *Client) Health() (h Health) {
	if c.isZero() || c.ctx.Err() != nil {
		return Health{Err: errs.New(CodeClosed, errs.ErrClosed, "")}
	}
	h.Nodes, h.Since, h.Err = c.transport.Health()
	if h.Err == nil {
		h.Err = c.transport.CheckOrganisation()
	}
	if since, outdated := c.self.Outdated(); h.Err == nil && outdated != nil {
		h.Since, h.Err = since, outdated
	}
	return h
}

// forgetErased drops what the client has cached about a mailbox that it has erased.
func (c *Client) forgetErased(name string, id [16]byte) {
	if box, err := c.mailbox(name); err == nil {
		box.markOutdated(wire.MailboxRef{Slot: box.slot, ID: id})
	}
}

// rigOf returns nil unless the options name a cluster that package clienttest runs in this process.
func rigOf(o *Options) *rig.Rig {
	return rig.Of(slices.AppendSeq([]string{o.Cluster}, maps.Values(o.Nodes))...)
}

// now returns the time for leases, messages, sessions and keys, which a test can move. Timeouts and pauses go by
// [time.Now].
func (c *Client) now() time.Time { return c.rig.Now() }

// mailbox returns the client's state for the mailbox with a name, and creates that state at first use. It checks the
// name, but makes no request.
func (c *Client) mailbox(name string) (*mailbox, error) {
	if c.isZero() {
		return nil, errs.NotConnected()
	}
	if b := c.boxes.keepMailbox(c, name); b != nil {
		return b, nil
	}
	return nil, errs.BadName(name)
}

// borrowMailbox is like [Client.mailbox], for a call that goes through many mailboxes once. It keeps none of them.
func (c *Client) borrowMailbox(name string) (*mailbox, error) {
	if b := c.boxes.borrowMailbox(c, name); b != nil {
		return b, nil
	}
	return nil, errs.BadName(name)
}

// reportNewKey logs that the pin of an identity has moved to a new key, and emits an [EventNewKey].
func (c *Client) reportNewKey(to *pinstore.Claim) {
	fingerprint := envelope.Fingerprint(to.Key)
	c.log.Warn("an identity has a new key, signed by its previous key or its organisation", "fingerprint", fingerprint)
	c.emit(Event{Kind: EventNewKey, Name: to.Name, Fingerprint: fingerprint})
}

// emitTransport passes an event of the transport on to the program, as an [Event].
func (c *Client) emitTransport(from transport.Event) {
	e := Event{Kind: EventKind(from.Kind), Node: from.Node, Err: from.Err, Until: from.Until}
	if e.Kind == EventRestored {
		e.Restore = restoreOf(from.Hello)
	}
	if e.Kind == EventRecovered {
		c.opts.reporter.reportRecovery()
	}
	c.emit(e)
}

// emit queues e for [Options.OnEvent]. It does not block, and may be called under any lock.
func (c *Client) emit(e Event) {
	if c.opts.OnEvent == nil {
		return
	}
	e.At = time.Now()
	q := &c.events
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	// Programs keep state by these or must not miss them, and they are rare.
	needed := e.Kind == EventRestored || e.Kind == EventOutage || e.Kind == EventRecovered || e.Kind == EventNewOwner
	if q.bytes >= eventsBytes && !needed {
		q.waiting[len(q.waiting)-1].Missed++
		return
	}
	q.waiting, q.bytes = append(q.waiting, e), q.bytes+e.memoryBytes()
	if !q.delivering {
		q.delivering = true
		q.deliverer.Go(func() {
			for e, ok := q.pop(); ok; e, ok = q.pop() {
				c.opts.OnEvent(e)
			}
		})
	}
}

// warn emits an [EventWarning] and logs it, without the name of the mailbox. It may be called under a sender's lock.
func (c *Client) warn(mailbox, format string, args ...any) {
	if c.warnings.markGiven(warning{format, mailbox}, c.now()) {
		err := fmt.Errorf(format, args...)
		c.emit(Event{Kind: EventWarning, Mailbox: mailbox, Err: err})
		c.transport.Go(func() { c.log.Warn(err.Error()) })
	}
}

// newID returns 16 random bytes, for the ID of a mailbox, a message, an attempt or a receiver.
func newID() (id [16]byte) {
	rand.Read(id[:])
	return id
}

func hexString(b []byte) string { return hex.EncodeToString(b) }
