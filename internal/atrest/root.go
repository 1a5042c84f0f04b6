package atrest

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// Root is a root key, which decrypts a ring file. The result of Wrap starts with the name and parameters of the key
// derivation, so the ring file itself records how to unwrap the key.
type Root interface {
	// ID identifies the root key without revealing it. It is stored unencrypted next to the wrapped key.
	ID() string
	// Wrap encrypts a key. Unwrap decrypts it, given the same aad.
	Wrap(key, aad []byte) ([]byte, error)
	Unwrap(wrapped, aad []byte) ([]byte, error)
}

// KeyFileError describes why a key file was rejected.
type KeyFileError struct {
	Path   string
	Reason string
	Err    error // the operating system's error, or nil
}

func (e *KeyFileError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("key file %s: %s: %v", e.Path, e.Reason, e.Err)
	}
	return fmt.Sprintf("key file %s: %s", e.Path, e.Reason)
}

func (e *KeyFileError) Unwrap() error { return e.Err }

// NewKeyFile creates a key file of 32 random bytes that only its owner can read. It never replaces an existing file.
func NewKeyFile(path string) error {
	key := newSecret()
	defer clear(key.bytes())
	if err := durable.Create(path, key.bytes(), 0o600); err != nil {
		return &KeyFileError{Path: path, Reason: "cannot be created", Err: err}
	}
	return nil
}

// KeyFileRoot reads a root key from a key file. The file must be a regular file of exactly 32 bytes that only its owner
// can read or write, and must not be all zeros. The error is a [*KeyFileError].
func KeyFileRoot(path string) (Root, error) {
	key, err := readKeyFile(path)
	if err != nil {
		return nil, err
	}
	return newKeyRoot(key)
}

// KeyRoot returns the root key of a key file with the given content.
func KeyRoot(content []byte) (Root, error) {
	key, err := secretFrom(content)
	if err != nil {
		return nil, err
	}
	return newKeyRoot(key)
}

func newKeyRoot(key *secret) (Root, error) {
	id, err := hkdf.Key(sha256.New, key.bytes(), nil, string(codec.PAE("sealmq/root-id/v1")), 8)
	if err != nil {
		return nil, fmt.Errorf("deriving the ID of a root key: %w", err)
	}
	return &keyFile{key: key, id: "keyfile:" + hex.EncodeToString(id)}, nil
}

func readKeyFile(path string) (*secret, error) {
	b, err := readSecretFile(path, keySize+1)
	if err != nil {
		return nil, err
	}
	defer clear(b)
	if len(b) != keySize {
		return nil, &KeyFileError{Path: path, Reason: fmt.Sprintf("is not exactly %d bytes long", keySize)}
	}
	key, err := secretFrom(b)
	if err != nil {
		return nil, &KeyFileError{Path: path, Reason: err.Error()}
	}
	return key, nil
}

// readSecretFile reads up to limit bytes of a file that only its owner may access.
func readSecretFile(path string, limit int) ([]byte, error) {
	// Stat comes first because opening a pipe would wait for its writer.
	info, err := files.Stat(path)
	if err != nil {
		return nil, &KeyFileError{Path: path, Reason: "cannot be read", Err: err}
	}
	if !info.Mode().IsRegular() {
		return nil, &KeyFileError{Path: path, Reason: "is not a regular file"}
	}
	f, err := files.Open(path)
	if err != nil {
		return nil, &KeyFileError{Path: path, Reason: "cannot be read", Err: err}
	}
	defer f.Close()
	if info, err = f.Stat(); err != nil {
		return nil, &KeyFileError{Path: path, Reason: "cannot be read", Err: err}
	}
	if Exposed(path, info) {
		return nil, &KeyFileError{Path: path, Reason: fmt.Sprintf("other users can access it (mode %04o); %s",
			info.Mode().Perm(), durable.HowToProtect(path, 0o600))}
	}
	buf := make([]byte, limit)
	n, err := io.ReadFull(f, buf)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		return nil, &KeyFileError{Path: path, Reason: "cannot be read", Err: err}
	}
	return buf[:n], nil
}

// splitWrapped takes apart what a root key has wrapped with the key derivation of that name.
func splitWrapped(wrapped []byte, derivation string) (parameters, sealed []byte, err error) {
	r := codec.NewReader(wrapped)
	name, parameters, sealed := r.Bytes8(), r.Bytes8(), r.Rest()
	if r.Err() != nil {
		return nil, nil, damaged("wrapped key is truncated")
	}
	if string(name) != derivation {
		return nil, nil, fmt.Errorf("%w: key derivation of the wrapped key", ErrVersion)
	}
	return parameters, sealed, nil
}

// keyFile wraps under a key derived from the file's 32 bytes:
//
//	u8 length | "hkdf-sha256" | u8 length 32 | salt | sealed key
//	wrapping key = HKDF(file, salt, PAE("sealmq/root-wrap/v1", id, aad))[:32], additional data the same PAE string
type keyFile struct {
	key *secret
	id  string
}

func (k *keyFile) ID() string { return k.id }

// Format prints the key's name, never the key.
func (k *keyFile) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "Root(%s)", k.id) }

func (k *keyFile) Wrap(key, aad []byte) ([]byte, error) {
	var salt [saltSize]byte
	rand.Read(salt[:])
	info := codec.PAE("sealmq/root-wrap/v1", []byte(k.id), aad)
	aead, _, err := derive(k.key, salt[:], info)
	if err != nil {
		return nil, err
	}
	wrapped := codec.AppendBytes8(nil, []byte(kdfName))
	wrapped = codec.AppendBytes8(wrapped, salt[:])
	return aead.Seal(wrapped, nil, key, info), nil
}

func (k *keyFile) Unwrap(wrapped, aad []byte) ([]byte, error) {
	salt, sealed, err := splitWrapped(wrapped, kdfName)
	if err != nil {
		return nil, err
	}
	if len(salt) != saltSize {
		return nil, fmt.Errorf("%w: key derivation of the wrapped key", ErrVersion)
	}
	info := codec.PAE("sealmq/root-wrap/v1", []byte(k.id), aad)
	aead, _, err := derive(k.key, salt, info)
	if err != nil {
		return nil, err
	}
	key, err := aead.Open(nil, nil, sealed, info)
	if err != nil {
		return nil, damaged("wrapped key failed authentication")
	}
	return key, nil
}
