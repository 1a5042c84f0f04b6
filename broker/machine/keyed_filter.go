package machine

import (
	"encoding/binary"
	"hash/maphash"

	"github.com/sealmq/sealmq/internal/prefetch"
	"github.com/sealmq/sealmq/storage"
)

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
