package storage

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/sealmq/sealmq/internal/codec"
)

// Session is a session header in the form that the leader encrypted for storage.
type Session struct {
	Sender          [16]byte // hash of the principal that registered it
	NotAfterMinutes uint32
	Header          []byte
}

func (s *Session) append(dst []byte) []byte {
	dst = append(dst, rowVersion)
	dst = append(dst, s.Sender[:]...)
	dst = codec.AppendU32(dst, s.NotAfterMinutes)
	return append(dst, s.Header...)
}

// decode does not copy the header: s.Header points into row.
func (s *Session) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	s.Sender = r.Array16()
	s.NotAfterMinutes = r.U32()
	s.Header = r.Rest()
	return wrapDamaged("session", r.Done())
}

// LiveSessions lists the expiry times of the sessions that a sender registered on a mailbox in one day. Sessions that
// had expired when the row was written may be omitted.
type LiveSessions struct {
	NotAfterMinutes []uint32
}

func (l *LiveSessions) append(dst []byte) []byte {
	dst = append(dst, rowVersion)
	for _, m := range l.NotAfterMinutes {
		dst = codec.AppendU32(dst, m)
	}
	return dst
}

func (l *LiveSessions) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	l.NotAfterMinutes = l.NotAfterMinutes[:0]
	for r.Len() > 0 {
		l.NotAfterMinutes = append(l.NotAfterMinutes, r.U32())
	}
	return wrapDamaged("live sessions", r.Done())
}

// From feature level 3 on, a session header is kept for as long as messages need it: a row for the header itself, and
// one that says when to look whether it is still needed.

// HeaderCheck schedules a check of whether a session header is still needed.
type HeaderCheck struct {
	Minute  uint32 // Unix minute of the check
	Mailbox uint64 // mailbox number
	ID      [16]byte
}

// HeaderUse is the range of messages, from First to Last, that may need a session header. Last is 0 until the first
// check, because the session can still be used until then. Since is the Unix minute of that first check.
type HeaderUse struct {
	First, Last uint64
	Since       uint32
}

func (u *HeaderUse) append(dst []byte) []byte {
	dst = append(dst, rowVersion)
	dst = codec.AppendUvarint(dst, u.First)
	dst = codec.AppendUvarint(dst, u.Last)
	return codec.AppendU32(dst, u.Since)
}

func (u *HeaderUse) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	u.First = r.Uvarint()
	u.Last = r.Uvarint()
	u.Since = r.U32()
	return wrapDamaged("use of a session header", r.Done())
}

// headerCheck appends the minute, the mailbox and the session ID that complete the key of a scheduled header check.
func (k key) headerCheck(l HeaderCheck) key { return k.u32(l.Minute).u64(l.Mailbox).bytes(l.ID[:]) }

// PutHeader writes a session header that is kept for as long as it is needed.
func (b *Batch) PutHeader(number uint64, id [16]byte, s *Session) {
	b.v = s.append(b.v[:0])
	b.set(b.key(tableHeader).u64(number).bytes(id[:]))
}

// DeleteHeader deletes a session header.
func (b *Batch) DeleteHeader(number uint64, id [16]byte) {
	b.delete(b.key(tableHeader).u64(number).bytes(id[:]))
}

// PutHeaderCheck schedules a check of a session header.
func (b *Batch) PutHeaderCheck(at HeaderCheck, u *HeaderUse) {
	b.v = u.append(b.v[:0])
	b.set(b.key(tableHeaderCheck).headerCheck(at))
}

// DeleteHeaderCheck deletes a scheduled check.
func (b *Batch) DeleteHeaderCheck(at HeaderCheck) { b.delete(b.key(tableHeaderCheck).headerCheck(at)) }

// Header reads a session header that is kept for as long as it is needed.
func (r Reader) Header(number uint64, id [16]byte) (Session, error) {
	var k [maxKey]byte
	return r.readSession(r.key(k[:], tableHeader).u64(number).bytes(id[:]))
}

// HeaderChecks calls fn, in order, with the checks that are scheduled for the minutes in [from, before).
func (r Reader) HeaderChecks(from, before uint32, fn func(HeaderCheck, HeaderUse) error) error {
	lower := r.key(nil, tableHeaderCheck).u32(from)
	upper := r.key(nil, tableHeaderCheck).u32(before)
	return r.scan(lower, upper, func(k, row []byte) error {
		at := HeaderCheck{Minute: binary.BigEndian.Uint32(k[3:]), Mailbox: binary.BigEndian.Uint64(k[7:])}
		copy(at.ID[:], k[15:])
		var u HeaderUse
		if err := u.decode(row); err != nil {
			return err
		}
		return fn(at, u)
	})
}

// DaySession identifies a session header that is stored under its day, which was the layout before feature level 3.
type DaySession struct {
	Day     uint32
	Mailbox uint64 // mailbox number
	ID      [16]byte
}

