package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/internal/codec"
)

// Placed is a live message and the address of its body. For a message with a shared body, the address is that of the
// message's own part. The shared body is a separate Placed, whose Mailbox and Seq are 0.
type Placed struct {
	Mailbox, Seq uint64
	Address
}

// Body returns a copy of the body record of a relocated message. It returns [ErrNotFound] if bodies/ has no record of
// that term and length at this address.
func (s *Stores) Body(group uint16, a *Address) (record []byte, err error) {
	var k [maxKey]byte
	err = getRow(s.dbs[Bodies], bodyKey(k[:], group, tableBody, a), func(row []byte) error {
		var b body
		if err := b.decode(row); err != nil {
			return err
		}
		if b.term != a.Term || len(b.record) != int(a.Length) {
			return ErrNotFound
		}
		record = bytes.Clone(b.record)
		return nil
	})
	return record, err
}

// RelocatedPart reconstructs size bytes of an entry's data, starting at off. The relocated body records are at their
// original offsets, and all other bytes are zero. It returns [ErrNotFound] if no body record in that range was
// relocated.
func (s *Stores) RelocatedPart(group uint16, index, term uint64, off, size int) (part []byte, err error) {
	from, to := Address{Index: index, Offset: uint32(off)}, Address{Index: index, Offset: uint32(off + size)}
	iter, err := s.dbs[Bodies].NewIter(&pebble.IterOptions{
		LowerBound: bodyKey(nil, group, tableBody, &from), UpperBound: bodyKey(nil, group, tableBody, &to),
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = closeAfter(iter, err) }()
	for ok := iter.First(); ok; ok = iter.Next() {
		var b body
		row, err := iter.ValueAndErr()
		if err == nil {
			err = b.decode(row)
		}
		if err != nil {
			return nil, err
		}
		if at := int(binary.BigEndian.Uint32(iter.Key()[11:])) - off; b.term == term && at+len(b.record) <= size {
			if part == nil {
				part = make([]byte, size)
			}
			copy(part[at:], b.record)
		}
	}
	if err := iter.Error(); err != nil || part == nil {
		return nil, errors.Join(err, ErrNotFound)
	}
	return part, nil
}

// body is the row of a relocated body.
type body struct {
	term   uint64
	record []byte
}

// bodyHeadBytes is how many bytes of the row come before the record.
const bodyHeadBytes = 1 + 8

func (b *body) append(dst []byte) []byte {
	return append(codec.AppendU64(append(dst, rowVersion), b.term), b.record...)
}

// decode does not copy the record: b.record points into row.
func (b *body) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	b.term, b.record = r.U64(), r.Rest()
	return wrapDamaged("body", r.Done())
}

// bodyKey builds, in buf, the key of an address in a table of bodies/.
func bodyKey(buf []byte, group uint16, table byte, a *Address) key {
	return newKey(buf, group, table).u64(a.Index).u32(a.Offset)
}

// Relocation writes bodies into bodies/ in address order, together with a row that lists them. A sweep uses the list to
// find the live bodies without reading them. Only one goroutine may write the relocations of a group.
type Relocation struct {
	stores *Stores
	group  uint16
	batch  *pebble.Batch
	list   relocated
	other  relocated // for mergeOverlappingLists
	bytes  int64
	row    []byte
	err    error
}

// NewRelocation returns an empty relocation, which can be used again after each Commit.
func (s *Stores) NewRelocation(group uint16) *Relocation {
	return &Relocation{stores: s, group: group, batch: s.dbs[Bodies].NewBatch()}
}

// Put adds the body record of a message. Its address must be higher than that of the previous message.
func (t *Relocation) Put(m *Placed, record []byte) {
	var k [maxKey]byte
	t.row = (&body{m.Term, record}).append(t.row[:0])
	if err := t.batch.Set(bodyKey(k[:], t.group, tableBody, &m.Address), t.row, nil); t.err == nil {
		t.err = err
	}
	t.list = append(t.list, *m)
	t.bytes += int64(len(record))
}

// Bytes returns the total size of the body records that were added since the last Commit.
func (t *Relocation) Bytes() int64 { return t.bytes }

// Commit writes the bodies and their list, which are durable after the next flush of bodies/. Lists must not overlap,
// so Commit merges every earlier list that overlaps this one into it.
func (t *Relocation) Commit() error {
	if len(t.list) == 0 || t.err != nil {
		return t.err
	}
	t.err = t.mergeOverlappingLists()
	if t.err != nil {
		return t.err
	}
	var k [maxKey]byte
	t.row = t.list.append(t.row[:0])
	t.err = t.batch.Set(bodyKey(k[:], t.group, tableRelocation, &t.list[0].Address), t.row, nil)
	if t.err == nil {
		t.err = t.batch.Commit(pebble.NoSync)
	}
	t.batch.Reset()
	t.bytes, t.list = 0, t.list[:0]
	return t.err
}

