package bodies

import (
	"context"
	"sort"

	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// The live bodies of segments that are about to be dropped are written to bodies/, one relocation after the other.

// segmentRun is a run of a group's entries in one segment.
type segmentRun struct {
	journal.Run
	segment uint64
}

// countAdjacentRuns returns how many runs, from the first on, follow each other without a gap. Their messages are
// looked up together.
func countAdjacentRuns(runs []segmentRun) int {
	for n := 1; n < len(runs); n++ {
		if runs[n].First != runs[n-1].Last+1 {
			return n
		}
	}
	return len(runs)
}

// hasCaughtUp reports whether the group has applied here what was committed before this node started. Until then, its
// rows may show messages as live that are done with, and whose bodies were swept.
func (g *Group) hasCaughtUp(ctx context.Context) bool {
	if g.commitAtStart.Load() == 0 {
		ctx, cancel := context.WithTimeout(ctx, g.o.RaftTimeout)
		defer cancel()
		index, err := g.log.ReadIndex(ctx)
		if err != nil {
			return false // there is no leader yet; the caller tries again
		}
		g.commitAtStart.Store(index)
	}
	return g.log.Status().Applied >= g.commitAtStart.Load()
}

// relocateRuns writes the bodies of live messages in adjacent runs to bodies/, unless they are there already. In
// unread, it marks the segments with a body that cannot be read.
func (g *Group) relocateRuns(ctx context.Context, runs []segmentRun, unread map[uint64]bool) error {
	relocation := g.stores.NewRelocation(g.id)
	defer relocation.Close()
	for from, to := runs[0].First, runs[len(runs)-1].Last+1; from < to && ctx.Err() == nil; {
		live, next, err := g.listNeeded(from, to)
		if err != nil {
			return err
		}
		unreadable, err := g.copyBodies(ctx, live, relocation)
		if err != nil {
			return err
		}
		for _, index := range unreadable {
			i := sort.Search(len(runs), func(i int) bool { return runs[i].Last >= index })
			unread[runs[i].segment] = true
		}
		from = next
	}
	return relocation.Commit()
}

// listLive returns the first batch of live messages whose bodies are in the entries [from, to), and the index at which
// the next batch begins.
func (g *Group) listLive(from, to uint64) (live []storage.Placed, upTo uint64, err error) {
	walk := storage.LiveWalk{From: from, To: to, Limit: relocateMessages}
	live, err = g.nextLive(&walk)
	return live, walk.From, err
}

// nextLive returns the next batch of live messages of a walk, from the group's current rows.
func (g *Group) nextLive(walk *storage.LiveWalk) ([]storage.Placed, error) {
	reader, closer, err := g.replica.Messages()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	return walk.Next(reader)
}

// copyBodies relocates the bodies of messages, which must be in the order of their bodies. It returns the entries with
// a body that no node can read. A body may be in bodies/ already, after a snapshot, or after a crash that came before
// its segment was dropped. It then stays as it is, because it may be the only copy on this node.
func (g *Group) copyBodies(ctx context.Context, live []storage.Placed, to *storage.Relocation) (
	unreadable []uint64, err error) {
	some := g.hasAnyRelocated(live)
	for len(live) > 0 && ctx.Err() == nil {
		n := stretchLength(live)
		first, size := stretchExtent(live[:n])
		part, _ := g.log.Body(first.Index, first.Term, int(first.Offset), size)
		for i := range live[:n] {
			m := &live[i]
			if some && g.isRelocated(&m.Address) {
				// Otherwise the list of this body would be merged into the next one, which would keep growing.
				if err := to.Commit(); err != nil {
					return nil, err
				}
				continue
			}
			record := sliceBody(part, first, &m.Address)
			if Verify(record, &m.Address) != nil {
				record, err = g.Read(m.Address)
				if err != nil {
					if live, err := g.isLive(m); !live && err == nil {
						continue // At most a backup needs the body, and it will notice the loss.
					}
					unreadable = append(unreadable, m.Index)
					if g.hasCaughtUp(ctx) {
						g.o.Repeated.Error("cannot delete a journal segment because a message body in it is "+
							"unreadable",
							"group", g.id,
							"index", m.Index, "term", m.Term, "offset", m.Offset, "length", m.Length, "err", err)
					}
					continue
				}
			}
			to.Put(m, record)
			g.relocatedBytes += int64(m.Length)
		}
		live = live[n:]
		if to.Bytes() >= RelocateBytes {
			if err := to.Commit(); err != nil {
				return nil, err
			}
		}
	}
	return unreadable, nil
}

// hasAnyRelocated reports whether any bodies of the entries that messages came in are in bodies/. The journal's copies
// of these will be dropped, so the copies in bodies/ must then be read from the disk again and not from memory.
func (g *Group) hasAnyRelocated(live []storage.Placed) bool {
	if len(live) == 0 {
		return false
	}
	some, err := g.stores.HasRelocated(g.id, live[0].Index, live[len(live)-1].Index+1)
	some = some || err != nil // on an error, look at each body
	if some {
		g.stores.ForgetBlocks()
	}
	return some
}

// stretchLength returns how many messages, from the first on, form a stretch: their bodies are in one entry, and so
// close to each other that they are read at once.
func stretchLength(live []storage.Placed) int {
	first := &live[0]
	for n := 1; n < len(live); n++ {
		m, before := &live[n], &live[n-1]
		if m.Index != first.Index || m.Offset-(before.Offset+before.Length) > relocateGapBytes ||
			m.Offset+m.Length-first.Offset > RelocateBytes {
			return n
		}
	}
	return len(live)
}

// sweepRelocated deletes the bodies in bodies/ that neither a live message nor a running backup needs.
func (g *Group) sweepRelocated(ctx context.Context) error {
	if g.relocatedBytes == 0 {
		return nil
	}
	if err := g.replica.WriteOut(); err != nil {
		return err
	}
	if isDiskTight(g.node) {
		return g.sweepInSteps(ctx)
	}
	left, err := g.stores.SweepExcept(ctx, g.id, g.retainBackupRows)
	if err == nil && ctx.Err() == nil {
		g.relocatedBytes = left
	}
	return err
}
