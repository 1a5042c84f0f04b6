package quotas

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// An owner that has reached its quota has three sources of room. The retained messages of a mailbox give way to sends
// to that mailbox, the owner's own sends have a reserve, and idle uploads are deleted.

const (
	// The reserve is reservePercent of the quota, and at least minReserveBytes bytes.
	reservePercent  = 10
	minReserveBytes = 1 << 20
	// maxReserves is how many reserves above its quota failovers and restarts can take an owner.
	maxReserves = 10
)

// fullOwner is what a node knows about an owner for as long as that owner is at its quota.
type fullOwner struct {
	mu          sync.Mutex
	quota, used uint64
	// lowest is the lowest usage since the quota was reached. The reserve begins there and not at the quota, because a
	// burst can exceed the quota by any amount.
	lowest uint64
	// inherited is the usage at this node's first sum, if the quota was reached before that, and otherwise 0. It may
	// include reserves that earlier leaders have given.
	inherited uint64
	borrowed  map[[16]byte]uint64 // from the reserve, by mailbox
	charged   uint64              // the sum of borrowed, in which no mailbox counts for more than its share
	ceilings  map[[16]byte]uint64 // the size of each mailbox at its first send since the last sum
}

// newFullOwner starts the count of a reserve. watched says that this node has seen the owner reach its quota.
func newFullOwner(used uint64, watched bool) *fullOwner {
	o := &fullOwner{lowest: used, borrowed: map[[16]byte]uint64{}, ceilings: map[[16]byte]uint64{}}
	if !watched {
		o.inherited = used
	}
	return o
}

// mailboxShare returns the half of the reserve that one mailbox can take. An owner that floods its input mailbox can
// therefore still send its results to another one.
//
// Beyond maxReserves, an inherited owner gets only the space that it frees. A share is never 0, because a job must
// send its result before it frees anything.
func (o *fullOwner) mailboxShare() uint64 {
	reserve := max(o.quota/100*reservePercent, minReserveBytes)
	if o.inherited != 0 {
		reserve = min(reserve, max(o.quota+maxReserves*reserve, o.inherited)-o.lowest)
	}
	return max(reserve/2, 1)
}

// noteUsage records the owner's quota and its newly summed usage. Space that was freed repays the reserve, beginning
// with the smallest debt.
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
		o.charged += min(debt, o.mailboxShare())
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
	share, debt := o.mailboxShare(), o.borrowed[mailbox]
	if debt >= share || o.charged >= 2*share {
		return false
	}
	o.borrowed[mailbox] += bytes
	o.charged += min(bytes, share-debt)
	return true
}

// pinCeiling returns the size that a mailbox must not exceed until the next sum, which is the size at the first call
// since the last sum. The ceiling does not fall with the mailbox's size, so one large retained message makes room for
// many small sends.
func (o *fullOwner) pinCeiling(mailbox [16]byte, size uint64) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ceilings[mailbox] = cmp.Or(o.ceilings[mailbox], size)
	return o.ceilings[mailbox]
}

// excessBytes returns how many bytes must be freed to take the owner below its quota.
func (o *fullOwner) excessBytes() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.used - o.quota + 1
}

// Send describes a send to a mailbox whose owner is full.
type Send struct {
	Sender  string
	Mailbox *storage.Mailbox
	// FirstBytes and AllBytes are the sizes with which the first item and all items count towards a quota.
	FirstBytes, AllBytes uint64
}

// ErrFull means that the owner's storage quota leaves no room for a send.
var ErrFull = errors.New("the owner has reached its storage quota")

// AdmitSend finds room for a send to a mailbox in a group, or returns [ErrFull]. If retained messages must give way,
// it returns the value of [machine.QuotaTerms.Ceiling] for the items, and otherwise 0.
func (s *Storage) AdmitSend(group uint16, send Send) (ceiling uint64, err error) {
	g, mb := s.groups[group-1], send.Mailbox
	owner := s.findFull(mb.Owner)
	if owner == nil {
		return 0, nil
	}
	if machine.SettingsOf(mb)[machine.SettingKeep] != 0 {
		size, retained, err := g.MailboxBytes(mb.Number)
		if err != nil {
			return 0, err
		}
		ceiling = owner.pinCeiling(mb.ID, size)
		if size-retained+send.FirstBytes <= ceiling {
			return ceiling, nil
		}
	}
	if send.Sender != mb.Owner {
		return 0, ErrFull
	}
	borrowed := owner.borrowBytes(mb.ID, send.AllBytes)
	if !borrowed {
		return 0, ErrFull
	}
	return 0, nil
}

// AddTerms tells the state machine what the quota demands of an item, if the mailbox's owner has one.
func (s *Storage) AddTerms(item *machine.SendItem, mb *storage.Mailbox, ceiling uint64) {
	if quota := s.control.Grants().Quotas().Of(mb.Owner); quota > 0 {
		item.Options = machine.QuotaTerms{Quota: quota, Ceiling: ceiling}.AddTo(item.Options)
	}
}
