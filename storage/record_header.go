package storage

import (
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/codec"
)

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
	version(&r)
	u.First = r.Uvarint()
	u.Last = r.Uvarint()
	u.Since = r.U32()
	return damaged("use of a session header", r.Done())
}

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
