// Package receipts takes receipts from the mail group in which their messages have ended to the mailboxes that have
// asked for them, which are their targets. A target can be in any group, and this node need not hold that group.
//
// # Flow
//
// When a message asks for a receipt, [Service.FindMailbox] finds the target, and the request is stored with the
// message. When the message ends, the state machine puts a receipt into its group's outbox, which has a queue for each
// target. A receiver can add a sealed receipt to its ack, whose session header [Service.SealHeader] encrypts.
//
// The leader of each group runs a carrier. In each round, the carrier packs the next receipts into one shipment for
// each group that has targets, and sends it to that group's leader, which proposes to store them. The answer says how
// far each target's cursor has moved. A later round deletes the receipts up to there from the outbox. A target that
// refuses receipts, or a group that does not answer, is tried again after a growing pause.
//
// # Locks
//
// Each carrier, each cache of a remote group and each [CacheLeases] has one lock. None is held together with another,
// or while a command is proposed or another node is asked. The completions of a carrier's commands take its lock, and
// do not block otherwise.
//
// # Invariants
//
//   - A shipment may be repeated. The target's cursor stores each receipt once, as package machine explains.
//   - A receipt leaves the outbox only after its target has passed it or was deleted, and not while a backup may have
//     captured the target but not yet the outbox.
//   - A carrier's memory only saves work, so a new leader starts without any.
//   - At most one shipment from a group to a group is under way, and a group that is down delays no other.
//   - A target is refused only by its current state, never by a replica or a cache that lags.
package receipts

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/storage"
)

// Control is a node's replica of the control group, which knows of running backups.
type Control interface {
	CatchUp(context.Context) error
	Rows() storage.Reader
}

// Group is what receipts need from a mail group.
type Group interface {
	question.Asker
	ID() uint16
	MustLead() error
	CatchUp(context.Context) error
	NowMillis() int64

	// Rows has the changes of the outbox only after WriteOut. ReceiptsChanged signals that there are such changes.
	Rows() storage.Reader
	WriteOut() error
	ReceiptsChanged() <-chan struct{}

	Lookup(mailbox [16]byte) (*storage.Mailbox, error)
	// FetchMailbox asks another node for a mailbox, and returns nil if there is none. If current is set, that node
	// catches up first.
	FetchMailbox(ctx context.Context, id [16]byte, current bool) (*storage.Mailbox, error)

	// SealHeader encrypts a session header with a mailbox's secret, which it caches until ForgetKey is called.
	SealHeader(mailbox, session [16]byte, header []byte) ([]byte, error)
	ForgetKey(mailbox [16]byte)

	// MayStore returns an error while the group has no room for more messages.
	MayStore() error
	// ProposeAll proposes commands together. If it fails, none of them completes.
	ProposeAll(...Command) error
	// WakeReceivers offers receivers the messages that a command has made ready.
	WakeReceivers(*machine.Outcome)
}

// Command is a command to propose. Done receives its outcome, and must neither block nor keep the outcome.
type Command struct {
	Append func(dst []byte) []byte
	Done   func(*machine.Outcome, error)
}

// Options is the configuration of a [Service].
type Options struct {
	// TTLOf returns the TTL with which messages and receipts for a mailbox are dated.
	TTLOf    func(*storage.Mailbox) time.Duration
	Metrics  Metrics
	Repeated *throttle.Log
}

// defaultTTL is the TTL of a receipt whose target has no longer one.
const defaultTTL = schema.DefaultTTLMillis * time.Millisecond

// Service moves the receipts of one node. It is safe for concurrent use.
type Service struct {
	control Control
	mail    []*mailGroup // groups 1 to N
	o       Options
}

// mailGroup is a mail group with what this package remembers about it.
type mailGroup struct {
	Group
	service *Service
	carrier *carrier
	remote  remoteCache // used while the group is not local
}

// New returns the service of a node, given all mail groups in order. It answers questions before Run is called.
func New(control Control, groups []Group, o Options) *Service {
	s := &Service{control: control, o: o}
	for _, group := range groups {
		g := &mailGroup{Group: group, service: s}
		g.carrier = newCarrier(g)
		s.mail = append(s.mail, g)
	}
	return s
}

// Run carries the receipts of the groups that this node leads, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var tasks []background.Task
	for _, g := range s.mail {
		tasks = append(tasks, g.announceReceipts, g.carrier.run)
	}
	background.Run(ctx, tasks...)
}

// SetLeading records whether this node leads a group, and wakes the group's carrier. It never blocks.
func (s *Service) SetLeading(group uint16, leading bool) {
	c := s.mail[group-1].carrier
	c.leads.Store(leading)
	c.signal()
}

// Questions returns the rows for the questions that this package asks.
func (s *Service) Questions() []question.Row {
	return []question.Row{
		question.Handle(s.answerSeal), question.Handle(s.answerDelayed), question.Handle(s.answerShipment),
	}
}

// nowMinutes returns the group's time in Unix minutes.
func (g *mailGroup) nowMinutes() uint32 { return uint32(g.NowMillis() / 60_000) }
