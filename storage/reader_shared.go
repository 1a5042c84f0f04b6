package storage

import "math"

// A shared body belongs to messages of many mailboxes, and is live as long as one of them is. Nothing counts or lists
// these messages, because deleting a mailbox looks at none. Whoever has to know searches the rows for one.

// IsShared reports whether m is a shared body rather than a message.
func (m *Placed) IsShared() bool { return m.Mailbox == 0 }

// Needs reports whether m is the own part of a message whose shared body is at the given address.
func (m *Placed) Needs(shared *Address) bool {
	return m.Index == shared.Index && m.Shared.Offset == shared.Offset
}

type sharedPlace struct {
	index  uint64
	offset uint32
}

// maxSeenShared bounds how many shared bodies a search remembers. It finds any others once for each message.
var maxSeenShared = 1 << 20

// reportMessage passes a live message to found, and its shared body if the search has not found that before.
func (l *liveSearch) reportMessage(number, seq uint64, a *Address) {
	if a.Shared.Length > 0 {
		own, shared := a.Parts()
		l.reportSharedBody(&shared)
		a = &own
	}
	if !l.onlyShared && a.Index < l.to {
		l.one = Placed{number, seq, *a}
		l.found(&l.one)
	}
}

func (l *liveSearch) reportSharedBody(a *Address) {
	place := sharedPlace{a.Index, a.Offset}
	if _, seen := l.seen[place]; seen {
		return
	}
	if l.seen == nil {
		l.seen = map[sharedPlace]struct{}{}
	}
	if len(l.seen) < maxSeenShared {
		l.seen[place] = struct{}{}
	}
	l.one = Placed{Address: *a}
	l.found(&l.one)
}

// SharedBytes returns the total size of a group's live shared bodies, counting each once. With more than about a
// million shared bodies, the result is an overestimate. Use it on a snapshot.
func (r Reader) SharedBytes() (sum uint64, err error) {
	add := func(m *Placed) { sum += uint64(m.Length) }
	err = r.eachLive(&liveSearch{to: math.MaxUint64, onlyShared: true, found: add})
	return sum, err
}

// sharedAtOnce is how many shared bodies a liveness looks up at once.
var sharedAtOnce = 64 << 10

// sharedLiveness tells whether shared bodies are live. It must be asked in the order of their addresses.
type sharedLiveness struct {
	walk LiveWalk
	live []Placed // the next ones, of the entries before walk.From
}

func (s *sharedLiveness) isBodyLive(r Reader, m *Placed) (_ bool, err error) {
	if s.walk.To == 0 {
		applied, _, err := r.Applied()
		if err != nil {
			return false, err
		}
		s.walk = LiveWalk{To: applied.Index + 1, Limit: sharedAtOnce, onlyShared: true}
	}
	if m.Index >= s.walk.To {
		return true, nil // the rows do not have its messages yet
	}
	if m.Index >= s.walk.From {
		s.walk.From = m.Index
		if s.live, err = s.walk.Next(r); err != nil {
			return false, err
		}
	}
	for len(s.live) > 0 && comparePlaces(&s.live[0], m) < 0 {
		s.live = s.live[1:]
	}
	return len(s.live) > 0 && comparePlaces(&s.live[0], m) == 0, nil
}
