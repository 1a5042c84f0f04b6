package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/internal/codec"
)

// Parked is a parked message, which is stored outside its mailbox's queue. It has one row with its address and state,
// and empty index rows that sort it among the other parked messages (see [ParkedOrder]).
type Parked struct {
	Seq     uint64 // the key
	Address Address
	Page    Page // contains only this message
	// ID is a lookup key that is derived from the sender and the message ID. It is set for a message that was sent with
	// a delay, until the message is due. Pieces also have one (see [Link]). It is zero for all other messages.
	ID    [16]byte
	Link  Link // zero except for pieces and large messages
	Wait  Wait
	Rules Rules
	Turn  DeadTurn // zero except for dead letters with an ordering key

	LastError *LastError // nil if there is none
	// SealedMinutes is the expiry time that the sender sealed, if a requeue has given the message a later one.
	SealedMinutes uint32
	// AfterGap means that the cluster has removed a message that preceded this one in its key. See [Gaps].
	AfterGap bool
	Lane     Lane // LaneMain unless the message is ready
	// Skipped means that the message is a dead letter which no receiver has seen, and that its key has continued
	// without it after a gap.
	Skipped bool
}

// Wait records since when a parked message has been waiting for an ack. It is zero for pieces, dead letters, messages
// that are not due yet, and messages that have not changed since the group reached feature level 4.
type Wait struct {
	SinceMillis int64 // when it was stored, became due or was requeued, whichever came last
	HandedBack  bool  // a receiver delayed it without a failure, and there was no failure or crash since
}

// ParkedRows identifies the index rows of a parked message. The zero value means that the message is not stored.
type ParkedRows struct {
	Keys ParkedKeys
	ID   [16]byte
}

// Rows returns the index rows of the message.
func (a *Parked) Rows() ParkedRows { return ParkedRows{a.Keys(), a.ID} }

// ParkedOrder identifies a sorted index of parked messages.
type ParkedOrder uint8

// The indexes of parked messages. The unused numbers are reserved.
const (
	// Ready messages are in the index of their priority, by lane and key epoch: see [Lane.IndexBy].
	ParkedUrgent ParkedOrder = 0
	ParkedHigh   ParkedOrder = 1
	ParkedReady  ParkedOrder = 2 // normal priority
	ParkedLow    ParkedOrder = 3

	ParkedDelayed  ParkedOrder = 4 // delayed messages, by due time in Unix milliseconds
	ParkedByKey    ParkedOrder = 5 // the queues of ordering keys, by key; see [OrderKey]
	ParkedLeased   ParkedOrder = 6 // leased messages, by lease deadline in Unix milliseconds
	ParkedDead     ParkedOrder = 7 // dead letters, by sequence number only
	ParkedByExpiry ParkedOrder = 8 // all except leased messages, by expiry time in Unix minutes
	// A message with a [Wait] is in one of these two indexes, by Wait.SinceMillis.
	ParkedWaiting    ParkedOrder = 9
	ParkedHandedBack ParkedOrder = 10

	ParkedHolding ParkedOrder = 13 // dead letters that are [DeadHolding], by sequence number only

	// A message whose lease is spilled is in these indexes instead of ParkedLeased.
	ParkedSpilled         ParkedOrder = 14 // by lease deadline in Unix milliseconds
	ParkedSpilledByHolder ParkedOrder = 15 // by [HolderIndex]
	ParkedSpilledByKey    ParkedOrder = 16 // by ordering key, if it has one
)

// ParkedKey is the position of a message in an index. Messages with the same By are ordered by sequence number.
type ParkedKey struct {
	Order   ParkedOrder
	By, Seq uint64
}

// ParkedKeys contains a message's index keys. Most messages have the first two, but a leased message or a piece lacks
// the second. A message with a [Wait] also has the third, and so does a dead letter that holds its ordering key. A
// message in the queue of an ordering key has the fourth, and has neither the first nor the third while it is behind.
// A spilled message has the second too, and the fifth if it has an ordering key.
type ParkedKeys [5]ParkedKey

