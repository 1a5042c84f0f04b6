package identity

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/passphrase"
)

// KeyringDir is the name of the key store in an identity's directory.
const KeyringDir = "keyring"

// keyFileBytes limits the size of a file with an identity key or a lineage.
const keyFileBytes = 64 << 10

// Read reads an identity from its key file, together with the lineage in the same directory.
func Read(path string, ask Ask) (*envelope.Identity, error) {
	id, err := readKey(path, ask)
	if err != nil {
		return nil, err
	}
	path = filepath.Join(filepath.Dir(path), credentials.Lineage)
	b, _, err := store.ReadSecret(path, keyFileBytes)
	if errors.Is(err, os.ErrNotExist) {
		return id, nil
	} else if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	if err := id.UnmarshalFormer(b); err != nil && !errors.Is(err, envelope.ErrIdentityMismatch) {
		e := errs.New(errs.CodeBadSeal, err, "%s", path)
		e.Hint = "Copy the file from another host, or delete it. If you delete it, clients that pinned the old key " +
			"must accept the new key manually"
		return nil, e
	}
	return id, nil
}

// readKey reads an identity from a file, without its lineage.
func readKey(path string, ask Ask) (*envelope.Identity, error) {
	b, err := readKeyBytes(path)
	if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	return openKey(path, b, ask)
}

// openKey parses the bytes of a key file, and asks for its passphrase if it has one.
func openKey(path string, b []byte, ask Ask) (*envelope.Identity, error) {
	_, _, sealed, err := envelope.PublicIdentity(b)
	if err != nil {
		return nil, fmt.Errorf("identity: %s: %w", path, err)
	}
	if !sealed {
		return envelope.ParseIdentity(b)
	}
	if ask == nil {
		ask = readPassphraseFile
	}
	given, err := ask()
	if err != nil {
		return nil, err
	}
	defer clear(given)
	id, err := envelope.ParseSealedIdentity(b, given)
	if errors.Is(err, envelope.ErrPassphrase) {
		return nil, fmt.Errorf("identity: %s: %w (%s)", path, err, explainMismatch(given))
	} else if err != nil {
		return nil, fmt.Errorf("identity: %s: %w", path, err)
	}
	return id, nil
}

// explainMismatch says why a passphrase may be refused although its user knows it.
func explainMismatch(given []byte) string {
	if _, err := passphrase.Line(given); err != nil {
		return "the given passphrase " + err.Error()
	}
	return "a passphrase that was set with release 0.7.0 or older may need its file exactly as it was saved then"
}

// findKeyBytes returns the bytes of an identity key from a key file, or from any part of a credentials file. It returns
// nil if the file does not have that key.
func findKeyBytes(path, name string, key [32]byte) ([]byte, error) {
	parts, err := readKeyParts(path)
	if err != nil {
		return nil, err
	}
	keys, err := indexKeys(parts, name)
	if b := keys[key]; b != nil {
		return b, nil
	}
	return nil, err
}

// readKeyParts reads a credentials file, or a key file as its only part.
func readKeyParts(path string) (parts credentials.Files, err error) {
	if credentials.AreAt(path) {
		parts, _, err = credentials.Read(path)
		return parts, err
	}
	b, err := readKeyBytes(path)
	return credentials.Files{credentials.Identity: b}, err
}

// indexKeys returns the bytes of all identity keys of a name, by their public keys. It also returns an error if it has
// left out a damaged one.
func indexKeys(parts credentials.Files, name string) (keys map[[32]byte][]byte, damage error) {
	keys = map[[32]byte][]byte{}
	for part, b := range parts {
		if !credentials.IsIdentityKey(part) {
			continue
		}
		if holder, key, _, err := envelope.PublicIdentity(b); err != nil {
			damage = err
		} else if holder == name {
			keys[key] = b
		}
	}
	return keys, damage
}

// ReadPublic reads the name and the public key from a key file or a credentials file. It needs no passphrase.
func ReadPublic(path string) (name string, key [32]byte, sealed bool, err error) {
	b, err := readKeyBytes(path)
	if err == nil {
		name, key, sealed, err = envelope.PublicIdentity(b)
	}
	if err != nil {
		err = fmt.Errorf("identity: %w", err)
	}
	return name, key, sealed, err
}

// readKeyBytes returns the bytes of the identity key in a key file or a credentials file.
func readKeyBytes(path string) ([]byte, error) {
	if err := credentials.CheckInputPath(path); err != nil {
		return nil, err
	}
	if credentials.AreAt(path) {
		parts, _, err := credentials.Read(path)
		return parts[credentials.Identity], err
	}
	b, _, err := store.ReadSecret(path, keyFileBytes)
	return b, err
}

// Write writes a private key to a new file.
func Write(path string, id *envelope.Identity) error {
	if err := durable.Create(path, id.Marshal(), 0o600); err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	return nil
}

// WriteLineage replaces the file with the lineage in an identity's directory.
func WriteLineage(dir string, id *envelope.Identity) error {
	b, err := id.MarshalFormer()
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(dir, credentials.Lineage), b)
}
