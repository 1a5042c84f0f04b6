package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

const (
	// seedPause is how long a node waits before it asks again. seedPatience is how long it asks for a page before it
	// begins a new seed, perhaps from another node.
	seedPause    = time.Second
	seedPatience = time.Minute
	// seedTell is how often the node logs how far it is.
	seedTell = 10 * time.Second
	// seedPart bounds the time for taking rows: at most 1/seedPart of it, because the donor has other things to do.
	seedPart = 2
	// seedBeside is how many bytes of rows may come on top of what the donor has announced, which only counts files.
	seedBeside = 16 << 20
)

// seeding copies the rows of groups from other nodes.
type seeding struct {
	node   *Node
	host   *raftlog.Host
	stores *storage.Stores
	needed []uint16 // the groups that are still to be copied
	least  uint64   // a snapshot must not end before this index

	// These may be nil.
	limit    func() int64                                 // returns the limit in bytes per second, or 0
	wanted   func() bool                                  // returns false to give the transfer up
	planted  func(group uint16, at storage.Applied) error // is called when all rows are there, before they count
	finished func(group uint16) error                     // is called when they count, and may add to needed

	from   string // the donor
	id     [16]byte
	offer  seedOffer
	stands map[uint16]uint64
	bytes  int64
	told   time.Time
}

// errPlant marks errors of this node, against which another donor would not help.
var errPlant = errors.New("writing the snapshot")

// planted marks an error with errPlant, unless it says that the seed itself is damaged.
func planted(err error) error {
	if err == nil || errors.Is(err, storage.ErrDamaged) {
		return err
	}
	return errors.Join(errPlant, err)
}

// askAround asks each donor once. It returns nil if no group is needed any more.
func (s *seeding) askAround(ctx context.Context, donors []string) error {
	n := s.node
	if err := n.space.measure(); err != nil {
		return errors.Join(errPlant, err)
	}
	why := errors.New("no other node is reachable; if the nodes that this one knows have been removed, add a " +
		"present one to cluster.members")
	for i, donor := range donors {
		if donor == n.o.Node || !s.host.Reachable(donor) || slices.Contains(donors[:i], donor) || ctx.Err() != nil {
			continue
		}
		s.from = donor
		err := s.take(ctx)
		if err == nil || errors.Is(err, errPlant) {
			return err
		}
		why = fmt.Errorf("node %s: %w", donor, err)
	}
	return why
}

// take takes as many of the needed groups from s.from as that node has. It returns nil if none is left.
func (s *seeding) take(ctx context.Context) error {
	n := s.node
	rand.Read(s.id[:])
	offer, err := s.ask(ctx, &seedQuestion{what: seedBegin})
	if err != nil {
		return err
	}
	defer s.ask(context.WithoutCancel(ctx), &seedQuestion{what: seedEnd})
	if s.offer, err = parseSeedOffer(offer); err == nil {
		err = s.suits()
	}
	if err != nil {
		return err
	}
	s.bytes, s.told = 0, time.Now()
	n.copying.total.Store(uint64(s.offer.diskBytes))
	var lacked error
	for i, began := 0, false; i < len(s.needed); {
		group := s.needed[i]
		if err := s.offers(group); err != nil {
			lacked = err
			i++
			continue
		}
		if !began {
			n.log.Info("copying a snapshot from another node", "node", s.from, "bytes", s.offer.diskBytes)
			began = true
		}
		s.stand()
		if err := s.takeGroup(ctx, group); err != nil {
			return err
		}
		s.needed = slices.Delete(s.needed, i, i+1)
	}
	return lacked
}

// suits returns an error if a seed cannot be used here.
func (s *seeding) suits() error {
	n := s.node
	needed, free := s.offer.diskBytes+s.offer.diskBytes/4, n.space.disk().free
	n.copying.noRoom.Store(free < needed)
	switch {
	case s.offer.format != storage.Format:
		return fmt.Errorf("the source node's stores have format %d, but this program supports format %d",
			s.offer.format, storage.Format)
	case free < needed:
		return fmt.Errorf("the snapshot needs %d bytes, but only %d are free; free some space on this node's disk",
			needed, free)
	case len(s.offer.applied) != n.o.Groups+1:
		return fmt.Errorf("the source node has %d groups, but this node has %d", len(s.offer.applied), n.o.Groups+1)
	}
	return nil
}

