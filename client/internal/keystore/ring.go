package keystore

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

// A keyring file holds the keys of one mailbox. Its bytes, big-endian:
//
//	u8 version | u8 length, "sealmq keyring" | 16 mailbox id | u8 length, mailbox name and choices | u16 count |
//	count times (u64 published | u64 replaced, unix ms | u16 length, epoch key) |
//	in versions 2 and 4: u64 life, ms | u64 seen, unix ms |
//	in version 4: count times (32 former owner) |
//	32 SHA-256 of all before
//
// Keys are sorted by the number of their epoch. published is the version of the first key record that contains the
// public key, 0 until there is one. replaced is when a record was published that makes senders use a later epoch, 0
// until then. life is the longest one above 14 days that the mailbox had when it was seen last: old messages may still
// have it. Only then is the version 2, which older programs refuse: they would destroy keys too early. A former owner
// is the identity key that messages for the epoch are sealed to, if the owner has another one by now. Only if there is
// one is the version 4; version 3 is a sealed file.
const (
	keyringVersion = 1
	keyringLife    = 2
	keyringFormer  = 4
	keyringPurpose = "sealmq keyring"
	MaxKeys        = 1 << 10 // most epochs of one mailbox
	keyringBytes   = 1 << 20
	epochKeyBytes  = 1 << 10
)

// Ring holds the private keys of one mailbox. It must not change once other goroutines can see it.
type Ring struct {
	Mailbox [16]byte
	Name    string
	Keys    []Key
	Choices Choices

	Life time.Duration
	Seen time.Time
}

// Key is the private key of one epoch, with the dates that determine how long it is kept.
type Key struct {
	*envelope.EpochKey
	Published uint64
	Replaced  time.Time
	Former    [32]byte // the owner's identity key of that time, zeros if it has not changed
}

// Formerly returns the keyring as the owner's next identity has it: all keys are from the time of the former one.
func (k *Ring) Formerly(owner [32]byte) *Ring { return k.formerlyUpTo(owner, math.MaxUint32) }

// formerlyUpTo returns a copy in which the keys up to an epoch belong to a former identity key, unless they already
// name one.
func (k *Ring) formerlyUpTo(owner [32]byte, epoch uint32) *Ring {
	if k == nil || owner == ([32]byte{}) {
		return k
	}
	k = k.Clone()
	for i := range k.Keys {
		if k.Keys[i].Former == ([32]byte{}) && k.Keys[i].Number() <= epoch {
			k.Keys[i].Former = owner
		}
	}
	return k
}

// FormerlyOf is Formerly for the keys up to the last one in a key record of the former identity.
func (k *Ring) FormerlyOf(record *envelope.KeyRecord) *Ring {
	return k.formerlyUpTo(record.Owner().Key, record.Epochs[len(record.Epochs)-1].Number)
}

// Present returns the key with an id if it is from the time of the present identity.
func (k *Ring) Present(id [8]byte) *envelope.EpochKey {
	if key := k.Entry(id); key != nil && key.Former == ([32]byte{}) {
		return key.EpochKey
	}
	return nil
}

// Entry returns the key with an id, or nil. k may be nil.
func (k *Ring) Entry(id [8]byte) *Key {
	if k == nil {
		return nil
	}
	for i := range k.Keys {
		if k.Keys[i].ID() == id {
			return &k.Keys[i]
		}
	}
	return nil
}

// Find returns the key with an id, or nil if the keyring does not have it.
func (k *Ring) Find(id [8]byte, _ uint32) *envelope.EpochKey {
	if key := k.Entry(id); key != nil {
		return key.EpochKey
	}
	return nil
}

// Epochs returns the lowest and the highest epoch with a key. ok is false if there is none.
func (k *Ring) Epochs() (low, high uint32, ok bool) {
	if k == nil || len(k.Keys) == 0 {
		return 0, 0, false
	}
	return k.Keys[0].Number(), k.Keys[len(k.Keys)-1].Number(), true
}

// Clone returns a copy whose keys may be changed.
func (k *Ring) Clone() *Ring {
	c := *k
	c.Keys = append([]Key(nil), k.Keys...)
	return &c
}

// Marshal returns the bytes of the keyring file.
func (k *Ring) Marshal() []byte {
	b := []byte{keyringVersion}
	former := slices.ContainsFunc(k.Keys, func(key Key) bool { return key.Former != [32]byte{} })
	if former {
		b[0] = keyringFormer
	} else if k.Life > 0 {
		b[0] = keyringLife
	}
	b = codec.AppendBytes8(b, []byte(keyringPurpose))
	b = append(b, k.Mailbox[:]...)
	b = codec.AppendBytes8(b, []byte(formatNameField(k.Name, k.Choices)))
	b = codec.AppendU16(b, uint16(len(k.Keys)))
	for _, key := range k.Keys {
		b = codec.AppendU64(b, key.Published)
		b = codec.AppendU64(b, unixMillis(key.Replaced))
		b = codec.AppendBytes16(b, key.Marshal())
	}
	if k.Life > 0 || former {
		b = codec.AppendU64(codec.AppendU64(b, uint64(k.Life.Milliseconds())), unixMillis(k.Seen))
	}
	if former {
		for _, key := range k.Keys {
			b = append(b, key.Former[:]...)
		}
	}
	sum := sha256.Sum256(b)
	return append(b, sum[:]...)
}

// parseKey takes a key from one of these keyrings, which may be nil, if it is there. Working out its ID from its seed
// takes longer than a request to a node.
func parseKey(private []byte, have []*Ring) (*envelope.EpochKey, error) {
	for _, k := range have {
		for i := 0; k != nil && i < len(k.Keys); i++ {
			if subtle.ConstantTimeCompare(k.Keys[i].Marshal(), private) == 1 {
				return k.Keys[i].EpochKey, nil
			}
		}
	}
	return envelope.ParseEpochKey(private)
}

