package ca

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/wire"
)

// A replaced identity key must stop working, even if nobody signs its successor. Whoever sees a successor leaves a
// note, and no renewal extends a key that has one. Seeing is no reason to sign, because a thief may have rekeyed.

// Succeeds reports whether rekeys lead from a former key to the present one in credentials. A prepared key is no
// successor. It reports false for keys that have a passphrase.
func Succeeds(parts credentials.Files, former [32]byte) bool {
	id, err := envelope.ParseIdentity(parts[credentials.Identity])
	if err != nil || id.UnmarshalFormer(parts[credentials.Lineage]) != nil {
		return false
	}
	rekeys, _ := lineage.Verify(id.Lineage(), id.PublicKey())
	return rekeys.Since(former) != nil
}

// successorFileOf returns the path of the note that has the fingerprint of a signed key's successor.
func (o *Organisation) successorFileOf(name string, key [32]byte) string {
	return filepath.Join(o.dir, "signed", "replaced", fmt.Sprintf("%s.%x", name, key[:8]))
}

// NoteSuccessor notes that the key with a fingerprint replaces the one that is signed for a name. It does nothing if
// the name is not signed, or if that key is or was signed itself. o may be nil.
func (o *Organisation) NoteSuccessor(name, fingerprint string) error {
	if o == nil {
		return nil
	}
	signed, err := o.Name(name)
	if signed == nil {
		return err
	}
	history, err := o.History()
	wasSigned := func(s *org.Statement) bool { return s.Subject == name && envelope.Fingerprint(s.Key) == fingerprint }
	if err != nil || wasSigned(signed) || slices.ContainsFunc(history, wasSigned) {
		return err
	}
	path := o.successorFileOf(name, signed.Key)
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return ignoreReadOnly(err)
	}
	return ignoreReadOnly(durable.Replace(path, []byte(fingerprint)))
}

// NoteSuccessorIn is [Organisation.NoteSuccessor] for the key in credentials, if it succeeds the signed one.
func (o *Organisation) NoteSuccessorIn(parts credentials.Files) error {
	name, key, _, err := envelope.PublicIdentity(parts[credentials.Identity])
	if o == nil || err != nil || parts[credentials.Lineage] == nil {
		return nil
	}
	signed, err := o.Name(name)
	if signed == nil || !Succeeds(parts, signed.Key) {
		return err
	}
	return o.NoteSuccessor(name, envelope.Fingerprint(key))
}

// FindSuccessor returns the fingerprint of the key that has replaced that of a signed name, or "" if none is known.
func (o *Organisation) FindSuccessor(s *org.Statement) string {
	if s.Kind != org.Name {
		return ""
	}
	fingerprint, _ := files.ReadFile(o.successorFileOf(s.Subject, s.Key))
	return string(fingerprint)
}

// forgetSuccessor removes the note about the successor of a name's key, if there is one.
func (o *Organisation) forgetSuccessor(name string, key [32]byte) error {
	signed := &org.Statement{Kind: org.Name, Subject: name, Key: key}
	if !o.CanSign() || pki.CheckID(name) != nil || o.FindSuccessor(signed) == "" {
		return nil
	}
	return ignoreReadOnly(removeDurably(o.successorFileOf(name, key)))
}

// ListReplaced returns the signed names whose key has a successor, except those of services that have left.
func (o *Organisation) ListReplaced(certificates *Register) ([]*org.Statement, error) {
	if notes, _ := files.Glob(o.dir, "signed/replaced/*"); len(notes) == 0 {
		return nil, nil
	}
	names, err := o.readStatements(signedNames)
	return slices.DeleteFunc(names, func(s *org.Statement) bool {
		known := certificates.Of(s.Subject)
		return o.FindSuccessor(s) == "" || len(known) > 0 && !slices.ContainsFunc(known, isRenewable)
	}), err
}

// FindWaitingName returns the signed name from a backup or the cluster that nobody has confirmed yet, or nil.
func (o *Organisation) FindWaitingName(name string) (*org.Statement, error) {
	waiting, _, err := o.Unconfirmed()
	for _, s := range waiting {
		if s.Kind == org.Name && s.Subject == name {
			return s, nil
		}
	}
	return nil, err
}

// IsLost reports whether a certificate is from the identity that a replacement takes the place of.
func IsLost(c *pki.Certificate, by pki.Replacement) bool {
	earlier := pki.ReplacementOf(c.X509())
	return earlier.Key != by.Key && earlier.Millis <= by.Millis && !c.Issued.After(time.UnixMilli(by.Millis))
}

// RetireLost retires the certificates of a service's lost identity, and returns the keys to revoke. They include the
// identity keys only once the replacement is signed, because a cluster refuses the statement of a revoked key. signer
// may be nil.
func (r *Register) RetireLost(name string, by pki.Replacement, signer *Organisation) (wire.KeyRevoke, error) {
	keys := wire.KeyRevoke{Subject: name}
	for _, c := range r.Of(name) {
		if !IsLost(c.Certificate, by) {
			continue
		}
		keys.TLSKeys = append(keys.TLSKeys, c.Key())
		if err := ignoreReadOnly(c.Retire(r.ca)); err != nil {
			return keys, err
		}
	}
	if signer == nil {
		return keys, nil
	}
	present, err := signer.Name(name)
	if present == nil || present.Key != by.Key {
		return keys, cmp.Or(err, signer.NoteSuccessor(name, envelope.Fingerprint(by.Key)))
	}
	former, err := signer.findKeysBefore(present.Since, name)
	keys.IdentityKeys = slices.DeleteFunc(former, func(key [32]byte) bool { return key == by.Key })
	keys.Successor = present.Marshal()
	return keys, err
}
