package pinstore

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/sys/tomlfile"
)

// The version and the limits of pins.toml.
const (
	pinsVersion = 1
	pinsBytes   = 16 << 20
	pinsValues  = pinsBytes / 8 // more than a valid file can have
)

func readPins(path string) (pinned, os.FileInfo, error) {
	b, info, err := store.ReadSecret(path, pinsBytes)
	if errors.Is(err, os.ErrNotExist) {
		return newPinned(), nil, nil
	} else if err != nil {
		return pinned{}, nil, err
	}
	all, err := parsePins(path, b)
	return all, info, err
}

// marshalPins returns the bytes of pins.toml. The same pins always give the same bytes.
func marshalPins(all pinned) []byte {
	var b strings.Builder
	b.WriteString("# Identity keys by the name they first came with, and the first owners of mailboxes.\n" +
		"# sealmq trust ls|show|accept\n")
	fmt.Fprintf(&b, "version = %d\n", pinsVersion)
	for _, name := range slices.Sorted(maps.Keys(all.pins)) {
		pin := all.pins[name]
		fmt.Fprintf(&b, "\n[pin.%s]\nkey = \"%x\"\nfirst_seen = %q\n", tomlfile.Quote(name), pin.Key,
			pin.FirstSeen.UTC().Format(time.RFC3339))
		if pin.Changed() {
			fmt.Fprintf(&b, "offered = \"%x\"\noffered_at = %q\n",
				pin.Offered, pin.OfferedAt.UTC().Format(time.RFC3339))
		}
	}
	for _, mailbox := range slices.Sorted(maps.Keys(all.owners)) {
		box := all.owners[mailbox]
		fmt.Fprintf(&b, "\n[mailbox.%s]\nowner = %s\n", tomlfile.Quote(mailbox), tomlfile.Quote(box.name))
		if box.offered != "" {
			fmt.Fprintf(&b, "offered = %s\n", tomlfile.Quote(box.offered))
		}
	}
	return []byte(b.String())
}

func parsePins(file string, b []byte) (pinned, error) {
	all := newPinned()
	root, err := tomlfile.Parse(file, b, pinsValues)
	if err != nil {
		return all, err
	}
	pins, noPins := root.ItemsOf("pin")
	owners, noOwners := root.ItemsOf("mailbox")
	if err := cmp.Or(root.CheckRoot(pinsVersion, "pin", "mailbox"), noPins, noOwners); err != nil {
		return all, err
	}
	for _, t := range pins {
		if all.pins[t.Key], err = parsePin(t); err != nil {
			return all, err
		}
	}
	for _, t := range owners {
		if all.owners[t.Key], err = parseOwner(t); err != nil {
			return all, err
		}
	}
	return all, nil
}

func parseOwner(t *tomlfile.Value) (box owner, err error) {
	if err := t.Only("owner", "offered"); err != nil {
		return box, err
	}
	if box.name, err = t.TextOf("owner"); err != nil {
		return box, err
	}
	if t.Has("offered") {
		if box.offered, err = t.TextOf("offered"); err != nil {
			return box, err
		}
	}
	if box.name == "" {
		return box, t.Get("owner").Fail("owner is empty: it must be the name of an identity")
	}
	if box.name == box.offered {
		return box, t.Fail("owner and offered must be different names")
	}
	return box, nil
}

func parsePin(t *tomlfile.Value) (pin Pin, err error) {
	if err := t.Only("key", "first_seen", "offered", "offered_at"); err != nil {
		return pin, err
	}
	pin.Name = t.Key
	if pin.Key, pin.FirstSeen, err = parseKeyAndTime(t, "key", "first_seen"); err != nil {
		return pin, err
	}
	if t.Has("offered") || t.Has("offered_at") {
		if pin.Offered, pin.OfferedAt, err = parseKeyAndTime(t, "offered", "offered_at"); err != nil {
			return pin, err
		}
		if pin.Offered == pin.Key {
			return pin, t.Fail("offered must differ from the pinned key")
		}
	}
	return pin, nil
}