// ParseRing reads what Marshal wrote. have is for parseKey.
func ParseRing(b []byte, have ...*Ring) (*Ring, error) {
	if len(b) < sha256.Size {
		return nil, codec.ErrShort
	}
	body, sum := b[:len(b)-sha256.Size], b[len(b)-sha256.Size:]
	r := codec.NewReader(body)
	v := r.U8()
	if r.Err() == nil && v != keyringVersion && v != keyringLife && v != keyringFormer {
		return nil, fmt.Errorf("format version %d is not supported by this program", v)
	}
	if string(r.Bytes8()) != keyringPurpose {
		return nil, fmt.Errorf("not a keyring")
	}
	if want := sha256.Sum256(body); !bytes.Equal(sum, want[:]) {
		return nil, fmt.Errorf("the file is damaged: its digest does not match")
	}
	k := &Ring{Mailbox: r.Array16()}
	var err error
	if k.Name, k.Choices, err = parseNameField(string(r.Bytes8())); err != nil {
		return nil, err
	}
	n := int(r.U16())
	if n > MaxKeys {
		r.Fail(codec.ErrLimit)
	}
	for range n {
		key := Key{Published: r.U64()}
		key.Replaced = fromUnixMillis(&r)
		private := r.Bytes16(epochKeyBytes)
		if r.Err() != nil {
			break
		}
		if key.EpochKey, err = parseKey(private, have); err != nil {
			return nil, err
		}
		if last := len(k.Keys) - 1; last >= 0 && k.Keys[last].Number() >= key.Number() {
			return nil, fmt.Errorf("epochs are not in ascending order")
		}
		k.Keys = append(k.Keys, key)
	}
	if v != keyringVersion {
		life := r.U64()
		if least, most := envelope.UsualLife.Milliseconds(), envelope.MaxLife.Milliseconds(); life <= uint64(least) &&
			(v == keyringLife || life > 0) || life > uint64(most) {
			r.Fail(fmt.Errorf("a TTL is out of range"))
		}
		k.Life, k.Seen = time.Duration(life)*time.Millisecond, fromUnixMillis(&r)
	}
	if v == keyringFormer {
		for i := range k.Keys {
			k.Keys[i].Former = r.Array32()
		}
	}
	if err := r.Done(); err != nil {
		return nil, err
	}
	return k, nil
}

func unixMillis(t time.Time) uint64 {
	if t.IsZero() {
		return 0
	}
	return uint64(t.UnixMilli())
}

func fromUnixMillis(r *codec.Reader) time.Time {
	v := r.U64()
	switch {
	case v == 0:
		return time.Time{}
	case v > math.MaxInt64/1_000_000:
		r.Fail(fmt.Errorf("a time is out of range"))
	}
	return time.UnixMilli(int64(v)).UTC()
}

// With returns a keyring that also has the keys of other, which may be nil. more reports whether there are any. If both
// have a key for one epoch, the one in the key record counts; if it has neither, the one that was published.
// It merges the choices too, which does not affect more.
func (k *Ring) With(other *Ring, record *envelope.KeyRecord) (all *Ring, more bool) {
	if other == nil {
		return k, false
	}
	all = k.Clone()
	all.Choices = all.Choices.With(other.Choices)
	if other.Life > all.Life {
		all.Life, all.Seen, more = other.Life, other.Seen, true
	}
	for _, key := range other.Keys {
		i, taken := slices.BinarySearchFunc(all.Keys, key.Number(), func(have Key, number uint32) int {
			return cmp.Compare(have.Number(), number)
		})
		switch {
		case !taken:
			all.Keys, more = slices.Insert(all.Keys, i, key), true
		case all.Keys[i].ID() != key.ID() && key.isPreferredTo(all.Keys[i], record):
			all.Keys[i], more = key, true
		case all.Keys[i].ID() == key.ID() && all.Keys[i].Published == 0:
			all.Keys[i].Published = key.Published
		}
	}
	return all, more
}

// isPreferredTo reports whether messages may be sealed to a key rather than to another one for the same epoch.
func (key Key) isPreferredTo(other Key, record *envelope.KeyRecord) bool {
	if record != nil {
		if e, err := record.Epoch(key.Number()); err == nil {
			return e.ID() == key.ID()
		}
	}
	return key.Published != 0 && other.Published == 0
}

// Without returns a keyring without the keys of other, which may be nil.
func (k *Ring) Without(other *Ring) *Ring {
	rest := k.Clone()
	rest.Keys = slices.DeleteFunc(rest.Keys, func(key Key) bool { return other.Find(key.ID(), 0) != nil })
	return rest
}

// LastPublished returns the version of the last key record that had a new key of this keyring, which may be nil.
func (k *Ring) LastPublished() (version uint64) {
	if k != nil {
		for _, key := range k.Keys {
			version = max(version, key.Published)
		}
	}
	return version
}

// PublishedAfter reports whether one of the keys was first published in a record later than version.
func (k *Ring) PublishedAfter(version uint64) bool { return k.LastPublished() > version }

// Has reports whether the keyring has a key for an epoch.
func (k *Ring) Has(epoch uint32) bool {
	return k != nil && slices.ContainsFunc(k.Keys, func(key Key) bool { return key.Number() == epoch })
}

// LacksAny reports whether messages wait for an epoch for which the keyring has no key.
func (k *Ring) LacksAny(waiting []wire.EpochCount) bool {
	return slices.ContainsFunc(waiting, func(e wire.EpochCount) bool { return e.Messages > 0 && !k.Has(e.Epoch) })
}
