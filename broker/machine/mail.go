package machine

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Mail is the state machine of a mail group, which holds mailboxes and their messages. Only one goroutine may call
// Apply. All other exported methods are safe to call from any goroutine, but OnChecksum must be called before the first
// Apply.
type Mail struct {
	*base
	shared
	cache  cache
	packed packed
	lookup lookup
	owners owners

	ownerBytes ownerBytes
	onTraffic  func(*storage.Mailbox, Traffic)

	// mu is held by Apply, WriteOut and Remembers, so that only one goroutine at a time uses what is in memory.
	mu sync.Mutex

	// These figures are for other goroutines. See publishStats.
	liveBytes atomic.Uint64
	keyedIDs  atomic.Int64
	ended     atomic.Pointer[storage.Ended]
	destroyed atomic.Uint64 // see KeysDestroyed

	mailboxesIndex atomic.Uint64 // see MailboxesIndex

	sharedBytes atomic.Pointer[SharedBytes]

	// These fields hold pending changes, which reads of the store do not see even once they are in the batch.
	touched        []*mailbox
	byName         map[string]bool   // whether a mailbox has the name
	deleted        map[[16]byte]bool // ids of deleted mailboxes
	deletedNumbers map[uint64]bool   // numbers of deleted mailboxes
	// keyrings are what is kept for owners, by the number of the mailbox; version 0 if nothing is.
	keyrings     map[uint64]storage.Keyring
	labels       map[uint64][32]byte // the SHA-256 of new labels, by the number of the mailbox
	staleLookups [][16]byte          // ids of mailboxes whose rows Lookup must read again
	// The same for keys/: secrets that were put, and mailboxes whose secrets in the store were deleted.
	secrets        map[secretID]bool
	secretsDeleted map[[16]byte]bool

	// commands contains the values into which the commands of the hot path are decoded.
	commands struct {
		send  Send
		lease Lease
		ack   Ack
	}
	prefetching prefetching
	packing     []byte // memory for the mailbox that is being packed
}

// OpenMail loads the state machine of a mail group from the stores. cacheBytes limits the size of each mailbox cache,
// and 0 means 16 MiB.
func OpenMail(stores *storage.Stores, group uint16, cacheBytes int64) (*Mail, error) {
	b, err := openBase(stores, group)
	if err != nil {
		return nil, err
	}
	cache := newCache(cacheBytes)
	m := &Mail{
		base: b, cache: cache, packed: newPacked(cache.limit), lookup: newLookup(cache.limit),
		shared: shared{
			expiry:  map[expiryKey]storage.Expiry{},
			headers: headers{changed: map[storage.HeaderCheck]storage.HeaderUse{}, deleted: map[headerID]bool{}},
			keptIDs: map[keptID]storage.Keyed{},
		},
		byName: map[string]bool{}, deleted: map[[16]byte]bool{}, deletedNumbers: map[uint64]bool{},
		keyrings: map[uint64]storage.Keyring{}, labels: map[uint64][32]byte{},
		secrets: map[secretID]bool{}, secretsDeleted: map[[16]byte]bool{},
	}
	m.parkedRows = storage.NewParkedCache(b.reader, cache.limit/parkedCacheShare)
	m.queues = newPackedQueues(cache.limit / 4 * packedQueueQuarters)
	m.pending.since = m.now
	m.mailboxesIndex.Store(m.inState.Index)
	m.ownerBytes.reading = make(chan struct{}, 1)
	if m.group, err = b.reader.Group(); errors.Is(err, storage.ErrNotFound) {
		m.group = storage.GroupState{NextMailbox: 1}
		err = nil
	}
	if err == nil {
		err = m.ids.loadFilters(m.reader, m.currentWindow())
	}
	if err == nil {
		err = m.readOwners()
	}
	if err == nil {
		err = m.receipts.open(m.reader)
	}
	if err == nil {
		err = m.access.open(&b.transaction, chainBounds{MaxAccessRecords, AccessDays})
	}
	m.publishStats()
	return m, err
}

// Apply applies consecutive entries. config, if not nil, is the membership configuration that was committed after
// them. Changes to messages may stay in memory until [Mail.WriteOut]. An error is either [ErrLevel] or a store
// failure, and the machine must not be used afterwards.
//
// If outcomes is true, the result has one slice per entry, with one outcome per command. An entry with invalid framing
// has a single outcome with the error code. An entry has no outcomes if it is empty or if both stores have already
// applied it.
func (m *Mail) Apply(entries []Entry, config *Applied, outcomes bool) ([][]Outcome, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.publishStats()
	defer m.parkedRows.Release()
	return m.run(entries, config, outcomes, m)
}

// publishStats updates the figures that other goroutines may read at any time.
func (m *Mail) publishStats() {
	m.liveBytes.Store(m.group.Bytes - m.group.Shared)
	if old, now := m.sharedBytes.Load(), (SharedBytes{m.group.Shared, m.sharedStored}); old == nil || *old != now {
		m.sharedBytes.Store(new(now))
	}
	m.keyedIDs.Store(int64(m.ids.len()))
	m.receipts.announceChanges()
	if old := m.ended.Load(); old == nil || *old != m.group.Ended {
		ended := m.group.Ended
		m.ended.Store(&ended)
	}
}

// Ended returns the number of the group's messages that were deleted without an ack.
func (m *Mail) Ended() storage.Ended { return *m.ended.Load() }

