package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

const (
	identityBytes   = 64 << 10 // most of a file with an identity
	passphraseBytes = 4 << 10  // most of a file with a passphrase
	passphraseLeast = 12
)

// PassphraseFile is the name of an environment variable. Its value is the path of a file that contains the identity's
// passphrase, such as a systemd credential. See [ReadPassphrase].
const PassphraseFile = "SEALMQ_PASSPHRASE_FILE"

// ReadIdentity reads an identity's private key from a file. It rejects a file that other users can read. If the key is
// encrypted with a passphrase, the environment variable [PassphraseFile] must be set.
func ReadIdentity(path string) (*envelope.Identity, error) { return readIdentity(path, nil) }

// readIdentity is ReadIdentity, but asks ask for the passphrase if that is not nil.
func readIdentity(path string, ask func() ([]byte, error)) (*envelope.Identity, error) {
	id, err := readIdentityKey(path, ask)
	if err != nil {
		return nil, err
	}
	path = filepath.Join(filepath.Dir(path), formerFile)
	b, _, err := store.ReadSecret(path, identityBytes)
	if errors.Is(err, os.ErrNotExist) {
		return id, nil
	} else if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	if err := id.UnmarshalFormer(b); err != nil && !errors.Is(err, envelope.ErrIdentityMismatch) {
		e := errs.New(CodeBadSeal, err, "%s", path)
		e.Hint = "Copy the file from another host, or delete it. If you delete it, clients that pinned the old key " +
			"must accept the new key manually"
		return nil, e
	}
	return id, nil
}

// WriteFormer saves the identity's lineage, the chain of signatures from its former keys, in the directory dir.
// [ReadIdentity] loads it from there.
func WriteFormer(dir string, id *envelope.Identity) error {
	b, err := id.MarshalFormer()
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(dir, formerFile), b)
}

// readIdentityKey reads an identity from a file, without its lineage.
func readIdentityKey(path string, ask func() ([]byte, error)) (*envelope.Identity, error) {
	b, err := readKeyBytes(path)
	if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	return openIdentityKey(path, b, ask)
}

// openIdentityKey parses the bytes of a key file, and asks for its passphrase if it has one.
func openIdentityKey(path string, b []byte, ask func() ([]byte, error)) (*envelope.Identity, error) {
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
	passphrase, err := ask()
	if err != nil {
		return nil, err
	}
	defer clear(passphrase)
	id, err := envelope.ParseSealedIdentity(b, passphrase)
	if errors.Is(err, envelope.ErrPassphrase) {
		return nil, fmt.Errorf("identity: %s: %w (the passphrase must match byte for byte, including trailing spaces "+
			"and the Unicode form of accented letters)", path, err)
	} else if err != nil {
		return nil, fmt.Errorf("identity: %s: %w", path, err)
	}
	return id, nil
}

// askOnce returns a function that asks for the passphrase only until it has one. ask may be nil.
func askOnce(ask func() ([]byte, error)) (again func() ([]byte, error), forget func()) {
	if ask == nil {
		ask = readPassphraseFile
	}
	var passphrase []byte
	once := sync.OnceValue(func() error {
		given, err := ask()
		passphrase = bytes.Clone(given)
		return err
	})
	again = func() ([]byte, error) {
		err := once()
		return bytes.Clone(passphrase), err // Its reader clears it.
	}
	return again, func() { clear(passphrase) }
}

// findKeyBytes returns the bytes of an identity key from a key file, or from any part of a credentials file. It returns
// nil if the file does not have that key.
func findKeyBytes(path, name string, key [32]byte) (_ []byte, err error) {
	parts := credentials.Files{}
	if credentials.AreAt(path) {
		parts, _, err = credentials.Read(path)
	} else {
		parts[credentials.Identity], err = readKeyBytes(path)
	}
	if err != nil {
		return nil, err
	}
	for part, b := range parts {
		if !credentials.IsIdentityKey(part) {
			continue
		}
		if holder, found, _, err := envelope.PublicIdentity(b); err != nil || holder == name && found == key {
			return b, err
		}
	}
	return nil, nil
}

