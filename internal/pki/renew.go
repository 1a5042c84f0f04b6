package pki

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

// Certificate is a certificate of somebody who is not an authority. It may have expired.
type Certificate struct {
	Name          Name
	Issued, Until time.Time
	parsed        *x509.Certificate
}

// ParseCertificate reads the first certificate of a text in PEM.
func ParseCertificate(text []byte) (*Certificate, error) {
	certs, err := parseCerts(text)
	if err != nil {
		return nil, err
	}
	return newCertificate(certs[0])
}

// ReadCertificate reads the first certificate of a file. It refuses devices and huge files.
func ReadCertificate(path string) (*Certificate, error) {
	certs, err := readCerts(path)
	if err != nil {
		return nil, err
	}
	c, err := newCertificate(certs[0])
	if err != nil {
		return nil, &FileError{path, err.Error()}
	}
	return c, nil
}

// ParseCertificateDER reads a certificate as it comes over a connection.
func ParseCertificateDER(der []byte) (*Certificate, error) {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return newCertificate(cert)
}

// PeerCertificate returns the certificate that the other side of a connection has shown.
func PeerCertificate(s tls.ConnectionState) (*Certificate, error) {
	if len(s.PeerCertificates) == 0 {
		return nil, errors.New("no certificate was shown")
	}
	return newCertificate(s.PeerCertificates[0])
}

func newCertificate(cert *x509.Certificate) (*Certificate, error) {
	name, err := NameOf(cert)
	return &Certificate{name, IssuedAt(cert), cert.NotAfter, cert}, err
}

// DER returns the certificate's bytes.
func (c *Certificate) DER() []byte { return c.parsed.Raw }

// PEM returns the certificate as it stands in a file.
func (c *Certificate) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.DER()})
}

// PublicKey returns the public key that the certificate is for, in DER.
func (c *Certificate) PublicKey() []byte { return c.parsed.RawSubjectPublicKeyInfo }

// Signed reports whether this authority has signed a certificate, and not its predecessor.
func (a *Authority) Signed(c *Certificate) bool { return c.parsed.CheckSignatureFrom(a.cert) == nil }

// Lifetime returns for how long a certificate was meant to last. That is taken to be LeafLifetime if the end of this
// authority or its predecessor has cut it short, or if it is about as long: early versions did not record the time of
// issue exactly.
func (a *Authority) Lifetime(c *Certificate) time.Duration {
	lifetime := c.Until.Sub(c.Issued)
	cut := slices.ContainsFunc(append(slices.Clone(a.others), a.cert), func(authority *x509.Certificate) bool {
		return authority.NotAfter.Equal(c.Until)
	})
	if cut || (lifetime-LeafLifetime).Abs() < time.Hour {
		return LeafLifetime
	}
	return lifetime
}

// Check returns an error unless this authority or its predecessor has signed a certificate, for a name of its own.
func (a *Authority) Check(c *Certificate) error {
	known := slices.ContainsFunc(append(slices.Clone(a.others), a.cert), func(authority *x509.Certificate) bool {
		return c.parsed.CheckSignatureFrom(authority) == nil
	})
	if !known || c.Name.Kind != a.kind || c.Name.Cluster != a.cluster {
		return errors.New("was not signed by this cluster's " + string(a.kind) + " authority")
	}
	return nil
}

// Renew signs a certificate again that this authority or its predecessor has signed, also one that has expired. The new
// one has the same name and hosts. It is for the same key, unless newKey is set; only then does the result have a
// private key.
func (a *Authority) Renew(c *Certificate, newKey bool, lifetime time.Duration) (Leaf, error) {
	old, name := c.parsed, c.Name
	if err := a.Check(c); err != nil {
		return Leaf{}, err
	}
	a = a.Replacing(ReplacementOf(old))
	hosts := append([]string(nil), old.DNSNames...)
	for _, ip := range old.IPAddresses {
		hosts = append(hosts, net.IP(ip).String())
	}
	if newKey {
		return a.issue(name.Role, name.ID, hosts, lifetime)
	}
	key, ok := old.PublicKey.(*ecdsa.PublicKey)
	if !ok {
		return Leaf{}, fmt.Errorf("has a key of another kind: %T", old.PublicKey)
	}
	der, err := a.sign(name.Role, name.ID, hosts, lifetime, key)
	if err != nil {
		return Leaf{}, err
	}
	return Leaf{CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}, nil
}
