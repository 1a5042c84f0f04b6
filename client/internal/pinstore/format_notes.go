package pinstore

import (
	"encoding/binary"
	"strings"
)

// A note has the form of a refused owner whose name begins with a control character. No mailbox has such an owner, so
// older programs skip the note, and drop it when they rewrite the file. See docs/reference/formats.md.
const (
	originPrefix   = "\x01"
	sightingPrefix = "\x02"
)

// packNote returns the 32 bytes that hold a note's time and marks.
func packNote(millis int64, m marks) (packed [32]byte) {
	binary.BigEndian.PutUint64(packed[:], uint64(millis))
	packed[8] = byte(m)
	return packed
}

// appendNote appends a note as an entry of pins.seen.
func appendNote(dst []byte, about string, note knownName) []byte {
	note.FirstSeen = timeOfMinute(0)
	return appendSeen(dst, seenRival, about, note.marshal())
}

// appendOriginNote appends the origin of a mailbox's owner, if it has one.
func appendOriginNote(dst []byte, mailbox string, box owner) []byte {
	o := box.origin
	if o.millis == 0 {
		return dst
	}
	note := Pin{Name: originPrefix + box.name, Key: packNote(o.millis, o.marks), Principal: o.former}
	return appendNote(dst, mailbox, knownName{Pin: note})
}

func appendSightingNote(dst []byte, s sighting) []byte {
	note := Pin{Name: sightingPrefix, Key: packNote(s.millis, 0)}
	return appendNote(dst, s.name, knownName{note, pinNote{offers: [][32]byte{s.key}}})
}

// readNote applies an entry for a refused owner to the pins, if it is a note.
func (all *pinned) readNote(about string, note knownName) {
	millis := int64(binary.BigEndian.Uint64(note.Key[:]))
	if name, is := strings.CutPrefix(note.Name, originPrefix); is {
		all.setOrigin(about, name, ownerOrigin{millis, marks(note.Key[8]), note.Principal})
	} else if note.Name == sightingPrefix && len(note.offers) == 1 {
		all.addSighting(sighting{about, note.offers[0], millis})
	}
}
