package local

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

	"github.com/sealmq/sealmq/broker/node"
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
	for _, key := range older {
		if key != present.Key && readNote(signer.routineFileOf(principal, key)).Before(block) {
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
		if s.Subject == name && s.Since.Before(at) {
			keys = append(keys, s.Key)
		}
	}
	notes, err := files.ReadDir(o.unsignedDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, note := range notes {
		text, isOfName := strings.CutPrefix(note.Name(), name+".")
		key, err := hex.DecodeString(text)
		if !isOfName || err != nil || len(key) != ed25519.PublicKeySize || slices.Contains(keys, [32]byte(key)) {
			continue
		}
		if readNote(filepath.Join(o.unsignedDir(), note.Name())).Before(at) {
			keys = append(keys, [32]byte(key))
		}
	}
	return keys, nil
}

func (o *Organisation) unsignedDir() string { return filepath.Join(o.dir, "signed", "unsigned") }

// NoteUnsignedKey notes that a name has had an unsigned identity key together with a certificate from that time. A
// block that covers the certificate then covers the key too, even if the organisation signs it later or never.
func (o *Organisation) NoteUnsignedKey(name string, key [32]byte, issued time.Time) error {
	path := filepath.Join(o.unsignedDir(), fmt.Sprintf("%s.%x", name, key))
	if noted := readNote(path); !noted.IsZero() && noted.Before(issued) {
		return nil
	}
	return writeNote(path, issued)
}

func (o *Organisation) routineFileOf(name string, key [32]byte) string {
	return filepath.Join(o.dir, "signed", "routine", fmt.Sprintf("%s.%x", name, key[:8]))
}

// NoteRoutineRekey notes that the signed key of a name is about to give way to next in a routine rekey. A block that is
// left from earlier, as from a stolen certificate, then does not get that key revoked.
func (o *Organisation) NoteRoutineRekey(name string, next [32]byte) error {
	signed, err := o.Name(name)
	if signed == nil || signed.Key == next {
		return err
	}
	return writeNote(o.routineFileOf(name, signed.Key), time.Now())
}

func writeNote(path string, at time.Time) error {
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.Replace(path, []byte(at.UTC().Format(time.RFC3339Nano)))
}

// readNote returns the time in a note. Without a readable note, it returns zero, which is older than every block.
func readNote(path string) time.Time {
	text, _ := files.ReadFile(path)
	at, _ := time.Parse(time.RFC3339Nano, string(text))
	return at
}

// RetireRevoked retires the certificates whose keys a restored cluster has revoked. An old kit has them as current.
func (r *Register) RetireRevoked(backup *node.Restored) error {
	for _, c := range r.All() {
		if c.Retired || !backup.RevokesTLSKey(c.Name.Principal(), c.Key()) {
			continue
		}
		if err := c.Retire(r.ca); err != nil {
			return err
		}
	}
	return nil
}
