package ca

import (
	"cmp"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/signing"
)

// The keys of the CAs and of the organisation are either in their files, or behind the signing program. The file of
// such an external key has only its name and its public key, so it is copied and renamed like any other.

// OfOrganisation is the [SigningKey.Owner] of the organisation's key.
const OfOrganisation = "org"

// SigningKey is a key that a CA directory has a file for.
type SigningKey struct {
	Owner  string // the kind of a CA, or [OfOrganisation]
	IsNext bool   // it is a successor that does not sign yet
	signer crypto.Signer
}

// ExternalName returns the name that the signing program has for the key, or "" if the private key is in the file.
func (k SigningKey) ExternalName() string { return signing.NameOf(k.signer) }

// SigningKeys are the keys of a CA directory.
type SigningKeys []SigningKey

// ReadSigningKeys returns the keys in a directory. It does not run the signing program.
func ReadSigningKeys(dir string) (SigningKeys, error) {
	return listSigningKeys(func(name string) (crypto.Signer, error) {
		return pki.ReadSigningKey(filepath.Join(dir, name))
	})
}

// ListSigningKeys is like [ReadSigningKeys].
func (f Files) ListSigningKeys() (SigningKeys, error) {
	return listSigningKeys(func(name string) (crypto.Signer, error) {
		if f[name] == nil {
			return nil, fs.ErrNotExist
		}
		return pki.ParseSigningKey(name, f[name])
	})
}

// listSigningKeys reads each key file that exists.
func listSigningKeys(read func(name string) (crypto.Signer, error)) (keys SigningKeys, failure error) {
	add := func(owner, present, next string) {
		for _, name := range []string{present, next} {
			if signer, err := read(name); err == nil {
				keys = append(keys, SigningKey{owner, name == next, signer})
			} else if !errors.Is(err, fs.ErrNotExist) {
				failure = cmp.Or(failure, err)
			}
		}
	}
	for _, kind := range Kinds {
		names := pki.AuthorityFiles(kind)
		add(string(kind), names[1], names[2])
	}
	add(OfOrganisation, orgKeyFile, orgNextKeyFile)
	return keys, failure
}

// Select returns the keys for which a function returns true.
func (keys SigningKeys) Select(wanted func(SigningKey) bool) SigningKeys {
	return slices.DeleteFunc(slices.Clone(keys), func(k SigningKey) bool { return !wanted(k) })
}

// IsOfCA reports whether the key belongs to a CA.
func (k SigningKey) IsOfCA() bool { return k.Owner != OfOrganisation }

// IssuesCertificates reports whether the key belongs to a CA, and is not a successor.
func (k SigningKey) IssuesCertificates() bool { return k.IsOfCA() && !k.IsNext }

// VouchesForServices reports whether a service's certificate depends on the key.
func (k SigningKey) VouchesForServices() bool {
	return !k.IsNext && (k.Owner == string(pki.Client) || k.Owner == OfOrganisation)
}