// readPassphraseFile reads the file that PassphraseFile names.
func readPassphraseFile() ([]byte, error) {
	path := os.Getenv(PassphraseFile)
	if path == "" {
		e := errs.New(CodeConfig, nil, "the identity is encrypted with a passphrase")
		e.Hint = "Set the environment variable " + PassphraseFile + " to the path of a file with the passphrase"
		return nil, e
	}
	return ReadPassphrase(path)
}

// ReadPassphrase reads a passphrase from a file. It ignores trailing newlines and a leading byte order mark, and
// rejects a file that other users can read.
func ReadPassphrase(path string) ([]byte, error) {
	b, _, err := store.ReadSecret(path, passphraseBytes)
	if err != nil {
		return nil, fmt.Errorf("passphrase: %w", err)
	}
	return bytes.TrimRight(bytes.TrimPrefix(b, []byte("\ufeff")), "\r\n"), nil
}

// PublicIdentity reads an identity's name and public key from its key file or its credentials file. sealed reports
// whether the private key is encrypted with a passphrase. PublicIdentity does not need the passphrase.
func PublicIdentity(path string) (name string, key [32]byte, sealed bool, err error) {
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
	if credentials.AreAt(path) {
		parts, _, err := credentials.Read(path)
		return parts[credentials.Identity], err
	}
	b, _, err := store.ReadSecret(path, identityBytes)
	return b, err
}

// WriteIdentity writes an identity's private key to a new file. It never replaces an existing file.
func WriteIdentity(path string, id *envelope.Identity) error {
	if err := durable.Create(path, id.Marshal(), 0o600); err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	return nil
}

// SetPassphrase protects the private keys in an identity's directory with a passphrase. This covers the identity key,
// its former keys and its mailbox keys. Running programs that use the directory are not affected.
//
// ask returns the current passphrase, and is called only if one is set. If ask is nil, the current passphrase is read
// from the file in [PassphraseFile].
func SetPassphrase(dir string, ask func() ([]byte, error), passphrase []byte) error {
	return SetPassphraseContext(context.Background(), dir, ask, passphrase)
}

// SetPassphraseContext is like [SetPassphrase]. While another process has locked the mailbox keys, it waits until ctx
// ends, or for 30 seconds if ctx has no deadline. After an error, call it again.
func SetPassphraseContext(ctx context.Context, dir string, ask func() ([]byte, error), passphrase []byte) error {
	if err := CheckPassphrase(passphrase); err != nil {
		return err
	}
	return rewriteAllKeys(ctx, dir, ask, passphrase)
}

// CheckPassphrase returns an error if a new passphrase is too short or too long.
func CheckPassphrase(passphrase []byte) error {
	if n := len(passphrase); n < passphraseLeast || n > passphraseBytes {
		return errs.New(CodeBadRequest, nil, "a passphrase must be %d to %d bytes long, not %d",
			passphraseLeast, passphraseBytes, n)
	}
	return nil
}

// RemovePassphrase removes the passphrase from an identity's directory and stores its private keys unencrypted. ask has
// the same meaning as in [SetPassphrase].
func RemovePassphrase(dir string, ask func() ([]byte, error)) error {
	return RemovePassphraseContext(context.Background(), dir, ask)
}

// RemovePassphraseContext is like [RemovePassphrase], and waits like [SetPassphraseContext].
func RemovePassphraseContext(ctx context.Context, dir string, ask func() ([]byte, error)) error {
	return rewriteAllKeys(ctx, dir, ask, nil)
}

