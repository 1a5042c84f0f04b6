package identity

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// Backups and exports contain keyrings that are sealed to the identity key of their time. So an identity that gets a
// new key saves the former one in a file. Somebody may have stolen that key: the client uses it only to open such a
// keyring, and never signs with it or publishes an epoch key that it has opened.

// FormerKeys reads saved keys when they are needed, so that a running program finds one that is brought back.
type FormerKeys struct {
	Dir        string   // of the identity; empty if it has none
	Files      []string // further key files or credentials files
	Source     *Source  // nil without credentials
	Passphrase Ask

	read sync.Map // *envelope.Identity by public key, because a passphrase takes time and perhaps a person
}

// Add makes a former key available without a file.
func (f *FormerKeys) Add(id *envelope.Identity) { f.read.Store(id.PublicKey(), id) }

// CheckFiles refuses a named file that is not a key of the name of self, which may be nil. Ignoring the file would lose
// messages.
func (f *FormerKeys) CheckFiles(self *envelope.Identity) error {
	for _, path := range f.Files {
		name, _, _, err := ReadPublic(path)
		if err != nil {
			return err
		}
		if self != nil && name != self.Name() {
			return fmt.Errorf("%s is a key of %q, not of %q", path, name, self.Name())
		}
	}
	return nil
}

// Load returns the identity with a former key of self, or nil if no file has it.
func (f *FormerKeys) Load(self *envelope.Identity, key [32]byte) (*envelope.Identity, error) {
	if id, ok := f.read.Load(key); ok {
		return id.(*envelope.Identity), nil
	}
	own, _ := indexKeys(f.Source.parts(), self.Name())
	b := own[key]
	if b == nil { // A damaged part is reported, because ignoring it would lose messages.
		b = f.Source.parts()[credentials.FormerKey(key)]
	}
	if b != nil {
		id, err := openKey("the credentials", b, f.Passphrase)
		if err != nil {
			return nil, errs.New(errs.CodeConfig, err, "cannot read a former identity key")
		}
		f.read.Store(key, id)
		return id, nil
	}
	paths := slices.Clone(f.Files)
	if f.Dir != "" {
		paths = append(paths, filepath.Join(f.Dir, credentials.FormerKey(key)))
	}
	for _, path := range paths {
		b, err := findKeyBytes(path, self.Name(), key)
		if errors.Is(err, os.ErrNotExist) || err == nil && b == nil {
			continue
		} else if err != nil {
			return nil, errs.New(errs.CodeConfig, err, "cannot read a former identity key from %s", path)
		}
		id, err := openKey(path, b, f.Passphrase)
		if e, ok := errors.AsType[*errs.Error](err); ok {
			return nil, e
		} else if err != nil {
			return nil, errs.New(errs.CodeConfig, err, "cannot read a former identity key")
		}
		f.read.Store(key, id)
		return id, nil
	}
	return nil, nil
}

// openRing opens a keyring that is sealed to a former key of self, and marks all of its keys as that key's. It returns
// nil if no file has the key, or the keyring is not sealed to it.
func (f *FormerKeys) openRing(self *envelope.Identity, key [32]byte, mailbox [16]byte, sealed []byte,
	have []*keystore.Ring) (*keystore.Ring, error) {
	id, err := f.Load(self, key)
	if id == nil {
		return nil, err
	}
	opened, err := id.OpenKeyring(mailbox, sealed)
	if err != nil {
		return nil, nil
	}
	ring, err := keystore.ParseRing(opened, have...)
	if err != nil {
		return nil, errs.New(errs.CodeBadSeal, err, "cannot parse a keyring that is sealed to a former key")
	}
	return ring.Formerly(key), nil
}

// ListKeys returns the keys of a name that Load finds. It needs no passphrase, and skips what it cannot read.
func (f *FormerKeys) ListKeys(name string) [][32]byte {
	found, _ := indexKeys(f.Source.parts(), name)
	paths := slices.Clone(f.Files)
	if f.Dir != "" {
		entries, _ := files.ReadDir(f.Dir)
		for _, entry := range entries {
			if credentials.IsFormerKey(entry.Name()) {
				paths = append(paths, filepath.Join(f.Dir, entry.Name()))
			}
		}
	}
	for _, path := range paths {
		parts, _ := readKeyParts(path)
		keys, _ := indexKeys(parts, name)
		maps.Copy(found, keys)
	}
	for key := range f.read.Range {
		found[key.([32]byte)] = nil
	}
	return slices.Collect(maps.Keys(found))
}

// OpenAnyRing tries every other key of self on a keyring, beginning with the likely one, and marks the private keys in
// it as those of the key that has opened it. It returns that key too, or a nil keyring if none opens it.
func (f *FormerKeys) OpenAnyRing(self *envelope.Identity, likely [32]byte, mailbox [16]byte, sealed []byte,
	have ...*keystore.Ring) (_ *keystore.Ring, opener [32]byte, _ error) {
	if ring, err := f.openRing(self, likely, mailbox, sealed, have); ring != nil || err != nil {
		return ring, likely, err
	}
	var failure error
	for _, key := range f.ListKeys(self.Name()) {
		if key == likely || key == self.PublicKey() {
			continue
		}
		ring, err := f.openRing(self, key, mailbox, sealed, have)
		if ring != nil {
			return ring, key, nil
		}
		failure = cmp.Or(failure, err)
	}
	return nil, opener, failure
}

// OpenerFor returns OpenAnyRing for one identity, as its key store needs it.
func (f *FormerKeys) OpenerFor(self *envelope.Identity) func([16]byte, []byte) (*keystore.Ring, error) {
	return func(mailbox [16]byte, sealed []byte) (*keystore.Ring, error) {
		var predecessor [32]byte
		if l, _ := lineage.Verify(self.Lineage(), self.PublicKey()); len(l.Steps) > 0 {
			predecessor = l.Steps[len(l.Steps)-1].From
		}
		ring, _, err := f.OpenAnyRing(self, predecessor, mailbox, sealed)
		return ring, err
	}
}

// SaveFormerKey copies identity.key in a directory to the file in which [FormerKeys] looks for it. It returns
// the path of the copy.
func SaveFormerKey(dir string) (path string, err error) {
	b, _, err := store.ReadSecret(filepath.Join(dir, credentials.Identity), keyFileBytes)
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
