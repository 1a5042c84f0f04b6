package storage

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
)

// OrderKey describes the queue of one ordering key. The queue consists of the key's live messages, except for dead
// letters that were passed. Its messages are parked, and the index [ParkedByKey] lists them. An empty queue has no row.
type OrderKey struct {
	First uint64 // the lowest sequence number in the queue
	Count uint64
	Dead  uint64 // how many of its messages became dead letters at feature level 5 or above
	// StalledUntil is the Unix minute in which a message that was dead or handed back last left the queue, or 0.
	StalledUntil uint64
}

// DeadTurn is the relation between a dead letter and the queue of its ordering key.
type DeadTurn uint8

const (
	DeadQueued  DeadTurn = 0 // in the queue, but no message waits for it yet; also the value of all other messages
	DeadHolding DeadTurn = 1 // first in the queue, and other messages wait for it
	DeadPassed  DeadTurn = 2 // not in the queue, because of on-dead=continue or [Parked.Skipped]
)

// OrderCounts contains the counts of a mailbox's ordered delivery.
type OrderCounts struct {
	Keys     uint64 // ordering keys whose queue is not empty
	HeldKeys uint64 // dead letters that are [DeadHolding]
	// In a strictly ordered mailbox without leases, one of these is the sequence number of the first message if that is
	// a dead letter or is delayed. Otherwise both are zero.
	StrictDead, StrictDelayed uint64
	// StrictRun is 1 while the mailbox has a lease that got several messages in strict order. It is 0 for leases from
	// before the mailbox became strict, whose receivers acknowledge in any order.
	StrictRun uint64
	// StrictStalledUntil is [OrderKey.StalledUntil] for a strict mailbox.
	StrictStalledUntil uint64
	// Skipped counts the dead letters with [Parked.Skipped]. If a command has left some to skip, SkipFrom is the
	// sequence number from which the search for them continues. Otherwise it is 0.
	Skipped, SkipFrom uint64
}

// KeyIndex returns the position of a message with an ordering key in the index [ParkedByKey].
func KeyIndex(key [8]byte, seq uint64) ParkedKey {
	return ParkedKey{ParkedByKey, binary.BigEndian.Uint64(key[:]), seq}
}

// KeyTag is a short form of an ordering key, by which a node tells apart the keys of one delivery. It is 0 for a
// message without a key. Different keys can have the same tag.
type KeyTag uint32

// StrictTag is the tag of all messages in a strictly ordered mailbox, and of no ordering key.
const StrictTag KeyTag = 2

// Tag returns the tag of the ordering key.
func (u *Rules) Tag() KeyTag {
	if !u.Ordered {
		return 0
	}
	return KeyTag(binary.BigEndian.Uint32(u.Key[:]) | 1)
}

func (k *OrderKey) append(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendUvarint(append(dst, rowVersion), k.First), k.Count)
	if k.Dead == 0 && k.StalledUntil == 0 {
		return dst
	}
	return codec.AppendUvarint(codec.AppendUvarint(dst, k.Dead), k.StalledUntil)
}

func (k *OrderKey) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	k.First = r.Uvarint()
	k.Count = r.Uvarint()
	if k.First == 0 || k.Count == 0 {
		r.Fail(errValue)
	}
	k.Dead = 0
	k.StalledUntil = 0
	if r.Len() > 0 {
		k.Dead = r.Uvarint()
		k.StalledUntil = r.Uvarint()
		if k.Dead == 0 && k.StalledUntil == 0 {
			r.Fail(errValue)
		}
	}
	return wrapDamaged("ordering key", r.Done())
}

// PutOrderKey writes the row of an ordering key, or deletes it if the queue is empty.
func (b *Batch) PutOrderKey(number uint64, key [8]byte, row OrderKey) {
	k := b.key(tableOrderKey).u64(number).bytes(key[:])
	if row.Count == 0 {
		b.delete(k)
		return
	}
	b.v = row.append(b.v[:0])
	b.set(k)
}

