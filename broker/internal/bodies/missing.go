package bodies

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// After a snapshot, or when a check has found damage, a node takes the bodies that it lacks from the others.

const (
	// maxFetchBytes is how many bytes are fetched between two looks at the time.
	maxFetchBytes = 64 << 20
	// fetchAhead is how many questions for bodies are on their way at once while a restored cluster waits for them,
	// and in a move without a rate limit. Otherwise it is one, which leaves the other nodes' disks to the messages.
	fetchAhead = 16
	// A move with a rate limit works for 1/movePart of the time. The limit alone would not protect the clients of a
	// cluster that is too busy to reach it.
	movePart = 8
	// longRound is how long a round of fetching is while a restored cluster waits for it. It is also how often a move
	// saves its progress, because each flush delays the messages.
	longRound = 10 * time.Second
	// yieldDelay is how long a node rests between two rounds of fetching while others go first.
	yieldDelay = time.Minute
	// firstRetry is how soon lost bodies are first tried again. Their holder may only have been restarting.
	firstRetry = 5 * time.Second
)

// missingBodies says which bodies a group may lack since a snapshot, or since a check has found them missing.
type missingBodies struct {
	storage.Missing               // entries that are not gone through yet
	fetched         int           // number of bodies, since the node started
	firstLost       uint64        // the first entry with a body that no node gave, 0 if there is none
	retryAt         time.Time     // when lost bodies are tried again
	retryDelay      time.Duration // before retryAt
	lastRoundAt     time.Time     // when the last round of fetching ended
	savedAt         time.Time     // when the progress was last made durable
	walk            storage.LiveWalk
	unsure          atomic.Bool // in this pass, some holder has not responded about a lost body
	// denials counts the consecutive passes in which all holders have denied having the lost bodies.
	denials atomic.Int32
}

// suspectEntries are entries with bodies that a check has found missing or damaged. fetchMissingRound goes through
// them.
type suspectEntries struct {
	mu sync.Mutex
	storage.Missing
}

// add widens the range of suspect entries so that it includes more.
func (s *suspectEntries) add(more storage.Missing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Missing = s.Around(more)
}

// take returns the range of suspect entries, and resets it.
func (s *suspectEntries) take() (all storage.Missing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, s.Missing = s.Missing, storage.Missing{}
	return all
}

// fetchMissingRound fetches missing bodies from other nodes for a limited time, and saves the progress. Successive
// calls make one pass through all live messages whose bodies may be missing.
func (g *Group) fetchMissingRound(ctx context.Context) error {
	m := &g.missing
	if found := g.suspects.take(); found.From < found.To {
		m.Missing, m.retryAt = m.Around(found), time.Time{}
		m.denials.Store(0)
		g.missingBelow.Store(m.To)
		if err := g.saveMissing(); err != nil {
			return err
		}
	}
	if !m.isDue() || g.node.DiskFull() || !g.hasCaughtUp(ctx) {
		return nil
	}
	round := relocateInterval
	switch {
	case !g.node.ClusterClosed():
	case !mustYieldToOthers(g.o.Self, g.node.MemberStatuses()):
		round = longRound
	case time.Since(m.lastRoundAt) < yieldDelay:
		return nil
	}
	relocation := g.stores.NewRelocation(g.id)
	defer relocation.Close()
	for start := time.Now(); m.isDue() && time.Since(start) < round; {
		m.walk.From, m.walk.To, m.walk.Limit = m.From, m.To, relocateMessages*3/4
		live, err := g.nextLive(&m.walk)
		next := m.walk.From
		if err == nil {
			next, err = g.fetchMissing(ctx, live, next, relocation)
		}
		if err != nil || ctx.Err() != nil {
			return err
		}
		m.advanceTo(next)
	}
	m.lastRoundAt = time.Now()
	if m.isDue() && g.replica.IsMovingHere() && time.Since(m.savedAt) < longRound {
		return nil
	}
	if err := g.saveMissing(); err != nil {
		return err
	}
	if m.From >= m.To {
		m.walk, m.retryDelay = storage.LiveWalk{}, 0
		g.missingBelow.Store(0)
		g.o.Log.Info("fetched all missing message bodies", "group", g.id, "fetched", m.fetched)
	}
	return nil
}