// Keys returns the index keys of the message.
func (a *Parked) Keys() (keys ParkedKeys) {
	s := &a.Page.Spans[0]
	keys[1] = ParkedKey{ParkedByExpiry, uint64(a.Address.NotAfterMinutes), a.Seq}
	switch s.State {
	case SpanReturned:
		keys[0] = ParkedKey{a.Rules.Priority.Index(), a.Lane.IndexBy(a.Address.Epoch), a.Seq}
	case SpanDelayed:
		keys[0] = ParkedKey{ParkedDelayed, uint64(s.Due), a.Seq}
	case SpanLeased:
		keys = a.keysOfLease(&a.Page.Leases[s.Ref])
	case SpanDead:
		keys[0] = ParkedKey{ParkedDead, 0, a.Seq}
	case SpanPiece:
		keys = ParkedKeys{keys[1]}
	}
	if a.isQueued() {
		keys[3] = KeyIndex(a.Rules.Key, a.Seq)
	}
	if a.Turn == DeadHolding {
		keys[2] = ParkedKey{ParkedHolding, 0, a.Seq}
	} else if a.Wait.SinceMillis != 0 && s.State != SpanBehind {
		keys[2] = (ParkedKey{ParkedWaiting, uint64(a.Wait.SinceMillis), a.Seq})
		if a.Wait.HandedBack {
			keys[2].Order = ParkedHandedBack
		}
	}
	return keys
}

// keysOfLease returns the index keys that a parked message has because it is under the lease l.
func (a *Parked) keysOfLease(l *PageLease) (keys ParkedKeys) {
	if !l.Spilled {
		return ParkedKeys{{ParkedLeased, uint64(l.DeadlineMillis), a.Seq}}
	}
	keys[0] = ParkedKey{ParkedSpilled, uint64(l.DeadlineMillis), a.Seq}
	keys[1] = ParkedKey{ParkedSpilledByHolder, HolderIndex(l.Receiver, l.Attempt), a.Seq}
	if a.Rules.Ordered {
		keys[4] = ParkedKey{ParkedSpilledByKey, KeyIndex(a.Rules.Key, 0).By, a.Seq}
	}
	return keys
}

// isQueued reports whether the message is in the queue of an ordering key.
func (a *Parked) isQueued() bool { return a.Rules.Ordered && a.Turn != DeadPassed }

func (a *Parked) toMessage() Message {
	s := &a.Page.Spans[0]
	return Message{
		Seq: a.Seq, Address: a.Address, Attempts: s.Attempts, Failures: s.Failures, Crashes: s.Crashes,
		Key: a.Rules.Tag(), AfterGap: a.AfterGap,
	}
}

func (a *Parked) append(dst []byte) []byte {
	dst = appendAddresses(append(dst, rowVersion), []Address{a.Address})
	dst = a.Page.appendFields(dst)
	flags := len(dst)
	dst = append(dst, 0)
	if a.ID != ([16]byte{}) {
		dst[flags] |= parkedID
		dst = append(dst, a.ID[:]...)
	}
	if a.Link != (Link{}) {
		dst[flags] |= parkedLink
		dst = a.Link.append(dst)
	}
	if a.Wait.SinceMillis != 0 {
		dst[flags] |= parkedWait
		if a.Wait.HandedBack {
			dst[flags] |= parkedHandedBack
		}
		dst = codec.AppendU64(dst, uint64(a.Wait.SinceMillis))
	}
	if a.Rules != (Rules{}) {
		dst[flags] |= parkedRules
		dst = a.Rules.Append(dst)
	}
	if a.LastError != nil {
		dst[flags] |= parkedError
		dst = a.LastError.Append(dst)
	}
	if a.Turn != DeadQueued || a.AfterGap || a.Skipped || a.Lane != LaneMain {
		dst[flags] |= parkedTurn
		dst = append(dst, byte(a.Turn)|byte(a.Lane)<<turnLaneShift)
		if a.AfterGap {
			dst[len(dst)-1] |= turnAfterGap
		}
		if a.Skipped {
			dst[len(dst)-1] |= turnSkipped
		}
	}
	if a.SealedMinutes != 0 {
		dst[flags] |= parkedSealed
		dst = codec.AppendU32(dst, a.SealedMinutes)
	}
	return dst
}

