package pinstore

import (
	"context"
	"time"
)

// This file has the rule that decides whether an organisation's word counts against a pin. Whoever has the CAs can give
// a service its first organisation, with any dates, so the rule goes by what the pins themselves have recorded.

// marks say how a name came to be pinned. They stay when the pin moves.
type marks uint8

const (
	markRecorded marks = 1 << iota // The pin is not from version 0.3.0 or older, which recorded no decisions.
	markAdded                      // A person has set the pin.
	markOlder                      // The pin is older than the arrival of the organisation.
	markFollowed                   // The pin last moved while credentials had markAdded for it.
)

// Authority describes the organisation whose signature counts for a name.
type Authority struct {
	Exists bool
	Chosen bool      // the service has added it for a scope, which is a consent
	Joined time.Time // the earliest date of the organisation in the client's certificate, or zero
}

// marksForNewPin returns the marks of a pin that is made now. Without an organisation, it counts as older than any
// later one.
func (by Authority) marksForNewPin() marks {
	if by.Exists {
		return markRecorded
	}
	return markRecorded | markOlder
}

// withMarks fills in what an older program has not recorded. A person may have accepted the key of such a pin.
func (k knownName) withMarks(by Authority) knownName {
	if k.marks&markRecorded != 0 {
		return k
	}
	k.marks |= markRecorded
	k.accepted = max(k.accepted, minuteAfter(k.FirstSeen))
	if by.Joined.IsZero() || k.FirstSeen.Before(by.Joined.Truncate(time.Second)) {
		k.marks |= markOlder
	}
	return k
}

// heedsAuthority reports whether an organisation can vouch for another key than the pinned one.
func (k knownName) heedsAuthority(by Authority) bool {
	m := k.withMarks(by).marks
	return m&markAdded == 0 && (m&markOlder == 0 || by.Chosen)
}

// NoteArrival marks all pins as older than the organisation that a renewed certificate is about to bring.
func (p *Store) NoteArrival(ctx context.Context) error {
	return p.decideWithin(ctx, func(all *pinned) (pinChange, error) {
		p.hostStore().sawArrival = true
		flat := all.copyWithCarried()
		for name := range flat.pins {
			if flat.notes[name].marks&markOlder == 0 {
				return markAllOlder, nil
			}
		}
		for _, box := range all.owners {
			if box.origin.isLearned() && box.origin.marks&markOlder == 0 {
				return markAllOlder, nil
			}
		}
		return nil, nil
	})
}

// markAllOlder is the [pinChange] that marks every pin as older than the client's organisation.
func markAllOlder(all *pinned, w *pinWrite) {
	if all.file != nil { // The credentials cannot take the mark, so the host keeps it for them.
		for name := range all.file.pins {
			if k, _ := all.effectivePin(name); !k.isAdded() && k.Key != noKey {
				all.storeLearned(k)
			}
		}
	}
	for name := range all.pins {
		note := all.notes[name]
		note.marks |= markOlder
		all.notes[name] = note
	}
	for mailbox, box := range all.owners {
		if box.origin.isLearned() {
			box.origin.marks |= markOlder
			all.owners[mailbox] = box
		}
	}
	w.whole, w.names = true, true
}
