package storage

import (
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
)

// GroupState holds the group-wide state of a mail group.
type GroupState struct {
	NextMailbox uint64
	// These fields track the progress of cleanup. The IDs of earlier windows, the sessions of earlier days and the
	// expired messages of earlier buckets have been deleted. In the bucket ExpiryBucket, cleanup is complete for the
	// mailboxes below ExpiryMailbox, and possibly for ExpiryMailbox itself.
	DedupWindow, SessionDay, ExpiryBucket uint32
	ExpiryMailbox                         uint64
	// Bytes and Shared are the totals of the [MailboxState] fields with the same names.
	Bytes, Shared uint64
	// Ended is the total for all mailboxes, including deleted ones.
	Ended Ended
}

func (g *GroupState) append(dst []byte) []byte {
	if g.Ended == (Ended{}) && g.Shared == 0 {
		dst = append(dst, groupVersion)
	} else {
		dst = codec.AppendU64(append(dst, endedVersion), g.Ended.Expired)
		dst = codec.AppendU64(dst, g.Ended.Dropped)
	}
	dst = codec.AppendU64(dst, g.NextMailbox)
	dst = codec.AppendU32(dst, g.DedupWindow)
	dst = codec.AppendU32(dst, g.SessionDay)
	dst = codec.AppendU32(dst, g.ExpiryBucket)
	dst = codec.AppendU64(dst, g.ExpiryMailbox)
	return appendShared(codec.AppendU64(dst, g.Bytes), g.Shared)
}

func (g *GroupState) decode(row []byte) error {
	r := codec.NewReader(row)
	*g = GroupState{}
	more := readVersion(&r, groupVersion, endedVersion) == endedVersion
	if more {
		g.Ended = Ended{r.U64(), r.U64()}
	}
	g.NextMailbox = r.U64()
	g.DedupWindow = r.U32()
	g.SessionDay = r.U32()
	g.ExpiryBucket = r.U32()
	g.ExpiryMailbox = r.U64()
	g.Bytes = r.U64()
	if more {
		g.Shared = readShared(&r, g.Bytes, g.Ended == Ended{})
	}
	return wrapDamaged("group", r.Done())
}

// Clock records the jumps (steps) of a group's replicated time. A group whose time never jumped has no such row.
type Clock struct {
	// HeldMillis is the total of the unconfirmed forward jumps. It is 0 unless there is a clock hold.
	HeldMillis int64
	// FirstMillis is the time at which the first unconfirmed jump landed.
	FirstMillis int64
	// SteppedMillis is the sum of all jumps, confirmed or not. Backward jumps are negative.
	SteppedMillis int64
}

func (c *Clock) append(dst []byte) []byte {
	return appendInts(append(dst, rowVersion), c.HeldMillis, c.FirstMillis, c.SteppedMillis)
}

func (c *Clock) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	readInts(&r, &c.HeldMillis, &c.FirstMillis, &c.SteppedMillis)
	return wrapDamaged("clock", r.Done())
}

// Confirmed returns nowMillis minus the unconfirmed jumps. Messages expire and become due by this time.
func (c *Clock) Confirmed(nowMillis int64) int64 { return nowMillis - c.HeldMillis }

// LeaseEnd returns the time at which a lease with the given deadline expires. A deadline that an unconfirmed jump
// skipped is postponed as if there had been no jump. Leases that were granted after the jump are unaffected.
func (c *Clock) LeaseEnd(deadlineMillis int64) int64 {
	if deadlineMillis < c.FirstMillis {
		return deadlineMillis + c.HeldMillis
	}
	return deadlineMillis
}

// Reached returns the time at which a lease or delay expires, provided that the clock state does not change.
func (c *Clock) Reached(d Deadline) int64 {
	if d.Leased {
		return c.LeaseEnd(d.AtMillis)
	}
	return d.AtMillis + c.HeldMillis
}

// PutClock writes the group's [Clock] row.
func (b *Batch) PutClock(c *Clock) {
	b.v = c.append(b.v[:0])
	b.set(b.key(tableClock))
}

// Clock returns the group's [Clock] row, or the zero value if there is none.
func (r Reader) Clock() (c Clock, err error) {
	err = ignoreNotFound(getRow(r.state, r.key(nil, tableClock), c.decode))
	return c, err
}

// PutGroup writes the group's state.
func (b *Batch) PutGroup(g *GroupState) {
	b.v = g.append(b.v[:0])
	b.set(b.key(tableGroup))
}

// PutLevels writes the indexes of the entries that raised the group to each feature level above the first.
func (b *Batch) PutLevels(raised []uint64) {
	b.v = append(b.v[:0], rowVersion)
	for _, index := range raised {
		b.v = codec.AppendU64(b.v, index)
	}
	b.set(b.key(tableLevels))
}

// Group returns the group's state.
func (r Reader) Group() (g GroupState, err error) {
	var k [maxKey]byte
	err = getRow(r.state, r.key(k[:], tableGroup), g.decode)
	return g, err
}

// Levels returns the indexes that [Batch.PutLevels] wrote last.
func (r Reader) Levels() (raised []uint64, err error) {
	var k [maxKey]byte
	err = getRow(r.state, r.key(k[:], tableLevels), func(row []byte) error {
		reader := codec.NewReader(row)
		expectRowVersion(&reader)
		for reader.Len() > 0 {
			raised = append(raised, reader.U64())
		}
		return wrapDamaged("levels", reader.Done())
	})
	if errors.Is(err, ErrNotFound) {
		err = nil
	}
	return raised, err
}
