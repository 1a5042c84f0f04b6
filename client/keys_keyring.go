package client

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
)

// A keyring file holds the keys of one mailbox. Its bytes, big-endian:
//
//	u8 version | u8 length, "sealmq keyring" | 16 mailbox id | u8 length, mailbox name | u16 count |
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
	keyringMax     = 1 << 10 // most epochs of one mailbox
	keyringBytes   = 1 << 20
	epochKeyBytes  = 1 << 10
)

// keyring holds the private keys of one mailbox. It must not change once other goroutines can see it.
type keyring struct {
	mailbox [16]byte
	name    string
	keys    []ringKey

	life time.Duration
	seen time.Time
}

type ringKey struct {
	*envelope.EpochKey
	published uint64
	replaced  time.Time
	former    [32]byte // the owner's identity key of that time, zeros if it has not changed
}

// formerly returns the keyring as the owner's next identity has it: all keys are from the time of the former one.
func (k *keyring) formerly(owner [32]byte) *keyring { return k.formerlyUpTo(owner, math.MaxUint32) }

// formerlyUpTo is formerly for the keys up to an epoch.
func (k *keyring) formerlyUpTo(owner [32]byte, epoch uint32) *keyring {
	if k == nil || owner == ([32]byte{}) {
		return k
	}
	k = k.clone()
	for i := range k.keys {
		if k.keys[i].former == ([32]byte{}) && k.keys[i].Number() <= epoch {
			k.keys[i].former = owner
		}
	}
	return k
}

// formerlyOf is formerly for the keys up to the last one in a key record of the former identity.
func (k *keyring) formerlyOf(record *envelope.KeyRecord) *keyring {
	return k.formerlyUpTo(record.Owner().Key, record.Epochs[len(record.Epochs)-1].Number)
}

// present returns the key with an id if it is from the time of the present identity.
func (k *keyring) present(id [8]byte) *envelope.EpochKey {
	if key := k.entry(id); key != nil && key.former == ([32]byte{}) {
		return key.EpochKey
	}
	return nil
}

func (k *keyring) entry(id [8]byte) *ringKey {
	if k == nil {
		return nil
	}
	for i := range k.keys {
		if k.keys[i].ID() == id {
			return &k.keys[i]
		}
	}
	return nil
}

// find returns the key with an id, or nil if the keyring does not have it.
func (k *keyring) find(id [8]byte, _ uint32) *envelope.EpochKey {
	if key := k.entry(id); key != nil {
		return key.EpochKey
	}
	return nil
}

// epochs returns the lowest and the highest epoch with a key. ok is false if there is none.
func (k *keyring) epochs() (low, high uint32, ok bool) {
	if k == nil || len(k.keys) == 0 {
		return 0, 0, false
	}
	return k.keys[0].Number(), k.keys[len(k.keys)-1].Number(), true
}

// clone returns a copy whose keys may be changed.
func (k *keyring) clone() *keyring {
	c := *k
	c.keys = append([]ringKey(nil), k.keys...)
	return &c
}

// marshal returns the bytes of the keyring file.
func (k *keyring) marshal() []byte {
	b := []byte{keyringVersion}
	former := slices.ContainsFunc(k.keys, func(key ringKey) bool { return key.former != [32]byte{} })
	if former {
		b[0] = keyringFormer
	} else if k.life > 0 {
		b[0] = keyringLife
	}
	b = codec.AppendBytes8(b, []byte(keyringPurpose))
	b = append(b, k.mailbox[:]...)
	b = codec.AppendBytes8(b, []byte(k.name))
	b = codec.AppendU16(b, uint16(len(k.keys)))
	for _, key := range k.keys {
		b = codec.AppendU64(b, key.published)
		b = codec.AppendU64(b, unixMillis(key.replaced))
		b = codec.AppendBytes16(b, key.Marshal())
	}
	if k.life > 0 || former {
		b = codec.AppendU64(codec.AppendU64(b, uint64(k.life.Milliseconds())), unixMillis(k.seen))
	}
	if former {
		for _, key := range k.keys {
			b = append(b, key.former[:]...)
		}
	}
	sum := sha256.Sum256(b)
	return append(b, sum[:]...)
}

// parseKey takes a key from one of these keyrings, which may be nil, if it is there. Working it out from its seed takes
// longer than a request to a node, and 10 KB.
func parseKey(private []byte, have []*keyring) (*envelope.EpochKey, error) {
	for _, k := range have {
		for i := 0; k != nil && i < len(k.keys); i++ {
			if subtle.ConstantTimeCompare(k.keys[i].Marshal(), private) == 1 {
				return k.keys[i].EpochKey, nil
			}
		}
	}
	return envelope.ParseEpochKey(private)
}

// parseKeyring reads what marshal wrote. have is for parseKey.
func parseKeyring(b []byte, have ...*keyring) (*keyring, error) {
	if len(b) < sha256.Size {
		return nil, codec.ErrShort
	}
	body, sum := b[:len(b)-sha256.Size], b[len(b)-sha256.Size:]
	r := codec.NewReader(body)
	v := r.U8()
	if r.Err() == nil && v != keyringVersion && v != keyringLife && v != keyringFormer {
		return nil, fmt.Errorf("version %d is not known to this program", v)
	}
	if string(r.Bytes8()) != keyringPurpose {
		return nil, fmt.Errorf("not a keyring")
	}
	if want := sha256.Sum256(body); !bytes.Equal(sum, want[:]) {
		return nil, fmt.Errorf("the file is damaged: its digest does not match")
	}
	k := &keyring{mailbox: r.Array16(), name: string(r.Bytes8())}
	n := int(r.U16())
	if n > keyringMax {
		r.Fail(codec.ErrLimit)
	}
	for range n {
		key := ringKey{published: r.U64()}
		key.replaced = fromUnixMillis(&r)
		private := r.Bytes16(epochKeyBytes)
		if r.Err() != nil {
			break
		}
		var err error
		if key.EpochKey, err = parseKey(private, have); err != nil {
			return nil, err
		}
		if last := len(k.keys) - 1; last >= 0 && k.keys[last].Number() >= key.Number() {
			return nil, fmt.Errorf("epochs are not in ascending order")
		}
		k.keys = append(k.keys, key)
	}
	if v != keyringVersion {
		life := r.U64()
		if least, most := envelope.UsualLife.Milliseconds(), envelope.MaxLife.Milliseconds(); life <= uint64(least) &&
			(v == keyringLife || life > 0) || life > uint64(most) {
			r.Fail(fmt.Errorf("a life is out of range"))
		}
		k.life, k.seen = time.Duration(life)*time.Millisecond, fromUnixMillis(&r)
	}
	if v == keyringFormer {
		for i := range k.keys {
			k.keys[i].former = r.Array32()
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