// OrderKey reads the row of an ordering key.
func (r Reader) OrderKey(number uint64, key [8]byte) (row OrderKey, err error) {
	var k [maxKey]byte
	err = getRow(r.state, r.key(k[:], tableOrderKey).u64(number).bytes(key[:]), row.decode)
	return row, err
}

// Queued calls fn with the sequence numbers in the queue of an ordering key, in ascending order and starting at from.
func (r Reader) Queued(number uint64, key [8]byte, from uint64, fn func(seq uint64) error) error {
	return r.ParkedKeys(number, KeyIndex(key, from), KeyIndex(key, math.MaxUint64),
		func(k ParkedKey) error { return fn(k.Seq) })
}

// HeldKey is an ordering key whose messages wait for a dead letter.
type HeldKey struct {
	Key     [8]byte
	Seq     uint64 // of the dead letter
	Waiting uint64 // the number of messages behind the dead letter
	Next    Waiter // the first of these, unless it is a dead letter or is not due yet
}

// HeldKeys returns up to limit held keys of a mailbox, the oldest dead letter first. Use it on a snapshot.
func (r Reader) HeldKeys(number uint64, limit int) (out []HeldKey, err error) {
	err = r.ParkedIn(number, ParkedKey{Order: ParkedHolding}, func(dead *Parked) error {
		row, err := r.OrderKey(number, dead.Rules.Key)
		if err != nil {
			return err
		}
		held := HeldKey{Key: dead.Rules.Key, Seq: dead.Seq, Waiting: row.Count - 1}
		err = r.Queued(number, held.Key, dead.Seq+1, func(seq uint64) error {
			next, err := r.Parked(number, seq)
			if err != nil {
				return err
			}
			if next.Wait.SinceMillis != 0 {
				held.Next = newWaiter(seq, next.Wait.SinceMillis, &next.Page, &next.Page.Spans[0])
			}
			return ErrStop
		})
		out = append(out, held)
		if err == nil && len(out) == limit {
			return ErrStop
		}
		return err
	})
	if errors.Is(err, ErrNotFound) {
		err = wrapDamaged("queue of an ordering key", err)
	}
	return out, err
}

// Gaps describes the messages that the cluster has removed from ordering keys, or from a strict mailbox, while those
// had other messages. See also [Parked.AfterGap].
type Gaps struct {
	Removed             uint64 // how many there were
	LastSeq, LastMillis uint64 // the last one (0 if an import has skipped it), and when it was removed

	// A gap is open until a message follows it. StrictOpen is the sequence number before which a strict mailbox has an
	// open gap, or 0.
	StrictOpen uint64
	OpenKeys   OpenKeys
	Imported   uint64 // the newest version of another mailbox's open gaps that an import has brought
}

// OpenKeys contains the ordering keys that have an open gap, eight bytes each and the oldest first.
type OpenKeys string

// MaxOpenKeys is the number of keys with an open gap that a mailbox remembers.
const MaxOpenKeys = 128

// Add makes a key the newest one. If there are too many keys, it forgets the oldest.
func (o *OpenKeys) Add(key [8]byte) {
	o.Remove(key)
	if len(*o) == 8*MaxOpenKeys {
		*o = (*o)[8:]
	}
	*o += OpenKeys(key[:])
}

// Remove removes a key, and reports whether it was there.
func (o *OpenKeys) Remove(key [8]byte) bool {
	for i := 0; i < len(*o); i += 8 {
		if string((*o)[i:i+8]) == string(key[:]) {
			*o = (*o)[:i] + (*o)[i+8:]
			return true
		}
	}
	return false
}

func (o *OpenKeys) read(r *codec.Reader) {
	*o = OpenKeys(r.Bytes(8 * MaxOpenKeys))
	if len(*o) == 0 || len(*o)%8 != 0 {
		r.Fail(errValue)
	}
}

// Blocker is the first message of an ordering key or of a strict mailbox, if other messages wait for it and it is dead,
// is delayed, or was delivered or requeued before.
type Blocker struct {
	Peeked
	Waiting uint64 // the number of messages behind it
}