// ListExternalNames returns the names of the keys that are behind the signing program.
func (keys SigningKeys) ListExternalNames() (names []string) {
	for _, k := range keys {
		if name := k.ExternalName(); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// Probe returns an error unless the signing program can sign with each external key.
func (keys SigningKeys) Probe() error {
	for _, k := range keys {
		if err := signing.Probe(k.signer); err != nil {
			return err
		}
	}
	return nil
}

// ProbeKeys is [SigningKeys.Probe] for the wanted keys of a directory. It leaves an unreadable file to the code that
// needs it, which has the advice for it.
func ProbeKeys(dir string, wanted func(SigningKey) bool) error {
	keys, _ := ReadSigningKeys(dir)
	return keys.Select(wanted).Probe()
}

// AnyKey selects every key.
func AnyKey(SigningKey) bool { return true }

// KeyChoice says where new keys are kept. The zero value creates files, unless they would replace external keys.
type KeyChoice struct {
	External   string // if set, the signing program has the keys, named EXTERNAL-client, -peer, -operator and -org
	Files      bool   // create files, even in the place of external keys
	OrgKeyFile bool   // create a file for the organisation's key, even if External is set
}

// Check returns an error if the choice contradicts itself, or has an invalid name.
func (c KeyChoice) Check() error {
	switch {
	case c.External == "" && c.OrgKeyFile:
		return errors.New("--file-org-key requires --external-keys")
	case c.External == "":
		return nil
	case c.Files:
		return errors.New("--external-keys cannot be combined with --file-keys")
	}
	if err := signing.CheckName(c.External + "-" + string(pki.Operator)); err != nil {
		return errors.New("--external-keys: " + err.Error())
	}
	return nil
}

// checkStaysExternal refuses to follow external keys with files, unless the operator has asked for that.
func (c KeyChoice) checkStaysExternal(present SigningKeys) error {
	if names := present.ListExternalNames(); len(names) > 0 && c.External == "" && !c.Files {
		return &Error{Kind: Refused, Message: "the key " + names[0] + " is external, but the new one would be a file",
			Hint: "name the new keys with --external-keys NAME, or add --file-keys"}
	}
	return nil
}

// fetchUnusedKey returns the external key for an owner. It refuses one that is among the used keys.
func (c KeyChoice) fetchUnusedKey(owner string, algorithm signing.Algorithm, used SigningKeys) (crypto.Signer, error) {
	name := c.External + "-" + owner
	key, err := signing.Fetch(name, algorithm)
	if err != nil {
		return nil, err
	}
	for _, other := range used {
		if signing.HasPublicKey(key, other.signer.Public()) {
			return nil, newUsedKeyError(name, "the "+other.Owner+" key")
		}
	}
	return key, nil
}

func newUsedKeyError(name, use string) error {
	return &Error{Kind: Refused, Message: "the key " + name + " is already " + use,
		Hint: "each CA and the organisation need a key of their own, which has not been used before: check the name " +
			"in --external-keys, and the signing program"}
}

// obtainAuthorityKeys returns a key for each kind of CA. It saves nothing.
func (c KeyChoice) obtainAuthorityKeys(used SigningKeys) (keys map[pki.Kind]crypto.Signer, err error) {
	keys = map[pki.Kind]crypto.Signer{}
	for _, kind := range Kinds {
		if c.External == "" {
			keys[kind], err = pki.GenerateKey()
		} else {
			keys[kind], err = c.fetchUnusedKey(string(kind), signing.P256, used)
		}
		if err != nil {
			return nil, err
		}
		used = append(used, SigningKey{Owner: string(kind), signer: keys[kind]})
	}
	return keys, nil
}

// isOrgKeyExternal reports whether the organisation's new key is behind the signing program.
func (c KeyChoice) isOrgKeyExternal() bool { return c.External != "" && !c.OrgKeyFile }

// obtainOrgKey returns the key in a file of the organisation. If there is no such file, it returns a new key, which the
// caller must save.
func (c KeyChoice) obtainOrgKey(path string) (key crypto.Signer, isNew bool, err error) {
	if key, err = readOrgKey(path); !errors.Is(err, fs.ErrNotExist) {
		return key, false, err
	}
	present, _ := ReadSigningKeys(filepath.Dir(path))
	if own := present.Select(func(k SigningKey) bool { return !k.IsOfCA() }); len(own) > 0 {
		present = own // Otherwise the CAs show where this directory keeps its keys.
	}
	if err := c.checkStaysExternal(present); err != nil {
		return nil, false, err
	}
	if c.isOrgKeyExternal() {
		key, err = c.fetchUnusedKey(OfOrganisation, signing.Ed25519, present)
	} else {
		_, key, err = ed25519.GenerateKey(rand.Reader)
	}
	return key, true, err
}

// MatchesOrganisation reports whether an organisation has its key where the choice says, if that says anything.
func (c KeyChoice) MatchesOrganisation(o *Organisation) bool {
	return c == KeyChoice{} || o.CanSign() && c.matchesOrgKey(o.key)
}

// matchesOrgKey reports whether a key of the organisation is where the choice says, if that says anything.
func (c KeyChoice) matchesOrgKey(key crypto.Signer) bool {
	if c.isOrgKeyExternal() {
		return signing.NameOf(key) == c.External+"-"+OfOrganisation
	}
	return c == KeyChoice{} || signing.NameOf(key) == ""
}
