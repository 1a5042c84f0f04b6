package months

import "github.com/sealmq/sealmq/internal/sim/lifetimes"

const (
	bodyBytes = 1000
	// storedBytes bounds the stored size of a message.
	storedBytes = bodyBytes + 400
)

// changeQuota gives an owner a quota close to what it uses, or removes its quota.
func (r *run) changeQuota() {
	s := pick(r, r.owners...)
	if s.quota > 0 {
		s.quota = 0
	} else {
		s.quota = r.usageOf(s) + (1+r.rng.IntN(3))*storedBytes
	}
	r.world.Logf("the quota of %s is %d", s.Name, s.quota)
	r.must("set a quota", r.admin().SetQuota(r.ctx, s.Name, uint64(s.quota)))
	r.settle()
}

func (r *run) usageOf(s *service) int {
	receipts, err := r.world.Admin().ShowMailbox(r.ctx, s.receipts.Name)
	r.must("show "+s.receipts.Name, err)
	used := int(receipts.Bytes)
	for _, b := range r.mailboxesOf(s) {
		used += b.Bytes(lifetimes.Waiting, lifetimes.Dead, lifetimes.Retained)
	}
	return used
}

// room is what a quota leaves for one more message.
type room int

const (
	freeRoom     room = iota
	retainedRoom      // the message fits in place of the retained ones of its mailbox
	scarceRoom        // it may or may not fit
	noRoom
)

func (r *run) roomFor(b *mailbox) room {
	if b.owner.quota == 0 {
		return freeRoom
	}
	r.settle()
	free, retained := b.owner.quota-r.usageOf(b.owner), b.Bytes(lifetimes.Retained)
	switch {
	case free > storedBytes:
		return freeRoom
	case free+retained > storedBytes:
		return retainedRoom
	case free > -storedBytes || retained > 0:
		return scarceRoom
	}
	return noRoom
}
