package storage

import "github.com/sealmq/sealmq/internal/codec"

// Clock says how the replicated time of a group has been stepped. A group whose time never was has no such row.
type Clock struct {
	// HeldMillis is by how much the time has stepped forward without being confirmed, 0 if it is confirmed.
	HeldMillis int64
	// FirstMillis is where the first of the unconfirmed steps ended.
	FirstMillis int64
	// SteppedMillis is the sum of all steps, confirmed or not. Those that went back count negatively.
	SteppedMillis int64
}

func (c *Clock) append(dst []byte) []byte {
	return appendInts(append(dst, rowVersion), c.HeldMillis, c.FirstMillis, c.SteppedMillis)
}

func (c *Clock) decode(row []byte) error {
	r := codec.NewReader(row)
	version(&r)
	readInts(&r, &c.HeldMillis, &c.FirstMillis, &c.SteppedMillis)
	return damaged("clock", r.Done())
}

// Confirmed returns the part of a time that is not in doubt. Messages expire and become due by it.
func (c *Clock) Confirmed(nowMillis int64) int64 { return nowMillis - c.HeldMillis }

// LeaseEnd returns the time at which a lease with a deadline runs out. A deadline that an unconfirmed step has skipped
// is reached as if there had been no step. Leases that were given after the step run as usual.
func (c *Clock) LeaseEnd(deadlineMillis int64) int64 {
	if deadlineMillis < c.FirstMillis {
		return deadlineMillis + c.HeldMillis
	}
	return deadlineMillis
}

// Reached returns the time at which messages stop being leased or delayed, as long as the clock stays as it is.
func (c *Clock) Reached(d Deadline) int64 {
	if d.Leased {
		return c.LeaseEnd(d.AtMillis)
	}
	return d.AtMillis + c.HeldMillis
}

// PutClock writes how the group's time has been stepped.
func (b *Batch) PutClock(c *Clock) {
	b.v = c.append(b.v[:0])
	b.set(b.key(tableClock))
}

// Clock returns how the group's time has been stepped.
func (r Reader) Clock() (c Clock, err error) {
	err = optional(get(r.state, r.key(nil, tableClock), c.decode))
	return c, err
}
