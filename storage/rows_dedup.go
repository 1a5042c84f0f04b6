package storage

import (
	"crypto/rand"
	"encoding/binary"
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/internal/codec"
)

// A keyed id is written once, hardly ever read, and deleted after two windows. There are millions, and they come in
// random order. With a row for each, every write would cost a search in a memtable, and keyed ids would be most of what
// is compacted. So the ids of a window are divided into sections, in the order in which they came, and each section
// into partitions, by a hash of the id. The ids of a partition that are written together are a bundle.
//
// A busy group fills a section with one write. The keys of its next write then come after all earlier keys of the
// window, and no compaction has to merge the two. A group that does little writes a section in many pieces. To find an
// id, a caller must know its section: see package broker/machine. A row has all bundles of its partition. A write
// merges one more into it, and Pebble keeps them apart until a compaction or a read joins them.
//
//	row     bundle, bundle, …        in any order: an id is in one of them only
//	bundle  u8 version 3, u16 ids, at least 1, and for each of them
//	        uvarint mailbox, uvarint seq, sender, id[16] tag[16]
//	sender  u8 0: that of the id before; or u8 1, sender[16]: another one
//
// The hash depends on secret multipliers that each store draws for itself, so that nobody who chooses ids can put them
// all into one partition. So two replicas do not have the same rows, nor do stores that were written in different
// pieces. [Reader.Rows] and [Reader.Digest] therefore take the ids one by one.

const (
	keyedPartitions = 1 << keyedPartitionLog2
	keyedKeyBytes   = 11
	maxKeyedBundle  = 1<<16 - 1
	keyedVersion    = 3
	keyedHashWords  = 11

	// keyedPartitionLog2 makes bundles of 16 ids when 32,768 are written at once. With more partitions it costs more to
	// write an id, with fewer it costs more to look one up.
	keyedPartitionLog2 = 11
)

// KeyedID identifies a message that a sender (see [Hash16]) sent to a mailbox with an idempotency key. Window and
// Section locate it in the deduplication table.
type KeyedID struct {
	Window     uint32
	Section    uint8
	Mailbox    uint64
	Sender, ID [16]byte
}

// Keyed is the deduplication record of a keyed ID: the stored message's sequence number and body tag.
type Keyed struct {
	Seq uint64
	Tag [16]byte
}

// KeyedRow is a keyed ID with its deduplication record.
type KeyedRow struct {
	KeyedID
	Keyed
}

// keyedHash holds the secret multipliers of the hash that says which partition an id belongs to.
type keyedHash [keyedHashWords]uint64

// newKeyedHash returns a new row with random multipliers for the hash that partitions keyed IDs.
func newKeyedHash() []byte {
	row := make([]byte, 1+8*keyedHashWords)
	row[0] = rowVersion
	rand.Read(row[1:])
	return row
}

func (s *keyedHash) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	for i := range s {
		s[i] = r.U64()
	}
	return wrapDamaged("hash of keyed ids", r.Done())
}

// partition hashes an id with the multilinear hash of 32-bit words, whose high bits are strongly universal (Lemire and
// Kaser, "Strongly universal string hashing is fast", 2014).
func (s *keyedHash) partition(id *KeyedID) uint16 {
	h := s[0] + s[1]*uint64(uint32(id.Mailbox)) + s[2]*(id.Mailbox>>32)
	for i := range 4 {
		h += s[3+i] * uint64(binary.BigEndian.Uint32(id.Sender[4*i:]))
		h += s[7+i] * uint64(binary.BigEndian.Uint32(id.ID[4*i:]))
	}
	return uint16(h >> (64 - keyedPartitionLog2))
}

// keyedKey builds, in buf, the key of the row with the keyed IDs of one window, section and partition.
func keyedKey(buf []byte, group uint16, window uint32, section uint8, partition uint16) key {
	return newKey(buf, group, tableKeyed).u8(DedupClass).u32(window).u8(section).u16(partition)
}

