package envelope

import (
	"bytes"
	"crypto/hpke"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"
	"weak"

	"github.com/sealmq/sealmq/internal/codec"
)

const (
	epochVersion = 1
	epochPurpose = "sealmq epoch private key"
)

// EpochPublic is the public part of a key epoch, as published in a key record: its number, its period and its public
// key.
type EpochPublic struct {
	Number              uint32
	Suite               uint8
	NotBefore, NotAfter time.Time // with a resolution of one minute
	Key                 []byte
}

// ID returns the key id, which is a hash of all fields. Every session header contains it unencrypted.
func (p EpochPublic) ID() [8]byte {
	sum := sha256.Sum256(codec.PAE(labelEpochKeyID, p.append(nil)))
	return [8]byte(sum[:8])
}

func (p EpochPublic) append(dst []byte) []byte {
	dst = codec.AppendU32(dst, p.Number)
	dst = append(dst, p.Suite)
	dst = codec.AppendU32(dst, toMinutes(p.NotBefore))
	dst = codec.AppendU32(dst, toMinutes(p.NotAfter))
	return append(dst, p.Key...)
}

const epochPublicBytes = 4 + 1 + 4 + 4 + xwingPublicBytes

// readEpochPublic decodes the public part of an epoch, and fails r if it is invalid.
func readEpochPublic(r *codec.Reader) EpochPublic {
	p := EpochPublic{Number: r.U32(), Suite: r.U8()}
	p.NotBefore, p.NotAfter = fromMinutes(r.U32()), fromMinutes(r.U32())
	if r.Err() != nil {
		return p
	}
	if err := checkSuite(p.Suite); err != nil {
		r.Fail(err)
		return p
	}
	p.Key = bytes.Clone(r.Take(xwingPublicBytes))
	if r.Err() == nil {
		if err := p.check(); err != nil {
			r.Fail(err)
		}
	}
	return p
}

// check returns an error if the epoch's suite, public key, number or period is invalid.
func (p EpochPublic) check() error {
	if err := checkSuite(p.Suite); err != nil {
		return err
	}
	switch {
	case len(p.Key) != xwingPublicBytes:
		return errors.New("epoch public key has the wrong length")
	case isZero(p.Key):
		return fmt.Errorf("epoch public key: %w", ErrWeakKey)
	}
	return checkEpochFields(p.Number, toMinutes(p.NotBefore), toMinutes(p.NotAfter))
}

// checkEpochFields returns an error if an epoch's number is 0 or its period, in Unix minutes, is empty.
func checkEpochFields(number, from, until uint32) error {
	if number == 0 {
		return errors.New("epoch 0 is reserved")
	}
	if from >= until {
		return errors.New("epoch ends before it begins")
	}
	return nil
}

// EpochKey is the private key of one epoch of a mailbox. It is safe for concurrent use.
//
// The messages of an epoch cannot be opened without its key, so destroy the key only when no such message can exist. A
// sender may use the epoch for [MaxSessionLifetime] after the next epoch has begun. The message may then be delayed and
// retained for as long as the mailbox allows.
type EpochKey struct {
	public EpochPublic // without the key
	id     [8]byte
	seed   hidden[[seedBytes]byte]

	// The key pair takes 10 KB, and only a new session needs it. So it lasts only until the next garbage collection.
	mu   sync.Mutex
	pair weak.Pointer[hidden[hpke.PrivateKey]]
}

// GenerateEpochKey generates a random key for the epoch with the given number and period. number must not be 0.
func GenerateEpochKey(number uint32, notBefore, notAfter time.Time) (*EpochKey, error) {
	var seed [seedBytes]byte
	defer clear(seed[:])
	rand.Read(seed[:])
	k, err := newEpochKey(number, toMinutes(notBefore), toMinutes(notAfter), seed[:])
	if err != nil {
		return nil, fmt.Errorf("generating epoch key: %w", err)
	}
	return k, nil
}

