package machine

import "github.com/sealmq/sealmq/storage"

// A mailbox can be set to remember keyed ids for up to a week. For the first minutes they are known as those of other
// mailboxes are. After that they take no memory, but each costs a row and some lookups: there are few such mailboxes,
// and a filter for a week of ids would be large.

// keptID is an id that a mailbox remembers up to a day.
type keptID struct {
	day     uint32
	mailbox uint64
	id      [16]byte // stands for the sender and its id
}

// findKeptID looks up a keyed ID in the mailbox's extended deduplication window.
func (s *sending) findKeptID(id [16]byte) (k storage.Keyed, ok bool) {
	rows := s.rows
	at := keptID{mailbox: s.rows.mailbox, id: senderID(s.sender, id)}
	today := storage.SessionDay(rows.idMillis())
	for at.day = today; at.day <= today+MaxDedupMillis/dayMillis+1 && !ok && rows.err == nil; at.day++ {
		k, ok = rows.keptIDs[at]
		if !ok {
			var err error
			k, err = rows.reader.KeptID(at.day, at.mailbox, at.id)
			ok = rows.foundRow(err)
		}
	}
	return k, ok
}

// keepID stores a keyed ID for the mailbox's deduplication window, rounded up to the end of a day.
func (s *sending) keepID(id [16]byte, k storage.Keyed) {
	day := storage.SessionDay(s.rows.idMillis() + s.mailbox.settings.dedupMillis)
	at := keptID{day, s.rows.mailbox, senderID(s.sender, id)}
	s.rows.keptIDs[at] = k
	s.rows.batch.PutKeptID(at.day, at.mailbox, at.id, &k)
}

// senderID hashes a sender and a message ID into one lookup key.
func senderID(sender, id [16]byte) [16]byte { return storage.Hash16(string(sender[:]) + string(id[:])) }
