// Package server is the client-facing part of a node. It authenticates and authorizes clients, converts their requests
// into commands, and delivers messages to receivers.
//
// The server cannot decrypt message bodies: only package envelope can, and this package must not import it. The server
// reads rows and builds commands, but has no access to the Raft log, files or other nodes. Those are behind [Node],
// [Control] and [Mail], which tests replace.
//
// # Flow
//
// The listener accepts a connection and performs the TLS handshake, from which the caller gets its principal. The
// connection's reader then reads frames and dispatches each to its handler. A handler checks the caller's permissions
// against this node's replica of the grants, and proposes a command to the Raft group. The command's completion runs
// when the command has been applied, in the order of the log. It appends the reply to the connection's outbox, whose
// goroutine writes to the socket.
//
// A pull or a subscription is a receiver, which joins the wait list of its mailbox on the group's leader. When messages
// become ready, the receiver starts a round: it proposes a lease, and hands the leased messages to the connection's
// delivery queue, which reads the bodies and sends them. A wildcard subscription is a patternReceiver. It has its own
// goroutine, and leases from many mailboxes in one round. The leader also remembers when leases end, and proposes their
// expiry.
//
// # Handlers
//
// One table maps each request type to its handler. Most handlers receive a request, which contains the authenticated
// caller, and the decoded message. They return a reply or an error and do not see the connection. Streams and the hot
// data path (send, receive, ack) are methods of the connection, so that they can reuse its buffers.
//
// # Groups that the node lacks
//
// A node may hold only some of the mail groups. Most requests go to a group's leader and never notice that. The rest,
// such as listings and receipts, send a question to a node that holds the group. Package question explains that, and
// question.go routes the questions.
//
// # Services
//
// Four subjects have their own packages, with their own state and locks. The server authorizes their requests, encodes
// the replies and writes the audit events. services.go gives them what they need of the groups.
//
//   - Package [names] has signed statements, withdrawals, revocations and client certificates.
//   - Package [quotas] limits the bytes and the mailboxes of an owner across all groups.
//   - Package [receipts] finds receipt mailboxes, and carries receipts to them.
//   - Package [census] works out the troubles of mailboxes, and counts them for the metrics.
//
// Their loops and the server's own are the tasks of one [background.Group], from [Server.Serve] to [Server.Close].
//
// # Locks
//
// There is no lock for the whole server. On the path of messages, locks nest in these orders:
//
//   - conn.delivering comes first. It is held while a wildcard subscription reads bodies and waits for the outbox.
//   - patterns.mu guards all wildcard subscriptions of a group. It comes before waitList.mu, streaks.mu and shares.mu.
//   - receiver.mu comes before streaks.mu, pacing.mu and reservations.mu. It is never held together with patterns.mu.
//   - shares.mu comes before account.mu.
//
// No other lock of this package is taken while conn.mu, outbox.mu, waitList.mu, takeovers.mu, deadlines.mu or
// streaks.mu is held. In particular, the wait list calls its receivers only after it has released its lock.
//
// # Invariants
//
//   - Every request is answered exactly once. The goroutine that learns the outcome appends the reply to the
//     connection's outbox, which never blocks.
//   - A completion must not block, because the completions of other clients' commands wait behind it.
//   - A permission is checked again if the grants change while a command waits for room in the log, and before each
//     delivery.
//   - A client's principal comes from its certificate. No decision depends on what a client claims about itself.
//   - The state machine's checks are authoritative. When this package makes the same check earlier, it only saves a
//     commit.
//   - A reply covers all the groups that it is about. If one of them cannot be read, the request fails.
//   - No log line, metric or error contains a body or a key. Logs contain mailbox names only if the operator enables
//     that.
package server

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/census"
	"github.com/sealmq/sealmq/broker/internal/disks"
	"github.com/sealmq/sealmq/broker/internal/names"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/internal/quotas"
	"github.com/sealmq/sealmq/broker/internal/receipts"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Node is the node that a server belongs to. [node.Node] documents the methods.
type Node interface {
	Ready() bool
	Stopping() bool
	Stalled() bool
	StandsAside() bool
	SteppedAside() <-chan struct{}
	Incarnation() uint64
	NowMillis() int64
	Members() []node.Member
	Outstanding() []string
	LayoutVersion() uint64
	MemberStatuses() []node.MemberStatus
	FullVoter(group uint16) string
	Tightness(group uint16) disks.Tightness
	Placement(group uint16) storage.Placement
	Holdings(member string) []node.Holding
	OnDisk(live uint64) uint64
}