// saveMissing makes the fetched bodies durable, and then the note of those that are still missing.
func (g *Group) saveMissing() error {
	if err := g.stores.FlushOne(storage.Bodies); err != nil {
		return err
	}
	g.missing.savedAt = time.Now()
	return g.stores.SetMissing(g.id, g.missing.rangeToSave())
}

// HasObtainableBodies reports whether this replica has all bodies that any holder of the group has. A body that is lost
// for good must not hold up a move. Two passes must agree on that, because a node that is starting denies everything.
func (g *Group) HasObtainableBodies() bool {
	return g.missingBelow.Load() == 0 || g.missing.denials.Load() >= 2
}

// mustYieldToOthers reports whether a node should hold back its fetching of bodies after a restore: the members before
// it in the list form a majority, and are still fetching. The cluster can open once a majority has everything, and all
// fetch from one node, so that comes soonest if the rest wait.
func mustYieldToOthers(node string, members []membership.MemberStatus) bool {
	before, complete := 0, 0
	for _, m := range members {
		if m.Node == node {
			break
		}
		if m.Reachable && !m.Full {
			before++
			if m.Lacks == membership.LacksNothing {
				complete++
			}
		}
	}
	return before > len(members)/2 && complete <= len(members)/2
}

// isDue reports whether entries remain to be checked, and no retry delay is running.
func (m *missingBodies) isDue() bool { return m.From < m.To && !time.Now().Before(m.retryAt) }

// recordFetchResult marks the current pass as unsure if a request for bodies has failed for any reason but a denial.
func (m *missingBodies) recordFetchResult(err error) {
	if err != nil && !errors.Is(err, raftlog.ErrDenied) {
		m.unsure.Store(true)
	}
}

// rangeToSave returns the range of entries that must be checked after a restart: those that are unchecked, and those
// with lost bodies.
func (m *missingBodies) rangeToSave() storage.Missing {
	if m.firstLost == 0 {
		return m.Missing
	}
	return storage.Missing{From: min(m.firstLost, m.From), To: m.To}
}

// advanceTo records that all entries before next have been checked. At the end of a pass with lost bodies, it schedules
// another pass after a growing delay.
func (m *missingBodies) advanceTo(next uint64) {
	m.From = next
	if m.firstLost > 0 && next >= m.To {
		m.denials.Add(1)
		wasUnsure := m.unsure.Swap(false)
		if wasUnsure {
			m.denials.Store(0)
		}
		m.retryDelay = min(max(2*m.retryDelay, firstRetry), retryEvery)
		m.Missing = m.rangeToSave()
		m.firstLost = 0
		m.retryAt = time.Now().Add(m.retryDelay)
	}
}

// gap is what this node lacks of a stretch. For stretches, see stretchLength.
type gap struct {
	absent []storage.Placed
	// apart is set if bodies that are here lie among the absent ones, or between them and the gap before.
	apart bool
	part  chan []byte // what another node has given, nil if none has
}

// findGaps looks for the messages in live whose bodies are not on this node's disk, until it has found about most
// bytes. It returns them grouped by stretch, and the messages that it has not looked at.
func (g *Group) findGaps(ctx context.Context, live []storage.Placed, most int) (gaps []gap, rest []storage.Placed) {
	apart := false
	for bytes := 0; len(live) > 0 && bytes < most && ctx.Err() == nil; {
		n := stretchLength(live)
		absent := g.findAbsentBodies(live[:n])
		live = live[n:]
		apart = apart || len(absent) < n
		if len(absent) > 0 {
			_, size := stretchExtent(absent)
			gaps = append(gaps, gap{absent, apart, make(chan []byte, 1)})
			bytes += size
			apart = false
		}
	}
	return gaps, live
}

