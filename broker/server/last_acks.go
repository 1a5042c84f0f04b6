package server

import (
	"cmp"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/census"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// lastAcksKept is the number of mailboxes in each of the two generations of a lastAcks.
const lastAcksKept = 30_000

// lastAcks remembers when the mailboxes of a group last had an acknowledgement, and what has failed since, while this
// node leads the group. When the newer generation is full, the older one is forgotten.
type lastAcks struct {
	mu           sync.Mutex
	newer, older ackGeneration
}

type ackGeneration struct {
	sinceMillis int64
	byMailbox   map[[16]byte]lastAck
}

type lastAck struct {
	millis int64
	by     *profile // outlasts its connection, so that a worker that has died can be found
	failed census.Failures
}

// reset forgets everything. sinceMillis is the time at which this node began to lead, or 0 if it has ceased to.
func (a *lastAcks) reset(sinceMillis int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.newer = ackGeneration{sinceMillis: sinceMillis}
	a.older = ackGeneration{sinceMillis: sinceMillis}
}

// recordAck records the time and the connection of an ack command, if it has acknowledged any message.
func (a *lastAcks) recordAck(o *machine.Outcome, by *profile) {
	if !slices.ContainsFunc(o.Codes, func(run machine.CodeRun) bool { return run.Code == machine.CodeOK }) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.putLocked(o, lastAck{millis: o.TimeMillis, by: by})
}

// recordFailures records that a command has returned n messages that were rejected, or whose leases had expired.
func (a *lastAcks) recordFailures(o *machine.Outcome, n uint32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	last := a.getLocked(o.Mailbox)
	last.failed.Add(n, o.TimeMillis)
	a.putLocked(o, last)
}

// findFailures returns the failed deliveries of a mailbox since its last ack.
func (a *lastAcks) findFailures(mailbox [16]byte) census.Failures {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.getLocked(mailbox).failed
}

// putLocked replaces what is known of a command's mailbox. The caller holds the lock.
func (a *lastAcks) putLocked(o *machine.Outcome, last lastAck) {
	if len(a.newer.byMailbox) >= lastAcksKept {
		a.older = a.newer
		a.newer = ackGeneration{sinceMillis: o.TimeMillis}
	}
	if a.newer.byMailbox == nil {
		a.newer.byMailbox = map[[16]byte]lastAck{}
	}
	a.newer.byMailbox[o.Mailbox] = last
}

func (a *lastAcks) forget(mailbox [16]byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.newer.byMailbox, mailbox)
	delete(a.older.byMailbox, mailbox)
}

// getLocked returns the last ack of a mailbox, or the zero value. The caller holds the lock.
func (a *lastAcks) getLocked(mailbox [16]byte) lastAck {
	return cmp.Or(a.newer.byMailbox[mailbox], a.older.byMailbox[mailbox])
}

// findReceiver returns the connection that sent the last ack, or nil if that is not known.
func (a *lastAcks) findReceiver(mailbox [16]byte) *profile {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.getLocked(mailbox).by
}

// find returns the time of a mailbox's last ack. If none is remembered, it returns the time since which there has been
// none.
func (a *lastAcks) find(mb *storage.Mailbox, nowMillis int64) wire.LastAck {
	a.mu.Lock()
	defer a.mu.Unlock()
	if at := a.getLocked(mb.ID).millis; at != 0 {
		return wire.LastAck{Seen: true, Millis: at}
	}
	if a.older.sinceMillis == 0 { // The server has not learnt yet that this node leads.
		return wire.LastAck{Millis: nowMillis}
	}
	return wire.LastAck{Millis: max(a.older.sinceMillis, mb.CreatedMillis)}
}
