package backups

import "github.com/sealmq/sealmq/internal/backup"

const (
	// smallStretch is the size below which an object is worth merging with its neighbour.
	smallStretch = backup.ObjectBytes / 2
	// smallStretches is how many of those a group may have before any is merged.
	smallStretches = 8
)

// stretch is a part of a group's log with live bodies.
type stretch struct {
	from, to  uint64
	liveBytes int64
	kept      *backup.Object // an object of an earlier backup that has these bodies, or nil
}

// isSmallObject reports whether the stretch reuses an earlier object whose live bytes are few enough for merging.
func (s stretch) isSmallObject() bool { return s.kept != nil && s.liveBytes < smallStretch }

// planBodies divides the entries up to the point into stretches whose objects are kept, because at least half of them
// is live, and stretches whose bodies have to be written.
func (w *writer) planBodies(group uint16, from source) (live []stretch, err error) {
	earlier, err := w.run.Stretches(group, from.hasPoint)
	if err != nil {
		return nil, err
	}
	bounds := []uint64{0}
	for _, o := range earlier {
		bounds = append(bounds, o.From, o.To)
	}
	bounds = append(bounds, from.index+1)
	liveBytes, messages, err := from.weighEntries(bounds)
	if err != nil {
		return nil, err
	}
	w.messages += messages
	for i, bytes := range liveBytes {
		s := stretch{from: bounds[i], to: bounds[i+1], liveBytes: bytes}
		if i%2 == 1 && 2*bytes >= earlier[i/2].Size {
			s.kept = &earlier[i/2]
		}
		if bytes > 0 {
			live = append(live, s)
		}
	}
	return mergeStretches(live), nil
}

// mergeStretches joins neighbours that have to be written. If there are many small objects, it also writes again each
// one that has at most twice the size of the next. The sizes of the remaining ones then halve, so that their number,
// and how often a body is written, grow only with the logarithm of the number of backups.
func mergeStretches(live []stretch) (merged []stretch) {
	small := 0
	for _, s := range live {
		if s.isSmallObject() {
			small++
		}
	}
	mayWrite := func(s stretch) bool { return s.kept == nil || small > smallStretches && s.isSmallObject() }
	joins := func(a, b stretch) bool {
		return a.kept == nil && b.kept == nil || mayWrite(a) && mayWrite(b) && a.liveBytes <= 2*b.liveBytes
	}
	for _, s := range live {
		for last := len(merged) - 1; last >= 0 && joins(merged[last], s); last-- {
			s = stretch{from: merged[last].from, to: s.to, liveBytes: merged[last].liveBytes + s.liveBytes}
			merged = merged[:last]
		}
		merged = append(merged, s)
	}
	return merged
}