// parseKeyAndTime reads a hexadecimal key and a time from two fields of a table.
func parseKeyAndTime(t *tomlfile.Value, keyName, timeName string) (key [32]byte, at time.Time, err error) {
	text, err := t.TextOf(keyName)
	if err != nil {
		return key, at, err
	}
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(key) || [32]byte(b) == key {
		return key, at, t.Get(keyName).Fail("%s must be a key of 64 hexadecimal digits", keyName)
	}
	if text, err = t.TextOf(timeName); err != nil {
		return key, at, err
	}
	if at, err = time.Parse(time.RFC3339, strings.Replace(text, " ", "T", 1)); err != nil {
		return key, at, t.Get(timeName).Fail(
			"%s must be a time like 2026-01-02T15:04:05Z, or with an offset such as +01:00 instead of Z", timeName)
	}
	return [32]byte(b), at, nil
}

// pins.seen has what older programs would refuse in pins.toml. Its front is written together with that file, and only
// adds to what is pinned there. Behind the front, entries are appended, which also pin. See docs/reference/formats.md.
const (
	seenVersion    = 1
	seenPurpose    = "sealmq pins seen"
	seenBytes      = 256 << 20
	seenEntryBytes = 4 << 10
)

// The kinds of entries.
const (
	seenFrontEnds = iota
	seenName
	seenOwner
	seenRival
	seenRecord
	seenHeld
)

var (
	seenHead       = codec.AppendBytes8([]byte{seenVersion}, []byte(seenPurpose))
	errSeenDamaged = errors.New("the data is damaged")
)

// appendSeen appends an entry of pins.seen, with its length and checksum.
func appendSeen(dst []byte, kind byte, about string, value []byte) []byte {
	entry := append(codec.AppendBytes([]byte{kind}, []byte(about)), value...)
	return codec.AppendU32(codec.AppendBytes(dst, entry), crc32.ChecksumIEEE(entry))
}

// cutSeen returns the first entry and what follows it. ok is false if there is no whole one.
func cutSeen(b []byte) (entry, rest []byte, ok bool) {
	r := codec.NewReader(b)
	entry, sum := r.Bytes(seenEntryBytes), r.U32()
	if r.Err() != nil || len(entry) == 0 || sum != crc32.ChecksumIEEE(entry) {
		return nil, b, false
	}
	return entry, r.Rest(), true
}

// marshalSeen returns the bytes of a pins.seen that has only a front, and no appended entries.
func marshalSeen(all *pinned) []byte {
	b := bytes.Clone(seenHead)
	for _, name := range slices.Sorted(maps.Keys(all.pins)) {
		if k, _ := all.effectivePin(name); k.Principal != "" || k.Blocked || !k.isEmpty() {
			b = appendSeen(b, seenName, "", k.marshal())
		}
	}
	for _, mailbox := range slices.Sorted(maps.Keys(all.owners)) {
		if k, found := all.rivals[mailbox]; found {
			b = appendSeen(b, seenRival, mailbox, k.marshal())
		}
		b = appendOriginNote(b, mailbox, all.owners[mailbox])
		for _, n := range all.records[mailbox] {
			b = appendSeen(b, seenRecord, mailbox, n.marshal())
		}
	}
	for _, h := range all.held {
		if _, found := all.pins[h.Name]; !found {
			b = appendSeen(b, seenHeld, h.handle, h.marshal())
		}
	}
	for _, s := range all.sightings {
		b = appendSightingNote(b, s)
	}
	return appendSeen(b, seenFrontEnds, "", nil)
}

// readFront adds the front of a file to the pins, and returns what is behind it.
func (all *pinned) readFront(b []byte) (rest []byte, err error) {
	if len(b) > 0 && b[0] != seenVersion {
		return nil, fmt.Errorf("format version %d is not supported by this program", b[0])
	}
	rest, ok := bytes.CutPrefix(b, seenHead)
	for ok {
		var entry []byte
		entry, rest, ok = cutSeen(rest)
		if ok && entry[0] == seenFrontEnds {
			return rest, nil
		}
		ok = ok && all.readEntry(entry, false) == nil
	}
	return nil, errSeenDamaged
}

// readAppended adds entries to the pins, and returns how many bytes they take. It stops at one that is not whole: it is
// being written, or the power failed before it was on the disk.
func (all *pinned) readAppended(b []byte) (int, error) {
	entry, rest, ok := cutSeen(b)
	for ; ok; entry, rest, ok = cutSeen(rest) {
		if all.readEntry(entry, true) != nil {
			return 0, errSeenDamaged
		}
	}
	return len(b) - len(rest), nil
}

