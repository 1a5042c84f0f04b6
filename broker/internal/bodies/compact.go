package bodies

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/raftlog/journal"
)

// compactLogs removes the entries in old segments from the logs of all groups, as far as no node needs them. It warns
// if a lagging node prevents that.
func (s *relocator) compactLogs(ctx context.Context, old []journal.Segment) error {
	lacking, err := s.compactLogsFor(ctx, old, s.retentionRule(old))
	if lacking != "" && ctx.Err() == nil && time.Since(s.warnedAt) > warnEvery {
		s.warnedAt = time.Now()
		s.o.Log.Warn("journal exceeds its size limit because it retains entries for a lagging node", "node", lacking)
	}
	return err
}

// compactLogsFor removes the entries in old segments from the logs of all groups, except those that this node or a node
// accepted by waitFor still needs. It returns the name of another node that needs some of them, or "".
func (s *relocator) compactLogsFor(
	ctx context.Context, old []journal.Segment, waitFor func(node string) bool,
) (lacking string, err error) {
	last := map[uint16]uint64{}
	for i := range old {
		for _, r := range old[i].Runs {
			last[r.Group] = r.Last
		}
	}
	if err := s.flushThrough(ctx, last); err != nil {
		return "", err
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	for log := range s.node.Logs() {
		if last[log.ID()] == 0 || last[log.ID()] < s.journal.Group(log.ID()).FirstIndex() {
			continue
		}
		all.Go(func() {
			needed, node := log.Needed(ctx, waitFor)
			if needed < last[log.ID()] && node != s.o.Self {
				mu.Lock()
				lacking = node
				mu.Unlock()
			}
			if err := log.Compact(min(needed, last[log.ID()]+1)); err != nil {
				s.o.Repeated.Error("log compaction failed", "group", log.ID(), "err", err)
			}
		})
	}
	all.Wait()
	return lacking, nil
}

// retentionRule returns a function that says for which nodes entries are kept. For a node that is away, they are kept
// for journal.grace, unless the disk is nearly full, or the old segments that logs still need are larger than the
// journal's size. For a node that is not away, they are kept unless both are true. A node that lacks entries that were
// cut needs a snapshot. A node whose disk hangs counts as away.
func (s *relocator) retentionRule(old []journal.Segment) func(node string) bool {
	held, first := int64(0), s.firstIndexes()
	for i := range old {
		if isReferenced(&old[i], first) {
			held += old[i].Bytes
		}
	}
	return s.retentionRuleFor(held > s.maxJournalBytes)
}

// retentionRuleFor returns a function that says for which nodes log entries are kept, by the rules of retentionRule.
// overLimit says whether the old segments that logs still need are larger than the journal's size.
func (s *Service) retentionRuleFor(overLimit bool) func(node string) bool {
	full := s.node.DiskFull()
	return func(node string) bool {
		away := time.Since(s.node.LastHealthyAt(node))
		return away < awayAfter && !(full && overLimit) || away < s.o.JournalGrace && !full && !overLimit
	}
}

// flushThrough flushes the stores if they do not durably have everything from the entries up to last. Otherwise a
// restart would have to replay some of these entries, and they could not be cut.
func (s *Service) flushThrough(ctx context.Context, last map[uint16]uint64) error {
	for log := range s.node.Logs() {
		durable, err := s.stores.DurableApplied(log.ID())
		if err != nil {
			return err
		}
		if last[log.ID()] > 0 && durable.Index <= last[log.ID()] && durable.Index < log.AppliedIndex() {
			return s.node.FlushStores(ctx)
		}
	}
	return nil
}

// unreferencedSegments returns the segments that no log has entries in. If there are others, the journal writes the
// last entries of idle groups again into a newer segment, so that these groups soon need no old one.
func (s *relocator) unreferencedSegments(old []journal.Segment) (free []journal.Segment) {
	first := s.firstIndexes()
	for i := range old {
		if !isReferenced(&old[i], first) {
			free = append(free, old[i])
		}
	}
	if len(free) < len(old) {
		s.journal.Unpin()
	}
	return free
}

// firstIndexes returns where the logs of the groups begin.
func (s *relocator) firstIndexes() map[uint16]uint64 {
	first := map[uint16]uint64{}
	for id := range uint16(s.o.Groups + 1) {
		log := s.journal.Group(id)
		first[id], _ = log.Base()
		if s.stores.Absent(id) && log.LastIndex() == 0 {
			first[id] = math.MaxUint64
		}
	}
	return first
}

// isReferenced reports whether any log still has entries in a segment, given the index at which each log begins.
func isReferenced(segment *journal.Segment, first map[uint16]uint64) bool {
	return slices.ContainsFunc(segment.Runs, func(r journal.Run) bool { return r.Last >= first[r.Group] })
}

// CompactLog removes the entries below first from a log, unless a node still needs them. It reports whether they are
// gone.
func (s *Service) CompactLog(ctx context.Context, log Log, first uint64) (done bool, err error) {
	if base, _ := s.journal.Group(log.ID()).Base(); base >= first {
		return true, nil
	}
	if err := s.flushThrough(ctx, map[uint16]uint64{log.ID(): first}); err != nil {
		return false, err
	}
	if needed, _ := log.Needed(ctx, s.retentionRuleFor(false)); needed < first {
		return false, nil
	}
	err = log.Compact(first)
	return err == nil, err
}
