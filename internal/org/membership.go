package org

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// UnitPrefix begins the organizational unit of a certificate's subject that contains a [Membership].
const UnitPrefix = "org1:"

// Membership is what the certificate of a service says about the service's organisation. A client that starts with
// nothing but its credentials learns from it whose signatures count.
type Membership struct {
	Signer   Signer
	Enforced time.Time // since when unsigned names are refused; zero if they are not
	// Name is the signed name of the certificate's holder, or nil. Nodes store it when the holder connects, so a
	// service is signed even if it was created while the cluster was down, or runs a client that knows no signed names.
	Name *Statement
}

// Marshal encodes m. It leaves out the parts of the signed name that the certificate has anyway.
func (m *Membership) Marshal() []byte {
	b := m.Signer.append(appendTime(nil, m.Enforced))
	if s := m.Name; s != nil {
		b = append(append(s.appendTimes(b), s.Key[:]...), s.signature[:]...)
	}
	return b
}

// ParseMembership parses the membership of the service with a name.
func ParseMembership(b []byte, name string) (*Membership, error) {
	r := codec.NewReader(b)
	m := &Membership{Enforced: readTime(&r), Signer: readSigner(&r)}
	if r.Err() == nil && r.Len() > 0 {
		m.Name = &Statement{
			Kind: Name, Subject: name, Signer: m.Signer,
			Since: readTime(&r), Issued: readTime(&r), Until: readTime(&r), Key: r.Array32(),
		}
		copy(m.Name.signature[:], r.Take(ed25519.SignatureSize))
	}
	err := r.Done()
	if err == nil && m.Name != nil {
		err = m.Name.check()
	}
	if err != nil {
		return nil, fmt.Errorf("the organisation's key is malformed: %w", err)
	}
	return m, nil
}

// Unit returns m as an organizational unit.
func (m *Membership) Unit() string {
	return UnitPrefix + base64.RawStdEncoding.EncodeToString(m.Marshal())
}

// MembershipOf returns the membership in a certificate, or nil if it has none.
func MembershipOf(c *x509.Certificate) (*Membership, error) {
	for _, unit := range c.Subject.OrganizationalUnit {
		if text, is := strings.CutPrefix(unit, UnitPrefix); is {
			b, err := base64.RawStdEncoding.DecodeString(text)
			if err != nil {
				return nil, fmt.Errorf("the organisation's key is malformed: %w", err)
			}
			return ParseMembership(b, c.Subject.CommonName)
		}
	}
	return nil, nil
}

// Joined returns the earliest date in m, or zero if it has none.
func (m *Membership) Joined() time.Time {
	if m.Name != nil && (m.Enforced.IsZero() || m.Name.Since.Before(m.Enforced)) {
		return m.Name.Since
	}
	return m.Enforced
}

// SameRules reports whether the holders of two memberships accept the same names. Either may be nil.
func (m *Membership) SameRules(other *Membership) bool {
	if m == nil || other == nil {
		return m == other
	}
	return m.Signer.Key == other.Signer.Key && m.Enforced.Equal(other.Enforced)
}

// Admits returns an error unless a renewed certificate may have the membership next. Otherwise whoever can renew
// certificates could become everybody's organisation. Either may be nil.
func (m *Membership) Admits(next *Membership) error {
	switch {
	case m == nil:
		return nil
	case next == nil:
		return errors.New("it does not name the organisation's key")
	case !next.Signer.SpeaksFor(m.Signer.Key):
		return errors.New("it names another organisation key, which the present one has not signed")
	case !m.Enforced.IsZero() && (next.Enforced.IsZero() || next.Enforced.After(m.Enforced)):
		return errors.New("it would admit unsigned names that the present one refuses")
	}
	return nil
}

// RequestUnitPrefix begins the organizational unit with which a certificate request names the identity key to sign.
const RequestUnitPrefix = "key1:"

// RequestUnit returns the organizational unit for an identity key.
func RequestUnit(key [32]byte) string {
	return RequestUnitPrefix + base64.RawStdEncoding.EncodeToString(key[:])
}

// RequestedKey returns the identity key that a certificate request names.
func RequestedKey(request *x509.CertificateRequest) (key [32]byte, found bool) {
	for _, unit := range request.Subject.OrganizationalUnit {
		text, is := strings.CutPrefix(unit, RequestUnitPrefix)
		if b, err := base64.RawStdEncoding.DecodeString(text); is && err == nil && len(b) == len(key) {
			return [32]byte(b), true
		}
	}
	return key, false
}
