package months

import "github.com/sealmq/sealmq/test/sim/lifetimes"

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
	used := r.fetchSize(s.receipts)
	for _, b := range r.mailboxesOf(s) {
		used += b.Bytes(lifetimes.Waiting, lifetimes.Dead, lifetimes.Retained)
	}
	return used
}

// countUnswept returns the bytes of an owner's messages that have ended, and that the nodes have yet to remove. No
// listing has them, but they count towards the quota for some minutes.
func (r *run) countUnswept(s *service) (bytes int) {
	for _, b := range r.mailboxesOf(s) {
		bytes += max(0, r.fetchSize(b)-b.Bytes(lifetimes.Waiting, lifetimes.Dead, lifetimes.Retained))
	}
	return bytes
}

func (r *run) fetchSize(b *mailbox) int {
	shown, err := r.world.Admin().ShowMailbox(r.ctx, b.Name)
	r.must("show "+b.Name, err)
	return int(shown.Bytes)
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
	unswept := r.countUnswept(b.owner)
	r.settle()
	free, retained := b.owner.quota-r.usageOf(b.owner), b.Bytes(lifetimes.Retained)
	switch {
	case free-unswept > storedBytes:
		return freeRoom
	case free-unswept+retained > storedBytes:
		return retainedRoom
	case free > -storedBytes || retained > 0:
		return scarceRoom
	}
	return noRoom
}
