package machine

import (
	"encoding/binary"
	"hash/maphash"

	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/storage"
)

// keyedRows holds the keyed IDs that reads of the store do not see yet, in order of arrival. The filters answer almost
// every lookup, so the index is built only on demand.
type keyedRows struct {
	rows    []storage.KeyedRow
	inBatch int                     // how many of rows are in the batch
	known   map[storage.KeyedID]int // the index in rows, for the first len(known) of them
}

// find returns the row of an id, or nil if there is none.
func (k *keyedRows) find(id *storage.KeyedID) *storage.KeyedRow {
	if k.known == nil {
		k.known = make(map[storage.KeyedID]int, len(k.rows))
	}
	for i := len(k.known); i < len(k.rows); i++ {
		k.known[k.rows[i].KeyedID] = i
	}
	if i, ok := k.known[*id]; ok {
		return &k.rows[i]
	}
	return nil
}

// add adds an id that find does not find.
func (k *keyedRows) add(r storage.KeyedRow) { k.rows = append(k.rows, r) }

// writeRows puts the rows into the batch that are not in it yet.
func (k *keyedRows) writeRows(b *storage.Batch) {
	b.PutKeyed(k.rows[k.inBatch:])
	k.inBatch = len(k.rows)
}

// reset forgets all rows, because the store has them. It frees their memory if one large run has made that large.
func (k *keyedRows) reset() {
	k.known = nil
	k.rows = k.rows[:0]
	k.inBatch = 0
	if cap(k.rows) > 2*maxPendingRows {
		k.rows = nil
	}
}

// keyedIDs are the keyed ids that a group remembers, in memory and in the store: those of the current deduplication
// window and of the one before.
type keyedIDs struct {
	filters  [2]filter
	sections []uint8 // memory for the sections that an id may be in
	recent   keyedRows
}

// loadFilters fills the filters from the store. For each id, that takes a tenth of a microsecond and reads 40 bytes
// from the disk.
func (k *keyedIDs) loadFilters(r storage.Reader, window uint32) error {
	for i := range k.filters {
		f := &k.filters[i]
		*f = filter{window: window - uint32(i)}
		err := r.KeyedIDs(f.window, func(id *storage.KeyedRow) error {
			f.section = id.Section
			f.add(hashKeyed(&id.KeyedID))
			f.senders.add(id.Sender)
			return nil
		})
		if err != nil {
			return err
		}
		if f.ids > 0 {
			f.closeSection()
		}
	}
	return nil
}

func (k *keyedIDs) len() int { return k.filters[0].ids + k.filters[1].ids }

// beginWindow begins a deduplication window. The last window stays as the previous one, unless there was a gap between
// them.
func (k *keyedIDs) beginWindow(window uint32) {
	if window == k.filters[0].window+1 {
		k.filters[1] = k.filters[0]
	} else {
		k.filters[1] = filter{window: window - 1} // nothing was stored in it
	}
	k.filters[0] = filter{window: window}
}

// afterWrite drops the keyed IDs that a write has just stored from memory, and closes the current section if it is
// large enough.
func (k *keyedIDs) afterWrite() {
	k.recent.reset()
	k.filters[0].afterWrite()
}

// findKeyed returns what is remembered of the message with a keyed id.
func (r mailboxRows) findKeyed(sender, id [16]byte) (storage.Keyed, bool) {
	k := &r.ids
	at := storage.KeyedID{Mailbox: r.mailbox, Sender: sender, ID: id}
	h := hashKeyed(&at)
	for i := range k.filters {
		f := &k.filters[i]
		k.sections = f.appendSections(k.sections[:0], h)
		for _, section := range k.sections {
			at.Window = f.window
			at.Section = section
			if row := k.recent.find(&at); row != nil {
				return row.Keyed, true
			}
			if row, err := r.reader.Keyed(&at); r.foundRow(err) {
				return row, true
			}
		}
	}
	return storage.Keyed{}, false
}

// addKeyed remembers a sender's keyed ID in the current deduplication window, so that a repeated send is recognized.
func (r mailboxRows) addKeyed(sender, id [16]byte, k storage.Keyed) {
	f := &r.ids.filters[0]
	at := storage.KeyedID{Window: f.window, Section: f.section, Mailbox: r.mailbox, Sender: sender, ID: id}
	r.ids.recent.add(storage.KeyedRow{KeyedID: at, Keyed: k})
	f.add(hashKeyed(&at))
	f.senders.add(sender)
}

// Remembers reports whether a message with the given keyed ID would be detected as a duplicate. It blocks while Apply
// runs.
func (m *Mail) Remembers(row *storage.Mailbox, principal string, id [16]byte) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := sending{rows: m.rowsOf(row.Number), sender: storage.Hash16(principal)}
	_, known := s.rows.findKeyed(s.sender, id)
	if !known && settingsOf(row).dedupMillis > 0 {
		_, known = s.findKeptID(id)
	}
	return known
}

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

// senderCounts counts the keyed ids of each sender in a window. Ids come in runs of one sender, and only the end of a
// run costs a lookup.
type senderCounts struct {
	of   map[[16]byte]int
	last [16]byte
	run  int // ids of last that are not in of yet
}

// add counts one ID for a sender. Consecutive IDs of one sender reach s.of only when endRun is called.
func (s *senderCounts) add(sender [16]byte) {
	if sender != s.last {
		s.endRun()
		s.last = sender
	}
	s.run++
}

// endRun adds the consecutive IDs that were counted for the latest sender to its total in s.of.
func (s *senderCounts) endRun() {
	if s.run == 0 {
		return
	}
	if s.of == nil {
		s.of = map[[16]byte]int{}
	}
	s.of[s.last] += s.run
	s.run = 0
}

