package machine

import "sync/atomic"

// Changes to messages stay pending in memory for several runs of Apply, so that many commands share one write of a
// mailbox's state row. The resulting rows are the same. A crash loses nothing, because the applied index is written
// with the changes, and the log has the later entries. The stores lag behind, however: call [Mail.WriteOut] before
// reading them.

// pendingLimits are how much may be pending.
type pendingLimits struct{ messages, mailboxes, rows int }

// maxPending bounds how long a write takes, because nothing is applied meanwhile. A write has a state row for each
// mailbox, and the other rows that wait. The more messages share a state row, the less each costs.
var maxPending = pendingLimits{messages: 256 << 10, mailboxes: 16 << 10, rows: maxPendingRows}

const (
	maxPendingRows = 32 << 10

	// rowsPerParked is about how many rows a parked message writes when it changes.
	rowsPerParked = 4

	// About how much memory each of these takes. A machine with a small cache has lower limits, so that neither
	// messages, mailboxes nor rows take more memory than the cache. No limit is below minPending.
	pendingMessageBytes = 128
	pendingMailboxBytes = 2 << 10
	pendingRowBytes     = 256
	minPending          = 1 << 10
)

// pendingWithin returns the limits on unwritten changes for a cache of this size, between minPending and maxPending.
func pendingWithin(cacheBytes int) pendingLimits {
	within := func(limit, bytes int) int { return max(minPending, min(limit, cacheBytes/bytes)) }
	return pendingLimits{
		messages:  within(maxPending.messages, pendingMessageBytes),
		mailboxes: within(maxPending.mailboxes, pendingMailboxBytes),
		rows:      within(maxPending.rows, pendingRowBytes),
	}
}

// With little to do, pending changes are written while that still takes only a few milliseconds. Nobody waits long for
// such a write, and it uses time in which there is nothing else to do.
const (
	calmMailboxes = 256
	busyPerMilli  = 30 // messages and commands; a message that is sent, leased and acked by itself counts six times
)

// pending measures the changes that are applied but not written yet.
type pending struct {
	any       atomic.Bool // stays set until their write is complete, so that WriteOut waits for it
	mustWrite bool        // some rows are read without a call of WriteOut, so all is written at once
	commands  int
	messages  int   // new messages and changes of state
	parked    int   // parked messages and other large rows
	cleared   int   // commands and changes that have left nothing to write
	since     int64 // replicated time of the last write
}

// countCommand counts a command before it is applied, and forces a write unless its kind has the flag deferWrite.
func (p *pending) countCommand(kind Kind) {
	if commandTable[kind].flags&deferWrite != 0 {
		p.commands++
	} else {
		p.mustWrite = true
	}
}

func (p *pending) reset(now int64) {
	p.any.Store(false)
	p.mustWrite = false
	p.commands = 0
	p.messages = 0
	p.parked = 0
	p.cleared = 0
	p.since = now
}

// isBusy reports whether so many commands come that it is better to write what they do together.
func (p *pending) isBusy(now int64) bool {
	return int64(p.commands+p.messages) > busyPerMilli*(now-p.since)
}

// mayDeferWrite reports whether the pending changes may stay in memory after this run.
func (m *Mail) mayDeferWrite() bool {
	limit := pendingWithin(m.cache.limit)
	rows := m.batch.Len() + len(m.ids.recent.rows) + rowsPerParked*m.pending.parked
	may := !m.pending.mustWrite && max(m.pending.commands, m.pending.messages)-m.pending.cleared < limit.messages &&
		len(m.touched) < limit.mailboxes && rows < limit.rows &&
		(len(m.touched) < calmMailboxes || m.pending.isBusy(m.now))
	if may {
		m.pending.any.Store(true)
	}
	return may
}

// WriteOut writes all pending changes to the stores, so that readers see everything that was applied before the call.
// It is safe to call from any goroutine, and returns the same errors as [Mail.Apply].
func (m *Mail) WriteOut() error {
	if !m.pending.any.Load() {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.writeOut(m)
}

// NextSeq returns the sequence number that the next message of the mailbox with a number gets. It includes pending
// changes without writing them, and is safe to call from any goroutine.
func (m *Mail) NextSeq(number uint64) (uint64, error) {
	m.mu.Lock()
	var next uint64
	if mb := m.cache.byNumber[number]; mb != nil {
		next = mb.queue.next
	}
	m.mu.Unlock()
	if next != 0 {
		return next, nil
	}
	state, err := m.reader.MailboxState(number) // a mailbox with pending changes is always in the cache
	return state.Next, err
}
