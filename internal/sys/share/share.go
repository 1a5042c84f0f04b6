// Package share enforces quotas on a node's limited resources, so that no client can use up all of one. A [Tally]
// divides a resource among named holders, and a [Lobby] among unauthenticated connections. The package must not depend
// on what the resource is.
package share

// Percent is the percentage of a limit that one holder may use.
type Percent int

// Auto gives each holder a quarter of the limit, and lets it borrow more while the limit is not reached. Borrowed units
// do not count against holders within their quarter, so the total can exceed the limit by up to three quarters.
const Auto Percent = 0

// Quarter is the default quota.
const Quarter Percent = 25

// Of returns one holder's quota of a limit, without borrowing. It is at least 1.
func (p Percent) Of(limit int) int {
	if p == Auto {
		p = Quarter
	}
	return max(int(int64(limit)*int64(p)/100), 1)
}

// Tally counts each holder's use of a resource. Add must not run concurrently with any other method.
type Tally[K comparable] struct {
	limit, share int
	percent      Percent

	held            map[K]int
	total, borrowed int
}

// NewTally returns an empty tally.
func NewTally[K comparable](limit int, p Percent) *Tally[K] {
	return &Tally[K]{limit: limit, share: p.Of(limit), percent: p, held: map[K]int{}}
}

// Resize changes the limit, but takes nothing away from holders. It must not run concurrently with any other method.
func (t *Tally[K]) Resize(limit int) {
	if limit == t.limit {
		return
	}
	t.limit, t.share, t.borrowed = limit, t.percent.Of(limit), 0
	for _, n := range t.held {
		t.borrowed += max(n-t.share, 0)
	}
}

// Add changes a holder's count by n, which may be negative. It does not enforce the limit.
func (t *Tally[K]) Add(who K, n int) {
	before := t.held[who]
	t.total += n
	t.borrowed += max(before+n-t.share, 0) - max(before-t.share, 0)
	if before+n == 0 {
		delete(t.held, who)
	} else {
		t.held[who] = before + n
	}
}

// Total returns how many units all holders have.
func (t *Tally[K]) Total() int { return t.total }

// Room returns how many more units a holder may take.
func (t *Tally[K]) Room(who K) int {
	own, free := t.share-t.held[who], t.limit-t.total
	if t.percent == Auto {
		return max(min(own, free+t.borrowed), free, 0)
	}
	return max(min(own, free), 0)
}

// Take gives a holder one more unit, or returns false if the holder may not take any more.
func (t *Tally[K]) Take(who K) bool {
	if t.Room(who) == 0 {
		return false
	}
	t.Add(who, 1)
	return true
}

// HasShare reports whether a holder has reached its quota.
func (t *Tally[K]) HasShare(who K) bool { return t.held[who] >= t.share }

// Refuses reports whether any holder is unable to take more.
func (t *Tally[K]) Refuses() bool {
	for who := range t.held {
		if t.Room(who) == 0 {
			return true
		}
	}
	return false
}
