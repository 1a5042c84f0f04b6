// Package census works out the condition of mailboxes: their counts, their oldest waiting message and their troubles.
//
// Nothing is tracked on the path of messages. A condition is worked out on the group's leader when somebody asks: from
// a snapshot of the rows, from the mailbox's last ack and the failures since, from the receivers that wait on this
// node, and from the sightings, which are what was seen when somebody asked before.
//
// # Flow
//
// [Service.Explain] assesses one mailbox, and [Service.Survey] a part of a group. A reader of metrics starts a census,
// which assesses all mailboxes of the groups that this node leads. [Service.Run] takes it in batches, and then rests in
// proportion to the work. Readers meanwhile get the last result.
//
// # Locks
//
// The sightings have the only lock, and nothing is called under it. The result of a census is replaced atomically.
//
// # Invariants
//
//   - The package changes no row, and no decision about a message depends on it.
//   - The sightings are bounded and are not replicated. A mailbox without one is judged as at first sight.
//   - A node reports the metrics of a group only while it leads the group, so that a sum over nodes counts none twice.
package census

import (
	"io"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Group is what a census needs from a mail group.
type Group interface {
	ID() uint16
	MustLead() error
	NowMillis() int64
	// Messages returns a snapshot of the group's rows.
	Messages() (storage.Reader, io.Closer, error)
	// ListReceivers returns the receivers that wait for a mailbox on this node, including wildcard subscriptions.
	ListReceivers(*storage.Mailbox) []Receiver
	// FindLastAck returns what this node knows about the last ack in a mailbox.
	FindLastAck(mb *storage.Mailbox, nowMillis int64) wire.LastAck
	// FindFailures returns the failed deliveries that this node has seen in a mailbox since its last ack.
	FindFailures(*storage.Mailbox) Failures
	// FlagGrowth adds to the condition of a mailbox that it has grown too much for a tight disk, if it has.
	FlagGrowth(*wire.MailboxCondition, *storage.Mailbox) error
}

// Receiver is a pull or a subscription that waits for the messages of a mailbox.
type Receiver interface {
	Principal() string
	// HasKey reports whether the receiver can open the messages of a key epoch.
	HasKey(epoch uint32) bool
	// HasCredit reports whether the receiver would take another message.
	HasCredit() bool
}

// OwnerCheck finds the troubles that the signed names and titles of a mailbox's owner cause. It may cache them.
type OwnerCheck interface {
	FindTroubles(*storage.Mailbox) (wire.Troubles, error)
}

// Options has what a [Service] needs from the other subjects of a server.
type Options struct {
	// ClientSeq converts a stored sequence number into the one that clients see.
	ClientSeq func(stored uint64) uint64
	// NewOwnerCheck returns a check for one request, or for one batch of a census.
	NewOwnerCheck func() OwnerCheck
	// FindKeysTrouble returns the trouble that the dates of a mailbox's keys cause, or 0.
	FindKeysTrouble func(rows storage.Reader, mb *storage.Mailbox, nowMillis int64) (wire.Troubles, error)
	// FlagQuota adds to the condition of a mailbox that its owner has reached its storage quota, if it has.
	FlagQuota func(*wire.MailboxCondition, *storage.Mailbox)
	Repeated  *throttle.Log
}

// Service assesses the mailboxes of one node, and is the [prometheus.Collector] of their metrics. It is safe for
// concurrent use.
type Service struct {
	mail      []*mailGroup // groups 1 to N
	o         Options
	sightings sightings

	asked chan chan struct{} // Run receives from it when a census is due, and closes the channel afterwards
	last  atomic.Pointer[[]groupCount]
}

// mailGroup is a mail group together with the service that assesses it.
type mailGroup struct {
	Group
	service *Service
}

// New returns the service of a node, given all mail groups in order. It has no metrics until Run is called.
func New(groups []Group, o Options) *Service {
	s := &Service{o: o, asked: make(chan chan struct{})}
	for _, g := range groups {
		s.mail = append(s.mail, &mailGroup{g, s})
	}
	return s
}