// Group contains the methods that all Raft groups of a node share. [node.Group] documents them.
type Group interface {
	ID() uint16
	Leader() string
	MustLead() error
	CatchUp(context.Context) error
	Status() node.Status
	Level() uint8
	NowMillis() int64
	Clock() *storage.Clock
	TimeState() node.TimeState
	ConfirmTime() error
	Rows() storage.Reader
	Propose(stands func() bool, commands ...node.Command) error
	ProposeRelief(stands func() bool, commands ...node.Command) error
	ProposeNow(node.Command) error
}

// Control is the control group, which stores grants, blocks and the audit log. See [node.Control].
type Control interface {
	Group
	Grants() *machine.Grants
	Renewals() machine.Renewals
	KeepCertificate(context.Context, *machine.CertificateSeen) (machine.Code, error)
	KeepStatements(context.Context, *machine.StatementPut) (machine.Code, error)
	Audit() *machine.AuditState
	Record(context.Context, *machine.Audit) (machine.Code, error)
	Fresh() bool
	Changed() <-chan struct{}
	Behind(index uint64, served map[string]bool) (reached, away []string)
}

// Mail is a mail group, which stores mailboxes and their messages. See [node.MailGroup].
type Mail interface {
	Group
	Held() bool
	Ask(ctx context.Context, encoded []byte) ([]byte, error)
	OnAsk(func(from string, encoded []byte) ([]byte, error))
	Follow(func(leading bool)) (stop func())
	OnFreed(func(*machine.Outcome))
	Lookup(mailbox [16]byte) (*storage.Mailbox, error)
	LookupKnown(rows []*storage.Mailbox, mailboxes [][16]byte)
	LookupVersion() uint64
	MailboxesIndex() uint64
	Mailboxes() int
	Owners() map[[16]byte]int
	Owned(owner [16]byte) int
	OwnerBytes() (map[string]int64, error)
	MailboxBytes(number uint64) (all, retained uint64, err error)
	MailboxesWithUploads() map[uint64]string
	MayRemember(mb *storage.Mailbox, principal string, id [16]byte) bool
	Remembers(mb *storage.Mailbox, principal string, id [16]byte) bool
	MayRememberDedupID(mb *storage.Mailbox, principal string, id [16]byte) bool
	RemembersDedupID(mb *storage.Mailbox, principal string, id [16]byte) bool
	WriteOut() error
	Messages() (storage.Reader, io.Closer, error)
	WrittenMessages() (storage.Reader, io.Closer)
	NextSeq(mailbox uint64) (uint64, error)
	Body(storage.Address) ([]byte, error)
	SealHeader(mailbox, session [16]byte, header []byte) ([]byte, error)
	Headers(mb *storage.Mailbox, sessions [][16]byte) (map[[16]byte][]byte, error)
	ForgetKey(mailbox [16]byte)
	ReceiptsChanged() <-chan struct{}
}

