// Package quotas enforces the two limits of an owner that span all mail groups: the size of its messages, and the
// number of its mailboxes. No group's state machine can do that, because each sees only its own mailboxes. It also
// limits the growth of mailboxes on a tight disk, which no state machine can see.
//
// # Storage
//
// While the cluster has a storage quota, each node that leads a mail group asks all groups once a second how many bytes
// their owners have, and publishes the set of owners that are full. A send looks up the owner of its mailbox with
// [Storage.IsFull]. Only for a full owner does it go on to [Storage.AdmitSend], which looks for room among the retained
// messages of the mailbox and in the owner's reserve. One node also has the groups delete the idle uploads of full
// owners.
//
// # Mailboxes
//
// [Mailboxes.Reserve] counts the mailboxes of all groups, and those that this node has proposed. It asks other nodes
// only when a limit is near.
//
// # Growth
//
// While the disk of one of a group's voters is tight, [Growth.Admit] refuses the sends to mailboxes whose
// unacknowledged bytes keep growing. The last space before all sends are refused is thus left to the other mailboxes.
//
// # Locks
//
// The set of full owners is immutable and is replaced atomically, so a send to any other owner takes no lock. Each
// full owner has a lock for its reserve. [Mailboxes] has a lock for its reservations, and reads the counts of local
// groups under it. Each [Growth] has a lock, which a send takes only on a tight disk. No lock is held while another
// node is asked.
//
// # Invariants
//
//   - Both limits are approximate. An owner exceeds its storage quota by what is sent until the next sum, and the
//     leaders of several groups can exceed the limit on mailboxes by those that are in flight.
//   - A group that does not answer counts with its last sum of bytes, so an outage lifts no storage quota.
//   - Nothing here is replicated. A new leader works everything out from the rows, and renews the allowances.
package quotas

import (
	"io"

	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// Control is a node's replica of the control group, which stores the storage quotas.
type Control interface {
	Grants() *machine.Grants
}

// StorageGroup is what [Storage] needs from a mail group.
type StorageGroup interface {
	question.Asker
	ID() uint16
	Leader() string
	MustLead() error
	// ConfirmedMillis returns the time against which the group's messages expire.
	ConfirmedMillis() int64

	OwnerBytes() (map[string]int64, error)
	MailboxBytes(number uint64) (all, retained uint64, err error)
	// MailboxesWithUploads returns the owners of the mailboxes that have unfinished uploads, by the mailbox's number.
	MailboxesWithUploads() map[uint64]string
	// Messages returns a snapshot of the group's rows.
	Messages() (storage.Reader, io.Closer, error)
	// DiscardUploads proposes a command. Unless that fails, it calls done when the command has ended.
	DiscardUploads(command *machine.UploadDiscard, done func()) error
}

// MailboxGroup is what [Mailboxes] needs from a mail group. Owners are known by the hashes of their names.
type MailboxGroup interface {
	question.Asker
	// Mailboxes returns the number of the group's mailboxes. For a remote group, it is from a holder's last report.
	Mailboxes() int
	Owned(owner [16]byte) int
	Owners() map[[16]byte]int
}