// readEntry applies one entry of pins.seen to the pins. Where the two files differ, pins.toml wins, because a person or
// an older program has changed it.
func (all *pinned) readEntry(entry []byte, appended bool) error {
	r := codec.NewReader(entry)
	switch kind, about := r.U8(), string(r.Bytes(seenEntryBytes)); kind {
	case seenName:
		k := readKnownName(&r)
		if pin, found := all.pins[k.Name]; !found && appended {
			all.putName(k)
		} else if found {
			pin.Principal = k.Principal
			if pin.Key != k.Key {
				k = knownName{}
			}
			pin.Blocked = k.Blocked
			all.putName(knownName{pin, k.pinNote})
		}
	case seenOwner:
		if name := string(r.Rest()); name == "" || all.owners[about].name == "" {
			all.setOwner(about, name)
		}
	case seenRival:
		if k := readKnownName(&r); all.owners[about].offered == k.Name {
			all.rivals[about] = k
		} else {
			all.readNote(about, k)
		}
	case seenRecord:
		all.setRecord(about, readRecord(&r))
	case seenHeld:
		all.holdSender(heldName{about, readKnownName(&r)})
	default:
		return errSeenDamaged
	}
	return r.Done()
}

func (k knownName) marshal() []byte {
	b := append(codec.AppendBytes(nil, []byte(k.Name)), k.Key[:]...)
	b = append(codec.AppendBytes8(appendSeconds(b, k.FirstSeen), []byte(k.Principal)), 0)
	if k.Blocked {
		b[len(b)-1] = 1
	}
	former := k.storedFormer()
	b = append(b, byte(len(former)))
	for _, f := range former {
		b = codec.AppendU32(append(b, f.key[:]...), f.minute)
	}
	b = append(b, byte(len(k.offers)))
	for _, key := range k.offers {
		b = append(b, key[:]...)
	}
	return b
}

// storedFormer returns the list of former keys in the file: the distrusted keys, a divider with the marks and the time
// of the acceptance, and the keys that have signed their successors. If there are too many, it leaves out the first
// ones, unless the divider can go without making the pin weaker.
func (n pinNote) storedFormer() []formerKey {
	if !n.hasAny() && (n.marks == 0 || n.marks == markRecorded && len(n.former) > distrustedMax) {
		return n.former
	}
	former := lastOf(n.former, distrustedMax)
	divider := formerKey{[32]byte{31: byte(n.marks)}, n.accepted}
	return slices.Concat(lastOf(n.distrusted, distrustedMax-len(former)), []formerKey{divider}, former)
}

// readKnownName decodes what [knownName.marshal] has written.
func readKnownName(r *codec.Reader) (k knownName) {
	k.Name, k.Key, k.FirstSeen = string(r.Bytes(seenEntryBytes)), r.Array32(), readSeconds(r)
	k.Principal, k.Blocked = string(r.Bytes8()), r.U8() != 0
	for range r.Count(lineage.MaxSteps, 36) {
		if f := (formerKey{r.Array32(), r.U32()}); [31]byte(f.key[:]) == [31]byte{} {
			k.marks = marks(f.key[31])
			k.decisions, k.former = decisions{f.minute, k.former}, nil
		} else {
			k.former = append(k.former, f)
		}
	}
	for range r.Count(offersMax, 32) {
		k.offers = append(k.offers, r.Array32())
	}
	return k
}

// readRecord decodes what [Record.marshal] has written.
func readRecord(r *codec.Reader) *Record {
	n := &Record{
		cluster: string(r.Bytes8()), Owner: string(r.Bytes8()), Key: r.Array32(), Mailbox: r.Array16(),
		hash: r.Array32(), Version: r.U64(), notAfter: readSeconds(r), Policy: envelope.Policy(r.U16()),
	}
	n.keys = make([]keyUse, r.Count(envelope.MaxEpochs, 16))
	for i := range n.keys {
		copy(n.keys[i].id[:], r.Take(8))
		n.keys[i].from = readSeconds(r)
	}
	if len(n.keys) == 0 {
		r.Fail(errSeenDamaged)
	}
	return n
}

func appendSeconds(dst []byte, t time.Time) []byte { return codec.AppendU64(dst, uint64(t.Unix())) }

func readSeconds(r *codec.Reader) time.Time { return time.Unix(int64(r.U64()), 0).UTC() }
