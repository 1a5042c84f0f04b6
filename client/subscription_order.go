package client

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
)

const (
	// laneStuck is how long a lane may make no progress before it returns its waiting messages.
	laneStuck = 250 * time.Millisecond
	// laneKept is how long a lane that was cut off is kept, because a lease may arrive in several frames.
	laneKept = time.Minute
)

// A lane holds the messages of one ordering key. Only its first message enters the subscription's queue, and the next
// one follows when a worker has succeeded with it. The subscription's lock guards a lane.
type lane struct {
	key     orderKey
	lease   [8]byte     // the key's newest lease
	active  []*incoming // in the queue or with a worker; several only in a batch
	waiting []*incoming // all of the newest lease, in order
	seen    *incoming   // what was active when trimLanes looked last
	cutTill time.Time   // zero, unless the lane takes no more messages of its lease
	first   [1]*incoming
}

// lanes is what a subscription knows about ordering keys. Its lock guards it.
type lanes struct {
	byKey    map[orderKey]*lane
	unwanted []*incoming // skipped messages that have yet to be released
	trimming bool        // trimLanes is scheduled

	// A node blames a crash on the first unacknowledged message of a key. If acknowledgements were lost in every crash,
	// each message before a poison message would cost one crash. So after the first sign of a crash, a subscription
	// waits for the confirmation of so many acknowledgements before it starts their successors.
	wary    int
	wasWary bool
}

// laneOf returns the lane of a delivered message, or nil if it is not ordered. The caller holds the lock.
func (s *subscription) laneOf(d *delivery, i int) *lane {
	key, ordered := d.orderKey(i)
	if !ordered {
		return nil
	}
	item := &d.Items[i]
	if h, _ := item.History(); item.Attempts > 1 && item.Attempts-1 > uint32(h.Failures) && !s.lanes.wasWary {
		s.lanes.wary, s.lanes.wasWary = s.opts.leasedPerKey(), true
	}
	l := s.lanes.byKey[key]
	switch {
	case l == nil:
		l = &lane{key: key, lease: d.Lease}
		l.active = l.first[:0]
		if s.lanes.byKey == nil {
			s.lanes.byKey = map[orderKey]*lane{}
		}
		s.lanes.byKey[key] = l
	case l.lease != d.Lease: // a key has one lease, so the previous one has ended
		s.abortLane(l)
		for _, in := range l.active {
			if in.message != nil && in.isUnsettled() {
				in.lost = true
				in.cancel(errLeaseLost)
			}
		}
		l.lease, l.cutTill = d.Lease, time.Time{}
	}
	return l
}

// supersedes reports whether a message that comes under the lane's lease must be handled although the subscription has
// had it under another lease. Even a message that has succeeded is handled again, because another receiver may have
// repeated its predecessors in the meantime.
func (l *lane) supersedes(known *incoming) bool { return known != nil && known.lease.id != l.lease }

// addToLane adds a message to its lane, and reports whether it may enter the queue. The caller holds the lock.
func (s *subscription) addToLane(in *incoming) bool {
	l := in.lane
	if len(l.active) == 0 && l.cutTill.IsZero() {
		l.active = append(l.active, in)
		return true
	}
	l.waiting = append(l.waiting, in)
	s.window.behind++
	if !l.cutTill.IsZero() {
		s.cutLane(l, true)
	} else if !s.lanes.trimming {
		s.lanes.trimming = true
		time.AfterFunc(laneStuck, s.trimLanes)
	}
	return false
}

// activateNext makes the first waiting message of a lane active, and returns it. The caller holds the lock.
func (s *subscription) activateNext(l *lane) *incoming {
	in := l.waiting[0]
	l.waiting[0], l.waiting = nil, l.waiting[1:]
	l.active = append(l.active, in)
	s.window.behind--
	in.period = s.window.period
	return in
}

// hasSucceeded reports whether the successor of a message that a worker has finished may start. The caller holds the
// lock.
func (s *subscription) hasSucceeded(in *incoming) bool {
	if in.lost || in.skipped || in.message == nil || !in.acked && !in.message.confirmed.Load() {
		return false
	}
	own := in.ownLease() // openForHandler checks the lease that the messages share
	return own == in.lease || s.c.now().Before(own.deadline())
}

// advanceLanes lets the successors of messages that a worker has finished enter the queue, or gives them back. The
// caller holds the lock, which advance may release meanwhile.
func (s *subscription) advanceLanes(done []*incoming) {
	for _, in := range done {
		if in.lane == nil {
			continue
		}
		if s.lanes.wary > 0 && len(in.lane.waiting) > 0 {
			s.lanes.wary--
			for in.acked && s.held[in.heldKey] == in {
				s.settled.Wait()
			}
		}
		// A single successor needs no wake-up, because the calling worker looks at the queue next.
		if s.leaveLane(in) && s.handleBatch != nil {
			s.wake.Signal()
		}
	}
}

// leaveLane removes the first active message from its lane. It reports whether a successor has entered the queue. The
// caller holds the lock.
func (s *subscription) leaveLane(in *incoming) bool {
	l := in.lane
	if in.lease.id == l.lease && !s.hasSucceeded(in) {
		s.cutLane(l, !in.wasNacked() || in.skipped) // a nack returns the successors too
	}
	l.active[0], l.active = nil, l.active[1:]
	if len(l.active) > 0 {
		return false
	}
	l.active, l.seen = l.first[:0], nil
	if len(l.waiting) > 0 {
		s.queue = append(s.queue, s.activateNext(l))
		return true
	}
	if l.cutTill.IsZero() {
		delete(s.lanes.byKey, l.key)
	}
	return false
}

