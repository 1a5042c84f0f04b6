package machine

import "github.com/sealmq/sealmq/storage"

// mailbox is a mailbox in memory. Changes that are not written yet are only here. Commands use its verbs, and see no
// page, span or row:
//
//	store    stores the messages of a send
//	give     leases the next messages to a receiver
//	settle   ends a lease for some messages
//	extend   moves the deadline of leased messages
//	free     makes messages ready whose lease or delay has run out
//	release  makes everything ready that a receiver holds
//	expire   removes messages whose not-after has passed
//
// The verbs change the state of a message only through append and move, which also update every count that depends on
// it. The two exceptions are in mailbox_shortcut.go.
type mailbox struct {
	// With many mailboxes, the processor's nearer caches have little of each. So the fields lie in the order of who
	// needs them, and a command prefetches only its own. Every command needs these:
	number   uint64 // the same as in row
	queue    queue
	epochs   keyEpochs
	counts   counts
	settings *settings // shared by all mailboxes for which nothing was set
	dirty    bool      // the state row is out of date
	touched  bool      // may have changed since the last write
	deleted  bool
	passed   passedOver

	// room is where the slices of the other fields begin. So most of what a message needs is on one or two pages of
	// memory, instead of nine.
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
	receiving int // for how many more writes the cache counts it as one that somebody receives from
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

// roomSenders is how many senders fit into the room of a mailbox: as many as its state row can have.
const roomSenders = maxInlineProducers

// counts says how many messages are in each state. Those that can be leased are counted by key epoch instead.
type counts struct {
	leased, delayed, dead uint64
	returned              uint64 // in the line, can be leased, and were leased before
	bytes                 uint64 // of the body records of all live messages
	shared                uint64 // of bytes, are shared bodies
	ended                 storage.Ended
	parked                storage.ParkedCounts // of those above and of the ready ones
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
