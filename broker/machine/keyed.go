package machine

import "github.com/sealmq/sealmq/storage"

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

// afterWrite is called when the store has all ids.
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