// keyedOrder sorts ids by partition, and keeps its memory for the next time.
type keyedOrder struct {
	partitions []uint16
	ends       [keyedPartitions]uint32
	order      []uint32
}

// sort returns where the ids of each partition are in rows: those of partition n are order[ends[n-1]:ends[n]].
func (o *keyedOrder) sort(hash *keyedHash, rows []KeyedRow) (order []uint32, ends *[keyedPartitions]uint32) {
	o.partitions = o.partitions[:0]
	o.ends = [keyedPartitions]uint32{}
	for i := range rows {
		partition := hash.partition(&rows[i].KeyedID)
		o.partitions = append(o.partitions, partition)
		o.ends[partition]++
	}
	sum := uint32(0)
	for i, n := range o.ends {
		o.ends[i] = sum // This is the start of the partition. The next loop advances it to the end.
		sum += n
	}
	if cap(o.order) < len(rows) {
		o.order = make([]uint32, len(rows))
	}
	o.order = o.order[:len(rows)]
	for i, partition := range o.partitions {
		o.order[o.ends[partition]] = uint32(i)
		o.ends[partition]++
	}
	return o.order, &o.ends
}

// PutKeyed writes keyed IDs, none of which may already be stored. IDs of the same section should be adjacent in rows.
func (b *Batch) PutKeyed(rows []KeyedRow) {
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && rows[n].Window == rows[0].Window && rows[n].Section == rows[0].Section {
			n++
		}
		b.putKeyedSection(rows[:n])
		rows = rows[n:]
	}
}

// putKeyedSection writes keyed IDs of one window and section, by merging a bundle into the row of each of their
// partitions.
func (b *Batch) putKeyedSection(rows []KeyedRow) {
	order, ends := b.keyed.sort(b.stores.keyedHash, rows)
	begin := uint32(0)
	for partition, end := range ends {
		for begin < end {
			n := min(end-begin, maxKeyedBundle)
			b.v = appendKeyedBundle(b.v[:0], rows, order[begin:begin+n])
			at := keyedKey(b.k[:], b.group, rows[0].Window, rows[0].Section, uint16(partition))
			b.keepError(b.state.Merge(at, b.v, nil))
			begin += n
		}
	}
}

// appendKeyedBundle appends a bundle with the keyed IDs at the positions in rows that order lists.
func appendKeyedBundle(dst []byte, rows []KeyedRow, order []uint32) []byte {
	dst = append(dst, keyedVersion)
	dst = codec.AppendU16(dst, uint16(len(order)))
	for i, at := range order {
		r := &rows[at]
		dst = codec.AppendUvarint(dst, r.Mailbox)
		dst = codec.AppendUvarint(dst, r.Seq)
		if i > 0 && r.Sender == rows[order[i-1]].Sender {
			dst = append(dst, 0)
		} else {
			dst = append(append(dst, 1), r.Sender[:]...)
		}
		dst = append(dst, r.ID[:]...)
		dst = append(dst, r.Tag[:]...)
	}
	return dst
}

// keyedReader reads the ids of a row, one after another.
type keyedReader struct {
	codec.Reader
	left int // in this bundle
}

// next reads the next id into k, which still holds the one before it, and reports whether there was one.
func (r *keyedReader) next(k *KeyedRow) bool {
	first := r.left == 0
	if first {
		if r.Len() == 0 {
			return false
		}
		expectVersion(&r.Reader, keyedVersion)
		r.left = int(r.U16())
		if r.left == 0 {
			r.Fail(errValue)
		}
	}
	r.left--
	k.Mailbox = r.Uvarint()
	k.Seq = r.Uvarint()
	if another := r.U8(); another == 1 {
		sender := r.Array16()
		if !first && sender == k.Sender {
			r.Fail(errValue)
		}
		k.Sender = sender
	} else if another != 0 || first {
		r.Fail(errValue)
	}
	k.ID = r.Array16()
	k.Tag = r.Array16()
	return r.Err() == nil
}

