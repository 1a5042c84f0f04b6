// Package names keeps what a cluster knows about the names of its clients: the statements that organisations have
// signed, the withdrawals and revocations that end them, and the certificates with which clients connect. The control
// group stores all of that. This package decides what is stored and shown, and the server decides who may ask.
//
// Clients trust no node with statements: a node can withhold a statement, but cannot forge one.
//
// # Statements
//
// A statement is a signed name, which binds a name to an identity key, or a title, which lets a name own mailboxes.
// Statements are stored on shelves: each subject has one, and all patterns share one. [Statements.PrepareChange] turns
// a request into a [Change], whose commands the server commits, and [Service.LookUp] answers a client.
//
// A withdrawn title and the statements about an erased name move to a second shelf as past statements, because
// receivers still verify stored messages with them. Once a day, the leader of the control group deletes those that no
// message can need.
//
// # Certificates
//
// The server shows [Certificates] each certificate that a client connects with. One that is new to the cluster waits in
// a queue until [Service.Run] has stored it. The stored certificates tell which ones expire first, which names are
// retired, and whether signed names are enforced.
//
// # Health
//
// A [Check] judges the owner of a mailbox as a sender would, and [Service.CountSenders] judges the services that only
// send. Neither decides anything about a message.
//
// # Locks
//
// Each queue and cache has its own lock. senderCounter.mu comes before nameRulesCache.mu. That lock and
// certificateIndex.mu come before Certificates.mu and Certificates.parsing. No lock is held while a command is
// committed, and the only call on the path of messages, [FindRevocation], takes none.
//
// # Invariants
//
//   - The signature of every statement in a request is verified before it is stored, so readers do not verify it again.
//   - A withdrawn title is never shown as a current statement, even if a restore or a race has left its row.
//   - The limits of a shelf never stop a withdrawal or an erasure.
//   - Statements are deleted by the confirmed time, so a jump of the clocks deletes none.
//   - A connection whose certificate and signed name the cluster has causes no write.
package names

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Node is what this package needs from the node that it runs on.
type Node interface {
	NowMillis() int64
	// Incarnation changes with each restore of the cluster.
	Incarnation() uint64
}

// Control is a node's replica of the control group.
type Control interface {
	Leader() string
	MustLead() error
	NowMillis() int64
	// ConfirmedMillis is NowMillis without any jump of the clocks that nobody has confirmed.
	ConfirmedMillis() int64

	Rows() storage.Reader
	Grants() *machine.Grants
	Renewals() machine.Renewals
	Audit() *machine.AuditState

	// These methods have the group's leader commit a command, and wait for its result.
	KeepCertificate(context.Context, *machine.CertificateSeen) (machine.Code, error)
	KeepStatements(context.Context, *machine.StatementPut) (machine.Code, error)
	Record(context.Context, *machine.Audit) (machine.Code, error)
	// ProposeStatements proposes a command on the leader, and does not wait for its result.
	ProposeStatements(*machine.StatementPut) error
}

// MailGroup is a mail group, which this node need not hold.
type MailGroup interface {
	// FindAbsentSenders returns those of up to [SendersAsked] principals that have no session in the group. Principals
	// are known by their hashes. oldestImport is the Unix minute at which the oldest imported session ended, or the
	// highest value.
	FindAbsentSenders(ctx context.Context, senders [][16]byte) (absent [][16]byte, oldestImport uint32, err error)
}

// Options is the configuration of a [Service].
type Options struct {
	Self string // the name of this node
	// Trusted returns the validity of the certificates that the node's listener uses, including the trusted CAs.
	Trusted  func() []pki.Life
	Log      *slog.Logger
	Repeated *throttle.Log
}

// Service has the statements and certificates of one node, and answers what needs both. It is safe for concurrent use.
type Service struct {
	Statements   *Statements
	Certificates *Certificates

	node     Node
	control  Control
	mail     []MailGroup
	repeated *throttle.Log

	rules   nameRulesCache
	senders senderCounter
}

// New returns the service of a node. Certificates only wait in their queue until Run is called.
func New(node Node, control Control, mail []MailGroup, o Options) *Service {
	s := &Service{node: node, control: control, mail: mail, repeated: o.Repeated}
	s.Statements = &Statements{control: control}
	s.Certificates = &Certificates{
		node: node, control: control, statements: s.Statements, o: o, wakeUp: make(chan struct{}, 1),
	}
	s.senders.service = s
	return s
}

// Run stores new certificates and deletes unneeded past statements, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	background.Run(ctx, s.Certificates.run, s.sweepDaily)
}

// Collectors returns the metrics of certificates and signed names.
func (s *Service) Collectors() []prometheus.Collector {
	return []prometheus.Collector{s.Certificates, &s.senders}
}

// CountSenders returns the services whose signed names are missing or expire soon. The result may be from an earlier
// call.
func (s *Service) CountSenders() wire.SenderNames { return s.senders.countOrRepeat() }

// Refusal is an error that a request has caused, with the code and the detail for its client.
type Refusal struct {
	Code   wire.Code
	Detail string
}

func (r *Refusal) Error() string { return r.Code.String() + ": " + r.Detail }

// refusal returns a [Refusal] with a formatted detail.
func refusal(code wire.Code, format string, args ...any) error {
	return &Refusal{code, fmt.Sprintf(format, args...)}
}
