package storage

import (
	"github.com/sealmq/sealmq/internal/codec"
)

// A mailbox may remember keyed ids for longer than others do. Such an id has a row of its own, under the last day on
// which it is remembered, and all rows of a day are deleted as one range.

func (k *Keyed) append(dst []byte) []byte {
	return append(codec.AppendUvarint(append(dst, rowVersion), k.Seq), k.Tag[:]...)
}

func (k *Keyed) decode(row []byte) error {
	r := codec.NewReader(row)
	version(&r)
	k.Seq = r.Uvarint()
	k.Tag = r.Array16()
	return damaged("retained keyed id", r.Done())
}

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
	err = get(r.state, r.key(k[:], tableKeptID).keptID(day, number, id), found.decode)
	return found, err
}
