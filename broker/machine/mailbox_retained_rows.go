package machine

import (
	"maps"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// retainedBlocks contains the rows of retained messages that have changed since the last write, by their numbers. What
// the store has of these is outdated.
type retainedBlocks map[uint64]*retainedBlock

type retainedBlock struct {
	storage.RetainedBlock
	stored [2]storage.ParkedKey // its index keys in the store
}

// reserve makes room for n more messages. A block that gets several at once is likely to become full.
func (b *retainedBlock) reserve(n int) {
	if n >= storage.BlockSeqs/8 {
		b.Messages = slices.Grow(b.Messages, storage.BlockSeqs-len(b.Messages))
	}
}

func (b *retainedBlock) add(m *storage.Retained) {
	i := len(b.Messages)
	for i > 0 && b.Messages[i-1].Seq > m.Seq {
		i--
	}
	if i == len(b.Messages) {
		b.Messages = append(b.Messages, *m)
	} else {
		b.Messages = slices.Insert(b.Messages, i, *m)
	}
}

// retainedBlock returns a block that the caller is going to change. It is empty if it has no row. When messages are
// acknowledged in order, each block is new, and the store is not read.
func (mb *mailbox) retainedBlock(rows mailboxRows, number uint64) *retainedBlock {
	if b := mb.retained[number]; b != nil {
		return b
	}
	b := &retainedBlock{RetainedBlock: storage.RetainedBlock{Number: number}}
	if c := &mb.features.Retained; c.Messages > 0 && number <= c.Highest/storage.BlockSeqs {
		if row, err := rows.reader.RetainedBlock(rows.mailbox, number); rows.foundRow(err) {
			b.RetainedBlock = row
			b.stored = row.Keys()
		}
	}
	if mb.retained == nil {
		mb.retained = retainedBlocks{}
	}
	mb.retained[number] = b
	rows.pending.parked++
	return b
}

// firstFrom returns the lowest retained number that is at least from, or 0 if there is none.
func (all retainedBlocks) firstFrom(rows mailboxRows, from uint64) (first uint64) {
	search := func(b *storage.RetainedBlock) bool {
		i := slices.IndexFunc(b.Messages, func(m storage.Retained) bool { return m.Seq >= from })
		if i >= 0 && (first == 0 || b.Messages[i].Seq < first) {
			first = b.Messages[i].Seq
		}
		return i >= 0
	}
	number := from / storage.BlockSeqs
	if b := all[number]; b != nil && search(&b.RetainedBlock) {
		return first
	}
	rows.recordError(rows.reader.RetainedFrom(rows.mailbox, number, func(b storage.RetainedBlock) error {
		if all[b.Number] == nil && search(&b) {
			return storage.ErrStop
		}
		return nil
	}))
	if first/storage.BlockSeqs != number || first == 0 {
		for _, b := range all {
			if b.Number > number {
				search(&b.RetainedBlock)
			}
		}
	}
	return first
}

// firstKeys returns up to limit of the first keys of an index. i is the position of that index in a block's keys.
func (all retainedBlocks) firstKeys(rows mailboxRows, i int, order storage.ParkedOrder, limit int) []storage.ParkedKey {
	var keys []storage.ParkedKey
	from, before := storage.ParkedKey{Order: order}, storage.ParkedKey{Order: order + 1}
	rows.recordError(rows.reader.ParkedKeys(rows.mailbox, from, before, func(k storage.ParkedKey) error {
		if all[k.Seq] == nil {
			keys = append(keys, k)
		}
		if len(keys) == limit {
			return storage.ErrStop
		}
		return nil
	}))
	for _, b := range all {
		if len(b.Messages) > 0 {
			keys = append(keys, b.Keys()[i])
		}
	}
	slices.SortFunc(keys, compareParkedKeys)
	return keys[:min(len(keys), limit)]
}

func (all retainedBlocks) writeRows(rows mailboxRows) {
	if len(all) == 0 {
		return
	}
	for _, number := range slices.Sorted(maps.Keys(all)) {
		rows.batch.PutRetained(rows.mailbox, &all[number].RetainedBlock, all[number].stored)
	}
}