// Options configures a server.
type Options struct {
	Node      string // the node's id
	Advertise string // the address that clients should dial, if it differs from the member's address
	Cluster   [16]byte
	Version   string // the program's version

	Listener net.Listener // the server closes it
	TLS      *tls.Config  // refuses certificates that may not use this listener
	// CertificateEnds returns when the node's certificate expires, or the zero time if renewal is not due yet.
	CertificateEnds func() time.Time
	// Describe returns the node's information for a [wire.NodeShow] request.
	Describe func() *wire.NodeInfo
	// Posture, if set, returns the node's security checks of itself, which only operators may see.
	Posture func() wire.Posture
	// CheckRenewal parses a certificate. It returns an error unless a CA of the cluster has signed the certificate.
	CheckRenewal func(der []byte) (*pki.Certificate, error)
	// Trusted returns the validity of the certificates that the listener uses, including the trusted CAs.
	Trusted func() []pki.Life

	// Inherited are the settings that a new node should copy.
	Inherited []wire.NodeSetting

	// ListCurrent is [node.QuorumReads.ListCurrent].
	ListCurrent func(context.Context) []uint16

	Layouts  Layouts
	Backups  Backups
	Keys     Keys
	Erasures Erasures
	History  History
	Copy     Copy
	Program  Program // nil if the node cannot restart itself
	// Sign signs a statement with the key of the certificate that clients see.
	Sign func(message []byte) (signature, certificate []byte, err error)

	BodyBytes   int   // maximum size of a message body
	Connections int   // maximum number of client connections
	OutboxBytes int64 // budget for the unwritten replies and deliveries of all connections
	LargeFrames int   // maximum number of large frames that are read concurrently

	// Places, if set, returns how many connections the node's file descriptors allow at present. The results replace
	// Connections and [OperatorConnections]. Lobby, if set, replaces the default lobby for [Strangers] connections.
	Places func() (services, operators int)
	Lobby  *share.Lobby

	Subscriptions int           // maximum number of subscriptions and waiting pulls
	Mailboxes     int           // maximum number of mailboxes in all groups
	Share         share.Percent // one principal's quota of these limits

	Logger   *slog.Logger
	LogNames bool // log lines may name services and mailboxes
	Metrics  *Metrics
}

// Server serves the client protocol for one node.
type Server struct {
	o        Options
	node     Node
	control  Control
	mail     []*mailGroup // groups 1 to N
	log      *slog.Logger
	repeated *throttle.Log // throttles the log lines that clients can cause
	metrics  *Metrics
	numbers  numbering
	rig      *rig.Rig // nil except in test clusters

	clients  *listener
	outboxes *budget
	shares   *shares
	traffic  traffic
	sessions sessionRates
	blocks   chan struct{} // signals that a principal may have been blocked

	auditSlots chan struct{} // holds a value for each audit event that is being written
	refusals   refusals
	questions  question.Table
	answering  answering

	names         *names.Service
	receipts      *receipts.Service
	census        *census.Service
	storageQuotas *quotas.Storage
	mailboxQuotas *quotas.Mailboxes

	topics topicCache

	start      [16]byte // identifies this run of the node
	rehearsing sync.Mutex

	tasks    *background.Group
	unfollow []func()
	closing  sync.Once
}

// repeatedEvery is the minimum interval between repetitions of a log line.
const repeatedEvery = time.Second

// New returns a server for a running node. The server accepts no clients until [Server.Serve] is called.
func New(o Options, n Node, control Control, mail []Mail) *Server {
	s := &Server{
		o: o, node: n, control: control, log: o.Logger, metrics: o.Metrics,
		repeated: throttle.New(o.Logger, repeatedEvery),
		outboxes: &budget{limitBytes: o.OutboxBytes}, shares: newShares(&o),
		blocks: make(chan struct{}, 1),
	}
	s.tasks = background.NewGroup(context.Background())
	s.numbers = numbering(wire.SeqBase(n.Incarnation()))
	s.rig = rig.OfCluster(o.Cluster)
	s.clients = newListener(s, o.Listener, o.TLS)
	s.auditSlots = make(chan struct{}, maxAuditWritesPerNode)
	rand.Read(s.start[:])
	s.answering.ctx, s.answering.cancel = context.WithCancel(context.Background())
	for _, g := range mail {
		s.mail = append(s.mail, newMailGroup(s, g))
	}
	s.createServices()
	s.questions = newQuestionTable(s)
	s.metrics.registerServerMetrics(s)
	return s
}

// Serve starts the server's background work and returns immediately. The server accepts clients until [Server.Stop] or
// [Server.Close] is called.
func (s *Server) Serve() {
	s.tasks.Go(s.census.Run, s.storageQuotas.Run, s.watchGrants, s.watchStalls, s.recordRefusals, s.watchBlocks,
		s.watchSilence, s.watchCertificates, s.names.Run, s.receipts.Run)
	for _, g := range s.mail {
		g.OnAsk(g.answerPeer)
		s.unfollow = append(s.unfollow, g.Follow(g.handleLeaderChange), s.rig.Watch(rig.Nodes, g.awaitDueWork))
		s.tasks.Go(g.runExpiry, g.announceKeyless, g.deleteErased)
	}
	s.clients.done.Add(1)
	go s.clients.serve()
}

// Stop closes the listener. Existing connections are still served.
func (s *Server) Stop() { s.clients.stop() }