// These say what follows at the end of the row.
const (
	parkedID    = 1 << 0
	parkedLink  = 1 << 1
	parkedWait  = 1 << 2
	parkedRules = 1 << 4
	parkedError = 1 << 5
	parkedTurn  = 1 << 6

	parkedSealed = 1 << 7

	parkedHandedBack = 1 << 3 // only with parkedWait; nothing follows
)

// The byte that parkedTurn announces also has the bits of Parked.Skipped, Parked.Lane and Parked.AfterGap.
const (
	turnSkipped   = 1 << 4
	turnLaneShift = 5
	turnAfterGap  = 1 << 7
)

func (a *Parked) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	if addresses := readAddressesInto(make([]Address, 1), &r, 1); len(addresses) == 1 {
		a.Address = addresses[0]
	} else {
		r.Fail(errValue)
	}
	a.Page.read(&r)
	if s := a.Page.Spans; len(s) != 1 || s[0].First != s[0].Last || s[0].State == SpanDone {
		r.Fail(errValue)
	}
	flags := r.U8() // Every bit has a meaning.
	a.ID = [16]byte{}
	a.Link = Link{}
	if flags&parkedID != 0 {
		a.ID = r.Array16()
		if a.ID == ([16]byte{}) {
			r.Fail(errValue)
		}
	}
	if flags&parkedLink != 0 {
		a.Link.read(&r)
	}
	a.Wait = (Wait{HandedBack: flags&parkedHandedBack != 0})
	if flags&parkedWait != 0 {
		a.Wait.SinceMillis = int64(r.U64())
	}
	if flags&(parkedWait|parkedHandedBack) != 0 && a.Wait.SinceMillis <= 0 {
		r.Fail(errValue)
	}
	a.Rules = (Rules{})
	if flags&parkedRules != 0 {
		a.Rules.Read(&r)
	}
	a.LastError = nil
	if flags&parkedError != 0 {
		a.LastError = ReadLastError(&r)
	}
	a.Turn = DeadQueued
	a.AfterGap = false
	a.Skipped = false
	a.Lane = LaneMain
	if flags&parkedTurn != 0 {
		turn := r.U8()
		a.Turn = DeadTurn(turn & (turnSkipped - 1))
		a.Skipped = turn&turnSkipped != 0
		a.Lane = Lane(turn >> turnLaneShift & 3)
		a.AfterGap = turn&turnAfterGap != 0
		if turn == 0 || a.Lane > LaneOdd || a.Turn > DeadPassed || a.Turn != DeadQueued && !a.Rules.Ordered {
			r.Fail(errValue)
		}
	}
	a.SealedMinutes = 0
	if flags&parkedSealed != 0 {
		a.SealedMinutes = r.U32()
		if a.SealedMinutes == 0 {
			r.Fail(errValue)
		}
	}
	if r.Err() == nil && a.Page.Spans[0].State == SpanBehind && !a.Rules.Ordered {
		r.Fail(errValue)
	}
	return wrapDamaged("parked message", r.Done())
}

// parked appends a mailbox number and the fields of a, which complete the key of a row about a parked message.
func (k key) parked(number uint64, a ParkedKey) key {
	return k.u64(number).u8(byte(a.Order)).u64(a.By).u64(a.Seq)
}

// Parked reads a parked message.
func (r Reader) Parked(number, seq uint64) (Parked, error) {
	var k [maxKey]byte
	a := Parked{Seq: seq}
	err := getRow(r.state, r.key(k[:], tableParked).u64(number).u64(seq), a.decode)
	return a, err
}

// ParkedByID returns the sequence number of the delayed message or piece with the given [Parked.ID].
func (r Reader) ParkedByID(number uint64, id [16]byte) (seq uint64, err error) {
	var k [maxKey]byte
	err = getRow(r.state, r.key(k[:], tableParkedID).u64(number).bytes(id[:]), func(row []byte) (err error) {
		seq, err = decodeNumber(row)
		return err
	})
	return seq, err
}