// Keyed reads the deduplication record of a keyed ID.
func (r Reader) Keyed(id *KeyedID) (found Keyed, err error) {
	var k [maxKey]byte
	at := keyedKey(k[:], r.group, id.Window, id.Section, r.keyedHash.partition(id))
	err = getRow(r.state, at, func(row []byte) error {
		one := KeyedRow{KeyedID: KeyedID{Window: id.Window, Section: id.Section}}
		ids := keyedReader{Reader: codec.NewReader(row)}
		for ids.next(&one) {
			if one.KeyedID == *id {
				found = one.Keyed
				return nil
			}
		}
		if err := ids.Err(); err != nil {
			return wrapDamaged("keyed ids", err)
		}
		return ErrNotFound
	})
	return found, err
}

// KeyedIDs calls fn with every keyed ID of a window, section by section. The order within a section is unspecified.
func (r Reader) KeyedIDs(window uint32, fn func(*KeyedRow) error) error {
	prefix := r.key(nil, tableKeyed).u8(DedupClass).u32(window)
	return r.scan(prefix, prefixEnd(prefix), func(k, row []byte) error { return eachKeyed(k, row, fn) })
}

// eachKeyed calls fn with the ids of a row.
func eachKeyed(k, row []byte, fn func(*KeyedRow) error) error {
	if len(k) != keyedKeyBytes || len(row) == 0 {
		return wrapDamaged("keyed ids", errValue)
	}
	one := KeyedRow{KeyedID: KeyedID{Window: binary.BigEndian.Uint32(k[4:]), Section: k[8]}}
	ids := keyedReader{Reader: codec.NewReader(row)}
	for ids.next(&one) {
		if err := fn(&one); err != nil {
			return err
		}
	}
	return wrapDamaged("keyed ids", ids.Err())
}

// bundles merges the bundles of a row. It has the name of Pebble's own merger, which every store and every tool of
// Pebble knows. Pebble's own keeps older values before newer ones, and copies all of them each time to do so. The order
// of bundles makes no difference, so this one only appends.
var bundles = &pebble.Merger{
	Name: pebble.DefaultMerger.Name,
	Merge: func(_, bundle []byte) (pebble.ValueMerger, error) {
		m := bundleMemory.Get().(*mergedBundles)
		m.row = append(m.row[:0], bundle...)
		return m, nil
	},
}

type mergedBundles struct{ row []byte }

var bundleMemory = sync.Pool{New: func() any { return new(mergedBundles) }}

func (m *mergedBundles) MergeNewer(bundle []byte) error { m.row = append(m.row, bundle...); return nil }
func (m *mergedBundles) MergeOlder(bundle []byte) error { m.row = append(m.row, bundle...); return nil }

// Finish returns the row, which Pebble may use until it calls Close.
func (m *mergedBundles) Finish(bool) ([]byte, io.Closer, error) { return m.row, m, nil }

// maxBundleMemory is the size up to which the memory of a merged row is kept for the next one.
const maxBundleMemory = 1 << 20

func (m *mergedBundles) Close() error {
	if cap(m.row) <= maxBundleMemory {
		bundleMemory.Put(m)
	}
	return nil
}

// A mailbox may remember keyed ids for longer than others do. Such an id has a row of its own, under the last day on
// which it is remembered, and all rows of a day are deleted as one range.

func (k *Keyed) append(dst []byte) []byte {
	return append(codec.AppendUvarint(append(dst, rowVersion), k.Seq), k.Tag[:]...)
}

func (k *Keyed) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	k.Seq = r.Uvarint()
	k.Tag = r.Array16()
	return wrapDamaged("retained keyed id", r.Done())
}

// keptID appends the day, the mailbox number and the ID that complete the key of a kept deduplication ID.
func (k key) keptID(day uint32, number uint64, id [16]byte) key {
	return k.u32(day).u64(number).bytes(id[:])
}

