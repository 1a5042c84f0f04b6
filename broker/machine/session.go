package machine

import (
	"cmp"
	"math"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// SessionItem is the header of an end-to-end session, which the leader has encrypted with the mailbox's secret.
type SessionItem struct {
	ID              [16]byte
	NotAfterMinutes uint32
	Header          []byte
}

func appendSessions(dst []byte, items []SessionItem) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(items)))
	for i := range items {
		dst = append(dst, items[i].ID[:]...)
		dst = codec.AppendU32(dst, items[i].NotAfterMinutes)
		dst = codec.AppendBytes(dst, items[i].Header)
	}
	return dst
}

func sessionsSize(items []SessionItem) int {
	n := codec.UvarintLen(uint64(len(items)))
	for i := range items {
		n += 20 + codec.UvarintLen(uint64(len(items[i].Header))) + len(items[i].Header)
	}
	return n
}

func readSessions(r *codec.Reader, dst []SessionItem) []SessionItem {
	dst = dst[:0]
	for range r.Count(MaxSendSessions, 21) {
		s := SessionItem{ID: r.Array16(), NotAfterMinutes: r.U32(), Header: r.Bytes(MaxSessionHeaderBytes)}
		dst = append(dst, s)
	}
	return dst
}

// SessionPut stores session headers. Each item gets its own result. A session that the same principal has already
// registered gets CodeOK.
type SessionPut struct {
	Principal string
	Mailbox   [16]byte
	Items     []SessionItem
}

// Append appends the command to an entry.
func (c *SessionPut) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindSessionPut)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = appendSessions(dst, c.Items)
	return frame(dst, start)
}

func (c *SessionPut) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Items = readSessions(r, c.Items)
	if c.Principal == "" || len(c.Items) == 0 {
		r.Fail(errRange)
	}
}

// putSessions stores a sender's session headers in a mailbox, and adds a code for each to the outcome. It refuses if
// the mailbox does not exist.
func (m *Mail) putSessions(c *SessionPut, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	sender := m.names.hash(c.Principal)
	for i := range c.Items {
		o.addCodes(mb.sessions.put(rows, sender, &c.Items[i], mb.queue.next), 1)
	}
}

// sessions caches the end-to-end sessions of a mailbox. Most mailboxes have few senders, for which a short list causes
// fewer cache misses than a map.
type sessions struct {
	few  []knownSession
	many map[[16]byte]session      // all of them, if there are more than maxFewSessions
	live map[[16]byte]liveSessions // by sender
}

// session is what a send needs to know of a session's row.
type session struct {
	day             uint32 // on which it was put; undated if the header is kept for as long as it is needed
	sender          [16]byte
	notAfterMinutes uint32
}

// undated is the day of a session whose header is kept for as long as a message needs it.
const undated = math.MaxUint32 - 1

type knownSession struct {
	id [16]byte
	session
}

// liveSessions has the expiry times of the sessions that a sender has put on a day, and on the day before.
type liveSessions struct {
	day              uint32
	today, yesterday storage.LiveSessions
}

const maxFewSessions = 8

// put stores the header of a session. If the same sender has put the session before, put returns CodeOK. next is the
// number of the first message that may belong to the session.
func (s *sessions) put(rows mailboxRows, sender [16]byte, item *SessionItem, next uint64) Code {
	notAfter := int64(item.NotAfterMinutes) * minuteMillis
	if notAfter <= rows.now || notAfter > rows.now+MaxSessionMillis {
		return CodeExpired
	}
	if have, ok := s.get(rows, item.ID); ok {
		if have.sender != sender {
			return CodeSessionUnknown // another sender has this id: the client must draw a new one
		}
		return CodeOK
	}
	if rows.err != nil {
		return CodeSessionUnknown
	}
	if rows.level >= levelHeadersByNeed {
		rows.keepHeader(sender, item, next)
		s.cacheSession(item.ID, session{undated, sender, item.NotAfterMinutes})
		return CodeOK
	}
	live := s.liveOf(rows, sender)
	if rows.minutesLeft(live.today.NotAfterMinutes...)+rows.minutesLeft(live.yesterday.NotAfterMinutes...)+
		rows.minutesLeft(item.NotAfterMinutes) > MaxSessionMinutes {
		return CodeSessionLimit
	}
	live.today.NotAfterMinutes = slices.DeleteFunc(live.today.NotAfterMinutes, rows.hasExpired)
	live.today.NotAfterMinutes = append(live.today.NotAfterMinutes, item.NotAfterMinutes)
	s.live[sender] = live
	rows.putLiveSessions(live.day, sender, &live.today)
	row := storage.Session{Sender: sender, NotAfterMinutes: item.NotAfterMinutes, Header: item.Header}
	rows.putSession(live.day, item.ID, &row)
	s.cacheSession(item.ID, session{live.day, sender, item.NotAfterMinutes})
	return CodeOK
}

// checkUsable says whether a sender may send under a session now.
func (s *sessions) checkUsable(rows mailboxRows, id, sender [16]byte) Code {
	have, ok := s.get(rows, id)
	if !ok || have.sender != sender || int64(have.notAfterMinutes)*minuteMillis+clockSlackMillis < rows.now {
		return CodeSessionUnknown
	}
	return CodeOK
}