// offers returns an error unless this node's log of a group can continue after the seed.
func (s *seeding) offers(group uint16) error {
	index, log := s.offer.applied[group].Index, s.node.journal.Group(group)
	switch base, _ := log.Base(); {
	case index == 0:
		return fmt.Errorf("the source node does not have group %d", group)
	case index < s.least:
		return fmt.Errorf("the snapshot of group %d ends at index %d, but the leader is at %d", group, index, s.least)
	case !raftlog.CanGoOnBehind(log, index):
		return fmt.Errorf("the snapshot of group %d ends at index %d, but this node's log begins at %d",
			group, index, base)
	}
	return nil
}

// stand tells the other nodes which entries they must keep for the needed groups.
func (s *seeding) stand() {
	if s.stands == nil {
		s.stands = map[uint16]uint64{}
	}
	for _, group := range s.needed {
		if s.offers(group) == nil {
			s.stands[group] = s.offer.applied[group].Index
		}
	}
	s.host.Stand(maps.Clone(s.stands))
}

func (s *seeding) takeGroup(ctx context.Context, group uint16) error {
	graft, err := s.stores.Graft(group)
	if err != nil {
		return errors.Join(errPlant, err)
	}
	for _, store := range [...]storage.Kind{storage.State, storage.Keys} {
		if err := s.rows(ctx, graft, store); err != nil {
			return err
		}
	}
	at := s.offer.applied[group]
	if err = graft.Check(at); err == nil && s.planted != nil {
		err = s.planted(group, at)
	}
	if err == nil {
		err = graft.Finish()
	}
	if err == nil && s.finished != nil {
		err = s.finished(group)
	}
	return planted(err)
}

// rows takes a group's rows of one store.
func (s *seeding) rows(ctx context.Context, to *storage.Graft, store storage.Kind) error {
	pace, rate := background.NewPace(seedPart), background.NewRate(0)
	for last := false; !last; pace.Rest(ctx) {
		if s.wanted != nil && !s.wanted() {
			return errors.New("the move was taken back")
		}
		q := seedQuestion{what: seedPage, store: store, behind: to.Behind(store)}
		page, err := s.ask(ctx, &q)
		if err != nil {
			return err
		}
		var rows []byte
		if rows, last, err = openSeedPage(page, q.append(nil)); err == nil && !last && len(rows) == 0 {
			err = errSeedMessage
		}
		if err != nil {
			return err
		}
		past, err := to.Add(store, rows)
		if err != nil {
			return planted(err)
		}
		if past {
			break // most of this page may belong to other groups, so it does not count
		}
		if err := s.progress(len(rows)); err != nil {
			return err
		}
		if s.limit != nil {
			rate.BytesPerSecond = s.limit()
			rate.Wait(ctx, len(rows))
		}
	}
	return nil
}

// ask asks the donor a question. If it is for a page, ask tries again for a while when the connection fails: the donor
// still has the seed.
func (s *seeding) ask(ctx context.Context, q *seedQuestion) ([]byte, error) {
	q.id = s.id
	for start := time.Now(); ; {
		answer, err := s.host.AskSeed(ctx, s.from, q.append(nil))
		if loses := s.node.o.Testing.LosesPage; loses != nil && q.what == seedPage && loses(q.append(nil)) {
			err = errors.New("connection lost")
		}
		if err == nil || errors.Is(err, raftlog.ErrNotFound) || q.what != seedPage || time.Since(start) > seedPatience {
			return answer, err
		}
		if err := background.Sleep(ctx, seedPause); err != nil {
			return nil, err
		}
	}
}

// progress counts the bytes of rows, and logs now and then how many there are. It returns an error if far more come
// than the donor has announced, because there may be no room for them.
func (s *seeding) progress(n int) error {
	s.bytes += int64(n)
	s.node.copying.done.Store(uint64(s.bytes))
	if s.bytes > 2*s.offer.diskBytes+seedBeside {
		return fmt.Errorf("%w: received %d bytes, but expected %d", errSeedMessage, s.bytes, s.offer.diskBytes)
	}
	if time.Since(s.told) > seedTell {
		s.told = time.Now()
		s.node.log.Info("copying a snapshot from another node", "node", s.from, "taken_bytes", s.bytes,
			"bytes", s.offer.diskBytes)
	}
	return nil
}