// fetchMissing fetches the bodies of live that are missing here, and relocates them. live must be in the order of the
// bodies, and have all live messages of its entries, which end before upTo. It returns the entry to go on with: an
// earlier one than upTo if more than maxFetchBytes bytes are missing.
func (g *Group) fetchMissing(ctx context.Context, live []storage.Placed, upTo uint64, to *storage.Relocation) (
	uint64, error) {
	rate, atOnce := g.moveRate(), int64(maxFetchBytes)
	if rate.BytesPerSecond > 0 {
		atOnce = min(atOnce, rate.BytesPerSecond) // the relocator has other work too
	}
	gaps, rest := g.findGaps(ctx, live, int(atOnce))
	if len(rest) > 0 {
		upTo = rest[0].Index
	}
	ahead, perBatch, work := 1, 1, background.NewPace(1)
	if g.replica.IsMovingHere() {
		perBatch = peerrpc.MaxParts
	}
	if g.node.ClusterClosed() || g.replica.IsMovingHere() && rate.BytesPerSecond == 0 {
		ahead = fetchAhead
	} else if g.replica.IsMovingHere() {
		work = background.NewPace(movePart)
	}
	var fetching sync.WaitGroup
	defer fetching.Wait()
	all, asked := splitIntoBatches(gaps, perBatch), 0
	for i, batch := range all {
		work.Begin()
		for ; asked < min(i+ahead, len(all)); asked++ {
			next := all[asked]
			fetching.Go(func() { g.fetchBatch(ctx, next) })
		}
		bytes := 0
		for _, gap := range batch {
			// Commit merges the lists of bodies that lie in between into this relocation's list, which would keep
			// growing.
			if gap.apart || to.Bytes() >= RelocateBytes {
				if err := to.Commit(); err != nil {
					return 0, err
				}
			}
			part := <-gap.part
			if ctx.Err() != nil {
				return gap.absent[0].Index, to.Commit()
			}
			if part == nil && ahead > 1 { // on a slow network, the question may have waited too long behind the others
				fetching.Wait()
				part = g.fetchStretch(gap.absent)
			}
			g.putFetched(gap.absent, part, to)
			bytes += len(part)
		}
		work.Rest(ctx)
		rate.Wait(ctx, bytes)
	}
	return upTo, to.Commit()
}

// moveRate returns the limit for fetching bodies. Only a move has one, because a voter's bodies count as a copy.
func (g *Group) moveRate() *background.Rate {
	if !g.replica.IsMovingHere() {
		return background.NewRate(0)
	}
	return background.NewRate(g.node.Layout().MoveRate)
}

// fetchStretch asks the other nodes for the bytes of a log entry that the bodies of neighbouring messages span. It
// returns them unchecked, or nil if no node gives them.
func (g *Group) fetchStretch(stretch []storage.Placed) []byte {
	first, size := stretchExtent(stretch)
	part, err := g.fetchPart(first, size, func([]byte) bool { return true })
	g.missing.recordFetchResult(err)
	return part
}

// putFetched verifies the bodies of the absent messages in part, which another node has sent, and adds them to a
// relocation. It asks again for a body that is wrong, and records one that no node gives as lost.
func (g *Group) putFetched(absent []storage.Placed, part []byte, to *storage.Relocation) {
	first := &absent[0].Address
	for i := range absent {
		m := &absent[i]
		record := sliceBody(part, first, &m.Address)
		err := Verify(record, &m.Address)
		if err != nil && part != nil {
			record, err = g.fetchBody(&m.Address) // another node may have the right one
			g.missing.recordFetchResult(err)
		}
		if err != nil {
			if g.missing.firstLost == 0 || m.Index < g.missing.firstLost {
				g.missing.firstLost = m.Index
			}
			g.o.Repeated.Error("message body is missing on this node and on all reachable nodes", "group", g.id,
				"index", m.Index, "term", m.Term, "offset", m.Offset, "length", m.Length)
			continue
		}
		to.Put(m, record)
		g.relocatedBytes += int64(m.Length)
		g.missing.fetched++
		g.o.FetchedBytes.Add(uint64(m.Length))
	}
}

// findAbsentBodies returns the messages of a stretch whose bodies are not on this node's disk.
func (g *Group) findAbsentBodies(stretch []storage.Placed) (absent []storage.Placed) {
	first, size := stretchExtent(stretch)
	part, damaged := g.log.DurableBody(first.Index, first.Term, int(first.Offset), size)
	if errors.Is(damaged, raftlog.ErrNotFound) { // as after a snapshot
		if some, err := g.stores.HasRelocated(g.id, first.Index, first.Index+1); err == nil && !some {
			return stretch
		}
	}
	for i := range stretch {
		a := &stretch[i].Address
		record := sliceBody(part, first, a)
		if damaged != nil { // some part of the stretch cannot be read, so read each body by itself
			record, _ = g.log.DurableBody(a.Index, a.Term, int(a.Offset), int(a.Length))
		}
		if Verify(record, a) != nil && !g.isRelocated(a) {
			absent = append(absent, stretch[i])
		}
	}
	return absent
}
