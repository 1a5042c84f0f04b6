package node

import (
	"iter"
	"log/slog"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/storage"
)

// keyedIDBytes is how much of a node's memory a keyed id takes at most, for as long as the node remembers it.
const keyedIDBytes = 8

// keyedTally counts the keyed ids that a node remembers, by the hash of their sender.
type keyedTally = share.Tally[[16]byte]

// keyedQuota limits the idempotency keys that a node remembers for each sender.
type keyedQuota struct {
	memory Memory
	log    *slog.Logger
	full   atomic.Pointer[keyedTally] // nil while every sender has room
}

// recountIDs determines which senders have used up their quota of remembered idempotency keys. Their messages
// with new keys are refused until some keys are forgotten. A message that is sent again still gets its first answer.
func (q *keyedQuota) recountIDs(replicas iter.Seq[*Mail]) {
	ids, most := 0, int(q.memory.KeyedIDs/keyedIDBytes)
	for g := range replicas {
		ids += int(g.machine.KeyedIDs())
	}
	var full *keyedTally
	if ids >= q.memory.KeyedShare.Of(most) {
		tally := share.NewTally[[16]byte](most, q.memory.KeyedShare)
		for g := range replicas {
			for sender, has := range g.machine.KeyedSenders() {
				tally.Add(sender, has)
			}
		}
		if tally.Refuses() {
			full = tally
		}
	}
	before := q.full.Swap(full)
	switch {
	case full != nil && before == nil:
		q.log.Warn("refusing messages with idempotency keys from senders that have reached the quota set by "+
			"limits.memory and limits.share", "ids", ids)
	case before != nil && full == nil:
		q.log.Info("accepting messages with idempotency keys again", "ids", ids)
	}
}

// MayRemember reports whether a message with an idempotency key can be accepted. It can if there is capacity to
// remember the key, or if the key is already known.
func (g *Mail) MayRemember(mb *storage.Mailbox, principal string, id [16]byte) bool {
	full := g.node.keyedQuota.full.Load()
	return full == nil || full.Room(storage.Hash16(principal)) > 0 || g.Remembers(mb, principal, id)
}

// MayRememberDedupID is like [Mail.MayRemember] for a deduplication ID.
func (g *Mail) MayRememberDedupID(mb *storage.Mailbox, principal string, id [16]byte) bool {
	full := g.node.keyedQuota.full.Load()
	return full == nil || full.Room(storage.Hash16(principal)) > 0 || g.RemembersDedupID(mb, principal, id)
}

// RemembersDedupID is like [Mail.Remembers] for a deduplication ID.
func (g *Mail) RemembersDedupID(mb *storage.Mailbox, principal string, id [16]byte) bool {
	return g.machine.RemembersDedupID(mb, principal, id)
}

// Remembers reports whether a mailbox has already stored a message with this idempotency key from this principal.
func (g *Mail) Remembers(mb *storage.Mailbox, principal string, id [16]byte) bool {
	return g.machine.Remembers(mb, principal, id)
}