// get finds a session whose header is kept for as long as it is needed, or that was put today or yesterday; an older
// one is past its expiry time.
func (s *sessions) get(rows mailboxRows, id [16]byte) (session, bool) {
	today := storage.SessionDay(rows.now)
	if have, ok := s.findCached(id); ok {
		// After the time was set back, the cache must not find what the store would not.
		return have, have.day == undated ||
			have.day+1 >= today && have.day <= today && have.day >= rows.group.SessionDay
	}
	if row, ok := rows.readHeader(id); ok {
		have := session{undated, row.Sender, row.NotAfterMinutes}
		s.cacheSession(id, have)
		return have, true
	}
	for day := today; day+1 >= today; day-- {
		if row, ok := rows.readSession(day, id); ok {
			have := session{day, row.Sender, row.NotAfterMinutes}
			s.cacheSession(id, have)
			return have, true
		}
		if day == 0 {
			break
		}
	}
	return session{}, false
}

// liveOf returns the live sessions of a sender, and keeps them in s.live.
func (s *sessions) liveOf(rows mailboxRows, sender [16]byte) liveSessions {
	today := storage.SessionDay(rows.now)
	live, ok := s.live[sender]
	switch {
	case ok && live.day == today:
		return live
	case ok && live.day+1 == today:
		live = liveSessions{day: today, yesterday: live.today}
	default:
		live = liveSessions{day: today, today: rows.readLiveSessions(today, sender)}
		if today > 0 {
			live.yesterday = rows.readLiveSessions(today-1, sender)
		}
	}
	if s.live == nil {
		s.live = map[[16]byte]liveSessions{}
	}
	s.live[sender] = live
	return live
}

// minutesLeft returns for how many minutes in total sessions may still be used, with each rounded up. None counts for
// more than MaxCountedMinutes.
func (t *transaction) minutesLeft(notAfterMinutes ...uint32) (minutes int64) {
	for _, notAfter := range notAfterMinutes {
		left := (int64(notAfter)*minuteMillis - t.now + minuteMillis - 1) / minuteMillis
		minutes += min(max(left, 0), MaxCountedMinutes)
	}
	return minutes
}

// findCached finds a session that is in memory.
func (s *sessions) findCached(id [16]byte) (session, bool) {
	for i := range s.few {
		if s.few[i].id == id {
			return s.few[i].session, true
		}
	}
	found, ok := s.many[id]
	return found, ok
}

func (s *sessions) cacheSession(id [16]byte, new session) {
	for i := range s.few {
		if s.few[i].id == id {
			s.few[i].session = new
			return
		}
	}
	switch {
	case s.many != nil:
		s.many[id] = new
	case len(s.few) < maxFewSessions:
		s.few = append(s.few, knownSession{id, new})
	default:
		s.many = map[[16]byte]session{id: new}
		for i := range s.few {
			s.many[s.few[i].id] = s.few[i].session
		}
		s.few = nil
	}
}

// evictSession removes a session from memory.
func (s *sessions) evictSession(id [16]byte) {
	delete(s.many, id)
	s.few = slices.DeleteFunc(s.few, func(k knownSession) bool { return k.id == id })
}

func (s *sessions) len() int { return len(s.few) + len(s.many) }

// append appends the sessions in s.few. If there are more sessions, it appends none.
func (s *sessions) append(dst []byte) []byte {
	dst = append(dst, uint8(len(s.few)))
	for i := range s.few {
		k := &s.few[i]
		dst = append(append(dst, k.id[:]...), k.sender[:]...)
		dst = codec.AppendU32(codec.AppendU32(dst, k.day), k.notAfterMinutes)
	}
	return dst
}

// knownBytes is how many bytes append uses for each session, after one byte with their number.
const knownBytes = 40

func (s *sessions) read(r *codec.Reader, n int) {
	for range n {
		k := knownSession{id: r.Array16()}
		k.sender = r.Array16()
		k.day = r.U32()
		k.notAfterMinutes = r.U32()
		s.few = append(s.few, k)
	}
}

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

// scheduleHeaderCheck stores when a tick must check whether any message still needs a session header.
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
	if rows.level >= levelReceipts {
		use.Last = max(use.Last, rows.receiptsTaken().LateSeq) // and so may the storing of receipts
	}
	inQueue := mb.queue.head < mb.queue.next && mb.queue.head <= use.Last && use.First <= use.Last
	return inQueue || mb.retainsBetween(rows, use.First, use.Last) ||
		mb.counts.parked.Any() && len(mb.parked.listBetween(rows, use.First, use.Last, 1)) > 0
}

// dropSessionDays deletes the days of session headers that are over. From levelHeadersByNeed on, it first keeps those
// that a message still needs, as if they had been put now: a dead message may outlive the day of its header. It reports
// whether it has dealt with all of them. Otherwise it stops after budget of them.
func (m *Mail) dropSessionDays(budget int) bool {
	days := uint32(storage.SessionDays)
	if m.level >= levelHeadersByNeed {
		days-- // readers find the headers in both places while they move
	}
	today := storage.SessionDay(m.confirmedMillis())
	over := today - min(today, days)
	if over <= m.group.SessionDay {
		return true
	}
	if m.level >= levelHeadersByNeed && !m.keepNeededHeaders(over, budget) {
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