// rewriteAllKeys writes all private keys in an identity's directory again, in the clear if there is no passphrase.
func rewriteAllKeys(ctx context.Context, dir string, ask func() ([]byte, error), passphrase []byte) error {
	if ctx == nil {
		return errs.NoContext()
	}
	path := filepath.Join(dir, identityFile)
	present, forget := askOnce(ask)
	defer forget()
	id, err := readIdentity(path, present)
	if err != nil {
		return err
	}
	former, err := readFormerKeys(dir, present, passphrase)
	if err != nil {
		return err
	}
	keys, err := OpenKeyStore(filepath.Join(dir, keyringDir))
	if err != nil {
		return err
	}
	keys.store.BelongTo(id)
	o := &Options{Identity: id, former: new(formerKeys)}
	for _, old := range former {
		o.former.read.Store(old.PublicKey(), old)
	}
	keys.store.OpenFormerWith(id, o.openAnyFormer)
	// Keyrings are sealed to the identity, not under the passphrase. So they open, and this can be done again, wherever
	// it stops. The identity gets a passphrase last and loses it first: who sees that it has one can count on the rest.
	if passphrase == nil {
		if err := rewriteKey(path, id, nil); err != nil {
			return err
		}
	}
	reseal := func() error { return keys.store.Reseal(passphrase != nil) }
	if err := store.RetryLocked(ctx, reseal); err != nil {
		return fmt.Errorf("key store: %w", err)
	}
	for path, id := range former {
		if err := rewriteKey(path, id, passphrase); err != nil {
			return err
		}
	}
	if passphrase == nil {
		return nil
	}
	return rewriteKey(path, id, passphrase)
}

// rewriteKey replaces the file of an identity key, in the clear if there is no passphrase.
func rewriteKey(path string, id *envelope.Identity, passphrase []byte) (err error) {
	b := id.Marshal()
	if passphrase != nil {
		if b, err = id.MarshalSealed(passphrase); err != nil {
			return err
		}
	}
	return durable.Renew(path, b)
}

// Backups and exports contain keyrings that are sealed to the identity key of their time. So an identity that gets a
// new key saves the former one in a file. Somebody may have stolen that key: the client uses it only to open such a
// keyring, and never signs with it or publishes an epoch key that it has opened.

// SaveFormerKey copies identity.key to another file in the same directory, and returns the path of the copy. Call it
// before you replace the key. Clients use the copy to open backups and exports that were created with that key.
func SaveFormerKey(dir string) (path string, err error) {
	b, _, err := store.ReadSecret(filepath.Join(dir, identityFile), identityBytes)
	if err != nil {
		return "", fmt.Errorf("identity: %w", err)
	}
	defer clear(b)
	_, key, _, err := envelope.PublicIdentity(b)
	if err != nil {
		return "", fmt.Errorf("identity: %w", err)
	}
	path = filepath.Join(dir, credentials.FormerKey(key))
	return path, durable.Replace(path, b)
}

// readFormerKeys returns the saved keys in an identity's directory by their paths. An interrupted change of the
// passphrase may have left some under the next one, which is nil if there is none.
func readFormerKeys(dir string, present func() ([]byte, error), next []byte) (map[string]*envelope.Identity, error) {
	entries, err := files.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	all := map[string]*envelope.Identity{}
	for _, f := range entries {
		if !credentials.IsFormerKey(f.Name()) {
			continue
		}
		path := filepath.Join(dir, f.Name())
		id, err := readIdentityKey(path, present)
		if err != nil && next != nil {
			id, err = readIdentityKey(path, func() ([]byte, error) { return slices.Clone(next), nil })
		}
		if err != nil {
			e := errs.New(CodeConfig, err, "cannot read a former identity key")
			e.Hint = "Move " + path + " out of the directory, and try again"
			return nil, e
		}
		all[path] = id
	}
	return all, nil
}

// formerKeys reads saved keys when they are needed, so that a running program finds one that is brought back.
type formerKeys struct {
	dir  string   // of the identity; empty if it has none
	read sync.Map // *envelope.Identity by public key, because a passphrase takes time and perhaps a person
}
