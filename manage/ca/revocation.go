package ca

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/wire"
)

// FindReplacedUnder returns the keys of a principal that were replaced under its block: they are older than the block,
// and their successors are not. A routine rekey does not count. signer may be nil.
func (r *Register) FindReplacedUnder(block time.Time, principal string, signer *Organisation) (wire.KeyRevoke, error) {
	keys := wire.KeyRevoke{Subject: principal}
	newer := slices.DeleteFunc(slices.Clone(r.Of(principal)), func(c *Certificate) bool {
		return c.Issued.Before(block)
	})
	for _, c := range r.Of(principal) {
		if len(newer) > 0 && c.Retired && c.Issued.Before(block) {
			keys.TLSKeys = append(keys.TLSKeys, c.Key())
		}
	}
	if signer == nil {
		return keys, nil
	}
	present, err := signer.Name(principal)
	if present == nil || present.Since.Before(block) {
		return keys, err
	}
	older, err := signer.findKeysBefore(block, principal)
	isLeftOver := r.wasLeftOver(block, present, signer)
	for _, key := range older {
		if key != present.Key && !isLeftOver && readNote(signer.routineFileOf(principal, key)).Before(block) {
			keys.IdentityKeys = append(keys.IdentityKeys, key)
		}
	}
	keys.Successor = present.Marshal()
	// Only a replacement certainly came with its certificate. Any other identity key may have been deployed later.
	keys.Drain = len(newer) == 0 || slices.ContainsFunc(newer, func(c *Certificate) bool {
		return pki.ReplacementOf(c.X509()).Key != present.Key
	})
	return keys, err
}

// findKeysBefore returns the identity keys that a name had before a time, according to the history and the notes.
func (o *Organisation) findKeysBefore(at time.Time, name string) (keys [][32]byte, err error) {
	history, err := o.History()
	if err != nil {
		return nil, err
	}
	for _, s := range history {
		if s.Subject == name && s.Since.Before(at) && !isForEarlierMail(s) {
			keys = append(keys, s.Key)
		}
	}
	noted, err := o.listNotedKeys(name)
	for _, key := range noted {
		if !slices.Contains(keys, key) && readNote(o.unsignedFileOf(name, key)).Before(at) {
			keys = append(keys, key)
		}
	}
	return keys, err
}

// unsignedDir returns the directory of the notes that [NoteIdentityKeys] writes.
func (o *Organisation) unsignedDir() string { return filepath.Join(o.dir, "signed", "unsigned") }

// unsignedFileOf returns the path of the note that says when a name had an identity key.
func (o *Organisation) unsignedFileOf(name string, key [32]byte) string {
	return filepath.Join(o.unsignedDir(), fmt.Sprintf("%s.%x", name, key))
}

// listNotedKeys returns the keys that [NoteIdentityKeys] has noted for a name.
func (o *Organisation) listNotedKeys(name string) (keys [][32]byte, err error) {
	notes, err := files.ReadDir(o.unsignedDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, note := range notes {
		text, isOfName := strings.CutPrefix(note.Name(), name+".")
		key, err := hex.DecodeString(text)
		if isOfName && err == nil && len(key) == ed25519.PublicKeySize {
			keys = append(keys, [32]byte(key))
		}
	}
	return keys, nil
}

// NoteIdentityKeys notes in a CA directory that a service had some identity keys at a time. A later block then covers
// these keys, even if the organisation signs them only afterwards, or never. It does nothing for an unsigned name.
func NoteIdentityKeys(ca, name string, at time.Time, keys [][32]byte) error {
	o, err := OpenOrganisation(ca)
	if o == nil {
		return err
	}
	signed, err := o.Name(name)
	if signed == nil {
		return err
	}
	known, err := o.findKeysBefore(at, name)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if slices.Contains(known, key) || key == signed.Key && signed.Since.Before(at) {
			continue
		}
		if err := writeNote(o.unsignedFileOf(name, key), at); err != nil {
			return err
		}
	}
	return nil
}

// noteDirectoryKeys notes the identity keys that lie beside a service's certificate, which is about to be replaced.
func (c *Certificate) noteDirectoryKeys(ca string) error {
	if c.Name.Role != pki.Service {
		return nil
	}
	dir := filepath.Dir(c.keyFile())
	entries, err := files.ReadDir(dir)
	if err != nil {
		return err
	}
	parts := credentials.Files{}
	for _, entry := range entries {
		if credentials.IsIdentityKey(entry.Name()) {
			// An unreadable key must not keep the operator from replacing a stolen certificate.
			parts[entry.Name()], _ = files.ReadFile(filepath.Join(dir, entry.Name()))
		}
	}
	return NoteIdentityKeys(ca, c.Name.ID, c.Issued, ListIdentityKeys(parts))
}

// ListIdentityKeys returns the present, former and prepared public keys in credentials. It needs no passphrase.
func ListIdentityKeys(parts credentials.Files) (keys [][32]byte) {
	for name, content := range parts {
		_, key, _, err := envelope.PublicIdentity(content)
		if credentials.IsIdentityKey(name) && err == nil {
			keys = append(keys, key)
		}
	}
	return keys
}

// writeNote writes a time into a file, and creates its directory.
func writeNote(path string, at time.Time) error {
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.Replace(path, formatNote(at))
}

func formatNote(at time.Time) []byte { return []byte(at.UTC().Format(time.RFC3339Nano)) }

// readNote returns the time in a note. Without a readable note, it returns zero, which is older than every block.
func readNote(path string) time.Time {
	text, _ := files.ReadFile(path)
	at, _ := time.Parse(time.RFC3339Nano, string(text))
	return at
}

// RetireRevoked retires the certificates whose keys a restored cluster has revoked. An old kit has them as current.
// isRevoked gets the SHA-256 of a TLS key.
func (r *Register) RetireRevoked(isRevoked func(principal string, key [32]byte) bool) error {
	for _, c := range r.All() {
		if c.Retired || !isRevoked(c.Name.Principal(), c.Key()) {
			continue
		}
		if err := c.Retire(r.ca); err != nil {
			return err
		}
	}
	return nil
}

// NoteRevoked retires a certificate whose key the running cluster has revoked. A read-only directory is no error.
func (c *Certificate) NoteRevoked(ca string) error { return ignoreReadOnly(c.Retire(ca)) }
