package envelope

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

const (
	identityVersion = 1
	identityPurpose = "sealmq identity private key"
)

// Identity is a name and the Ed25519 key that signs for it. Receivers verify senders, and senders verify mailbox
// owners, by their identities. Connections to nodes use certificates instead. An Identity is safe for concurrent use.
type Identity struct {
	name   string
	public [32]byte
	secret hidden[*identitySecret]

	mu        sync.Mutex
	statement []byte // the newest one, reused for half its validity
	from      time.Time
	until     time.Time

	recordStatement []byte // of the last key record, for others of the same minute
	recordMinutes   [2]uint32
}

type identitySecret struct {
	key    ed25519.PrivateKey
	dedup  Dedup
	former atomic.Pointer[formerKeys]
}

// NewIdentity creates an identity with a new random key. It returns an error that wraps [ErrName] if name is invalid.
func NewIdentity(name string) (*Identity, error) {
	if err := checkName(name); err != nil {
		return nil, fmt.Errorf("new identity: %w", err)
	}
	var seed [ed25519.SeedSize]byte
	defer clear(seed[:])
	rand.Read(seed[:])
	return newIdentity(name, seed[:])
}

// newIdentity derives an identity's signing key and deduplication key from a seed. It refuses a seed of zeros.
func newIdentity(name string, seed []byte) (*Identity, error) {
	if isZero(seed) {
		return nil, fmt.Errorf("identity: %w", ErrWeakKey)
	}
	dedup, err := dedupKey(seed)
	if err != nil {
		return nil, fmt.Errorf("identity: deriving the dedup key: %w", err)
	}
	secret := &identitySecret{key: ed25519.NewKeyFromSeed(seed), dedup: Dedup{key: hide(dedup)}}
	i := &Identity{name: name, secret: hide(secret)}
	copy(i.public[:], secret.key.Public().(ed25519.PublicKey))
	return i, nil
}

// ParseIdentity parses the result of [Identity.Marshal].
func ParseIdentity(b []byte) (*Identity, error) {
	body, err := unwrapPrivateKey(b, identityVersion, identityPurpose, labelIdentityFile)
	if err != nil {
		return nil, malformed("identity", err)
	}
	r := codec.NewReader(body)
	name := string(r.Bytes8())
	seed := r.Take(ed25519.SeedSize)
	if err := r.Done(); err != nil {
		return nil, malformed("identity", err)
	}
	if err := checkName(name); err != nil {
		return nil, malformed("identity", err)
	}
	return newIdentity(name, seed)
}

// Marshal returns the name and the private key, unencrypted. Anyone who has these bytes can act as this identity.
func (i *Identity) Marshal() []byte {
	b := appendPrivateKeyHeader(nil, identityVersion, identityPurpose)
	b = codec.AppendBytes8(b, []byte(i.name))
	b = append(b, i.secret().key.Seed()...)
	return appendPrivateDigest(b, labelIdentityFile)
}

// Name returns the identity's name. The name is self-asserted: no third party certifies it.
func (i *Identity) Name() string { return i.name }

// PublicKey returns the Ed25519 public key.
func (i *Identity) PublicKey() [32]byte { return i.public }

// Fingerprint returns the [Fingerprint] of the public key.
func (i *Identity) Fingerprint() string { return Fingerprint(i.public) }

// Statement returns [Identity.StatementAt] for the current time.
func (i *Identity) Statement() []byte { return i.StatementAt(time.Now()) }

// StatementAt returns a signed [Statement] that binds the key to the name. It reuses the same statement until less than
// half of its [MaxValidity] remains at now.
func (i *Identity) StatementAt(now time.Time) []byte {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.statement == nil || now.Before(i.from) || i.until.Sub(now) < MaxValidity/2 {
		from := toMinutes(now)
		until := toMinutes(now.Add(MaxValidity))
		i.statement = appendStatement(nil, i.secret().key, i.name, from, until)
		i.from, i.until = fromMinutes(from), fromMinutes(until)
	}
	return bytes.Clone(i.statement)
}

// keyRecordStatement returns the identity's signed statement for a key record that is valid in the given Unix minutes.
// It reuses the last statement if the period is the same.
func (i *Identity) keyRecordStatement(from, until uint32) []byte {
	i.mu.Lock()
	defer i.mu.Unlock()
	if valid := [2]uint32{from, until}; i.recordStatement == nil || valid != i.recordMinutes {
		i.recordStatement, i.recordMinutes = appendStatement(nil, i.secret().key, i.name, from, until), valid
	}
	return bytes.Clone(i.recordStatement)
}

// sign signs PAE(label, fields).
func (i *Identity) sign(label string, fields ...[]byte) []byte {
	return ed25519.Sign(i.secret().key, codec.PAE(label, fields...))
}

// Format prints the fingerprint for every verb. It never prints the private key or the name.
func (i *Identity) Format(f fmt.State, _ rune) {
	fmt.Fprintf(f, "envelope.Identity(%s)", i.Fingerprint())
}

// appendPrivateKeyHeader begins the bytes of a private key with a version and with words for the kind of key, so that
// one kind is never read as another, and people who find the file know what it is.
func appendPrivateKeyHeader(dst []byte, version byte, purpose string) []byte {
	return codec.AppendBytes8(append(dst, version), []byte(purpose))
}

// appendPrivateDigest appends the digest that ends a private key's bytes. Without it, a seed with a flipped bit would
// be another valid key.
func appendPrivateDigest(b []byte, label string) []byte {
	sum := sha256.Sum256(codec.PAE(label, b))
	return append(b, sum[:]...)
}

// unwrapPrivateKey checks the version, the purpose and the digest, and returns the bytes between the purpose and the
// digest.
func unwrapPrivateKey(b []byte, version byte, purpose, label string) ([]byte, error) {
	const maxBytes = 1024
	if len(b) > maxBytes {
		return nil, codec.ErrLimit
	}
	r := codec.NewReader(b)
	v := r.U8()
	if r.Err() == nil && v != version {
		return nil, fmt.Errorf("%w: version %d", ErrUnsupported, v)
	}
	if string(r.Bytes8()) != purpose {
		r.Fail(errors.New("not the expected type of key"))
	}
	body := r.Take(r.Len() - sha256.Size)
	sum := r.Take(sha256.Size)
	if err := r.Done(); err != nil {
		return nil, err
	}
	want := sha256.Sum256(codec.PAE(label, b[:len(b)-sha256.Size]))
	if subtle.ConstantTimeCompare(sum, want[:]) != 1 {
		return nil, errors.New("damaged: digest does not match")
	}
	return body, nil
}
