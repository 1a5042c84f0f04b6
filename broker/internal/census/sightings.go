package census

import (
	"maps"
	"sync"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// sighting is what was seen of a mailbox, and when that changed, in unix milliseconds.
type sighting struct {
	acked, dead, undated uint64

	at                       int64
	quietSince, undatedSince int64 // the first look that saw acked, and undated, as they are
	ackedAfter, diedAfter    int64 // the last look before acked, and dead, grew
}

// addLastAck makes the times of acks independent of earlier looks. Those still count if the leader has forgotten the
// last ack, or if the clock was set back since. A look takes a purged or discarded message for an acknowledged one, so
// no time may be later than the last ack.
func (s *sighting) addLastAck(last wire.LastAck, now int64) {
	s.quietSince, s.ackedAfter = min(s.quietSince, last.Millis), min(s.ackedAfter, last.Millis)
	if last.Seen && last.Millis <= now {
		s.ackedAfter = last.Millis
	}
}

const (
	// sightingsKept bounds how many mailboxes a node remembers. The others are always seen for the first time.
	sightingsKept = 1 << 15
	// sightingMillis is how long a mailbox that is not seen any more keeps its place from others.
	sightingMillis = 3_600_000
)

// sightings remembers mailboxes from one look to the next.
type sightings struct {
	mu     sync.Mutex
	by     map[[16]byte]sighting
	tidied int64
}

// observeMailbox records the state of a mailbox, and returns the times of its last changes that follow from this and
// earlier observations. Half of all places are kept for mailboxes that are active, because most troubles of the others
// show at first sight.
func (all *sightings) observeMailbox(id [16]byte, s *storage.MailboxState, undated uint64, now int64,
	active bool) sighting {
	acked := s.Next - s.Waiting() + s.Features.Retained.Messages - s.Ended.Expired - s.Ended.Dropped
	all.mu.Lock()
	defer all.mu.Unlock()
	seen, known := all.by[id]
	if now < seen.at {
		return seen // a long survey has older rows than somebody else had meanwhile
	}
	if !known || acked != seen.acked {
		seen.quietSince, seen.ackedAfter = now, seen.at
	}
	if undated != seen.undated {
		seen.undatedSince = now
	}
	if s.Dead > seen.dead {
		seen.diedAfter = seen.at
	}
	seen.acked, seen.dead, seen.undated, seen.at = acked, s.Dead, undated, now
	if len(all.by) >= sightingsKept/2 && now-all.tidied > sightingMillis/10 {
		all.tidied = now
		maps.DeleteFunc(all.by, func(_ [16]byte, s sighting) bool { return now-s.at > sightingMillis })
	}
	if all.by == nil {
		all.by = map[[16]byte]sighting{}
	}
	if known || len(all.by) < sightingsKept/2 || active && len(all.by) < sightingsKept {
		all.by[id] = seen
	}
	return seen
}
