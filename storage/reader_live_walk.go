package storage

import (
	"maps"
	"slices"
)

// LiveWalk iterates over the live messages of the entries in [From, To) in address order, about Limit messages at a
// time. Each step scans every mailbox.
type LiveWalk struct {
	From, To uint64
	Limit    int

	onlyShared    bool
	span          uint64 // how many entries the next step looks at; 0 for all
	found, sorted []Placed
	order         []uint64
}

// Next returns the next messages, possibly none, and advances From past their entries. The result is valid until the
// next call. Use it on a snapshot. Each call may use a different snapshot.
func (w *LiveWalk) Next(r Reader) ([]Placed, error) {
	search := &liveSearch{from: w.From, to: w.To, onlyShared: w.onlyShared}
	if w.span > 0 {
		search.to = w.From + min(w.span, w.To-w.From)
	}
	w.found = w.found[:0]
	limit := 2 * w.Limit
	search.found = func(m *Placed) {
		w.found = append(w.found, *m)
		if len(w.found) > limit {
			w.cutToLimit(search)
			limit = max(limit, 2*len(w.found))
		}
	}
	if err := r.eachLive(search); err != nil {
		return nil, err
	}
	w.sortByAddress(w.cutToLimit(search))
	// The next entries are likely to have as many. Without this guess, most of what a step finds would be cut again.
	w.span = 0
	if len(w.sorted) > w.Limit/2 {
		w.span = search.to - w.sorted[0].Index
	}
	w.From = search.to
	if len(search.seen) >= maxSeenShared { // some may have been found twice
		w.sorted = slices.CompactFunc(w.sorted, func(a, b Placed) bool { return comparePlaces(&a, &b) == 0 })
	}
	return w.sorted, nil
}

// cutToLimit keeps the first entries whose messages fit the limit, but at least one, and ends the search behind them.
// For each, it returns how many messages come before.
func (w *LiveWalk) cutToLimit(search *liveSearch) map[uint64]int {
	counts, before := map[uint64]int{}, 0
	for i := range w.found {
		counts[w.found[i].Index]++
	}
	for _, index := range slices.Sorted(maps.Keys(counts)) {
		if before > 0 && before+counts[index] > w.Limit {
			search.to = index
			w.found = slices.DeleteFunc(w.found, func(m Placed) bool { return m.Index >= index })
			break
		}
		counts[index], before = before, before+counts[index]
	}
	return counts
}

// sortByAddress orders the messages by entry, and those of an entry by offset. It moves each only once: they are large.
func (w *LiveWalk) sortByAddress(places map[uint64]int) {
	w.order = slices.Grow(w.order[:0], len(w.found))[:len(w.found)]
	for i := range w.found {
		m := &w.found[i]
		w.order[places[m.Index]] = uint64(m.Offset)<<32 | uint64(i)
		places[m.Index]++
	}
	w.sorted = slices.Grow(w.sorted[:0], len(w.found))
	for first := 0; first < len(w.order); first = len(w.sorted) {
		entry := w.order[first:places[w.found[uint32(w.order[first])].Index]]
		slices.Sort(entry)
		for _, at := range entry {
			w.sorted = append(w.sorted, w.found[uint32(at)])
		}
	}
}
