package server

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// An owner that has reached its quota has three sources of room. The retained messages of a mailbox give way to sends
// to that mailbox, the owner's own sends have a reserve, and idle uploads are deleted.

const (
	// The reserve is reservePercent of the quota, and at least reserveLeast bytes.
	reservePercent = 10
	reserveLeast   = 1 << 20
	// evictEvery is how often a leader looks for the idle uploads of owners that have reached their quota.
	evictEvery = 5 * time.Second
)

// fullOwner is what a node knows about an owner for as long as that owner is at its quota.
type fullOwner struct {
	mu          sync.Mutex
	quota, used uint64
	// lowest is the lowest usage since the quota was reached. The reserve begins there and not at the quota, because a
	// burst can exceed the quota by any amount.
	lowest   uint64
	borrowed map[[16]byte]uint64 // from the reserve, by mailbox
	charged  uint64              // the sum of borrowed, in which no mailbox counts for more than its share
	ceilings map[[16]byte]uint64 // the size of each mailbox at its first send since the last sum
}

func newFullOwner(used uint64) *fullOwner {
	return &fullOwner{lowest: used, borrowed: map[[16]byte]uint64{}, ceilings: map[[16]byte]uint64{}}
}

// share returns the half of the reserve that one mailbox can take. An owner that floods its input mailbox can
// therefore still send its results to another one.
func (o *fullOwner) share() uint64 { return max(o.quota/100*reservePercent, reserveLeast) / 2 }

// noteUsage takes in a new sum. Space that was freed repays the reserve, beginning with the smallest debt.
func (o *fullOwner) noteUsage(quota, used uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.quota, o.used, o.lowest = quota, used, min(o.lowest, used)
	clear(o.ceilings)
	largestFirst := func(a, b [16]byte) int {
		return cmp.Or(cmp.Compare(o.borrowed[b], o.borrowed[a]), slices.Compare(a[:], b[:]))
	}
	owed := used - o.lowest
	o.charged = 0
	for _, id := range slices.SortedFunc(maps.Keys(o.borrowed), largestFirst) {
		debt := min(o.borrowed[id], owed)
		owed -= debt
		o.charged += min(debt, o.share())
		if debt == 0 {
			delete(o.borrowed, id)
		} else {
			o.borrowed[id] = debt
		}
	}
}

// borrowBytes takes bytes from the reserve, unless the reserve or the mailbox's share of it is used up.
func (o *fullOwner) borrowBytes(mailbox [16]byte, bytes uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	share, debt := o.share(), o.borrowed[mailbox]
	if debt >= share || o.charged >= 2*share {
		return false
	}
	o.borrowed[mailbox] += bytes
	o.charged += min(bytes, share-debt)
	return true
}

// fixCeiling returns the size that a mailbox must not exceed until the next sum. Since that does not follow the mailbox
// down, one large retained message makes room for many small sends.
func (o *fullOwner) fixCeiling(mailbox [16]byte, size uint64) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ceilings[mailbox] = cmp.Or(o.ceilings[mailbox], size)
	return o.ceilings[mailbox]
}

// excess returns how many bytes must be freed to take the owner below its quota.
func (o *fullOwner) excess() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.used - o.quota + 1
}

// admitUnderQuota returns an error if the owner's quota leaves no room for a send. Otherwise it returns the value of
// [machine.QuotaTerms.Ceiling] for its items.
func (c *conn) admitUnderQuota(g *mailGroup, m *wire.Send, mb *storage.Mailbox) (ceiling uint64, err error) {
	owner := c.server.quotas.findFull(mb.Owner)
	if owner == nil || c.onlyRepeats(g, m, mb) {
		return 0, nil
	}
	if g.Level() >= machine.LevelAdmission && machine.SettingsOf(mb)[machine.SettingKeep] != 0 {
		size, retained, err := g.MailboxBytes(mb.Number)
		if err != nil {
			return 0, err
		}
		if ceiling = owner.fixCeiling(mb.ID, size); size-retained+recordBytes(m.Items[:1]) <= ceiling {
			return ceiling, nil
		}
	}
	if c.principal == mb.Owner && owner.borrowBytes(mb.ID, recordBytes(m.Items)) {
		return 0, nil
	}
	return 0, errQuota
}

// recordBytes returns the size with which items count towards a quota.
func recordBytes(items []wire.SendItem) (bytes uint64) {
	var header []byte
	for i := range items {
		header = wire.AppendClearHeader(header[:0], &items[i].Header)
		bytes += uint64(1 + len(header) + len(items[i].Sealed) + items[i].Header.SharedBytes())
	}
	return bytes
}

// addTerms tells the state machine what the quota demands of an item, if the mailbox's owner has one.
func (q *quotas) addTerms(item *machine.SendItem, mb *storage.Mailbox, ceiling uint64) {
	if quota := q.server.control.Grants().Quotas().Of(mb.Owner); quota > 0 {
		item.Options = machine.QuotaTerms{Quota: quota, Ceiling: ceiling}.AddTo(item.Options)
	}
}

// evictUploads deletes idle uploads in the groups that this node leads, until their owners are below their quotas.
func (q *quotas) evictUploads() {
	full := q.full.Load()
	if full == nil || time.Since(q.evicted) < evictEvery {
		return
	}
	q.evicted = time.Now()
	excess := map[string]uint64{}
	for name, owner := range *full {
		excess[name] = owner.excess()
	}
	for _, g := range q.server.mail {
		if g.MustLead() != nil || g.Level() < machine.LevelAdmission {
			continue
		}
		if err := g.evictUploads(excess); err != nil && g.MustLead() == nil {
			q.server.repeated.Warn("cannot delete idle uploads under a storage quota", "group", g.ID(), "err", err)
		}
	}
}

// evictUploads proposes to delete idle uploads of owners that have an excess, and subtracts their sizes from it.
func (g *mailGroup) evictUploads(excess map[string]uint64) error {
	owners := g.MailboxesWithUploads()
	maps.DeleteFunc(owners, func(_ uint64, owner string) bool { return excess[owner] == 0 })
	if len(owners) == 0 {
		return nil
	}
	rows, closer, err := g.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	now := confirmedNow(g)
	for _, number := range slices.Sorted(maps.Keys(owners)) {
		mb, err := rows.Mailbox(number)
		if errors.Is(err, storage.ErrNotFound) {
			continue
		} else if err != nil {
			return err
		}
		discard := machine.UploadDiscard{Principal: mb.Owner, Mailbox: mb.ID}
		err = eachUpload(rows, number, now, func(a *storage.Aside) {
			idle := machine.UploadIsIdle(a.Address.StoredMillis, now)
			if idle && excess[mb.Owner] > 0 && len(discard.Ranges) < machine.MaxPurgeParked {
				discard.Ranges = append(discard.Ranges, machine.SeqRange{First: a.Link.First, Count: 1})
				excess[mb.Owner] -= min(excess[mb.Owner], a.Link.Bytes)
			}
		})
		if err == nil && len(discard.Ranges) > 0 {
			err = g.Propose(nil, node.NewCommand(discard.Append, completion(func(*machine.Outcome, error) {
				g.server.quotas.look()
			})))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
