package machine

import (
	"math"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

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
	if rows.level >= LevelHeadersByNeed {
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
