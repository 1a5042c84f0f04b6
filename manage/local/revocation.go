package local

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/org"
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
	history, err := signer.History()
	for _, s := range history {
		if s.Subject == principal && s.Key != present.Key && s.Since.Before(block) &&
			signer.findRoutineRekey(s).Before(block) {
			keys.IdentityKeys = append(keys.IdentityKeys, s.Key)
		}
	}
	keys.Successor = present.Marshal()
	// Only a replacement certainly came with its certificate. Any other identity key may have been deployed later.
	keys.Drain = len(newer) == 0 || slices.ContainsFunc(newer, func(c *Certificate) bool {
		return pki.ReplacementOf(c.X509()).Key != present.Key
	})
	return keys, err
}

func (o *Organisation) routineFileOf(s *org.Statement) string {
	return filepath.Join(o.dir, "signed", "routine", fmt.Sprintf("%s.%x", s.Subject, s.Key[:8]))
}

// NoteRoutineRekey notes that the signed key of a name is about to give way to next in a routine rekey. A block that is
// left from earlier, as from a stolen certificate, then does not get that key revoked.
func (o *Organisation) NoteRoutineRekey(name string, next [32]byte) error {
	signed, err := o.Name(name)
	if signed == nil || signed.Key == next {
		return err
	}
	path := o.routineFileOf(signed)
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.Replace(path, []byte(time.Now().UTC().Format(time.RFC3339Nano)))
}

// findRoutineRekey returns when a routine rekey replaced a signed key. Without a readable note, it returns zero.
func (o *Organisation) findRoutineRekey(s *org.Statement) time.Time {
	text, _ := files.ReadFile(o.routineFileOf(s))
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
