package quotas

import (
	"errors"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/disks"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// While a disk is tight, the unacknowledged bytes of each mailbox may grow by one allowance above their lowest value.
// A mailbox that is being read therefore goes on, however large it is. The request that uses the allowance up can
// exceed it, so no message is too large for a mailbox that has been drained.

// Allowances is how many allowances a mailbox may have used before a request is refused.
type Allowances uint64

const (
	// ForOthers is for imports, and for the sends of everybody but the owner.
	ForOthers Allowances = 1
	// ForOwner lets a job send to its own mailbox before it is acknowledged, although others have filled that mailbox.
	ForOwner Allowances = 2
	// ForUploads lets a large message be completed, because nobody can receive it before that.
	ForUploads Allowances = 8
)

// A mailbox is not watched while it has less than 1/watchedShare of an allowance, which bounds the memory.
const watchedShare = 8

// ErrGrowing means that a disk is tight, and that the mailbox has used up its allowance.
var ErrGrowing = errors.New("the mailbox keeps growing on a tight disk")

// GrowthGroup is what [Growth] needs from a mail group.
type GrowthGroup interface {
	Tightness() disks.Tightness
	MailboxBytes(number uint64) (all, retained uint64, err error)
}

// Growth limits the growth of one group's mailboxes while the disk of a voter is tight. It is safe for concurrent use.
type Growth struct {
	group GrowthGroup

	mu     sync.Mutex
	since  uint64            // identifies the period that lowest belongs to
	lowest map[uint64]uint64 // the fewest unacknowledged bytes that a send has found, by the mailbox's number
}

// NewGrowth returns the limit on growth for a mail group.
func NewGrowth(group GrowthGroup) *Growth { return &Growth{group: group} }

// IsLimited reports whether the disk of a voter is tight. Otherwise every send is admitted.
func (g *Growth) IsLimited() bool { return g.group.Tightness().AllowanceBytes != 0 }

// Admit returns [ErrGrowing] if a mailbox has grown by so many allowances.
func (g *Growth) Admit(mb *storage.Mailbox, allowed Allowances) error {
	tight := g.group.Tightness()
	if tight.AllowanceBytes == 0 {
		return nil
	}
	size, err := g.readUnacknowledged(mb)
	if err == nil && size-g.noteSize(mb, size, tight) >= uint64(allowed)*tight.AllowanceBytes {
		return ErrGrowing
	}
	return err
}

// FlagExceeded adds to the condition of a mailbox that it has used up its allowance, if it has.
func (g *Growth) FlagExceeded(c *wire.MailboxCondition, mb *storage.Mailbox) error {
	tight := g.group.Tightness()
	lowest, watched := g.findLowest(mb, tight)
	if !watched {
		return nil
	}
	size, err := g.readUnacknowledged(mb)
	if err == nil && size >= lowest+tight.AllowanceBytes {
		c.Troubles |= wire.TroubleFull
		c.SetRefusedGrowth(size - lowest)
	}
	return err
}

// readUnacknowledged returns the size of a mailbox without its retained messages.
func (g *Growth) readUnacknowledged(mb *storage.Mailbox) (uint64, error) {
	all, retained, err := g.group.MailboxBytes(mb.Number)
	return all - min(all, retained), err
}

// noteSize records the size of a mailbox, and returns its lowest one in this period.
func (g *Growth) noteSize(mb *storage.Mailbox, size uint64, tight disks.Tightness) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.since != tight.Since {
		g.since, g.lowest = tight.Since, map[uint64]uint64{}
	}
	if size < tight.AllowanceBytes/watchedShare {
		delete(g.lowest, mb.Number)
		return size
	}
	if lowest, watched := g.lowest[mb.Number]; watched && lowest <= size {
		return lowest
	}
	g.lowest[mb.Number] = size
	return size
}

// findLowest returns the lowest size of a mailbox in this period, if one is known.
func (g *Growth) findLowest(mb *storage.Mailbox, tight disks.Tightness) (size uint64, watched bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	size, watched = g.lowest[mb.Number]
	return size, watched && g.since == tight.Since
}
