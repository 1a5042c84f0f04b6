package model

import (
	"slices"
	"time"
)

// A rewind replaces the state of messages by their state in a snapshot. It is a restore or an import.
type rewind struct {
	*Call
	snapshot *Call
	former   uint64 // for a restore, the highest incarnation of the cluster that was lost
}

// Snapshot begins a backup or an export. Its recovery point lies between now and the end of the call.
func (m *Model) Snapshot() *Call {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.begin()
}

// Restore records that the cluster was replaced by a backup. Call it after the old cluster has stopped and before the
// new one serves clients. former is the highest incarnation that any client has seen.
func (m *Model) Restore(backup *Call, former uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.begin()
	c.end, c.outcome = c.begin, Succeeded
	m.restores = append(m.restores, rewind{Call: c, snapshot: backup, former: former})
}

// Import begins the import of an export into a mailbox that was deleted. Several exports are imported oldest first.
func (m *Model) Import(mailbox string, export *Call) *Call {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, c := m.mailboxes[mailbox], m.begin()
	b.imports = append(b.imports, rewind{Call: c, snapshot: export})
	return c
}

// rewinds returns the restores and imports that apply to x, oldest first. An import applies to the messages that were
// sent before its export ended, unless an earlier import since the deletion of the mailbox has processed them
// (docs/reference/backups.md, "Repeat an import, or move in stages").
func (x *message) rewinds() []rewind {
	b := x.box
	if len(b.imports) == 0 {
		return b.model.restores
	}
	all := slices.Clone(b.model.restores)
	var previous time.Time
	for _, w := range b.imports {
		if w.outcome == Refused || x.sent().After(w.snapshot.end) {
			continue
		}
		if previous.IsZero() || b.removedBetween(previous, w.begin) {
			all, previous = append(all, w), w.begin
		}
	}
	slices.SortFunc(all, func(a, b rewind) int { return a.begin.Compare(b.begin) })
	return all
}

// effect reports whether the state of x at t includes the effect of c. A rewind keeps the calls from before its
// snapshot and undoes the calls from after it (docs/operating/disaster-recovery.md, "Clients after a restore").
func (x *message) effect(c *Call, t time.Time) truth {
	result := c.by(t)
	for _, w := range slices.Backward(x.rewinds()) {
		switch {
		case w.begin.After(t): // a later rewind has undone this one, or it is in the future
			continue
		case c.begin.After(w.end):
			return result
		case c.end.Before(w.snapshot.begin):
		case c.begin.After(w.snapshot.end) && c.end.Before(w.begin) && w.by(t) == yes:
			return no
		default:
			result = min(result, maybe)
		}
		if w.by(t) == yes {
			t = w.snapshot.end
		}
	}
	return result
}

// era counts the restores and imports that began before t. Sequence numbers and leases are valid within one era.
func (x *message) era(t time.Time) (n int) {
	for _, w := range x.rewinds() {
		if !w.begin.After(t) {
			n++
		}
	}
	return n
}

// endOfEra returns the last time that belongs to the same era as t.
func (x *message) endOfEra(t time.Time) time.Time {
	for _, w := range x.rewinds() {
		if w.begin.After(t) {
			return w.begin.Add(-time.Nanosecond)
		}
	}
	return forever
}

// rewoundBetween reports whether any restore or import of the mailbox overlaps the period.
func (b *mailbox) rewoundBetween(from, to time.Time) bool {
	overlaps := func(w rewind) bool { return !w.end.Before(from) && !w.begin.After(to) }
	return slices.ContainsFunc(b.model.restores, overlaps) || slices.ContainsFunc(b.imports, overlaps)
}
