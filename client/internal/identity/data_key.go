package identity

import (
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
)

// FindIdentity returns the identity with a key: the present one, the prepared one, a former one, or one in a file of
// any service. It returns nil if there is none. Use the result only to open what was sealed to it.
func (h *Holder) FindIdentity(key [32]byte, paths []string) (*envelope.Identity, error) {
	self := h.Identity()
	for _, id := range []*envelope.Identity{self, h.prepared.Load()} {
		if id != nil && id.PublicKey() == key {
			return id, nil
		}
	}
	if id, err := h.config.Former.Load(self, key); id != nil || err != nil {
		return id, err
	}
	for _, path := range paths {
		id, err := readKeyOfAnyName(path, key, h.config.Former.Passphrase)
		if err != nil {
			return nil, errs.New(errs.CodeConfig, err, "cannot read a former identity key from %s", path)
		} else if id != nil {
			return id, nil
		}
	}
	return nil, nil
}

// readKeyOfAnyName returns the identity with a key from a key file or a credentials file, or nil if it has no such key.
func readKeyOfAnyName(path string, key [32]byte, ask Ask) (*envelope.Identity, error) {
	name, _, _, err := ReadPublic(path)
	if err != nil {
		return nil, err
	}
	b, err := findKeyBytes(path, name, key)
	if b == nil {
		return nil, err
	}
	return openKey(path, b, ask)
}
