package machine

import (
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Tick advances replicated time when no other command does. It deletes expired messages, deduplication IDs and session
// headers. The work of one Tick is limited, and [Outcome.More] reports that work remains.
type Tick struct{}

// Append appends the command to an entry.
func (c *Tick) Append(dst []byte) []byte {
	start := len(dst)
	return frame(begin(dst, KindTick), start)
}

func (c *Tick) decode(*codec.Reader, *names) {}

func (m *Mail) applyTick(_ *Tick, o *Outcome) {
	m.dropWindows()
	o.More = !m.expireDue(TickMessages) || !m.dropHeaders(TickMessages) || !m.dropSessionDays(TickMessages)
}

// dropWindows deletes the deduplication windows that no lookup reads any more. Each is deleted as part of one range,
// and only once.
func (m *Mail) dropWindows() {
	if alive := m.currentWindow() - min(m.currentWindow(), 1); alive > m.group.DedupWindow {
		m.batch.DropDedup(m.group.DedupWindow, alive)
		m.group.DedupWindow = alive
		m.groupDirty = true
	}
}

type expiryKey struct {
	bucket  uint32
	mailbox uint64
}

func (k expiryKey) compare(l expiryKey) int {
	return cmp.Or(cmp.Compare(k.bucket, l.bucket), cmp.Compare(k.mailbox, l.mailbox))
}

type expiryRow struct {
	expiryKey
	storage.Expiry
}

// expireDue removes messages whose bucket has ended, and reports whether it has removed all of them. It looks at about
// budget messages and mailboxes. If it stops within a bucket, the bucket's row says what is left.
func (m *Mail) expireDue(budget int) bool {
	g := &m.group
	now := uint32(m.confirmedMillis() / (bucketMinutes * minuteMillis))
	rows := m.dueExpiryRows(expiryKey{g.ExpiryBucket, g.ExpiryMailbox}, now, budget)
	for _, row := range rows {
		if m.err != nil {
			return false
		}
		g.ExpiryBucket = row.bucket
		g.ExpiryMailbox = row.mailbox
		m.groupDirty = true
		if budget <= 0 {
			return false
		}
		budget--
		if mb := m.mailboxByNumber(row.mailbox); mb != nil {
			spent, whole := mb.expireBucket(m.rowsOf(mb.number), row.bucket, row.Expiry, budget)
			budget -= spent
			if !whole {
				return false
			}
		}
		m.rowsOf(row.mailbox).deleteExpiry(row.bucket)
	}
	if len(rows) == 0 && now > g.ExpiryBucket {
		g.ExpiryBucket = now
		g.ExpiryMailbox = 0
		m.groupDirty = true
	}
	return len(rows) == 0 || budget > 0
}

// dueExpiryRows returns the rows of buckets that end before a given one, from a key on. It includes changes that are
// not written yet. It returns at least limit rows if there are that many, and leaves out none between the first limit
// ones.
func (m *Mail) dueExpiryRows(from expiryKey, before uint32, limit int) []expiryRow {
	var rows []expiryRow
	add := func(bucket uint32, mailbox uint64, e storage.Expiry) error {
		key := expiryKey{bucket, mailbox}
		if _, changed := m.expiry[key]; !changed {
			rows = append(rows, expiryRow{key, e})
		}
		if len(rows) > limit {
			return storage.ErrStop
		}
		return nil
	}
	m.recordError(m.reader.Expiries(from.bucket, from.mailbox, before, add))
	for key, e := range m.expiry {
		if e != deletedExpiry && key.bucket < before && key.compare(from) >= 0 {
			rows = append(rows, expiryRow{key, e})
		}
	}
	slices.SortFunc(rows, func(a, b expiryRow) int { return a.compare(b.expiryKey) })
	return rows
}
