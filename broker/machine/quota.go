package machine

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// EveryOwner is the owner of the default quota, which applies to each owner that has none of its own.
const EveryOwner = ">"

// QuotaPut sets the storage quota of an owner. If Bytes is 0, it removes the quota.
type QuotaPut struct {
	Principal string // who changes the quota
	storage.Quota
}

// Append appends the command to an entry.
func (c *QuotaPut) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(appendPrincipal(begin(dst, KindQuotaPut), c.Principal), c.Owner)
	return frame(codec.AppendUvarint(dst, c.Bytes), start)
}

func (c *QuotaPut) decode(r *codec.Reader, n *names) {
	*c = (QuotaPut{n.read(r), storage.Quota{Owner: string(r.Bytes8()), Bytes: r.Uvarint()}})
	if c.Owner == "" {
		r.Fail(errRange)
	}
}

// putQuota sets an owner's quota in bytes, or removes it if cmd.Bytes is 0. It refuses to remove a missing quota or to
// exceed MaxQuotas, and any change if the audit allowance is used up.
func (c *Control) putQuota(cmd *QuotaPut, o *Outcome) {
	act := audit.Act{Principal: cmd.Principal, Kind: audit.QuotaRemove, Subject: cmd.Owner}
	if cmd.Bytes > 0 {
		act.Kind = audit.QuotaSet
		act.Detail = fmt.Sprintf("bytes=%d", cmd.Bytes)
	}
	switch former := c.quotas[cmd.Owner]; {
	case former == 0 && cmd.Bytes == 0:
		o.Code = CodeNotFound
	case former == 0 && len(c.quotas) >= MaxQuotas:
		o.Code = CodeFull
	case former != cmd.Bytes && c.audit.admitAct(act, o):
		c.quotas = maps.Clone(c.quotas)
		c.changed = true
		c.quotas[cmd.Owner] = cmd.Bytes
		if cmd.Bytes == 0 {
			delete(c.quotas, cmd.Owner)
		}
		c.batch.PutQuota(&cmd.Quota)
	}
}

// Quotas has the storage quotas in bytes, by owner. It must not be modified.
type Quotas map[string]uint64

// Of returns the quota that applies to an owner, or 0 if none does.
func (q Quotas) Of(owner string) uint64 { return cmp.Or(q[owner], q[EveryOwner]) }

// QuotaTerms are the conditions that the owner's storage quota sets for a [SendItem]. A quota spans groups, so the
// leader works them out and passes them in an option. Below levelAdmission the option is ignored.
type QuotaTerms struct {
	// Quota is the whole quota. An upload that would exceed it can never be finished, and is deleted.
	Quota uint64
	// Ceiling, unless it is 0, is the size that the mailbox must not exceed. Only retained messages give way to it.
	Ceiling uint64
}

const optionQuota = 1

// AddTo returns the options of a [SendItem] with the terms added. It does not change options.
func (t QuotaTerms) AddTo(options []byte) []byte {
	value := codec.AppendUvarint(codec.AppendUvarint(nil, t.Quota), t.Ceiling)
	return codec.AppendBytes8(append(slices.Clip(options), optionQuota), value)
}

// readQuotaTerms returns the terms in options that have passed checkOptions. Terms that do not parse count as none.
func readQuotaTerms(options []byte) QuotaTerms {
	value := codec.NewReader(findOption(options, optionQuota))
	if value.Len() == 0 {
		return QuotaTerms{}
	}
	if t := (QuotaTerms{Quota: value.Uvarint(), Ceiling: value.Uvarint()}); value.Done() == nil {
		return t
	}
	return QuotaTerms{}
}

// outgrowsQuota reports whether a piece or a large message would take its upload above the whole quota.
func (c *claim) outgrowsQuota() bool { return c.quota.Quota != 0 && c.before+c.size > c.quota.Quota }

// excessOf returns by how many bytes a claim would take the mailbox above the ceiling of its quota terms.
func (mb *mailbox) excessOf(c *claim) uint64 {
	if c.quota.Ceiling == 0 {
		return 0
	}
	after := mb.counts.bytes - c.replaced + c.size
	return after - min(after, c.quota.Ceiling)
}

// evictRetained removes the oldest retained messages until they have freed some bytes, or one command has done enough.
func (mb *mailbox) evictRetained(rows mailboxRows, bytes uint64) {
	r := &mb.features.Retained
	left := r.Bytes - min(r.Bytes, bytes)
	for work := 0; r.Bytes > left && work < MaxDropped && rows.err == nil; {
		work += mb.removeOldestRetained(rows)
	}
}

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

// afterWrite adds the change in a mailbox's size that was just written to its owner's sum, and notes whether the
// mailbox has unfinished uploads. Before the sums are started, it only remembers the stored size.
func (u *ownerBytes) afterWrite(mb *mailbox) {
	if u.started {
		addBytes(u.stored, mb.row.Owner, mb.unwrittenBytes())
		u.noteUploads(mb)
	}
	mb.storedBytes = mb.counts.bytes
}

// noteUploads lists a mailbox and its owner in u.uploading if it has unfinished uploads. It unlists a mailbox that has
// none or was deleted.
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

// startOwnerBytes reads each owner's stored bytes, and the mailboxes with uploads, from a snapshot. Writes keep them up
// to date from then on, so it does nothing after its first success.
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

// owners counts the mailboxes of each owner, for other goroutines. No command depends on it.
type owners struct {
	mu    sync.Mutex
	of    map[[16]byte]int
	total int
}

// add changes the number of an owner's mailboxes, and the total, by n.
func (o *owners) add(owner [16]byte, n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.total += n
	o.of[owner] += n
	if o.of[owner] == 0 {
		delete(o.of, owner)
	}
}

// readOwners loads from the store how many mailboxes each owner has, and their total.
func (m *Mail) readOwners() (err error) {
	m.owners.of, err = m.reader.Owners()
	for _, n := range m.owners.of {
		m.owners.total += n
	}
	return err
}

// Mailboxes returns how many mailboxes the group has.
func (m *Mail) Mailboxes() int {
	m.owners.mu.Lock()
	defer m.owners.mu.Unlock()
	return m.owners.total
}

// Owned returns how many mailboxes one owner has.
func (m *Mail) Owned(owner [16]byte) int {
	m.owners.mu.Lock()
	defer m.owners.mu.Unlock()
	return m.owners.of[owner]
}

// Owners returns how many mailboxes each owner has, by the hash of its name.
func (m *Mail) Owners() map[[16]byte]int {
	m.owners.mu.Lock()
	defer m.owners.mu.Unlock()
	return maps.Clone(m.owners.of)
}
