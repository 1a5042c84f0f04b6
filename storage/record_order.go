package storage

import (
	"encoding/binary"
	"errors"
	"math"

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
	DeadPassed  DeadTurn = 2 // not in the queue, because of the setting on-dead=continue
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
	version(&r)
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
	return damaged("ordering key", r.Done())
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
	err = get(r.state, r.key(k[:], tableOrderKey).u64(number).bytes(key[:]), row.decode)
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
				held.Next = waiterOf(seq, next.Wait.SinceMillis, &next.Page, &next.Page.Spans[0])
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
		err = damaged("queue of an ordering key", err)
	}
	return out, err
}
