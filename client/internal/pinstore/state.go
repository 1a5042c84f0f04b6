package pinstore

import (
	"maps"
	"slices"
)

// heldMax is for how many handles the sender is remembered.
const heldMax = 1024

// pinned is all that pins remember. Slices and records in it are replaced, never changed.
type pinned struct {
	// In pins.toml, but for Principal and Blocked.
	pins   map[string]Pin
	owners map[string]owner // by mailbox

	// In pins.seen.
	notes   map[string]pinNote
	rivals  map[string]knownName // by mailbox: its offered owner
	records map[string][]*Record // by mailbox, one for each cluster
	held    []heldName

	sightings []sighting

	knownOnly bool

	file *pinned // the pins in the credentials, or nil
}

// heldName is a sender that is pinned if somebody acknowledges a handle.
type heldName struct {
	handle string
	knownName
}

func newPinned() pinned {
	return pinned{
		pins: map[string]Pin{}, owners: map[string]owner{}, notes: map[string]pinNote{}, rivals: map[string]knownName{},
		records: map[string][]*Record{},
	}
}

func (all *pinned) clone() pinned {
	return pinned{
		maps.Clone(all.pins), maps.Clone(all.owners), maps.Clone(all.notes), maps.Clone(all.rivals),
		maps.Clone(all.records), slices.Clone(all.held), all.sightings,
		all.knownOnly, all.file,
	}
}

// effectivePin returns the pin that counts for a name.
func (all *pinned) effectivePin(name string) (knownName, bool) {
	host, onHost := all.ownPin(name)
	switch file, inFile := all.file.ownPin(name); {
	case inFile && onHost:
		return combinePins(file, host), true
	case inFile:
		return file, true
	}
	return host, onHost
}

func (all *pinned) pinOf(name string) Pin {
	k, _ := all.effectivePin(name)
	return k.Pin
}

func (all *pinned) hasPin(name string) bool {
	_, found := all.effectivePin(name)
	return found
}

func (all *pinned) isKnownOnly() bool { return all.knownOnly || all.file != nil && all.file.knownOnly }

// placeOf returns the pins that have the owner of a mailbox, which are the host's if both have one.
func (all *pinned) placeOf(mailbox string) *pinned {
	if _, found := all.owners[mailbox]; found || all.file == nil {
		return all
	}
	return all.file
}

func (all *pinned) ownerOf(mailbox string) (box owner, found bool) {
	box, found = all.placeOf(mailbox).owners[mailbox]
	return box, found
}

func (all *pinned) removeName(name string) {
	delete(all.pins, name)
	delete(all.notes, name)
}

// ownPin returns the pin of a name without regard to the credentials. all may be nil.
func (all *pinned) ownPin(name string) (knownName, bool) {
	if all == nil {
		return knownName{}, false
	}
	pin, found := all.pins[name]
	k := knownName{pin, all.notes[name]}
	if pin.Changed() {
		k.offers = withOffer(k.offers, pin.Offered) // an older program may have refused it
	}
	return k, found
}

func (all *pinned) putName(k knownName) {
	all.pins[k.Name] = k.Pin
	delete(all.notes, k.Name)
	if !k.isEmpty() {
		all.notes[k.Name] = k.pinNote
	}
}

// setOwner gives a mailbox another owner, or none if name is empty.
func (all *pinned) setOwner(mailbox, name string) {
	if all.owners[mailbox].name == name {
		return
	}
	delete(all.rivals, mailbox)
	delete(all.records, mailbox)
	delete(all.owners, mailbox)
	if name != "" {
		all.owners[mailbox] = owner{name: name}
	}
}

// newestRecord returns the newest key record of a mailbox, or nil.
func (all *pinned) newestRecord(cluster, mailbox string) *Record {
	for _, n := range all.records[mailbox] {
		if n.cluster == cluster {
			return n
		}
	}
	if box, _ := all.ownerOf(mailbox); all.file != nil && all.file.owners[mailbox].name == box.name {
		return all.file.newestRecord(cluster, mailbox)
	}
	return nil
}

// setRecord stores the newest key record of a mailbox for its cluster, if the pinned owner has signed it.
func (all *pinned) setRecord(mailbox string, n *Record) {
	if all.owners[mailbox].name == n.Owner {
		same := func(o *Record) bool { return o.cluster == n.cluster }
		all.records[mailbox] = append(slices.DeleteFunc(slices.Clone(all.records[mailbox]), same), n)
	}
}

// holdSender remembers the sender behind a handle, and forgets the oldest one if there are too many.
func (all *pinned) holdSender(h heldName) {
	all.held = append(all.held[max(0, len(all.held)-heldMax+1):], h)
}

// A pinChange changes the pins, and says what must be written for it. nil changes nothing.
type pinChange func(all *pinned, w *pinWrite)

// pinWrite collects what must be written after some changes.
type pinWrite struct {
	entries []byte // to be appended to pins.seen
	whole   bool   // the files must be replaced
	names   bool   // a sender may stand otherwise now
}

// and returns a change that makes both changes in order. Either may be nil.
func (first pinChange) and(second pinChange) pinChange {
	switch {
	case first == nil:
		return second
	case second == nil:
		return first
	}
	return func(all *pinned, w *pinWrite) {
		first(all, w)
		second(all, w)
	}
}

// addName returns the change that pins a new name, and appends it to pins.seen.
func addName(k knownName) pinChange {
	return func(all *pinned, w *pinWrite) {
		all.putName(k)
		w.entries, w.names = appendSeen(w.entries, seenName, "", k.marshal()), true
	}
}

// replaceName returns the change that updates the pin of a name, and rewrites the files.
func replaceName(k knownName) pinChange {
	return func(all *pinned, w *pinWrite) {
		all.storeLearned(k)
		w.whole, w.names = true, true
	}
}

// holdName returns the change that remembers the sender behind a handle.
func holdName(h heldName) pinChange {
	return func(all *pinned, w *pinWrite) {
		all.holdSender(h)
		w.entries = appendSeen(w.entries, seenHeld, h.handle, h.marshal())
	}
}

// putOwner returns the change that pins the owner of a mailbox, or unpins it if name is empty.
func putOwner(mailbox, name string) pinChange {
	return func(all *pinned, w *pinWrite) {
		all.setOwner(mailbox, name)
		w.entries = appendSeen(w.entries, seenOwner, mailbox, []byte(name))
	}
}

// offerOwner returns the change that pins a mailbox's rightful owner, and notes a rival for a person to accept.
func offerOwner(mailbox, rightful string, rival knownName) pinChange {
	return func(all *pinned, w *pinWrite) {
		all.setOwner(mailbox, rightful)
		all.owners[mailbox], w.whole = owner{rightful, rival.Name, all.owners[mailbox].origin}, true
		delete(all.rivals, mailbox)
		if rival.Key != [32]byte{} {
			all.rivals[mailbox] = rival
		}
	}
}

// putRecord returns the change that stores the newest key record of a mailbox.
func putRecord(mailbox string, n *Record) pinChange {
	return func(all *pinned, w *pinWrite) {
		all.setRecord(mailbox, n)
		w.entries = appendSeen(w.entries, seenRecord, mailbox, n.marshal())
	}
}
