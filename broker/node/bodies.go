package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// A body has the same address on all nodes: the index and term of its entry, and its place in the entry. The body is in
// the journal or, if it was relocated, in bodies/. The message's row has a digest that tells the right body from any
// other. So a node can take a body that is damaged here from another node, and after a seed it takes all those that it
// lacks.

// Body returns the body record of a message, wherever it is. The caller must not change it.
func (g *Mail) Body(a storage.Address) ([]byte, error) {
	record, err := g.bodyHere(&a)
	if err != nil {
		return g.bodyElsewhere(a, err)
	}
	return record, nil
}

// bodyElsewhere takes a body from another node, because of the error with which it could not be read here.
func (g *Mail) bodyElsewhere(a storage.Address, err error) ([]byte, error) {
	fetched, elsewhere := g.fetch(&a)
	if elsewhere != nil {
		return nil, errors.Join(err, elsewhere)
	}
	if a.Index < g.lacksBelow.Load() {
		return fetched, nil // known to be missing since a seed, so this is no damage
	}
	g.node.repeated.Warn("a body is missing or damaged here and was fetched from another node", "group", g.id,
		"index", a.Index, "term", a.Term, "offset", a.Offset, "length", a.Length, "err", err)
	return fetched, nil
}

// bodyHere returns a body from the log or, if it was relocated, from bodies/.
func (g *Mail) bodyHere(a *storage.Address) ([]byte, error) {
	record, err := g.fromLog(a)
	if err == nil {
		return record, nil
	}
	relocated, missing := g.relocated(a)
	if missing != nil {
		return nil, errors.Join(err, missing)
	}
	return relocated, nil
}

// relocated returns a body from bodies/.
func (g *Mail) relocated(a *storage.Address) ([]byte, error) {
	record, err := g.node.stores.Body(g.id, a)
	if err == nil {
		err = checkBody(record, a)
	}
	return record, err
}

func (g *Mail) isRelocated(a *storage.Address) bool {
	_, err := g.relocated(a)
	return err == nil
}

// fromLog returns a body from the entry cache or the journal.
func (g *Mail) fromLog(a *storage.Address) ([]byte, error) {
	record, err := g.log.Body(a.Index, a.Term, int(a.Offset), int(a.Length))
	if err != nil {
		return nil, err
	}
	return record, checkBody(record, a)
}

// checkBody checks that a body record is the one that was stored at an address.
func checkBody(record []byte, a *storage.Address) error {
	if len(record) == 0 || machine.StoredDigest(record) != a.Digest {
		return ErrBody
	}
	return nil
}

// fetch asks the other nodes for the body record of a message.
func (g *Mail) fetch(a *storage.Address) ([]byte, error) {
	return g.fetchPart(a, int(a.Length), func(record []byte) bool { return checkBody(record, a) == nil })
}

func (g *Mail) fetchPart(from *storage.Address, size int, good func([]byte) bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), g.node.o.RaftTimeout)
	defer cancel()
	if g.node.o.Testing.LosesBody != nil && g.node.o.Testing.LosesBody(from.Index) {
		return nil, raftlog.ErrNotFound
	}
	return g.log.Fetch(ctx, from.Index, from.Term, int(from.Offset), size, good)
}

// bodyFor returns a part of an entry that another node asks for. If the entry is no longer in the journal, the part has
// the relocated bodies in their places and zeros between them. Other nodes may ask before this one has started.
func (n *Node) bodyFor(group uint16, index, term uint64, off, size int) ([]byte, error) {
	mail := n.joined.Load()
	if mail == nil || group == 0 || int(group) > len(*mail) {
		return nil, raftlog.ErrNotFound
	}
	part, err := (*mail)[group-1].log.Body(index, term, off, size)
	if err != nil {
		return n.stores.RelocatedPart(group, index, term, off, size)
	}
	return part, nil
}

// restoreAtOnce is how many bytes are fetched before they are flushed and the progress is stored.
const restoreAtOnce = 64 << 20

// missing says which bodies a group may lack since a seed, or since a check has found them missing.
type missing struct {
	storage.Missing           // entries that are not gone through yet
	fetched         int       // number of bodies, since the node started
	lost            uint64    // the first entry with a body that no node gave, 0 if there is none
	notUntil        time.Time // when lost bodies are tried again
	walk            storage.LiveWalk
}

// suspects are entries with bodies that a check has found missing or damaged. restore goes through them.
type suspects struct {
	mu sync.Mutex
	storage.Missing
}

func (s *suspects) add(more storage.Missing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Missing = s.Around(more)
}

func (s *suspects) take() (all storage.Missing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, s.Missing = s.Missing, storage.Missing{}
	return all
}

