package pinstore

import (
	"context"
	"slices"
	"time"
)

// The overlap of a former key counts from the organisation's signature for its successor. This file has what the pins
// add to that rule. names/testdata/following.json has its vectors.

// sightingsMax is how many sightings the pins remember.
const sightingsMax = 1024

// sighting says when the client first saw a signed name that was dated later than that.
type sighting struct {
	name   string
	key    [32]byte
	millis int64
}

// findSighting returns when a signed name was first seen, or 0.
func (all *pinned) findSighting(name string, key [32]byte) int64 {
	i := slices.IndexFunc(all.sightings, func(s sighting) bool { return s.key == key && s.name == name })
	if i < 0 {
		return 0
	}
	return all.sightings[i].millis
}

// addSighting remembers a sighting unless there is an earlier one, and forgets the oldest if there are too many.
func (all *pinned) addSighting(s sighting) {
	if all.findSighting(s.name, s.key) == 0 {
		all.sightings = append(slices.Clip(all.sightings[max(0, len(all.sightings)-sightingsMax+1):]), s)
	}
}

// NoteSighting records that the client has seen a signed name before its date. Only the first time counts.
func (p *Store) NoteSighting(ctx context.Context, name string, key [32]byte, at time.Time) error {
	s := sighting{name, key, at.UnixMilli()}
	return p.decideWithin(ctx, func(all *pinned) (pinChange, error) {
		if all.findSighting(name, key) != 0 {
			return nil, nil
		}
		return func(all *pinned, w *pinWrite) {
			all.addSighting(s)
			w.entries, w.names = appendSightingNote(w.entries, s), true
		}, nil
	})
}

// FindSighting returns the time that [Store.NoteSighting] has recorded.
func (p *Store) FindSighting(name string, key [32]byte) (at time.Time, found bool) {
	_ = p.readPins(func(all *pinned) { // Unreadable pins fail the decision that follows.
		millis := all.findSighting(name, key)
		at, found = time.UnixMilli(millis), millis != 0
	})
	return at, found
}

// extendOverlap returns the acceptance of a former key of k after a late signature for its successor. Only the
// statement from the very next rekey counts, or a node could revive a key by hiding all statements but the newest.
func (c *SenderClaim) extendOverlap(a Acceptance, k knownName) Acceptance {
	i := slices.IndexFunc(k.former, hasKey(c.Key))
	if a.Trust != TrustFormer || i < 0 {
		return a
	}
	switch {
	case k.replacedBySameRekey(i, c.Successor) && c.Verdict.Until.After(a.Until):
		a.Until = c.Verdict.Until
	case !c.Signed.IsZero():
		a.Late = c.awaitsSignature()
	}
	return a
}

// replacedBySameRekey reports whether the rekey that replaced a former key has brought in successor. That can take two
// steps in one minute, the first of them to a prepared key that nobody has used or signed.
func (k knownName) replacedBySameRekey(former int, successor [32]byte) bool {
	for _, next := range k.former[former+1:] {
		if next.key == successor {
			return true
		} else if next.minute != k.former[former].minute {
			return false
		}
	}
	return k.Key == successor
}

// ExtendOwnOverlap is like extendOverlap, for a former key of the client itself.
func (c *SenderClaim) ExtendOwnOverlap(a Acceptance, self *Claim) Acceptance {
	return c.extendOverlap(a, self.firstPin())
}
