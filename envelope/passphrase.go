package envelope

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"

	"golang.org/x/crypto/argon2"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/passphrase"
)

// identitySealed is the version of an identity's bytes whose private key is sealed under a passphrase.
const identitySealed = 2

// sealedSeedBytes is the length of a sealed Ed25519 seed: nonce, ciphertext and tag.
const sealedSeedBytes = 12 + ed25519.SeedSize + 16

// argon2Params are the Argon2id parameters, which determine what it costs to try a passphrase.
type argon2Params struct {
	kib     uint32
	passes  uint32
	threads uint8
}

var (
	// defaultArgon2 is what RFC 9106 recommends where memory is scarce. It takes about a tenth of a second.
	defaultArgon2 = argon2Params{64 << 10, 3, 4}
	// maxArgon2 limits what a file can make this program spend.
	maxArgon2 = argon2Params{1 << 20, 32, 16}
)

// sealedIdentity is a parsed identity whose private key is sealed.
type sealedIdentity struct {
	name   string
	public [32]byte
	cost   argon2Params
	salt   []byte
	clear  []byte // everything before the seed, which seals it too
	seed   []byte
}

// MarshalSealed is like [Identity.Marshal], but encrypts the private key with a key that Argon2id derives from
// passphrase.
func (i *Identity) MarshalSealed(passphrase []byte) ([]byte, error) {
	var salt [16]byte
	rand.Read(salt[:])
	b := appendPrivateKeyHeader(nil, identitySealed, identityPurpose)
	b = codec.AppendBytes8(b, []byte(i.name))
	b = append(b, i.public[:]...)
	b = codec.AppendU32(codec.AppendU32(b, defaultArgon2.kib), defaultArgon2.passes)
	b = append(append(b, defaultArgon2.threads), salt[:]...)
	aead, err := defaultArgon2.deriveAEAD(passphrase, salt[:])
	if err != nil {
		return nil, err
	}
	seed := i.secret().key.Seed()
	defer clear(seed)
	return aead.Seal(b, nil, seed, codec.PAE(labelIdentitySealed, b)), nil
}

// ParseSealedIdentity decrypts and parses the result of [Identity.MarshalSealed]. It returns [ErrPassphrase] if the
// passphrase is wrong or the bytes were modified.
//
// It tries the passphrase as a line of text, whose encoding and surrounding white space do not matter, and then as the
// exact bytes.
func ParseSealedIdentity(b, given []byte) (id *Identity, err error) {
	s, err := parseSealedIdentity(b)
	if err != nil {
		return nil, malformed("identity", err)
	}
	for _, form := range passphrase.Forms(given) {
		if id, err = s.open(form); !errors.Is(err, ErrPassphrase) {
			break
		}
	}
	return id, err
}

// open decrypts the identity with exactly these bytes as its passphrase.
func (s sealedIdentity) open(exact []byte) (*Identity, error) {
	aead, err := s.cost.deriveAEAD(exact, s.salt)
	if err != nil {
		return nil, err
	}
	seed, err := aead.Open(nil, nil, s.seed, codec.PAE(labelIdentitySealed, s.clear))
	if err != nil {
		return nil, ErrPassphrase
	}
	defer clear(seed)
	id, err := newIdentity(s.name, seed)
	if err == nil && id.public != s.public {
		return nil, malformed("identity", errors.New("the public key does not match the private key"))
	}
	return id, err
}

// PublicIdentity returns the name and the public key from the result of [Identity.Marshal] or [Identity.MarshalSealed].
// sealed reports whether the private key is protected by a passphrase. In that case the name and key are not verified,
// and only [ParseSealedIdentity] detects whether they were modified.
func PublicIdentity(b []byte) (name string, key [32]byte, sealed bool, err error) {
	if len(b) > 0 && b[0] == identitySealed {
		s, err := parseSealedIdentity(b)
		if err != nil {
			return "", key, true, malformed("identity", err)
		}
		return s.name, s.public, true, nil
	}
	id, err := ParseIdentity(b)
	if err != nil {
		return "", key, false, err
	}
	return id.name, id.public, false, nil
}

// parseSealedIdentity decodes an identity that is protected by a passphrase, without decrypting it. It refuses Argon2id
// parameters that are zero or too costly.
func parseSealedIdentity(b []byte) (s sealedIdentity, err error) {
	r := codec.NewReader(b)
	if v := r.U8(); r.Err() == nil && v != identitySealed {
		return s, fmt.Errorf("%w: version %d", ErrUnsupported, v)
	}
	if string(r.Bytes8()) != identityPurpose {
		r.Fail(errors.New("not the expected type of key"))
	}
	s.name = string(r.Bytes8())
	s.public = r.Array32()
	s.cost = argon2Params{r.U32(), r.U32(), r.U8()}
	s.salt = r.Take(16)
	s.clear = b[:len(b)-r.Len()]
	s.seed = r.Take(sealedSeedBytes)
	if err := r.Done(); err != nil {
		return s, err
	}
	if c := s.cost; c.kib > maxArgon2.kib || c.passes > maxArgon2.passes || c.threads > maxArgon2.threads ||
		c.passes == 0 || c.threads == 0 {
		return s, fmt.Errorf("%w: Argon2id parameters of %d KiB, %d passes and %d threads", ErrUnsupported, c.kib,
			c.passes, c.threads)
	}
	return s, checkName(s.name)
}

// deriveAEAD derives a key from a passphrase and a salt with Argon2id, and returns AES-256-GCM under that key.
func (c argon2Params) deriveAEAD(passphrase, salt []byte) (cipher.AEAD, error) {
	key := argon2.IDKey(passphrase, salt, c.passes, c.kib, c.threads, keyBytes)
	defer clear(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("AES-256: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}