// mergeOverlappingLists merges the lists of earlier relocations that overlap this one into its list.
func (t *Relocation) mergeOverlappingLists() (err error) {
	iter, err := t.stores.dbs[Bodies].NewIter(&pebble.IterOptions{
		LowerBound: newKey(nil, t.group, tableRelocation), UpperBound: newKey(nil, t.group, tableRelocation+1),
	})
	if err != nil {
		return err
	}
	defer func() { err = closeAfter(iter, err) }()
	behind := t.list[len(t.list)-1].Address
	behind.Offset++
	for ok := iter.SeekLT(bodyKey(nil, t.group, tableRelocation, &behind)); ok; ok = iter.Prev() {
		row, err := iter.ValueAndErr()
		if err == nil {
			err = t.other.decode(row)
		}
		if err != nil {
			return err
		}
		if compareAddresses(&t.other[len(t.other)-1], &t.list[0]) < 0 {
			break
		}
		t.list = t.list.mergedWith(t.other)
		if err := t.batch.Delete(iter.Key(), nil); err != nil {
			return err
		}
	}
	return iter.Error()
}

// Close frees the relocation's memory.
func (t *Relocation) Close() error { return t.batch.Close() }

// relocated is the list of a relocation, in the order of addresses. Of each address it has only index, offset and
// length.
type relocated []Placed

// compareAddresses compares two messages by the addresses of their bodies.
func compareAddresses(a, b *Placed) int {
	return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Offset, b.Offset))
}

// mergedWith returns the messages of both lists, each once.
func (l relocated) mergedWith(other relocated) relocated {
	all := append(l, other...)
	slices.SortFunc(all, func(a, b Placed) int { return compareAddresses(&a, &b) })
	return slices.CompactFunc(all, func(a, b Placed) bool { return compareAddresses(&a, &b) == 0 })
}

// leastRelocated is the size of the smallest message in a list.
const leastRelocated = 5

func (l relocated) append(dst []byte) []byte {
	dst = codec.AppendUvarint(append(dst, rowVersion), uint64(len(l)))
	var index uint64
	var end uint32 // of the body before, in the same entry
	for i := range l {
		m := &l[i]
		if m.Index != index {
			end = 0
		}
		dst = codec.AppendUvarint(dst, m.Index-index)
		dst = codec.AppendUvarint(dst, uint64(m.Offset-end))
		dst = codec.AppendUvarint(dst, uint64(m.Length))
		dst = codec.AppendUvarint(dst, m.Mailbox)
		dst = codec.AppendUvarint(dst, m.Seq)
		index, end = m.Index, m.Offset+m.Length
	}
	return dst
}

func (l *relocated) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*l = (*l)[:0]
	n := r.Count(len(row), leastRelocated)
	var index, end uint64
	for i := range n {
		step := r.Uvarint()
		if step != 0 {
			end = 0
		}
		offset := end + uint64(r.Length(1<<32-1))
		m := Placed{Address: Address{Index: index + step, Offset: uint32(offset), Length: uint32(r.Length(1<<32 - 1))}}
		m.Mailbox, m.Seq = r.Uvarint(), r.Uvarint()
		end = offset + uint64(m.Length)
		if m.Index < index || end > 1<<32-1 || m.Length == 0 || i == 0 && step == 0 {
			r.Fail(errValue)
		}
		if r.Err() != nil {
			break
		}
		*l = append(*l, m)
		index = m.Index
	}
	if n == 0 {
		r.Fail(errValue)
	}
	return wrapDamaged("relocation", r.Done())
}

// HasRelocated reports whether any body of a group's entries in [from, to) was relocated.
func (s *Stores) HasRelocated(group uint16, from, to uint64) (there bool, err error) {
	iter, err := s.dbs[Bodies].NewIter(&pebble.IterOptions{
		LowerBound: newKey(nil, group, tableBody).u64(from), UpperBound: newKey(nil, group, tableBody).u64(to),
	})
	if err != nil {
		return false, err
	}
	there = iter.First()
	return there, errors.Join(iter.Error(), iter.Close())
}

// RelocatedBytes returns roughly how much disk space the relocated bodies of a group take.
func (s *Stores) RelocatedBytes(group uint16) (int64, error) {
	n, err := s.dbs[Bodies].EstimateDiskUsage(newKey(nil, group, tableBody), newKey(nil, group, tableRelocation))
	return int64(n), err
}