// cutLane drops the waiting messages of a lane, and those that later frames of the same lease may bring. If release is
// set, they are released after the lock is. The caller holds the lock.
func (s *subscription) cutLane(l *lane, release bool) {
	l.cutTill = s.c.now().Add(laneKept)
	for _, in := range l.waiting {
		in.skipped = true
		s.window.taken = s.window.taken.minus(credit{1, in.bytes})
		if !release {
			in.d.releaseItem()
			s.forget(in)
		}
	}
	if release {
		s.lanes.unwanted = append(s.lanes.unwanted, l.waiting...)
	}
	s.window.behind -= len(l.waiting)
	l.waiting = nil
}

// abortLane ensures that no further message of a lane's lease starts. The caller holds the lock.
func (s *subscription) abortLane(l *lane) {
	s.cutLane(l, true)
	for _, in := range l.active {
		in.skipped = in.skipped || in.message == nil
	}
}

// takeUnwanted returns the skipped messages that must be released. The caller holds the lock.
func (ls *lanes) takeUnwanted() (unwanted []*incoming) {
	unwanted, ls.unwanted = ls.unwanted, nil
	return unwanted
}

// emptyLanes takes all messages out of the lanes that no worker has. queued were in the queue. It returns all that must
// be released. The caller holds the lock.
func (s *subscription) emptyLanes(queued []*incoming) []*incoming {
	for _, l := range s.lanes.byKey {
		if len(l.waiting) > 0 {
			s.cutLane(l, true)
		}
	}
	for _, in := range queued {
		if in.lane != nil {
			s.leaveLane(in)
		}
	}
	return append(queued, s.lanes.takeUnwanted()...)
}

// trimLanes releases the waiting messages of keys that are stuck, so that other keys get their credit. The node does
// not deliver them again while the key is leased.
func (s *subscription) trimLanes() {
	s.mu.Lock()
	for _, l := range s.lanes.byKey {
		switch {
		case len(l.waiting) == 0:
		case l.seen == l.active[0] && l.seen.lease.id == l.lease:
			s.cutLane(l, true)
		case l.seen == l.active[0]: // the handler has outlived its lease, and the key would come again at once
			s.cutBehindFirst(l)
		default:
			l.seen = l.active[0]
		}
	}
	s.lanes.trimming = s.window.behind > 0
	if s.lanes.trimming {
		time.AfterFunc(laneStuck, s.trimLanes)
	}
	s.mu.Unlock()
	s.handleChanges()
}

// cutBehindFirst is like cutLane, but keeps the first waiting message. The caller holds the lock.
func (s *subscription) cutBehindFirst(l *lane) {
	first := l.waiting[:1:1]
	l.waiting = l.waiting[1:]
	s.cutLane(l, true)
	l.waiting = first
}

// sweepLanes forgets the lanes that have no messages and expect no further frames. The caller holds the lock.
func (s *subscription) sweepLanes(now time.Time) {
	for key, l := range s.lanes.byKey {
		if len(l.active) == 0 && now.After(l.cutTill) {
			delete(s.lanes.byKey, key)
		}
	}
}

// failOrderedVerdict aborts the lane of an ordered message whose verdict has failed. It reports whether the program
// should hear of the failure.
func (s *subscription) failOrderedVerdict(in *incoming, err error) bool {
	s.mu.Lock()
	skipped := in.skipped
	if l := s.lanes.byKey[in.lane.key]; l != nil && l.lease == in.lease.id && !skipped {
		s.abortLane(l)
	}
	s.mu.Unlock()
	s.handleChanges()
	return !skipped || !errs.Is(err, CodeLeaseLost) // the node takes back the messages behind one that is returned
}

// extendBatch adds the waiting messages of a lane to a batch that has its active one, if [PerKey] asks for that. The
// caller holds the lock.
func (s *subscription) extendBatch(batch []*incoming, l *lane) []*incoming {
	for l != nil && len(l.waiting) > 0 && len(batch) < s.opts.batch && len(l.active) < s.opts.perKey &&
		s.lanes.wary == 0 && !l.waiting[0].suspect && l.active[0].lease.id == l.lease {
		in := s.activateNext(l)
		in.round = s.isolation.round
		batch = append(batch, in)
		s.begun++
	}
	return batch
}

// isSkipped reports whether a message of a batch must go back, because a predecessor has not succeeded.
func (s *subscription) isSkipped(in *incoming) bool {
	if in.lane == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return in.skipped
}

// skipBehind skips the successors of a message in its batch, unless the message has succeeded.
func (s *subscription) skipBehind(in *incoming) {
	if in.lane == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if active := in.lane.active; !s.hasSucceeded(in) {
		if i := slices.Index(active, in) + 1; i < len(active) {
			active[i].skipped = true // which makes it skip the next one in turn
		}
	}
}

// holdsUp reports whether another message waits for this one. The caller holds the lock.
func (in *incoming) holdsUp() bool { return in.lane != nil && len(in.lane.waiting) > 0 }