// KeyedSenders returns the number of keyed IDs that the group retains for each sender, by the hash of the sender's
// name. It blocks while Apply runs.
func (m *Mail) KeyedSenders() map[[16]byte]int {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[[16]byte]int{}
	for i := range m.ids.filters {
		senders := &m.ids.filters[i].senders
		senders.endRun()
		for sender, ids := range senders.of {
			all[sender] += ids
		}
	}
	return all
}

// filter knows which keyed ids were not stored in one deduplication window. That is true of the ids of nearly all new
// messages, which then cost no lookup in the store. For any other id, the filter says in which sections of the window
// to look: mostly one.
//
// It is a table of hashes with their sections, and not a Bloom filter, for three reasons: a search reads one or two
// cache lines however many ids there are; it says where to look; and it grows with the ids. The price is 5 to 8 bytes
// for each id. With n ids, one new id in 2^32/n is looked up in the store in vain, which costs as much as a few
// messages.
type filter struct {
	window  uint32
	ids     int
	senders senderCounts
	// section is where new ids are put, and inSection is how many it has.
	section   uint8
	inSection int
	parts     [filterParts]hashTable
}

const (
	// filterParts is how many hash tables a filter has. They grow one by one, so that no step takes longer than a
	// millisecond or two.
	filterParts    = 1 << filterPartBits
	filterPartBits = 8

	sectionBits = 8
	lastSection = 1<<sectionBits - 1

	// minSectionIDs is how many ids a section must have before it is closed. The number doubles every 64 sections, so
	// that the last section, which is never closed, begins after at least 15 million ids. A restart also closes a
	// section.
	minSectionIDs       = maxPendingRows / 2
	sectionDoublingLog2 = 6
)

// afterWrite is called when all ids so far are in the store. It closes the section if that is large enough, because ids
// that are written together should be in one section, and those that are written later in another.
func (f *filter) afterWrite() {
	if f.inSection >= minSectionIDs<<(f.section>>sectionDoublingLog2) {
		f.closeSection()
	}
}

// closeSection makes later IDs go into a new section, unless the filter has reached lastSection.
func (f *filter) closeSection() {
	if f.section < lastSection {
		f.section++
		f.inSection = 0
	}
}

// add adds the hash of an id that was put into the filter's current section.
func (f *filter) add(h uint64) {
	f.ids++
	f.inSection++
	f.parts[h>>(64-filterPartBits)].add(tableEntry(h, f.section))
}

// appendSections appends the sections in which an id may have been stored: none if it is new.
func (f *filter) appendSections(dst []uint8, h uint64) []uint8 {
	return f.parts[h>>(64-filterPartBits)].appendSections(dst, tableEntry(h, 0))
}

// prefetch asks for the memory that appendSections will read first.
func (f *filter) prefetch(h uint64) {
	if places := f.parts[h>>(64-filterPartBits)].slots; len(places) > 0 {
		prefetch.Value(&places[firstSlot(tableEntry(h, 0), len(places))])
	}
}

// filterSeed is different in each process, so that nobody can choose ids whose hashes collide.
var filterSeed = maphash.MakeSeed()

// hashKeyed hashes an id together with its mailbox and sender. Clients make different ids for each mailbox and sender,
// but nothing forces them to. An id that is used for many must not be looked up in every section where one of them has
// it.
func hashKeyed(id *storage.KeyedID) uint64 {
	var b [40]byte
	binary.LittleEndian.PutUint64(b[:], id.Mailbox)
	copy(b[8:], id.Sender[:])
	copy(b[24:], id.ID[:])
	return maphash.Bytes(filterSeed, b[:])
}

// hashTable is a table of hashes and their sections, with linear probing. Entries are nearly sorted by hash, so growing
// the table accesses memory sequentially.
type hashTable struct {
	slots []uint32 // 0: free
	used  int
}

const minSlots = 64

// tableEntry returns an entry: 24 bits of a hash, which are never all 0, and a section.
func tableEntry(h uint64, section uint8) uint32 {
	return max(uint32(h)>>sectionBits, 1)<<sectionBits | uint32(section)
}

// appendSections appends the sections of all entries with the hash of e.
func (t *hashTable) appendSections(dst []uint8, e uint32) []uint8 {
	if len(t.slots) == 0 {
		return dst
	}
	for at := firstSlot(e, len(t.slots)); t.slots[at] != 0; at = t.nextSlot(at) {
		if (t.slots[at]^e)>>sectionBits == 0 {
			dst = append(dst, uint8(t.slots[at]))
		}
	}
	return dst
}

func (t *hashTable) add(e uint32) {
	if 5*t.used >= 4*len(t.slots) { // at least one of five places stays free
		old := t.slots
		t.slots = make([]uint32, max(minSlots, len(old)+len(old)/2))
		for _, e := range old {
			if e != 0 {
				t.slots[t.findSlot(e)] = e
			}
		}
	}
	if at := t.findSlot(e); t.slots[at] == 0 {
		t.slots[at] = e
		t.used++
	}
}

// findSlot returns where an entry is, or the free place where it belongs.
func (t *hashTable) findSlot(e uint32) int {
	at := firstSlot(e, len(t.slots))
	for t.slots[at] != e && t.slots[at] != 0 {
		at = t.nextSlot(at)
	}
	return at
}

func (t *hashTable) nextSlot(at int) int {
	at++
	if at == len(t.slots) {
		return 0
	}
	return at
}

// firstSlot returns where the search for an entry begins. It does not depend on the section.
func firstSlot(e uint32, places int) int {
	return int(uint64(e>>sectionBits) * uint64(places) >> (32 - sectionBits))
}
