package ca

import (
	"cmp"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// Member is a service that gets a new certificate.
type Member struct {
	Name     string
	Key      [32]byte // its identity key; zero if that is unknown
	Replaces bool     // the key takes the place of another that is signed for the name
	Lifetime time.Duration
}

// IssueToMember calls issue with a CA that puts the organisation's membership into a service's certificate. It signs
// the name for the member's key, unless it is signed for another that the member does not replace. It stores the name
// only if issue succeeds, because a key that gets no certificate may be discarded. o may be nil.
func (o *Organisation) IssueToMember(a *pki.Authority, member Member, issue func(*pki.Authority) error) error {
	if o == nil {
		return issue(a)
	}
	signed, err := o.Name(member.Name)
	if err == nil {
		err = o.CheckName(member.Name)
	}
	if err != nil {
		return err
	}
	hasKey := member.Key != [32]byte{}
	signs := o.CanSign() && hasKey && (signed == nil || signed.Key == member.Key || member.Replaces)
	if signs {
		signed, err = o.draftName(member.Name, member.Key, cmp.Or(member.Lifetime, pki.LeafLifetime))
		if err != nil {
			return err
		}
	}
	m := o.baseMembership()
	if signed != nil && signed.Signer.Key == o.Signer.Key && (signed.Key == member.Key || !hasKey) {
		m.Name = signed
	}
	if err := issue(a.WithUnit(m.Unit())); err != nil || !signs {
		return err
	}
	return o.registerStatement(signed)
}

// authorityForRenewal returns the CA that puts the organisation's membership into the renewal of c, and renews the
// signed name too. o may be nil.
//
// A directory from an old recovery kit may know less than the certificate. It then takes the signed name from the
// certificate, and does not loosen its rules. After a restore, such a name stays as it is until an operator confirms
// it.
func (o *Organisation) authorityForRenewal(a *pki.Authority, c *Certificate, lifetime time.Duration,
) (*pki.Authority, error) {
	had, _ := org.MembershipOf(c.X509())
	if o == nil || c.Name.Role != pki.Service || o.isBehind(had) {
		return a, nil // The renewal keeps what the certificate has.
	}
	if err := a.ProbeKey(); err != nil { // Otherwise the name would be renewed without its certificate.
		return nil, err
	}
	signed, err := o.Name(c.Name.ID)
	waits := false
	if err == nil && had != nil && had.Name != nil && had.Name.From(o.Signer.Key) &&
		(signed == nil && !o.WasWithdrawn(c.Name.ID) || signed != nil && had.Name.Since.After(signed.Since)) {
		signed = had.Name
		waits = o.isRestored()
		if waits {
			err = o.takeReportedStatement(signed)
		} else {
			err = o.registerStatement(signed)
		}
	}
	if err == nil && signed != nil && o.CanSign() && !waits {
		lifetime = cmp.Or(lifetime, pki.LeafLifetime)
		if own := signed.Until.Sub(signed.Issued); own < a.Lifetime(c.Certificate)-time.Minute {
			lifetime = min(lifetime, own) // It was chosen apart from the certificate's.
		}
		signed, err = o.issueStatement(signed, lifetime)
	}
	m := o.baseMembership()
	if signed != nil && signed.Signer.Key == o.Signer.Key {
		m.Name = signed
	}
	if had != nil && !had.Enforced.IsZero() {
		m.Enforced = had.Enforced
	}
	return a.WithUnit(m.Unit()), err
}

// isBehind reports whether this directory is outdated, because a certificate's membership m names the successor of its
// key. m may be nil.
func (o *Organisation) isBehind(m *org.Membership) bool {
	return m != nil && m.Signer.Key != o.Signer.Key && m.Signer.SpeaksFor(o.Signer.Key)
}

// Outdates reports whether the certificate of a service lacks the organisation's key or its enforcement. o may be nil.
func (o *Organisation) Outdates(c *Certificate) bool {
	if o == nil || c.Name.Role != pki.Service {
		return false
	}
	had, _ := org.MembershipOf(c.X509())
	if had == nil || o.isBehind(had) {
		return had == nil
	}
	return had.Signer.Key != o.Signer.Key || had.Enforced.IsZero() && !o.Enforced.IsZero()
}

// identityKeyIn returns the public key of the identity with a name in a directory, or zero if there is none.
func identityKeyIn(dir, name string) [32]byte {
	b, _ := files.ReadFile(filepath.Join(dir, "identity.key"))
	defer clear(b)
	if found, key, _, err := envelope.PublicIdentity(b); err == nil && found == name {
		return key
	}
	return [32]byte{}
}

// SignLocal signs the unsigned services whose identities are in the same tree as the CAs, and returns their statements.
func (o *Organisation) SignLocal(certificates *Register) (all []*org.Statement, err error) {
	for _, c := range certificates.All() {
		if c.Name.Role != pki.Service || !o.isActive(c) || o.WasWithdrawn(c.Name.ID) {
			continue
		}
		key := findLocalKey(c)
		signed, err := o.Name(c.Name.ID)
		if err == nil && signed == nil && key != [32]byte{} {
			lifetime, _, _ := c.Lifetime(o.dir)
			signed, err = o.SignName(c.Name.ID, key, lifetime)
			all = append(all, signed)
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}
