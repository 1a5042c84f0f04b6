package machine

import (
	"maps"
	"math"

	"github.com/sealmq/sealmq/storage"
)

// ownerBytes sums up the sizes of each owner's messages, for quotas. No command depends on it. It does nothing until
// [Mail.OwnerBytes] is called, and then costs one addition for each mailbox that is written.
type ownerBytes struct {
	reading chan struct{} // holds a value during a call of OwnerBytes
	// stored has the sums of what is in the store. While the first call reads the store, it has only the changes since
	// that call's snapshot. The following fields require Mail.mu.
	stored  map[string]int64
	started bool
	// uploading has the owners of the mailboxes with unfinished uploads, by the number of the mailbox.
	uploading map[uint64]string
}

// unwrittenBytes returns by how much the size of a mailbox's messages has changed since the last write.
func (mb *mailbox) unwrittenBytes() int64 {
	if mb.deleted {
		return -int64(mb.storedBytes)
	}
	return int64(mb.counts.bytes - mb.storedBytes)
}

func addBytes(sums map[string]int64, owner string, bytes int64) {
	sums[owner] += bytes
	if sums[owner] == 0 {
		delete(sums, owner)
	}
}

// afterWrite is called for each mailbox that may have changed, after a write.
func (u *ownerBytes) afterWrite(mb *mailbox) {
	if u.started {
		addBytes(u.stored, mb.row.Owner, mb.unwrittenBytes())
		u.noteUploads(mb)
	}
	mb.storedBytes = mb.counts.bytes
}

func (u *ownerBytes) noteUploads(mb *mailbox) {
	if mb.counts.parked.UploadBytes > 0 && !mb.deleted {
		u.uploading[mb.number] = mb.row.Owner
	} else {
		delete(u.uploading, mb.number)
	}
}

// MailboxesWithUploads returns the owner of each mailbox that may have unfinished uploads, by the mailbox's number. It
// returns none until [Mail.OwnerBytes] has been called.
func (m *Mail) MailboxesWithUploads() map[uint64]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.ownerBytes.started {
		return nil
	}
	for _, mb := range m.touched {
		m.ownerBytes.noteUploads(mb)
	}
	return maps.Clone(m.ownerBytes.uploading)
}

// MailboxBytes returns the size of a mailbox's messages, and the part that is retained. It includes pending changes.
func (m *Mail) MailboxBytes(number uint64) (all, retained uint64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if mb := m.cache.byNumber[number]; mb != nil {
		return mb.counts.bytes, mb.features.Retained.Bytes, nil
	}
	s, err := m.reader.MailboxState(number)
	return s.Bytes, s.Features.Retained.Bytes, err
}

// OwnerBytes returns the size of the body records of all live messages, by the owner of their mailbox. It includes
// pending changes. The first call reads the states of all mailboxes, while entries continue to be applied.
func (m *Mail) OwnerBytes() (map[string]int64, error) {
	u := &m.ownerBytes
	u.reading <- struct{}{}
	defer func() { <-u.reading }()
	if err := m.startOwnerBytes(); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	sums := maps.Clone(u.stored)
	for _, mb := range m.touched {
		addBytes(sums, mb.row.Owner, mb.unwrittenBytes())
	}
	return sums, nil
}

func (m *Mail) startOwnerBytes() error {
	u := &m.ownerBytes
	m.mu.Lock()
	if u.started {
		m.mu.Unlock()
		return nil
	}
	rows, closer := m.stores.Snapshot(m.number)
	u.stored = map[string]int64{}
	u.uploading = map[uint64]string{}
	u.started = true
	m.mu.Unlock()
	defer closer.Close()

	before, uploading := map[string]int64{}, map[uint64]string{}
	_, err := rows.Occupied(0, math.MaxInt, func(mb *storage.Mailbox, s *storage.MailboxState) error {
		before[mb.Owner] += int64(s.Bytes)
		if s.Parked.UploadBytes > 0 {
			uploading[mb.Number] = mb.Owner
		}
		return nil
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	for owner, bytes := range before {
		addBytes(u.stored, owner, bytes)
	}
	maps.Copy(u.uploading, uploading)
	u.started = err == nil
	return err
}