// PutKeptID writes a keyed ID of a mailbox with a longer deduplication window. day is the last day on which the ID is
// retained. id is derived from the sender and the message ID.
func (b *Batch) PutKeptID(day uint32, number uint64, id [16]byte, k *Keyed) {
	b.v = k.append(b.v[:0])
	b.set(b.key(tableKeptID).keptID(day, number, id))
}

// DropKeptIDs deletes the retained IDs whose last day is earlier than before.
func (b *Batch) DropKeptIDs(before uint32) {
	var end [maxKey]byte
	b.deleteRange(b.key(tableKeptID), newKey(end[:], b.group, tableKeptID).u32(before))
}

// KeptID reads what [Batch.PutKeptID] wrote.
func (r Reader) KeptID(day uint32, number uint64, id [16]byte) (found Keyed, err error) {
	var k [maxKey]byte
	err = getRow(r.state, r.key(k[:], tableKeptID).keptID(day, number, id), found.decode)
	return found, err
}

// Producer records the counted IDs that a producer has used on a mailbox. Counters below Floor are not retained. Runs
// lists, in ascending order, the counters at or above Floor whose messages were stored. Two runs that are adjacent in
// both counter and sequence number are merged.
type Producer struct {
	Floor uint64
	Runs  []ProducerRun
}

// ProducerRun maps Count consecutive counters, starting at Counter, to the sequence numbers starting at Seq.
type ProducerRun struct {
	Counter, Count, Seq uint64
}

func (p *Producer) append(dst []byte) []byte { return p.appendFields(append(dst, rowVersion)) }

func (p *Producer) appendFields(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, p.Floor)
	dst = codec.AppendUvarint(dst, uint64(len(p.Runs)))
	next := p.Floor
	for i := range p.Runs {
		r := &p.Runs[i]
		dst = codec.AppendUvarint(dst, r.Counter-next)
		dst = codec.AppendUvarint(dst, r.Count)
		dst = codec.AppendUvarint(dst, r.Seq)
		next = r.Counter + r.Count
	}
	return dst
}

// maxProducerRuns only protects memory from a damaged row. The limit that package broker/machine sets is lower.
const maxProducerRuns = 1 << 20

func (p *Producer) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	p.read(&r)
	return wrapDamaged("producer", r.Done())
}

func (p *Producer) read(r *codec.Reader) {
	p.Floor = r.Uvarint()
	p.Runs = p.Runs[:0]
	next := p.Floor
	for range r.Count(maxProducerRuns, 3) {
		run := ProducerRun{Counter: next + r.Uvarint(), Count: r.Uvarint(), Seq: r.Uvarint()}
		if run.Counter < next || run.Count == 0 || run.Counter+run.Count < run.Counter {
			r.Fail(errValue)
			break
		}
		next = run.Counter + run.Count
		p.Runs = append(p.Runs, run)
	}
}

// PutProducer writes the counted IDs of a producer.
func (b *Batch) PutProducer(window uint32, number uint64, sender [16]byte, producer [8]byte, p *Producer) {
	b.v = p.append(b.v[:0])
	b.set(producerKey(b.k[:], b.group, window, number, sender, producer))
}

// DropDedup deletes the keyed and counted IDs of the deduplication windows in [from, to).
func (b *Batch) DropDedup(from, to uint32) {
	var end [maxKey]byte
	for _, table := range [...]byte{tableKeyed, tableProducer} {
		b.deleteRange(b.key(table).u8(DedupClass).u32(from), newKey(end[:], b.group, table).u8(DedupClass).u32(to))
	}
}

// Producer reads the counted IDs of a producer in a window into p.
func (r Reader) Producer(window uint32, number uint64, sender [16]byte, producer [8]byte, p *Producer) error {
	var k [maxKey]byte
	return getRow(r.state, producerKey(k[:], r.group, window, number, sender, producer), p.decode)
}
