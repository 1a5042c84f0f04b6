package server

import (
	"math"
	"slices"
	"sync"
)

// taker waits for messages of a mailbox.
type taker interface {
	// startRound tells the taker that messages are ready, so that it can ask for some. It returns how many it has asked
	// for: 0 if it has no credit, is busy, or was asked in this round already. If it asks for more than share, others
	// may get too few.
	startRound(round, share uint64) uint64
}

// waitList has the pulls and subscriptions of one group, by mailbox. A mailbox that has none costs nothing.
type waitList[T interface {
	comparable
	taker
}] struct {
	onWake func(mailbox [16]byte, ready uint64) // is told of every wake, if it is set

	mu     sync.Mutex
	by     map[[16]byte]*line[T]
	closed bool
}

// line is the receivers of one mailbox. A round begins whenever messages become ready, and each receiver is asked once
// in a round.
type line[T comparable] struct {
	all   []T // in the order of their turns; elements never change, because others may be iterating over them
	left  []T // takers that have left but may still be in all; fewer than half as many, so the line is not empty
	round uint64

	readyBytes int64 // an estimate, as of the last lease

	// These fields spare the log the empty leases around a lone message. They rely on outcomes being reported in its
	// order. A busy mailbox is exempt, because a lease that looks needless there often finds the next messages.
	drained bool // the last lease has taken at most one message and left none, and there was no wake since
	leasing int  // how many lease commands are on their way
	owed    bool // the wake for a lone message waits for the first of these commands
}

// fewLeft is the number of takers up to which searching a slice is cheaper than building a set.
const fewLeft = 16

// takers returns the takers in the order of their turns. The caller holds the lock of the wait list.
func (l *line[T]) takers() []T {
	if len(l.left) > 0 {
		l.compact()
	}
	return l.all
}

// compact replaces all with a copy that lacks the takers that have left.
func (l *line[T]) compact() {
	hasLeft := func(t T) bool { return slices.Contains(l.left, t) }
	if len(l.left) > fewLeft {
		set := make(map[T]bool, len(l.left))
		for _, t := range l.left {
			set[t] = true
		}
		hasLeft = func(t T) bool { return set[t] }
	}
	l.all = slices.DeleteFunc(slices.Clone(l.all), hasLeft)
	clear(l.left)
	l.left = l.left[:0]
}

func newWaitList[T interface {
	comparable
	taker
}]() *waitList[T] {
	return &waitList[T]{by: map[[16]byte]*line[T]{}}
}

// join adds a taker. It returns false while the list is closed, because this node does not lead the group.
func (w *waitList[T]) join(mailbox [16]byte, t T) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return false
	}
	l := w.by[mailbox]
	if l == nil {
		l = &line[T]{round: 1}
		w.by[mailbox] = l
	}
	l.all = append(l.takers(), t) // behind the elements that others iterate over
	return true
}

// leave removes a taker, if it is in the list. The line is copied only when it is read, or when half of it may have
// left, so that ending many subscriptions of one mailbox takes linear time.
func (w *waitList[T]) leave(mailbox [16]byte, t T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.by[mailbox]
	if l == nil {
		return
	}
	if len(l.all) == 1 && l.all[0] == t {
		delete(w.by, mailbox)
		return
	}
	l.left = append(l.left, t)
	if 2*len(l.left) >= len(l.all) && len(l.takers()) == 0 {
		delete(w.by, mailbox)
	}
}

// wake offers ready messages to the takers of a mailbox in a new round, and also calls onWake.
func (w *waitList[T]) wake(mailbox [16]byte, ready uint64) {
	if w.onWake != nil {
		w.onWake(mailbox, ready)
	}
	w.wakeListed(mailbox, ready)
}

// wakeAfterLease is wake for messages that a completed command has made ready. A lease that is on its way follows that
// command in the log, and may take a lone message. The takers are then woken only if it does not.
func (w *waitList[T]) wakeAfterLease(mailbox [16]byte, ready uint64) {
	if w.onWake != nil {
		w.onWake(mailbox, ready)
	}
	w.mu.Lock()
	l := w.by[mailbox]
	waits := l != nil && l.leasing > 0 && ready == 1
	if waits {
		l.drained = false
		l.owed = true
	}
	w.mu.Unlock()
	if l != nil && !waits {
		w.wakeListed(mailbox, ready)
	}
}