// newEpochKey derives an epoch's key pair from a seed. from and until are its period in Unix minutes.
func newEpochKey(number, from, until uint32, seed []byte) (*EpochKey, error) {
	if isZero(seed) {
		return nil, ErrWeakKey
	}
	if err := checkEpochFields(number, from, until); err != nil {
		return nil, err
	}
	k := &EpochKey{seed: hide([seedBytes]byte(seed)), public: EpochPublic{
		Number:    number,
		Suite:     SuiteXWing,
		NotBefore: fromMinutes(from),
		NotAfter:  fromMinutes(until),
	}}
	if _, err := k.deriveKeyPair(); err != nil {
		return nil, err
	}
	k.id = k.Public().ID()
	return k, nil
}

// deriveKeyPair returns the key pair of the seed.
func (k *EpochKey) deriveKeyPair() (hpke.PrivateKey, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if pair := k.pair.Value(); pair != nil {
		return (*pair)(), nil
	}
	seed := k.seed()
	defer clear(seed[:])
	pair, err := hpke.MLKEM768X25519().NewPrivateKey(seed[:])
	if err != nil {
		return nil, err
	}
	k.pair = weak.Make(new(hide(pair)))
	return pair, nil
}

// key is deriveKeyPair for a key that newEpochKey has returned, and so has derived once.
func (k *EpochKey) key() hpke.PrivateKey {
	pair, err := k.deriveKeyPair()
	if err != nil {
		panic("envelope: cannot derive an epoch key again: " + err.Error())
	}
	return pair
}

// ParseEpochKey parses the result of [EpochKey.Marshal].
func ParseEpochKey(b []byte) (*EpochKey, error) {
	body, err := unwrapPrivateKey(b, epochVersion, epochPurpose, labelEpochFile)
	if err != nil {
		return nil, malformed("epoch key", err)
	}
	r := codec.NewReader(body)
	number := r.U32()
	suite := r.U8()
	if r.Err() == nil {
		if err := checkSuite(suite); err != nil {
			r.Fail(err)
		}
	}
	from, until := r.U32(), r.U32()
	seed := r.Take(seedBytes)
	if err := r.Done(); err != nil {
		return nil, malformed("epoch key", err)
	}
	k, err := newEpochKey(number, from, until, seed)
	if err != nil {
		return nil, malformed("epoch key", err)
	}
	return k, nil
}

// Marshal returns the private key, unencrypted. Anyone who has these bytes can open every message of the epoch.
func (k *EpochKey) Marshal() []byte {
	seed := k.seed()
	defer clear(seed[:])
	b := appendPrivateKeyHeader(nil, epochVersion, epochPurpose)
	b = codec.AppendU32(b, k.public.Number)
	b = append(b, k.public.Suite)
	b = codec.AppendU32(b, toMinutes(k.public.NotBefore))
	b = codec.AppendU32(b, toMinutes(k.public.NotAfter))
	b = append(b, seed[:]...)
	return appendPrivateDigest(b, labelEpochFile)
}

// ID returns the key id. See [EpochPublic.ID].
func (k *EpochKey) ID() [8]byte { return k.id }

// Number returns the number of the epoch.
func (k *EpochKey) Number() uint32 { return k.public.Number }

// Period returns the times between which senders use the epoch.
func (k *EpochKey) Period() (notBefore, notAfter time.Time) {
	return k.public.NotBefore, k.public.NotAfter
}

// Public returns the public part for a key record. It may have to derive the key pair; see [EpochKey.Period].
func (k *EpochKey) Public() EpochPublic {
	p := k.public
	p.Key = k.key().PublicKey().Bytes()
	return p
}

// Format prints the epoch number and the key id for every verb. It never prints the private key.
func (k *EpochKey) Format(f fmt.State, _ rune) {
	fmt.Fprintf(f, "envelope.EpochKey(%d, %x)", k.public.Number, k.id)
}