// ParkedFrom calls fn, in order, with the parked messages of a mailbox whose sequence numbers are in [first, last].
func (r Reader) ParkedFrom(number, first, last uint64, fn func(a *Parked) error) error {
	lower := r.key(nil, tableParked).u64(number).u64(first)
	upper := r.key(nil, tableParked).u64(number).u64(last)
	return r.scan(lower, prefixEnd(upper), func(k, row []byte) error {
		a := Parked{Seq: binary.BigEndian.Uint64(k[11:])}
		if err := a.decode(row); err != nil {
			return err
		}
		return fn(&a)
	})
}

// ParkedKeys calls fn, in order, with the index keys of a mailbox's parked messages in the range [from, before).
func (r Reader) ParkedKeys(number uint64, from, before ParkedKey, fn func(ParkedKey) error) error {
	lower := r.key(nil, tableParkedOrder).parked(number, from)
	upper := r.key(nil, tableParkedOrder).parked(number, before)
	return r.scan(lower, upper, func(k, _ []byte) error {
		return fn(ParkedKey{ParkedOrder(k[11]), binary.BigEndian.Uint64(k[12:]), binary.BigEndian.Uint64(k[20:])})
	})
}

// ParkedIn calls fn with the parked messages of a mailbox in the index after.Order whose keys follow after.
func (r Reader) ParkedIn(number uint64, after ParkedKey, fn func(a *Parked) error) (err error) {
	read := func(seq uint64) (Parked, error) { return r.Parked(number, seq) }
	if after.Order == ParkedDead {
		// This index has the order of the rows, so one iterator reads them all. A lookup searches every level again.
		lower := r.key(nil, tableParked).u64(number)
		upper := r.key(nil, tableParked).u64(number).u64(math.MaxUint64)
		var rows *pebble.Iterator
		if rows, err = r.state.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}); err != nil {
			return err
		}
		defer func() { err = closeAfter(rows, err) }()
		read = func(seq uint64) (Parked, error) { return r.seekParked(rows, number, seq) }
	}
	after.Seq += min(1, math.MaxUint64-after.Seq)
	return r.ParkedKeys(number, after, ParkedKey{Order: after.Order + 1}, func(k ParkedKey) error {
		a, err := read(k.Seq)
		if errors.Is(err, ErrNotFound) {
			err = wrapDamaged("index of parked messages", err)
		}
		if err != nil {
			return err
		}
		return fn(&a)
	})
}

// seekParked is like [Reader.Parked], but reads through an iterator.
func (r Reader) seekParked(rows *pebble.Iterator, number, seq uint64) (Parked, error) {
	var k [maxKey]byte
	a := Parked{Seq: seq}
	want := r.key(k[:], tableParked).u64(number).u64(seq)
	if !rows.SeekGE(want) || !bytes.Equal(rows.Key(), want) {
		return a, cmp.Or(rows.Error(), ErrNotFound)
	}
	row, err := rows.ValueAndErr()
	if err == nil {
		err = a.decode(row)
	}
	return a, err
}

// MaxSealedError limits the length of [LastError.Sealed].
const MaxSealedError = 1 << 10

// LastError is the reason that a receiver gave when it last returned a parked message with a reason. It is never
// modified, only replaced.
type LastError struct {
	Code      uint32 // defined by the application
	AtSeconds uint32 // Unix seconds
	Sealed    string // the text, which only the mailbox's owner can open; may be empty
}

// Append appends the encoding that rows and commands share.
func (e *LastError) Append(dst []byte) []byte {
	dst = codec.AppendU32(codec.AppendU32(dst, e.Code), e.AtSeconds)
	return append(codec.AppendUvarint(dst, uint64(len(e.Sealed))), e.Sealed...)
}

// ReadLastError reads what [LastError.Append] has written.
func ReadLastError(r *codec.Reader) *LastError {
	return &LastError{r.U32(), r.U32(), string(r.Bytes(MaxSealedError))}
}
