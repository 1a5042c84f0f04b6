package local

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// FindReplacedUnder returns the keys of a principal that were replaced under its block: they are older than the block,
// and their successors are not. signer may be nil.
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
		if s.Subject == principal && s.Key != present.Key && s.Since.Before(block) {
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