// DeleteDaySession deletes a session header that is stored under its day.
func (b *Batch) DeleteDaySession(at DaySession) {
	b.delete(dayKey(b.k[:], b.group, at.Day, at.Mailbox, sessionHeader, at.ID))
}

// DaySessions calls fn, in order, with the session headers that are stored under days earlier than before. It starts
// with the header after from. fn must not retain the header.
func (r Reader) DaySessions(from DaySession, before uint32, fn func(DaySession, *Session) error) error {
	lower := append(dayKey(nil, r.group, from.Day, from.Mailbox, sessionHeader, from.ID), 0)
	return r.scan(lower, r.key(nil, tableSession).u32(before), func(k, row []byte) error {
		if k[15] != sessionHeader {
			return nil
		}
		at := DaySession{Day: binary.BigEndian.Uint32(k[3:]), Mailbox: binary.BigEndian.Uint64(k[7:])}
		copy(at.ID[:], k[16:])
		var s Session
		if err := s.decode(row); err != nil {
			return err
		}
		return fn(at, &s)
	})
}

// SessionSenders calls fn with the mailbox number, the id and the [Session.Sender] of every session header of the
// group. The sender is zero for imported messages and for receipts.
func (r Reader) SessionSenders(fn func(mailbox uint64, id, sender [16]byte) error) error {
	err := r.DaySessions(DaySession{}, math.MaxUint32, func(at DaySession, s *Session) error {
		return fn(at.Mailbox, at.ID, s.Sender)
	})
	if err != nil {
		return err
	}
	return r.scan(r.key(nil, tableHeader), r.key(nil, tableHeader+1), func(k, row []byte) error {
		if len(k) != 3+8+16 {
			return errValue
		}
		var s Session
		if err := s.decode(row); err != nil {
			return err
		}
		return fn(binary.BigEndian.Uint64(k[3:]), [16]byte(k[3+8:]), s.Sender)
	})
}

// PutSession writes a session header.
func (b *Batch) PutSession(day uint32, number uint64, id [16]byte, s *Session) {
	b.v = s.append(b.v[:0])
	b.set(dayKey(b.k[:], b.group, day, number, sessionHeader, id))
}

// PutLiveSessions writes the live sessions that a sender registered on one day.
func (b *Batch) PutLiveSessions(day uint32, number uint64, sender [16]byte, l *LiveSessions) {
	b.v = l.append(b.v[:0])
	b.set(dayKey(b.k[:], b.group, day, number, sessionCount, sender))
}

// DropSessions deletes the sessions that were registered on the days in [from, to).
func (b *Batch) DropSessions(from, to uint32) {
	var end [maxKey]byte
	b.deleteRange(b.key(tableSession).u32(from), newKey(end[:], b.group, tableSession).u32(to))
}

// Session reads a session header that was registered on the given day. The caller may retain the header.
func (r Reader) Session(day uint32, number uint64, id [16]byte) (Session, error) {
	var k [maxKey]byte
	return r.readSession(dayKey(k[:], r.group, day, number, sessionHeader, id))
}

// readSession reads the session header under a key, and returns a copy that the caller may keep.
func (r Reader) readSession(k key) (s Session, err error) {
	err = getRow(r.state, k, func(row []byte) error {
		err := s.decode(row)
		s.Header = append([]byte(nil), s.Header...)
		return err
	})
	return s, err
}

// LiveSessions reads the live sessions that a sender registered on the given day.
func (r Reader) LiveSessions(day uint32, number uint64, sender [16]byte) (LiveSessions, error) {
	var k [maxKey]byte
	var l LiveSessions
	err := getRow(r.state, dayKey(k[:], r.group, day, number, sessionCount, sender), l.decode)
	return l, err
}

// Sessions looks up the given sessions of a mailbox. It calls yield with each session that is still stored, and with
// the session's index in ids. To find sessions that were registered before feature level 3, it searches the retained
// days backwards from timeMillis, the replicated time.
func (r Reader) Sessions(number uint64, ids [][16]byte, timeMillis int64, yield func(i int, s Session)) error {
	today := SessionDay(timeMillis)
	for i, id := range ids {
		s, err := r.Header(number, id)
		if err == nil {
			yield(i, s)
			continue
		}
		if !errors.Is(err, ErrNotFound) {
			return err
		}
		for back := uint32(0); back <= SessionDays && back <= today; back++ {
			s, err := r.Session(today-back, number, id)
			if errors.Is(err, ErrNotFound) {
				continue
			}
			if err != nil {
				return err
			}
			yield(i, s)
			break
		}
	}
	return nil
}

const dayMillis = 24 * 3_600_000

// SessionDays is the number of days for which a session header is retained after the day on which it was registered. A
// session can be used for one day, its last message can have a TTL of 14 days, and one more day covers a start late in
// the day. From feature level 3 on, headers that a message still needs after that period are moved to the rows that
// [Reader.Header] reads.
const SessionDays = 16

// SessionDay returns the day under which a session is stored if it is registered at the given replicated time.
func SessionDay(timeMillis int64) uint32 { return uint32(timeMillis / dayMillis) }