// Trim closes client connections until no more than most remain, and returns how many it closed. It closes the
// connections of operators last.
func (s *Server) Trim(most int) int { return s.clients.trim(most) }

// Close asks all clients to disconnect, completes the requests in flight, and returns when all connections are closed.
// If ctx is done before that, Close calls late and then closes the remaining connections.
func (s *Server) Close(ctx context.Context, late func()) {
	s.clients.drain(ctx, late)
	s.closing.Do(func() {
		s.tasks.Cancel() // The loops must not go on while an answer to another node waits for a slow disk.
		s.answering.stop()
		s.tasks.Stop()
		for _, stop := range s.unfollow {
			stop()
		}
	})
}

// watchGrants checks all clients and receivers again whenever the grants change. It disconnects blocked clients and
// stops receivers that have lost the receive permission.
func (s *Server) watchGrants(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.control.Changed():
			s.clients.disconnectBlocked()
			s.signalBlockCheck()
			s.storageQuotas.RequestRecount()
			for _, g := range s.mail {
				for _, p := range g.patterns.receivers() {
					p.signal()
				}
				g.waits.forEach(func(r *receiver) {
					if err := r.conn.mayReceive(r.row); err != nil {
						r.fail(err)
					}
				})
			}
		}
	}
}

// certificateCheckEvery is how often connections are checked for expired certificates.
const certificateCheckEvery = time.Minute

// watchCertificates disconnects clients whose certificates expire while they are connected. It also drops unused
// accounts, and queues the certificates that did not fit into the queue when their clients connected.
func (s *Server) watchCertificates(ctx context.Context) {
	look := time.NewTicker(certificateCheckEvery)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
			s.clients.disconnectExpired(time.UnixMilli(s.node.NowMillis()))
			s.shares.pruneAccounts(s.rig.Now())
			clients, _ := s.clients.listConns()
			for _, c := range clients {
				s.names.Certificates.EnqueueIfNew(c.certificate)
			}
		}
	}
}

// clientAddressOf returns the address at which clients dial a node, "" if it is not a member.
func (s *Server) clientAddressOf(of string) string {
	if of == s.o.Node && s.o.Advertise != "" {
		return s.o.Advertise
	}
	for _, m := range s.node.Members() {
		if m.Node == of {
			return m.Client
		}
	}
	return ""
}

// requireSlotLeader returns the mail group of a slot, and an error unless this node leads the group.
func (s *Server) requireSlotLeader(slot uint16) (*mailGroup, error) {
	if slot >= wire.Slots {
		return nil, refusal(wire.CodeBadRequest, "the slot number is out of range")
	}
	g := s.mail[slotGroup(slot, len(s.mail))-1]
	return g, g.MustLead()
}

// groupOf returns the mail group of a mailbox name.
func (s *Server) groupOf(name string) *mailGroup { return s.mail[GroupOf(name, len(s.mail))-1] }

// mailGroup returns the mail group with an id.
func (s *Server) mailGroup(id uint16) (*mailGroup, error) {
	if id == 0 || int(id) > len(s.mail) {
		return nil, refusal(wire.CodeBadRequest, "the mail group does not exist")
	}
	return s.mail[id-1], nil
}

// selectMailGroups returns the mail groups that a listing reads: the one with an id, or all of them if the id is 0.
func (s *Server) selectMailGroups(id uint16) (groups []*mailGroup) {
	for _, g := range s.mail {
		if id == 0 || id == g.ID() {
			groups = append(groups, g)
		}
	}
	return groups
}

// group returns the control group or the mail group with an id.
func (s *Server) group(id uint16) (Group, error) {
	if int(id) > len(s.mail) {
		return nil, refusal(wire.CodeBadRequest, "group %d does not exist", id)
	}
	return s.groups()[id], nil
}

// groups returns all groups, the control group first.
func (s *Server) groups() []Group {
	all := []Group{s.control}
	for _, g := range s.mail {
		all = append(all, g)
	}
	return all
}

// mayStore returns an error while the disk of any voter of a group is nearly full.
func (s *Server) mayStore(g Group) error {
	if member := s.node.FullVoter(g.ID()); member != "" {
		return refusal(wire.CodeFull, "the disk of node %s is nearly full", member)
	}
	return nil
}