// MailboxesIndex returns a log index after which no applied entry has created or deleted a mailbox, or changed its
// owner, settings or key record. A replica that has applied the log up to it has the same mailboxes as this one.
func (m *Mail) MailboxesIndex() uint64 { return m.mailboxesIndex.Load() }

// KeyedIDs returns the number of keyed IDs that the group retains, including those that are not written yet.
func (m *Mail) KeyedIDs() int64 { return m.keyedIDs.Load() }

// LiveBytes returns the size of the body records of all live messages of the group, without shared bodies.
func (m *Mail) LiveBytes() uint64 { return m.liveBytes.Load() }

// applyCommand decodes and applies one command, and then lets ordered messages whose turn has come become ready. Sends,
// leases and acks bypass commandTable.
func (m *Mail) applyCommand(kind Kind, r *codec.Reader, o *Outcome) {
	c := &m.commands
	m.pending.countCommand(kind)
	switch kind {
	case KindSend, KindSendWithRules:
		c.send.selectFormat(kind, m.level)
		if m.decodeCommand(&c.send, r, o) && m.supportsSend(&c.send, o) {
			m.sendMessages(&c.send, o)
		}
	case KindLease, KindLeaseWorkers, KindLeaseBlame, KindLeasePerKey, KindLeaseRules:
		c.lease.selectFormat(kind, m.level)
		if m.decodeCommand(&c.lease, r, o) {
			m.leaseMessages(&c.lease, nil, o)
		}
	case KindAck:
		if m.decodeCommand(&c.ack, r, o) {
			m.ackMessages(&c.ack, o)
		}
	default:
		m.applyFromTable(kind, r, o)
	}
	if len(m.ordered) > 0 {
		m.resumeOrder(o)
	}
}

// applyFromTable applies a command with its handler in commandTable.
func (m *Mail) applyFromTable(kind Kind, r *codec.Reader, o *Outcome) {
	apply := commandTable[kind].mail
	if apply == nil {
		o.Code = CodeUnsupported
		return
	}
	if c, ok := m.readCommand(kind, r, o); ok {
		apply(m, c, o)
	}
}

// rowsOf returns the rows of the mailbox with a number.
func (m *Mail) rowsOf(number uint64) mailboxRows {
	return mailboxRows{&m.transaction, &m.shared, number}
}

// findMailbox returns the mailbox that a command is about, and its rows. If there is no such mailbox, it returns nil
// and sets the outcome's Code.
func (m *Mail) findMailbox(id [16]byte, o *Outcome) (*mailbox, mailboxRows) {
	o.Mailbox = id
	mb := m.mailboxByID(id)
	if mb == nil {
		o.Code = CodeNoMailbox
		return nil, mailboxRows{}
	}
	if mb.settings.strict {
		mb.touchOrder(m.rowsOf(mb.number))
	}
	return mb, m.rowsOf(mb.number)
}

// afterTimeAdvanced starts a new deduplication window when one is due. It first writes the pending IDs under the old
// window, because the rows would otherwise depend on how entries are divided into runs.
func (m *Mail) afterTimeAdvanced(from int64) {
	m.access.endDay(from)
	if m.restored.Closed {
		m.restored.ClosedMillis += m.now - from
		m.batch.PutRestored(&m.restored)
		return
	}
	from += m.idMillis() - m.now
	if today := storage.SessionDay(m.idMillis()); today != storage.SessionDay(from) {
		m.batch.DropKeptIDs(today)
	}
	window := m.currentWindow()
	if window == dedupWindow(from) {
		return
	}
	for _, mb := range m.touched {
		mb.producers.writeRows(m.rowsOf(mb.number))
	}
	m.ids.recent.writeRows(m.batch)
	m.ids.beginWindow(window)
}

// writeRows puts the pending changes of all touched mailboxes, and of the group itself, into the batch.
func (m *Mail) writeRows() {
	slices.SortFunc(m.touched, func(a, b *mailbox) int { return cmp.Compare(a.number, b.number) })
	for _, mb := range m.touched {
		rows := m.rowsOf(mb.number)
		// This includes deleted mailboxes, because another replica may have written these rows before the deletion.
		mb.producers.writeRows(rows)
		if !mb.deleted {
			mb.writeRows(rows)
		}
	}
	m.ids.recent.writeRows(m.batch)
	m.receipts.writeRows(m.batch)
	m.access.writeHead()
	if m.groupDirty {
		m.groupDirty = false
		m.batch.PutGroup(&m.group)
	}
}

// afterWrite forgets the pending changes that were just committed, invalidates stale lookups, reports traffic, and
// shrinks the cache to its limit.
func (m *Mail) afterWrite() {
	m.parkedRows.Clear()
	if len(m.byName) > 0 || len(m.staleLookups) > 0 {
		m.mailboxesIndex.Store(m.inState.Index)
	}
	m.lookup.invalidateRows(m.staleLookups)
	m.staleLookups = m.staleLookups[:0]
	for i, mb := range m.touched {
		m.ownerBytes.afterWrite(mb)
		m.reportTraffic(mb)
		if !mb.deleted {
			m.cache.afterWrite(mb, &m.queues)
		}
		m.touched[i] = nil
	}
	m.touched = m.touched[:0]
	m.shrinkCache()
	m.pending.reset(m.now)
	clear(m.byName)
	clear(m.keyrings)
	clear(m.labels)
	clear(m.deleted)
	clear(m.deletedNumbers)
	m.ids.afterWrite()
	clear(m.expiry)
	m.headers.afterWrite()
	clear(m.keptIDs)
	clear(m.secrets)
	clear(m.secretsDeleted)
}
