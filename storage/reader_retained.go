package storage

import (
	"encoding/binary"
	"errors"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"
)

// Retained reads one retained message, whether or not its retention has ended.
func (r Reader) Retained(number, seq uint64) (*Retained, error) {
	b, err := r.RetainedBlock(number, seq/BlockSeqs)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(b.Messages, func(m Retained) bool { return m.Seq == seq }); i >= 0 {
		return &b.Messages[i], nil
	}
	return nil, ErrNotFound
}

// searchRetained searches the retained messages of a mailbox, which are in the order of their entries.
func (l *liveSearch) searchRetained(r Reader, number uint64, s *MailboxState) (err error) {
	first := s.Features.Retained.First / BlockSeqs
	skip := sort.Search(int(s.Next/BlockSeqs-first), func(i int) bool {
		reached := true
		err = errors.Join(err, r.RetainedFrom(number, first+uint64(i), func(b RetainedBlock) error {
			reached = b.Messages[len(b.Messages)-1].Address.Index >= l.from
			return ErrStop
		}))
		return reached
	})
	if err != nil {
		return err
	}
	return r.RetainedFrom(number, first+uint64(skip), func(b RetainedBlock) error {
		for i := range b.Messages {
			if m := &b.Messages[i]; m.Address.Index >= l.to {
				return ErrStop
			} else if m.Address.Index >= l.from {
				l.reportMessage(number, m.Seq, &m.Address)
			}
		}
		return nil
	})
}

// isRetained reports whether a message is retained. It remembers the row that it read last.
func (p *pageCursor) isRetained(seq uint64) (bool, error) {
	if first := p.state.Features.Retained.First; first == 0 || seq < first {
		return false, nil
	}
	if block := seq/BlockSeqs + 1; block != p.block {
		b, err := p.reader.RetainedBlock(p.number, seq/BlockSeqs)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return false, err
		}
		p.block = block
		p.retained = 0
		for i := range b.Messages {
			p.retained |= 1 << (b.Messages[i].Seq % BlockSeqs)
		}
	}
	return p.retained&(1<<(seq%BlockSeqs)) != 0, nil
}

// Trimmed returns the newest message that the retention settings have removed. A message whose retention has ended
// counts as removed even if it is still stored. Use it on a snapshot.
func (r Reader) Trimmed(number uint64, t Retention) (Trim, error) {
	s, err := r.MailboxState(number)
	c := &s.Features.Retained
	trim := Trim{c.TrimmedSeq, int64(c.TrimmedMillis)}
	if err != nil || c.Messages == 0 || t.KeepMinutes > 0 && uint64(t.NowMinutes) < c.CheckMinutes {
		return trim, err
	}
	var blocks []uint64
	for _, due := range t.Due() {
		if blocks, err = r.lastBlocks(blocks, number, due); err != nil {
			return trim, err
		}
	}
	slices.Sort(blocks)
	for _, block := range slices.Backward(slices.Compact(blocks)) {
		if (block+1)*BlockSeqs <= trim.Seq {
			break
		}
		b, err := r.RetainedBlock(number, block)
		if err != nil {
			return trim, err
		}
		for i := range b.Messages {
			if m := &b.Messages[i]; m.Seq > trim.Seq && t.Ended(m) && t.Trims(m) {
				trim = Trim{m.Seq, m.Address.StoredMillis}
			}
		}
	}
	return trim, nil
}

// trimmedBlocks is how many of the rows that ended last [Reader.Trimmed] considers in each index. Messages end in
// nearly the order of their numbers, so the newest one is among these.
const trimmedBlocks = 256

// lastBlocks appends the numbers of the blocks that precede a key in its index.
func (r Reader) lastBlocks(blocks []uint64, number uint64, before ParkedKey) (_ []uint64, err error) {
	iter, err := r.state.NewIter(&pebble.IterOptions{
		LowerBound: r.key(nil, tableParkedOrder).parked(number, ParkedKey{Order: before.Order}),
		UpperBound: r.key(nil, tableParkedOrder).parked(number, before),
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = closeAfter(iter, err) }()
	for ok, n := iter.Last(), 0; ok && n < trimmedBlocks; ok, n = iter.Prev(), n+1 {
		k := iter.Key()
		blocks = append(blocks, binary.BigEndian.Uint64(k[len(k)-8:]))
	}
	return blocks, iter.Error()
}
