// Package share deals out what a node has only so much of, so that nobody can take all of it: a [Tally] among those
// who have a name, a [Lobby] among connections that have not proved one yet. It must not know what is dealt out.
package share

// Percent is how much of a limit one holder may have.
type Percent int

// Auto is a quarter, and more for as long as the limit is not reached. What a holder has borrowed like that does not
// count against those that are within their quarter, so all together can pass the limit by up to three quarters.
const Auto Percent = 0

// Quarter is the usual share.
const Quarter Percent = 25

// Of returns the share of a limit, without what can be borrowed. It is at least 1.
func (p Percent) Of(limit int) int {
	if p == Auto {
		p = Quarter
	}
	return max(int(int64(limit)*int64(p)/100), 1)
}

// Tally counts how much each holder has of something. Add must not run beside any other call.
type Tally[K comparable] struct {
	limit, share int
	percent      Percent

	held            map[K]int
	total, borrowed int
}

// NewTally returns a tally in which nobody has anything.
func NewTally[K comparable](limit int, p Percent) *Tally[K] {
	return &Tally[K]{limit: limit, share: p.Of(limit), percent: p, held: map[K]int{}}
}

// Resize changes the limit. It takes nothing away, and like Add it must not run beside any other call.
func (t *Tally[K]) Resize(limit int) {
	if limit == t.limit {
		return
	}
	t.limit, t.share, t.borrowed = limit, t.percent.Of(limit), 0
	for _, n := range t.held {
		t.borrowed += max(n-t.share, 0)
	}
}

// Add notes that a holder has n more, or fewer if n is negative. It refuses nothing.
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

// Room returns how much more a holder may have.
func (t *Tally[K]) Room(who K) int {
	own, free := t.share-t.held[who], t.limit-t.total
	if t.percent == Auto {
		return max(min(own, free+t.borrowed), free, 0)
	}
	return max(min(own, free), 0)
}

// Take gives a holder one more, and returns false if there is no room for that.
func (t *Tally[K]) Take(who K) bool {
	if t.Room(who) == 0 {
		return false
	}
	t.Add(who, 1)
	return true
}

// HasShare reports whether a holder has its whole share.
func (t *Tally[K]) HasShare(who K) bool { return t.held[who] >= t.share }

// Refuses reports whether any holder is without room.
func (t *Tally[K]) Refuses() bool {
	for who := range t.held {
		if t.Room(who) == 0 {
			return true
		}
	}
	return false
}
