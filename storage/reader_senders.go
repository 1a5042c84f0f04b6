package storage

import (
	"encoding/binary"
	"math"
)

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
