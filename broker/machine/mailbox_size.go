package machine

// About how much memory the parts of a mailbox take.
const (
	mailboxCost  = 1200 // including its room
	pageCost     = 200
	addressCost  = 72
	spanCost     = 24
	leaseCost    = 200
	producerCost = 120
	uploadCost   = 32
	runsCost     = 40 // of a producer that is in the state row
	sessionCost  = 60

	// maxCachedSenders bounds how many producers, and how many sessions, one mailbox keeps in memory.
	maxCachedSenders = 4_096
	// maxIdlePages is how many pages a mailbox may have in memory before those that are not in use are removed, and
	// maxPages is how many before pages with leases are removed, too.
	maxIdlePages = 8
	maxPages     = 256
)

func (mb *mailbox) estimateMemory() int {
	cost := mailboxCost + len(mb.leases.all)*leaseCost + mb.order.estimateMemory()
	cost += len(mb.producers.own)*producerCost + len(mb.producers.inline)*runsCost
	if n := mb.sessions.len(); n > roomSenders {
		cost += n * sessionCost
	}
	if mb.parked.uploads != nil {
		cost += len(*mb.parked.uploads) * uploadCost
	}
	for _, p := range mb.queue.pages {
		cost += pageCost + len(p.Spans)*spanCost + cap(p.room)*addressCost
		if cap(p.addresses) > cap(p.room) {
			cost += cap(p.addresses) * addressCost // they have outgrown the room
		}
	}
	return cost
}

// trimMemory removes from memory what the store has and what will hardly be needed soon: pages, senders if there are
// many, and the addresses of messages if nobody receives from the mailbox.
func (mb *mailbox) trimMemory(receiving bool) {
	mb.sessions.live = nil // only useful while a sender opens several sessions at once
	if len(mb.producers.own) > maxCachedSenders {
		mb.producers.own = nil
	}
	if mb.sessions.len() > maxCachedSenders {
		mb.sessions = sessions{few: mb.room.sessions[:0]}
	}
	if len(mb.queue.pages) > maxIdlePages {
		mb.queue.trimPages(mb.epochs.lowestFresh(mb.queue.next))
	}
	if !receiving && len(mb.leases.all) == 0 {
		mb.queue.forgetAddresses()
	}
}