// beginLease counts a lease command before it is proposed. Pass the result to endLease, also after a failure.
func (w *waitList[T]) beginLease(mailbox [16]byte) *line[T] {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.by[mailbox]
	if l != nil {
		l.leasing++
	}
	return l
}

// readyUnknown stands for the ready messages after a lease command that has failed.
const readyUnknown = math.MaxUint64

// endLease records how many messages a lease command has taken and left. It makes up for a wake that has waited.
func (w *waitList[T]) endLease(mailbox [16]byte, l *line[T], taken int, ready uint64) {
	if l == nil {
		return
	}
	w.mu.Lock()
	owed := l.owed && ready > 0
	l.leasing--
	l.owed = false
	l.drained = ready == 0 && taken <= 1
	w.mu.Unlock()
	if owed {
		w.wakeListed(mailbox, 1)
	}
}

// isDrained reports whether a mailbox has nothing ready, so that its takers can wait for the next wake.
func (w *waitList[T]) isDrained(mailbox [16]byte) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.by[mailbox]
	return l != nil && l.drained
}

// hasTakers reports whether a mailbox has receivers in the list.
func (w *waitList[T]) hasTakers(mailbox [16]byte) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.by[mailbox] != nil
}

// noteLease records how many bytes a taker's lease has left in a mailbox. If the taker has had its turn, it goes to the
// end of the line. A wake does not move the line, because one message can cause several.
func (w *waitList[T]) noteLease(mailbox [16]byte, t T, readyBytes int64, hadTurn bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.by[mailbox]
	if l == nil {
		return
	}
	l.readyBytes = readyBytes
	if !hadTurn {
		return
	}
	all := l.takers()
	if i := slices.Index(all, t); i >= 0 && i < len(all)-1 {
		l.all = slices.Concat(all[:i], all[i+1:], all[i:i+1])
	}
}

// countTakers returns the number of a mailbox's receivers in the list, and the bytes that they compete for.
func (w *waitList[T]) countTakers(mailbox [16]byte) (takers int, readyBytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l := w.by[mailbox]; l != nil {
		return len(l.takers()), l.readyBytes
	}
	return 0, 0
}

// wakeListed offers ready messages to the takers of a mailbox in a new round, without calling onWake.
func (w *waitList[T]) wakeListed(mailbox [16]byte, ready uint64) {
	w.mu.Lock()
	l := w.by[mailbox]
	if l == nil {
		w.mu.Unlock()
		return
	}
	l.round++
	l.drained = false
	all, round := l.takers(), l.round
	w.mu.Unlock()
	offerToTakers(all, round, ready)
}

// passOn offers messages that one receiver could not take to those that were not asked yet in this round.
func (w *waitList[T]) passOn(mailbox [16]byte, ready uint64) {
	w.mu.Lock()
	l := w.by[mailbox]
	if l == nil {
		w.mu.Unlock()
		return
	}
	all, round := l.takers(), l.round
	w.mu.Unlock()
	offerToTakers(all, round, ready)
}

// offerToTakers asks one receiver after the other, until they have asked for all that is ready.
func offerToTakers[T taker](all []T, round, ready uint64) {
	for i, t := range all {
		share := evenShare(ready, uint64(len(all)-i))
		if share >= ready {
			share = leaseMessages // There is nothing to divide, and the lease may find more.
		}
		asked := t.startRound(round, share)
		if asked >= ready {
			return
		}
		ready -= asked
	}
}

// close ends every taker: the group has another leader, or the node stops.
func (w *waitList[T]) close(end func(T)) {
	w.mu.Lock()
	w.closed = true
	by := w.by
	w.by = map[[16]byte]*line[T]{}
	w.mu.Unlock()
	for _, l := range by {
		for _, t := range l.takers() { // Nobody else can reach these lines any more.
			end(t)
		}
	}
}

// open lets takers join again, because this node leads the group.
func (w *waitList[T]) open() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = false
}

// forEachOf calls f for each receiver of a mailbox, outside the lock.
func (w *waitList[T]) forEachOf(mailbox [16]byte, f func(T)) {
	w.mu.Lock()
	var all []T
	if l := w.by[mailbox]; l != nil {
		all = l.takers()
	}
	w.mu.Unlock()
	for _, t := range all {
		f(t)
	}
}

// forEach calls f for each receiver, outside the lock.
func (w *waitList[T]) forEach(f func(T)) {
	w.mu.Lock()
	var all []T
	for _, l := range w.by {
		all = append(all, l.takers()...)
	}
	w.mu.Unlock()
	for _, t := range all {
		f(t)
	}
}
