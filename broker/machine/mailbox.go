package machine

import "github.com/sealmq/sealmq/storage"

// mailbox is the cached state of a mailbox, including the changes that are not written yet. The package comment
// describes the states of its messages and the invariants of its counts.
type mailbox struct {
	// The fields are grouped by the commands that use them, so that each command prefetches only its own. Every command
	// needs these:
	number   uint64 // the same as in row
	queue    queue
	epochs   keyEpochs
	counts   counts
	settings *settings // shared by all mailboxes for which nothing was set
	dirty    bool      // the state row is out of date
	touched  bool      // may have changed since the last write
	deleted  bool
	passed   passedOver

	// room provides the initial backing arrays of other fields, so a message touches one or two pages of memory instead
	// of nine.
	room struct {
		pages  [4]*page
		epochs [1]storage.EpochState

		// Sends need these:
		sessions  [roomSenders]knownSession
		producers [roomSenders]producer
	}
	sessions  sessions
	producers producers
	expiry    expiryBucket

	// Leases and acks need these:
	leased    leasedSum
	receiving int // the number of writes for which its addresses stay cached
	leases    leases

	// These are needed seldom:
	row       *storage.Mailbox // never changed, only replaced
	parked    parkedSet
	retained  retainedBlocks
	features  storage.FeatureCounts
	order     *ordering // nil until an ordering key or strict order is used
	noneWaits uint64    // no message below this number is delayed or dead
	newer     *mailbox  // in the cache
	older     *mailbox
	cost      int

	storedBytes uint64 // counts.bytes as of the last write
}

// roomSenders is the number of senders for which mailbox.room has memory.
const roomSenders = maxInlineProducers

// counts contains the number of messages in each state. Ready messages are counted in keyEpochs instead.
type counts struct {
	leased, delayed, dead uint64
	returned              uint64 // queued messages that are ready again after a lease
	bytes                 uint64 // of the body records of all live messages
	shared                uint64 // the part of bytes that is in shared bodies
	ended                 storage.Ended
	parked                storage.ParkedCounts // the parked messages, which the other counts include
}

// setRow replaces the mailbox's row, and with it the settings.
func (mb *mailbox) setRow(row *storage.Mailbox) {
	mb.row = row
	mb.settings = settingsOf(row)
}

// countReady counts the messages that a receiver could get now: none while receiving is paused, or while the first
// message of a strict mailbox holds up the others.
func (mb *mailbox) countReady() uint64 {
	if mb.settings.paused&PauseReceiving != 0 || mb.settings.strict && mb.strictlyBlocked() {
		return 0
	}
	return mb.epochs.countReady()
}

// seqSpan is the sequence numbers from first to last, both included.
type seqSpan struct{ first, last uint64 }

func (s seqSpan) count() uint64 { return s.last - s.first + 1 }
