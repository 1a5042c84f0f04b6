package atrest

import (
	"crypto/cipher"
	"fmt"
	"unicode/utf8"

	"golang.org/x/crypto/argon2"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/passphrase"
)

const (
	argonName = "argon2id"
	// What RFC 9106 recommends where memory is scarce, and the most that a ring file can make a node spend.
	argonKiB, argonMostKiB         = 64 << 10, 256 << 10
	argonPasses, argonMostPasses   = 3, 16
	argonThreads, argonMostThreads = 4, 16
)

// passphraseKey wraps under a key that Argon2id makes of one line of text. All passphrases have the same id: one that
// told them apart would be a cheaper way to try a guess.
type passphraseKey struct{ text *[]byte }

// passphraseRoot reads the passphrase in a file.
func passphraseRoot(path string) (Root, error) {
	file, err := readSecretFile(path, passphrase.MaxBytes+1)
	if err != nil {
		return nil, err
	}
	text, err := passphrase.Line(file)
	if err == nil && utf8.RuneCount(text) < passphrase.MinCharacters {
		err = passphrase.ErrTooShort
	}
	if err != nil {
		return nil, &KeyFileError{Path: path, Reason: "has a passphrase that " + err.Error()}
	}
	return &passphraseKey{&text}, nil
}

func (p *passphraseKey) ID() string { return "passphrase" }

// Format prints the root key's ID instead of the passphrase, for every verb.
func (p *passphraseKey) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "Root(%s)", p.ID()) }

func (p *passphraseKey) Wrap(key, aad []byte) ([]byte, error) {
	parameters := append(codec.AppendU32(codec.AppendU32(nil, argonKiB), argonPasses), argonThreads)
	parameters = append(parameters, randomBytes(saltSize)...)
	aead, info, err := p.derive(*p.text, parameters, aad)
	if err != nil {
		return nil, err
	}
	return aead.Seal(codec.AppendBytes8(codec.AppendBytes8(nil, []byte(argonName)), parameters), nil, key, info), nil
}

func (p *passphraseKey) Unwrap(wrapped, aad []byte) ([]byte, error) {
	parameters, sealed, err := splitWrapped(wrapped, argonName)
	if err != nil {
		return nil, err
	}
	for _, text := range passphrase.Forms(*p.text) {
		aead, info, err := p.derive(text, parameters, aad)
		if err != nil {
			return nil, err
		}
		if key, err := aead.Open(nil, nil, sealed, info); err == nil {
			return key, nil
		}
	}
	// The ring file's checksum has ruled out accidents.
	return nil, fmt.Errorf("%w: the passphrase is incorrect", ErrWrongKey)
}

func (p *passphraseKey) derive(text, parameters, aad []byte) (aead cipher.AEAD, info []byte, err error) {
	r := codec.NewReader(parameters)
	kib, passes, threads, salt := r.U32(), r.U32(), r.U8(), r.Take(saltSize)
	if r.Done() != nil || kib > argonMostKiB || passes == 0 || passes > argonMostPasses ||
		threads == 0 || threads > argonMostThreads {
		return nil, nil, fmt.Errorf("%w: parameters of %s", ErrVersion, argonName)
	}
	stretched := argon2.IDKey(text, salt, passes, kib, threads, keySize)
	defer clear(stretched)
	info = codec.PAE("sealmq/root-wrap/v1", []byte(p.ID()), aad)
	aead, _, err = derive(&secret{(*[keySize]byte)(stretched)}, salt, info)
	return aead, info, err
}
