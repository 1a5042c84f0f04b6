package storage

import "github.com/sealmq/sealmq/internal/codec"

// Gaps describes the messages that the cluster has removed from ordering keys, or from a strict mailbox, while those
// had other messages. See also [Parked.AfterGap].
type Gaps struct {
	Removed             uint64 // how many there were
	LastSeq, LastMillis uint64 // the last one (0 if an import has skipped it), and when it was removed

	// A gap is open until a message follows it. StrictOpen is the sequence number before which a strict mailbox has an
	// open gap, or 0.
	StrictOpen uint64
	OpenKeys   OpenKeys
	Imported   uint64 // the newest version of another mailbox's open gaps that an import has brought
}

// OpenKeys contains the ordering keys that have an open gap, eight bytes each and the oldest first.
type OpenKeys string

// MaxOpenKeys is the number of keys with an open gap that a mailbox remembers.
const MaxOpenKeys = 128

// Add makes a key the newest one. If there are too many keys, it forgets the oldest.
func (o *OpenKeys) Add(key [8]byte) {
	o.Remove(key)
	if len(*o) == 8*MaxOpenKeys {
		*o = (*o)[8:]
	}
	*o += OpenKeys(key[:])
}

// Remove removes a key, and reports whether it was there.
func (o *OpenKeys) Remove(key [8]byte) bool {
	for i := 0; i < len(*o); i += 8 {
		if string((*o)[i:i+8]) == string(key[:]) {
			*o = (*o)[:i] + (*o)[i+8:]
			return true
		}
	}
	return false
}

func (o *OpenKeys) read(r *codec.Reader) {
	*o = OpenKeys(r.Bytes(8 * MaxOpenKeys))
	if len(*o) == 0 || len(*o)%8 != 0 {
		r.Fail(errValue)
	}
}
