package storage

import "math"

// SessionSenders calls fn with the [Session.Sender] of every session header of the group. It is zero for imported
// messages and for receipts.
func (r Reader) SessionSenders(fn func(sender [16]byte) error) error {
	err := r.DaySessions(DaySession{}, math.MaxUint32, func(_ DaySession, s *Session) error { return fn(s.Sender) })
	if err != nil {
		return err
	}
	return r.scan(r.key(nil, tableHeader), r.key(nil, tableHeader+1), func(_, row []byte) error {
		var s Session
		if err := s.decode(row); err != nil {
			return err
		}
		return fn(s.Sender)
	})
}
