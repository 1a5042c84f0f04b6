package machine

import (
	"maps"
	"math"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// MaxStepMillis is the largest forward jump that [SetTime] makes without starting a clock hold.
const MaxStepMillis = 5 * minuteMillis

// SetTime changes replicated time in a way that an entry's timestamp must not: far forward, or backwards. It is the
// first command of an entry whose timestamp is 0.
//
// A wrong clock is indistinguishable from a long outage, so a large forward jump starts a clock hold. The group then
// runs at the new time, but messages expire and become due, and session headers are deleted, as if there had been no
// jump. Without Confirmed, the command can move time back by at most the held amount. With Confirmed, it can set any
// time, and it ends the hold.
//
// Deduplication windows ignore jumps in both directions. Moving time back does not restore deleted data, and leases and
// retry delays keep their remaining durations.
type SetTime struct {
	ToMillis  int64
	Confirmed bool
}

// Append appends the command to an entry.
func (c *SetTime) Append(dst []byte) []byte {
	start, confirmed := len(dst), byte(0)
	if c.Confirmed {
		confirmed = 1
	}
	return frame(append(codec.AppendU64(begin(dst, KindSetTime), uint64(c.ToMillis)), confirmed), start)
}

func (c *SetTime) decode(r *codec.Reader, _ *names) {
	c.ToMillis = int64(r.U64())
	c.Confirmed = r.Length(1) == 1
	if c.ToMillis <= 0 {
		r.Fail(errRange)
	}
}

// Clock returns the record of the group's clock jumps. When that record changes, it is replaced after [base.TimeMillis]
// is updated. Clock is safe to call from any goroutine.
func (b *base) Clock() *storage.Clock { return b.shownClock.Load() }

// setTime moves replicated time to c.ToMillis, and moves deadlines back if the time goes back. A step above
// MaxStepMillis is held until it is confirmed, and an unconfirmed command can go back only by the held amount.
func (b *base) setTime(c *SetTime, rules rules) {
	from, clock := b.now, b.clock
	step := c.ToMillis - from
	if !c.Confirmed {
		step = max(step, -clock.HeldMillis)
	}
	b.now += step
	switch {
	case step > MaxStepMillis:
		if clock.HeldMillis == 0 {
			clock.FirstMillis = b.now
		}
		clock.HeldMillis += step
		clock.SteppedMillis += step
	case step > 0:
		rules.afterTimeAdvanced(from)
	case step < 0:
		after := b.now
		if -step <= clock.HeldMillis {
			after = clock.FirstMillis // earlier deadlines were set by the right time
		}
		rules.afterTimeSetBack(-step, after)
		clock.HeldMillis += step
		clock.SteppedMillis += step
		clock.FirstMillis += step
	}
	if c.Confirmed || clock.HeldMillis <= MaxStepMillis {
		clock = storage.Clock{SteppedMillis: clock.SteppedMillis}
	}
	if clock != b.clock {
		b.clock = clock
		b.batch.PutClock(&clock)
	}
}

// afterTimeSetBack moves back the deadlines at or after fromMillis, and rewinds the searches for expired messages and
// unused session headers. They would otherwise wait until the old time is reached again.
func (m *Mail) afterTimeSetBack(byMillis, fromMillis int64) {
	m.pending.since = min(m.pending.since, m.now)
	if bucket := bucketOf(uint32(m.now / minuteMillis)); bucket <= m.group.ExpiryBucket {
		m.group.ExpiryBucket = bucket
		m.group.ExpiryMailbox = 0
		m.groupDirty = true
	}
	m.rescheduleHeaderChecks()

	numbers := map[uint64]bool{}
	for _, mb := range m.touched { // the store does not show what is pending
		numbers[mb.number] = true
	}
	m.recordError(m.reader.Deadlines(func(d storage.Deadline) error {
		numbers[d.Mailbox] = true
		return nil
	}))
	for _, number := range slices.Sorted(maps.Keys(numbers)) {
		if mb := m.mailboxByNumber(number); mb != nil && !mb.deleted {
			mb.setLeasesBack(m.rowsOf(number), byMillis, fromMillis)
			mb.setParkedBack(m.rowsOf(number), byMillis, fromMillis)
		}
	}
}

// rescheduleHeaderChecks plans anew when to look at session headers. A session that seemed over can be used again, so
// the last message that needs its header is not known yet.
func (m *Mail) rescheduleHeaderChecks() {
	now := uint32(m.now / minuteMillis)
	m.headers.from = min(m.headers.from, now)
	for _, l := range m.dueHeaderChecks(math.MaxUint32, math.MaxInt) {
		to := l
		if l.Since >= now {
			to.Minute = l.Since
			to.Last = 0
		} else {
			to.Minute = min(l.Minute, now+maxCheckMinutes)
		}
		if to != l {
			m.headers.changed[l.HeaderCheck] = storage.HeaderUse{}
			m.batch.DeleteHeaderCheck(l.HeaderCheck)
			m.rowsOf(l.Mailbox).scheduleHeaderCheck(to.HeaderCheck, to.HeaderUse)
		}
	}
}

// setLeasesBack moves the deadlines of leases back, from a time on.
func (mb *mailbox) setLeasesBack(rows mailboxRows, byMillis, fromMillis int64) {
	type stretch struct {
		lease storage.PageLease
		seqs  SeqRange
	}
	var all []stretch
	late := func(l *storage.PageLease) bool { return l.DeadlineMillis >= fromMillis }
	mb.eachLeasedSpan(rows, 1, mb.leases.lastSeq(), mb.parkedUnderLeases(rows, late), late,
		func(p *page, s storage.Span) {
			all = append(all, stretch{p.Leases[s.Ref], SeqRange{p.seq(s.First), uint32(s.Last-s.First) + 1}})
		})
	for _, s := range all {
		s.lease.DeadlineMillis -= byMillis
		mb.changeRanges(rows, new(Outcome), []SeqRange{s.seqs}, CodeOK, func(p *page, span storage.Span) Code {
			mb.replaceLease(rows, p, span, s.lease)
			return CodeOK
		})
	}
}

// setParkedBack moves back the retry delays and spilled leases that end at or after fromMillis. Delivery times that
// senders have chosen do not change.
func (mb *mailbox) setParkedBack(rows mailboxRows, byMillis, fromMillis int64) {
	count := mb.counts.parked.Delayed + mb.features.Spilled.Messages
	for next := uint64(1); count > 0 && next < mb.queue.next && rows.err == nil; {
		some := mb.parked.listBetween(rows, next, mb.queue.next-1, parkedReadAhead)
		if len(some) == 0 {
			return
		}
		for _, m := range some {
			next = m.seq() + 1
			to := *m.span()
			if to.State == storage.SpanDelayed && to.Due >= fromMillis && !m.isScheduled() {
				to.Due -= byMillis
				mb.moveSpan(rows, &m.page, *m.span(), to)
			} else if m.IsSpilled(to) && m.Leases[to.Ref].DeadlineMillis >= fromMillis {
				l := m.Leases[to.Ref]
				l.DeadlineMillis -= byMillis
				mb.replaceLease(rows, &m.page, to, l)
			}
		}
	}
}

// afterTimeSetBack moves back audit allowances and the backup schedule, which would otherwise wait until the old time
// is reached again. Blocks do not change.
func (c *Control) afterTimeSetBack(byMillis, fromMillis int64) {
	for _, who := range slices.Sorted(maps.Keys(c.audit.accounts)) {
		if account := c.audit.accounts[who]; account.FreeMillis >= fromMillis {
			account.FreeMillis -= byMillis
			c.audit.putAccount(who, account)
		}
	}
	row := &c.backups
	if max(row.AskedMillis, row.StartedMillis) <= c.now {
		return
	}
	wanted := row.AskedMillis > row.StartedMillis
	for _, at := range []*int64{
		&row.FreshMillis, &row.AskedMillis, &row.StartedMillis, &row.EndedMillis, &row.VerifiedMillis,
		&row.OldestSecretsMillis,
	} {
		*at = min(*at, c.now-1)
	}
	if wanted {
		row.AskedMillis = c.now
	}
	row.Version++
	c.batch.PutBackups(row)
}
