package pki

import (
	"crypto/x509"
	"time"
)

// Life describes a certificate's validity period and issuer.
type Life struct {
	Kind      string
	Authority bool    // true for a CA certificate
	Signer    [8]byte // a prefix of the issuing CA's key ID
	// The certificate is valid from FromMillis until UntilMillis, and is due for renewal at RenewMillis.
	FromMillis, RenewMillis, UntilMillis int64
}

// successionTime is how long before its end an authority should get a successor.
const successionTime = 365 * 24 * time.Hour

func lifeOf(c *x509.Certificate) Life {
	name, _ := NameOf(c)
	signer, ahead, authority := c.AuthorityKeyId, renewalTime, c.IsCA && name.Role != Issuing
	if authority {
		name, _ = authorityOf(c)
		signer, ahead = c.SubjectKeyId, successionTime
	}
	l := Life{
		Kind: string(name.Kind), Authority: authority, FromMillis: c.NotBefore.UnixMilli(),
		RenewMillis: renewFrom(c, ahead).UnixMilli(), UntilMillis: c.NotAfter.UnixMilli(),
	}
	copy(l.Signer[:], signer)
	return l
}

func renewFrom(c *x509.Certificate, ahead time.Duration) time.Time {
	return c.NotAfter.Add(-min(ahead, c.NotAfter.Sub(c.NotBefore)/3))
}

// IsTemporary reports whether a client's certificate with a lifetime is meant to expire.
func IsTemporary(lifetime time.Duration) bool { return lifetime < LeafLifetime-time.Hour }

// Life describes the certificate.
func (c *Certificate) Life() Life { return lifeOf(c.parsed) }

// Lives describes the certificate in use, followed by the trusted CAs.
func (c *Credentials) Lives() []Life {
	l := c.loaded.Load()
	return append([]Life{lifeOf(l.leaf)}, l.authorities...)
}

// LivesIn describes the certificates in a file.
func LivesIn(path string) (all []Life, err error) {
	certs, err := readCerts(path)
	for _, c := range certs {
		all = append(all, lifeOf(c))
	}
	return all, err
}
