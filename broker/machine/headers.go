package machine

import (
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// A receiver opens a message with the header of its session. From feature level 3 on, a header is kept for as long as a
// message may need it, and then goes within minutes. A mailbox takes any number of them.
//
// Nodes do not know which session a message belongs to. But a session can be used only until its expiry time, so its
// messages have numbers between those that the mailbox gave when the header came and when the session was over. The
// header is needed as long as the queue has not passed these numbers, or one of them is parked or retained.

const (
	// A header is first checked when its session ends. Each further check waits as long as the session has been over,
	// within these limits.
	minCheckMinutes = 10
	maxCheckMinutes = 24 * 60
)

// headers holds the pending changes to session headers and to the schedule of their checks.
type headers struct {
	changed map[storage.HeaderCheck]storage.HeaderUse // rows of the batch, which reads do not see; zero: deleted
	deleted map[headerID]bool                         // headers that the batch deletes
	from    uint32                                    // there are no checks before this minute
	moved   storage.DaySession                        // the last one that dropSessionDays dealt with
}

type headerID struct {
	mailbox uint64
	session [16]byte
}

func (h *headers) afterWrite() {
	clear(h.changed)
	clear(h.deleted)
}

func (r mailboxRows) scheduleHeaderCheck(at storage.HeaderCheck, use storage.HeaderUse) {
	r.headers.changed[at] = use
	r.batch.PutHeaderCheck(at, &use)
}

// keepHeader stores the header of a new session. next is the number of the first message that may belong to it.
func (r mailboxRows) keepHeader(sender [16]byte, item *SessionItem, next uint64) {
	r.pending.mustWrite = true // others read headers without calling WriteOut
	delete(r.headers.deleted, headerID{r.mailbox, item.ID})
	r.batch.PutHeader(r.mailbox, item.ID, &storage.Session{
		Sender: sender, NotAfterMinutes: item.NotAfterMinutes, Header: item.Header,
	})
	over := item.NotAfterMinutes + clockSlackMillis/minuteMillis + 1
	at := storage.HeaderCheck{Minute: over, Mailbox: r.mailbox, ID: item.ID}
	r.scheduleHeaderCheck(at, storage.HeaderUse{First: next, Since: over})
}

// dropHeaders runs up to budget of the header checks that are due, and deletes the headers that no message needs. It
// reports whether it has run all of them.
func (m *Mail) dropHeaders(budget int) bool {
	now := uint32(m.confirmedMillis() / minuteMillis)
	due := m.dueHeaderChecks(now, budget)
	for i, l := range due {
		if i == budget || m.err != nil {
			m.headers.from = l.Minute
			return false
		}
		m.headers.changed[l.HeaderCheck] = storage.HeaderUse{}
		m.batch.DeleteHeaderCheck(l.HeaderCheck)
		mb := m.mailboxByNumber(l.Mailbox)
		rows := m.rowsOf(l.Mailbox)
		if mb != nil && mb.needsHeader(rows, &l.HeaderUse) {
			l.Minute = now + min(max(now-l.Since, minCheckMinutes), maxCheckMinutes)
			rows.scheduleHeaderCheck(l.HeaderCheck, l.HeaderUse)
			continue
		}
		if mb != nil {
			mb.sessions.evictSession(l.ID)
		}
		m.batch.DeleteHeader(l.Mailbox, l.ID)
		m.headers.deleted[headerID{l.Mailbox, l.ID}] = true
	}
	m.headers.from = now
	return true
}

// needsHeader reports whether a stored message may need a session header. The first check sets use.Last to the last
// message that can belong to the session.
func (mb *mailbox) needsHeader(rows mailboxRows, use *storage.HeaderUse) bool {
	if use.Last == 0 {
		use.Last = mb.queue.next - 1
	}
	use.Last = max(use.Last, mb.row.Imported.Last) // an import may go on long after a session is over
	if rows.level >= LevelReceipts {
		use.Last = max(use.Last, rows.receiptsTaken().LateSeq) // and so may the storing of receipts
	}
	inQueue := mb.queue.head < mb.queue.next && mb.queue.head <= use.Last && use.First <= use.Last
	return inQueue || mb.retainsBetween(rows, use.First, use.Last) ||
		mb.counts.parked.Any() && len(mb.parked.listBetween(rows, use.First, use.Last, 1)) > 0
}

// dropSessionDays deletes the days of session headers that are over. From LevelHeadersByNeed on, it first keeps those
// that a message still needs, as if they had been put now: a dead message may outlive the day of its header. It reports
// whether it has dealt with all of them. Otherwise it stops after budget of them.
func (m *Mail) dropSessionDays(budget int) bool {
	days := uint32(storage.SessionDays)
	if m.level >= LevelHeadersByNeed {
		days-- // readers find the headers in both places while they move
	}
	today := storage.SessionDay(m.confirmedMillis())
	over := today - min(today, days)
	if over <= m.group.SessionDay {
		return true
	}
	if m.level >= LevelHeadersByNeed && !m.keepNeededHeaders(over, budget) {
		return false
	}
	m.batch.DropSessions(m.group.SessionDay, over)
	m.group.SessionDay = over
	m.groupDirty = true
	return true
}

// keepNeededHeaders examines up to budget of the session headers that were stored before a day, and moves those that
// are still needed to undated rows. It reports whether it has examined all of them.
func (m *Mail) keepNeededHeaders(day uint32, budget int) (all bool) {
	now := uint32(m.confirmedMillis() / minuteMillis)
	all = true
	m.recordError(m.reader.DaySessions(m.headers.moved, day, func(at storage.DaySession, s *storage.Session) error {
		budget--
		if budget < 0 {
			all = false
			return storage.ErrStop
		}
		m.headers.moved = at
		m.batch.DeleteDaySession(at)
		mb := m.mailboxByNumber(at.Mailbox)
		rows := m.rowsOf(at.Mailbox)
		if mb != nil {
			mb.sessions.evictSession(at.ID) // it is remembered under its day
		}
		use := storage.HeaderUse{First: 1, Since: now}
		if mb != nil && mb.needsHeader(rows, &use) {
			m.pending.mustWrite = true
			m.batch.PutHeader(at.Mailbox, at.ID, s)
			rows.scheduleHeaderCheck(storage.HeaderCheck{Minute: now + minCheckMinutes, Mailbox: at.Mailbox, ID: at.ID},
				use)
		}
		return m.err
	}))
	return all && m.err == nil
}

type headerCheck struct {
	storage.HeaderCheck
	storage.HeaderUse
}

// dueHeaderChecks returns the checks that are scheduled before a minute, in order and including pending changes. If
// more than limit are due, it returns more than limit, of which the first limit have no gaps.
func (m *Mail) dueHeaderChecks(before uint32, limit int) (due []headerCheck) {
	m.recordError(m.reader.HeaderChecks(m.headers.from, before,
		func(at storage.HeaderCheck, use storage.HeaderUse) error {
			if _, changed := m.headers.changed[at]; !changed {
				due = append(due, headerCheck{at, use})
			}
			if len(due) > limit {
				return storage.ErrStop
			}
			return nil
		}))
	for at, use := range m.headers.changed {
		if use != (storage.HeaderUse{}) && at.Minute < before {
			due = append(due, headerCheck{at, use})
		}
	}
	slices.SortFunc(due, func(a, b headerCheck) int {
		return cmp.Or(cmp.Compare(a.Minute, b.Minute), cmp.Compare(a.Mailbox, b.Mailbox),
			slices.Compare(a.ID[:], b.ID[:]))
	})
	return due
}