// blockerRows is how many messages a search reads of each index or queue.
const blockerRows = 256

// Stalls reports whether a message is dead or was handed back, so that those which expire behind it become dead
// letters. That includes a message with [Parked.SealedMinutes], which receivers refuse without counting an attempt.
func (s *Span) Stalls(requeued bool) bool {
	returned := s.Attempts > 1 || s.Attempts == 1 && s.State != SpanLeased || s.Crashes > 0
	return returned || requeued || s.State == SpanDead
}

// Stalls is like [Span.Stalls].
func (p *Peeked) Stalls() bool {
	s := Span{State: p.State, Attempts: p.Attempts, Crashes: p.Crashes}
	return s.Stalls(p.Parked != nil && p.Parked.SealedMinutes != 0)
}

// blocksKey reports whether a message is dead, was handed back or is delayed, and so would hold up the later messages
// of its ordering key.
func (p *Peeked) blocksKey() bool { return p.Stalls() || p.State == SpanDelayed }

// KeyBlockers returns up to limit blockers that wanted accepts, from the first messages of some indexes. Use it on a
// snapshot.
func (r Reader) KeyBlockers(number uint64, limit int, wanted func(*Parked) bool, indexes ...ParkedOrder,
) (out []Blocker, err error) {
	for _, index := range indexes {
		read := 0
		err := r.ParkedIn(number, ParkedKey{Order: index}, func(a *Parked) error {
			read++
			if read > blockerRows || len(out) == limit {
				return ErrStop
			}
			p := a.toPeeked()
			if !a.Rules.Ordered || !p.blocksKey() || !wanted(a) ||
				slices.ContainsFunc(out, func(b Blocker) bool { return b.Seq == a.Seq }) {
				return nil
			}
			queue, err := r.OrderKey(number, a.Rules.Key)
			if queue.First == a.Seq && queue.Count > 1 {
				out = append(out, Blocker{p, queue.Count - 1})
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// awaitingAck contains the states of messages that are neither dead nor acknowledged.
var awaitingAck = StatesOf(SpanFresh, SpanReturned, SpanLeased, SpanDelayed, SpanBehind)

// StrictBlockers returns the blocker of a strict mailbox, if it has one. Use it on a snapshot.
func (r Reader) StrictBlockers(number uint64, s *MailboxState, passDead bool) ([]Blocker, error) {
	order := &s.Features.Order
	q := Query{From: max(order.StrictDead, order.StrictDelayed, 1), Limit: 1, States: awaitingAck}
	messages := s.Ready() + s.Leased + s.Delayed + s.Parked.Behind
	if !passDead {
		messages += s.Dead - order.Skipped
		if order.Skipped == 0 || order.StrictDead != 0 { // Otherwise the search would find a skipped dead letter.
			q.States |= StatesOf(SpanDead)
		}
	}
	if messages < 2 {
		return nil, nil
	}
	first, _, err := r.Browse(number, q)
	if err != nil || len(first) == 0 || !first[0].blocksKey() {
		return nil, err
	}
	return []Blocker{{first[0], messages - 1}}, nil
}

// FirstToExpire returns the message that expires first among the next ones behind a blocker, without dead letters. Its
// Seq is 0 if there is none. Use it on a snapshot.
func (r Reader) FirstToExpire(number uint64, b *Blocker, strict bool) (first Message, err error) {
	var behind []Peeked
	if strict {
		behind, _, err = r.Browse(number, Query{From: b.Seq + 1, Limit: blockerRows, States: awaitingAck})
	} else {
		err = r.Queued(number, b.Parked.Rules.Key, b.Seq+1, func(seq uint64) error {
			if len(behind) == blockerRows {
				return ErrStop
			}
			a, err := r.Parked(number, seq)
			if err == nil {
				behind = append(behind, a.toPeeked())
			}
			return err
		})
	}
	for i := range behind {
		if p := &behind[i]; p.State != SpanDead && (first.Seq == 0 || p.NotAfterMinutes < first.NotAfterMinutes) {
			first = p.Message
		}
	}
	return first, err
}
