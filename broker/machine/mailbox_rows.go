package machine

import (
	"errors"

	"github.com/sealmq/sealmq/storage"
)

// mailboxRows gives a mailbox access to its rows and to the group's state during one command. A failed read sets err
// and finds nothing.
type mailboxRows struct {
	*transaction
	*shared
	mailbox uint64 // number
}

// shared is what all mailboxes of a group have in common.
type shared struct {
	group      storage.GroupState
	groupDirty bool
	pending    pending
	expiry     map[expiryKey]storage.Expiry // rows of the batch, which reads do not see
	headers    headers
	keptIDs    map[keptID]storage.Keyed // rows of the batch, which reads do not see
	ids        keyedIDs
	receipts   receipts
	access     accessLog
	parkedRows *storage.ParkedCache // as of the last write
	queues     packedQueues

	// Since the machine was opened: how many messages came with a shared body, and the size of these bodies.
	sharers, sharedStored uint64

	ordered []*mailbox // those that [Mail.resumeOrder] must visit when the current command ends

	sessionCodes []Code // memory that each send uses again
	longWay      bool   // tests turn the shortcuts off
}

// deletedExpiry marks a deleted row in shared.expiry.
var deletedExpiry = storage.Expiry{}

// foundRow reports whether a read has found a row. It notes a failure of the store.
func (r mailboxRows) foundRow(err error) bool {
	return !errors.Is(err, storage.ErrNotFound) && !r.recordError(err)
}

// readPage reads delivery states into p, which stays as it is if the store has none.
func (r mailboxRows) readPage(number uint64, p *storage.Page) {
	r.foundRow(r.reader.Page(r.mailbox, number, p))
}

// eachPage calls fn with the rows of all pages after the one that the head is in. fn must not keep them.
func (r mailboxRows) eachPage(head, next uint64, fn func(number uint64, p *storage.Page) error) {
	if pageOf(head) != pageOf(next) {
		r.recordError(r.reader.Pages(r.mailbox, &storage.MailboxState{Head: head, Next: next}, fn))
	}
}

func (r mailboxRows) putPage(number uint64, p *storage.Page) { r.batch.PutPage(r.mailbox, number, p) }

func (r mailboxRows) deletePage(number uint64) { r.batch.DeletePage(r.mailbox, number) }

// readAddresses returns the row of addresses that begins at a number. There must be one.
func (r mailboxRows) readAddresses(first uint64) []storage.Address {
	row, err := r.reader.Addresses(r.mailbox, first)
	r.recordError(err)
	return row
}

func (r mailboxRows) putAddresses(first uint64, addresses []storage.Address) {
	r.batch.PutAddresses(r.mailbox, first, addresses)
}

func (r mailboxRows) deleteAddresses(first uint64) { r.batch.DeleteAddresses(r.mailbox, first) }

func (r mailboxRows) readSession(day uint32, id [16]byte) (storage.Session, bool) {
	row, err := r.reader.Session(day, r.mailbox, id)
	return row, r.foundRow(err)
}

// putSession writes a session header. Others read headers without calling WriteOut, so everything is written at the end
// of this run of Apply.
func (r mailboxRows) putSession(day uint32, id [16]byte, row *storage.Session) {
	r.pending.mustWrite = true
	r.batch.PutSession(day, r.mailbox, id, row)
}

// readHeader reads a session header that is kept for as long as it is needed.
func (r mailboxRows) readHeader(id [16]byte) (storage.Session, bool) {
	if r.headers.deleted[headerID{r.mailbox, id}] {
		return storage.Session{}, false
	}
	row, err := r.reader.Header(r.mailbox, id)
	return row, r.foundRow(err)
}

func (r mailboxRows) readLiveSessions(day uint32, sender [16]byte) storage.LiveSessions {
	row, err := r.reader.LiveSessions(day, r.mailbox, sender)
	r.foundRow(err)
	return row
}

func (r mailboxRows) putLiveSessions(day uint32, sender [16]byte, row *storage.LiveSessions) {
	r.batch.PutLiveSessions(day, r.mailbox, sender, row)
}

// readProducer reads into p what the store has of a producer in a deduplication window. It returns false if there is
// nothing.
func (r mailboxRows) readProducer(window uint32, id producerID, p *storage.Producer) bool {
	return r.foundRow(r.reader.Producer(window, r.mailbox, id.sender, id.producer, p))
}

func (r mailboxRows) putProducer(p *producer) {
	r.batch.PutProducer(p.window, r.mailbox, p.id.sender, p.id.producer, &p.Producer)
}

// expiryOf returns the row of a bucket.
func (r mailboxRows) expiryOf(bucket uint32) (storage.Expiry, bool) {
	if row, ok := r.expiry[expiryKey{bucket, r.mailbox}]; ok {
		return row, row != deletedExpiry
	}
	row, err := r.reader.Expiry(bucket, r.mailbox)
	return row, r.foundRow(err)
}

func (r mailboxRows) putExpiry(bucket uint32, row storage.Expiry) {
	r.expiry[expiryKey{bucket, r.mailbox}] = row
	r.batch.PutExpiry(bucket, r.mailbox, &row)
}

func (r mailboxRows) deleteExpiry(bucket uint32) {
	r.expiry[expiryKey{bucket, r.mailbox}] = deletedExpiry
	r.batch.DeleteExpiry(bucket, r.mailbox)
}

func (r mailboxRows) putState(s *storage.MailboxState) { r.batch.PutState(r.mailbox, s) }

func (r mailboxRows) deleteMailbox(row *storage.Mailbox, s *storage.MailboxState) {
	r.batch.DeleteMailbox(row, s)
}

// countChanges counts messages that are new or have changed their state. It adds bytes, which is negative if bodies
// were removed, to the size of the group's live bodies.
func (r mailboxRows) countChanges(messages int, bytes int64) {
	r.pending.messages += messages
	if bytes != 0 {
		r.group.Bytes += uint64(bytes)
		r.groupDirty = true
	}
}
