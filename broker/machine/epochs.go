package machine

import (
	"math"
	"slices"
	"sort"

	"github.com/sealmq/sealmq/storage"
)

// epochRange is the key epochs from low to high, both included.
type epochRange struct{ low, high uint32 }

func (r epochRange) has(epoch uint32) bool { return r.low <= epoch && epoch <= r.high }

var everyEpoch = epochRange{0, math.MaxUint32}

// keyEpochs counts a mailbox's live messages by key epoch, and locates the ready ones.
type keyEpochs struct {
	list     []storage.EpochState // ascending
	returned []returned           // ascending
}

// returned lists the queued messages of a key epoch that are ready again after a lease. It saves searching for these
// few among many finished messages.
type returned struct {
	epoch  uint32
	ranges []seqSpan
	count  uint64
}

// firstReturned returns the first range of messages of some epochs that are ready and were leased before.
func (es *keyEpochs) firstReturned(of epochRange) (best seqSpan, ok bool) {
	for i := range es.returned {
		r := &es.returned[i]
		if !of.has(r.epoch) || len(r.ranges) == 0 {
			continue
		}
		if !ok || r.ranges[0].first < best.first {
			best = r.ranges[0]
			ok = true
		}
	}
	return best, ok
}

// firstFresh returns a lower bound for the fresh messages of the given epochs, or math.MaxUint64 if there are none.
func (es *keyEpochs) firstFresh(of epochRange) uint64 {
	fresh := uint64(math.MaxUint64)
	for i := range es.list {
		if e := &es.list[i]; of.has(e.Epoch) && es.countFresh(e) > 0 {
			fresh = min(fresh, e.Fresh)
		}
	}
	return fresh
}

// lowestFresh returns the lowest number from which any epoch may have messages that were never leased, but at most
// next.
func (es *keyEpochs) lowestFresh(next uint64) uint64 {
	for i := range es.list {
		if e := &es.list[i]; e.Ready > 0 { // An old epoch may have only retained messages or dead letters.
			next = min(next, e.Fresh)
		}
	}
	return next
}

// anyFresh reports whether some epochs have a ready message that was never leased.
func (es *keyEpochs) anyFresh(of epochRange) bool {
	for i := range es.list {
		if e := &es.list[i]; of.has(e.Epoch) && es.countFresh(e) > 0 {
			return true
		}
	}
	return false
}

// advanceFresh records that the given epochs have no fresh message below number, and reports whether a bound has moved.
// It ignores math.MaxUint64.
func (es *keyEpochs) advanceFresh(of epochRange, number uint64) (news bool) {
	if number == math.MaxUint64 {
		return false
	}
	for i := range es.list {
		if e := &es.list[i]; of.has(e.Epoch) && e.Fresh < number {
			e.Fresh = number
			news = true
		}
	}
	return news
}

// countFresh counts the messages of an epoch that are in the queue, ready, and were never leased.
func (es *keyEpochs) countFresh(e *storage.EpochState) uint64 {
	for i := range es.returned {
		if es.returned[i].epoch == e.Epoch {
			return e.Ready - e.Parked - es.returned[i].count
		}
	}
	return e.Ready - e.Parked
}

// index returns the position that an epoch has or would have in es.list, and whether it is there.
func (es *keyEpochs) index(epoch uint32) (int, bool) {
	if len(es.list) == 1 && es.list[0].Epoch == epoch {
		return 0, true
	}
	i := sort.Search(len(es.list), func(i int) bool { return es.list[i].Epoch >= epoch })
	return i, i < len(es.list) && es.list[i].Epoch == epoch
}

// stateOf returns the state of an epoch that has live messages.
func (es *keyEpochs) stateOf(epoch uint32) *storage.EpochState {
	i, ok := es.index(epoch)
	if !ok {
		// This cannot happen: every live message is counted in its epoch.
		es.list = slices.Insert(es.list, i, storage.EpochState{Epoch: epoch})
	}
	return &es.list[i]
}

// canAdd reports whether a message of an epoch can be added.
func (es *keyEpochs) canAdd(epoch uint32, set *settings) bool {
	_, ok := es.index(epoch)
	return ok || len(es.list) < set.epochs()
}

// add adds an epoch unless it is there. The first message of a new epoch will get the number fresh. add returns false
// if there are too many epochs.
func (es *keyEpochs) add(epoch uint32, fresh uint64, set *settings) bool {
	if len(es.list) == 0 {
		es.list = append(es.list, storage.EpochState{Epoch: epoch, Fresh: fresh})
		return true
	}
	i, ok := es.index(epoch)
	if ok {
		return true
	}
	if len(es.list) >= set.epochs() {
		return false
	}
	es.list = slices.Insert(es.list, i, storage.EpochState{Epoch: epoch, Fresh: fresh})
	return true
}

// drop removes an epoch that has no live messages any more.
func (es *keyEpochs) drop(epoch uint32) {
	if len(es.list) == 1 && es.list[0].Epoch == epoch && len(es.returned) == 0 {
		es.list = es.list[:0]
		return
	}
	if i, ok := es.index(epoch); ok {
		es.list = slices.Delete(es.list, i, i+1)
	}
	es.returned = slices.DeleteFunc(es.returned, func(r returned) bool { return r.epoch == epoch })
}

// returnedOf returns the set of an epoch's returned messages, and adds an empty one if the epoch has none.
func (es *keyEpochs) returnedOf(epoch uint32) *returned {
	i := sort.Search(len(es.returned), func(i int) bool { return es.returned[i].epoch >= epoch })
	if i == len(es.returned) || es.returned[i].epoch != epoch {
		es.returned = slices.Insert(es.returned, i, returned{epoch: epoch})
	}
	return &es.returned[i]
}

// add adds numbers, none of which may be in r.
func (r *returned) add(s seqSpan) {
	r.count += s.count()
	i := len(r.ranges)
	if i > 0 && r.ranges[i-1].first > s.first {
		i = sort.Search(i, func(i int) bool { return r.ranges[i].first > s.first })
	}
	joinsLeft := i > 0 && r.ranges[i-1].last+1 == s.first
	joinsRight := i < len(r.ranges) && s.last+1 == r.ranges[i].first
	switch {
	case joinsLeft && joinsRight:
		r.ranges[i-1].last = r.ranges[i].last
		r.ranges = slices.Delete(r.ranges, i, i+1)
	case joinsLeft:
		r.ranges[i-1].last = s.last
	case joinsRight:
		r.ranges[i].first = s.first
	default:
		r.ranges = slices.Insert(r.ranges, i, s)
	}
}

// remove removes numbers, all of which must be in one range of r.
func (r *returned) remove(s seqSpan) {
	r.count -= s.count()
	i := sort.Search(len(r.ranges), func(i int) bool { return r.ranges[i].last >= s.first })
	at := r.ranges[i]
	switch {
	case at == s:
		r.ranges = slices.Delete(r.ranges, i, i+1)
	case at.first == s.first:
		r.ranges[i].first = s.last + 1
	case at.last == s.last:
		r.ranges[i].last = s.first - 1
	default:
		r.ranges[i].last = s.first - 1
		r.ranges = slices.Insert(r.ranges, i+1, seqSpan{s.last + 1, at.last})
	}
}

// countLive counts the live messages.
func (es *keyEpochs) countLive() (n uint64) {
	for i := range es.list {
		n += es.list[i].Waiting
	}
	return n
}

// countReady counts the messages that can be leased.
func (es *keyEpochs) countReady() (n uint64) {
	for i := range es.list {
		n += es.list[i].Ready
	}
	return n
}