// restore fetches missing bodies from other nodes, for about relocateLook each time that it is called. It goes once
// through all live messages whose bodies may be missing.
func (g *Mail) restore(ctx context.Context) error {
	m := &g.missing
	if found := g.suspects.take(); found.From < found.To {
		m.Missing, m.notUntil = m.Around(found), time.Time{}
		g.lacksBelow.Store(m.To)
		if err := g.node.stores.SetMissing(g.id, m.written()); err != nil {
			return err
		}
	}
	if m.From >= m.To || time.Now().Before(m.notUntil) || g.node.space.isFull(g.node.o.Node) || !g.caughtUp(ctx) {
		return nil
	}
	relocation := g.node.stores.NewRelocation(g.id)
	defer relocation.Close()
	for start := time.Now(); m.From < m.To && time.Since(start) < relocateLook; {
		m.walk.From, m.walk.To, m.walk.Limit = m.From, m.To, relocateMessages*3/4
		live, err := g.nextLive(&m.walk)
		next := m.walk.From
		if err == nil {
			next, err = g.fetchMissing(ctx, live, next, relocation)
		}
		if err == nil {
			err = g.node.stores.FlushOne(storage.Bodies)
		}
		if err != nil || ctx.Err() != nil {
			return err
		}
		if err := g.node.stores.SetMissing(g.id, m.through(next)); err != nil {
			return err
		}
	}
	if m.From >= m.To {
		m.walk = storage.LiveWalk{}
		g.lacksBelow.Store(0)
		g.node.log.Info("no body is missing any more", "group", g.id, "fetched", m.fetched)
	}
	return nil
}

// written returns what has to be stored for a restart: the entries that are not gone through yet, and those with lost
// bodies.
func (m *missing) written() storage.Missing {
	if m.lost == 0 {
		return m.Missing
	}
	return storage.Missing{From: min(m.lost, m.From), To: m.To}
}

// through notes that all entries before next were gone through, and returns what has to be stored for a restart. When
// the last entry is reached, it arranges for lost bodies to be tried again later.
func (m *missing) through(next uint64) storage.Missing {
	m.From = next
	known := m.written()
	if m.lost > 0 && next >= m.To {
		m.Missing, m.lost, m.notUntil = known, 0, time.Now().Add(retryEvery)
	}
	return known
}

// fetchMissing fetches the bodies of live that are missing here, and relocates them. live must be in the order of the
// bodies, and have all live messages of its entries, which end before upTo. It returns the entry to go on with: an
// earlier one than upTo if it has fetched restoreAtOnce bytes before it came to the end.
func (g *Mail) fetchMissing(ctx context.Context, live []storage.Placed, upTo uint64, to *storage.Relocation) (
	uint64, error) {
	for before := g.relocatedBytes; len(live) > 0 && ctx.Err() == nil; {
		if g.relocatedBytes-before > restoreAtOnce {
			return live[0].Index, to.Commit()
		}
		n := together(live)
		if err := g.fetchStretch(live[:n], to); err != nil {
			return 0, err
		}
		if live = live[n:]; to.Bytes() >= relocateBytes {
			if err := to.Commit(); err != nil {
				return 0, err
			}
		}
	}
	return upTo, to.Commit()
}

// fetchStretch fetches those bodies of a stretch that are missing here, as far as other nodes have them, and adds them
// to a relocation. For stretches, see together.
func (g *Mail) fetchStretch(stretch []storage.Placed, to *storage.Relocation) error {
	absent := g.absent(stretch)
	// Otherwise Commit would merge the lists of the bodies between them into this relocation's list, which would keep
	// growing.
	if len(absent) < len(stretch) {
		if err := to.Commit(); err != nil {
			return err
		}
	}
	if len(absent) == 0 {
		return nil
	}
	first, size := extent(absent)
	part, _ := g.fetchPart(first, size, func([]byte) bool { return true })
	for i := range absent {
		m := &absent[i]
		record := bodyIn(part, first, &m.Address)
		if part != nil && checkBody(record, &m.Address) != nil {
			record, _ = g.fetch(&m.Address) // another node may have the right one
		}
		if checkBody(record, &m.Address) != nil {
			if g.missing.lost == 0 || m.Index < g.missing.lost {
				g.missing.lost = m.Index
			}
			g.node.repeated.Error("a body is missing here, and no node that is reachable has it", "group", g.id,
				"index", m.Index,
				"term", m.Term, "offset", m.Offset, "length", m.Length)
			continue
		}
		to.Put(m, record)
		g.relocatedBytes += int64(m.Length)
		g.missing.fetched++
	}
	return nil
}

// absent returns the messages of a stretch whose bodies are not on this node's disk.
func (g *Mail) absent(stretch []storage.Placed) (absent []storage.Placed) {
	first, size := extent(stretch)
	part, damaged := g.log.DurableBody(first.Index, first.Term, int(first.Offset), size)
	if errors.Is(damaged, raftlog.ErrNotFound) { // as after a seed
		if some, err := g.node.stores.HasRelocated(g.id, first.Index, first.Index+1); err == nil && !some {
			return stretch
		}
	}
	for i := range stretch {
		a := &stretch[i].Address
		record := bodyIn(part, first, a)
		if damaged != nil { // some part of the stretch cannot be read, so read each body by itself
			record, _ = g.log.DurableBody(a.Index, a.Term, int(a.Offset), int(a.Length))
		}
		if checkBody(record, a) != nil && !g.isRelocated(a) {
			absent = append(absent, stretch[i])
		}
	}
	return absent
}

// extent returns where the bodies of a stretch begin, and how many bytes they span.
func extent(stretch []storage.Placed) (first *storage.Address, size int) {
	first, last := &stretch[0].Address, &stretch[len(stretch)-1].Address
	return first, int(last.Offset + last.Length - first.Offset)
}

// bodyIn returns the body record at address a from a part of its entry that begins at first, nil if the part does not
// reach that far.
func bodyIn(part []byte, first, a *storage.Address) []byte {
	if from := a.Offset - first.Offset; int(from+a.Length) <= len(part) {
		return part[from:][:a.Length]
	}
	return nil
}
