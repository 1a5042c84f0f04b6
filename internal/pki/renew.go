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
	"strings"
	"time"
)

// Certificate is a leaf (non-CA) certificate. It may have expired.
type Certificate struct {
	Name          Name
	Issued, Until time.Time
	parsed        *x509.Certificate
	hosts         []string // those that a renewal names
	unattended    bool

	Authority []byte // the certificate of its CA in DER; set only by [Credentials.CheckRenewal]
}

// ParseCertificate parses the first certificate in PEM text.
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

// ParseCertificateDER parses a DER-encoded certificate.
func ParseCertificateDER(der []byte) (*Certificate, error) {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return newCertificate(cert)
}

// PeerCertificate returns the certificate that the other side of a connection presented.
func PeerCertificate(s tls.ConnectionState) (*Certificate, error) {
	if len(s.PeerCertificates) == 0 {
		return nil, errors.New("no certificate was presented")
	}
	return newCertificate(s.PeerCertificates[0])
}

func newCertificate(cert *x509.Certificate) (*Certificate, error) {
	name, err := NameOf(cert)
	hosts := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	unattended := cert.SerialNumber.BitLen() == unattendedBit+1
	return &Certificate{name, IssuedAt(cert), cert.NotAfter, cert, hosts, unattended, nil}, err
}

// ForHosts returns the same certificate, whose renewal will name other DNS names and IP addresses.
func (c *Certificate) ForHosts(hosts []string) *Certificate {
	moved := *c
	moved.hosts = hosts
	return &moved
}

// CheckHost returns an error unless a host is an IP address or a DNS name without wildcards.
func CheckHost(host string) error {
	invalid := func(label string) bool {
		return label == "" || strings.Trim(strings.ToLower(label), "abcdefghijklmnopqrstuvwxyz0123456789-_") != ""
	}
	labels := strings.Split(host, ".")
	mistypedIP := strings.Trim(labels[len(labels)-1], "0123456789") == "" // no top-level domain is a number
	if net.ParseIP(host) == nil && (mistypedIP || slices.ContainsFunc(labels, invalid)) {
		return fmt.Errorf("%q is neither an IP address nor a DNS name", host)
	}
	return nil
}

// IsMarked reports whether the serial number shows that a version after SealMQ 0.3.0 has issued the certificate.
func (c *Certificate) IsMarked() bool { return c.parsed.SerialNumber.Bit(markBit) == 1 }

// DER returns the certificate in DER form.
func (c *Certificate) DER() []byte { return c.parsed.Raw }

// X509 returns the parsed certificate. The caller must not modify it.
func (c *Certificate) X509() *x509.Certificate { return c.parsed }

// PEM returns the certificate in PEM form.
func (c *Certificate) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.DER()})
}

// PublicKey returns the certificate's public key in DER form.
func (c *Certificate) PublicKey() []byte { return c.parsed.RawSubjectPublicKeyInfo }

// Signed reports whether this CA, rather than its predecessor, signed a certificate.
func (a *Authority) Signed(c *Certificate) bool { return c.parsed.CheckSignatureFrom(a.cert) == nil }

// Lifetime returns a certificate's intended validity period. It returns LeafLifetime if the expiry of this CA or its
// predecessor shortened the period. It also does so if the period is within an hour of LeafLifetime, because early
// versions did not record the exact time of issue.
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

// Check returns an error unless this CA or its predecessor signed the certificate for a name in its trust domain.
func (a *Authority) Check(c *Certificate) error {
	known := slices.ContainsFunc(append(slices.Clone(a.others), a.cert), func(authority *x509.Certificate) bool {
		return c.parsed.CheckSignatureFrom(authority) == nil
	})
	if !known || c.Name.Kind != a.kind || c.Name.Cluster != a.cluster {
		return errors.New("was not signed by this cluster's " + string(a.kind) + " CA")
	}
	return nil
}

// Renew reissues a certificate that this CA or its predecessor signed, even if it has expired. The new certificate has
// the same name and hosts. It also has the same key, unless newKey is set. Only then does the result contain a private
// key.
func (a *Authority) Renew(c *Certificate, newKey bool, lifetime time.Duration) (Leaf, error) {
	old, name, hosts := c.parsed, c.Name, c.hosts
	if err := a.Check(c); err != nil {
		return Leaf{}, err
	}
	if a.replacement.Millis == 0 {
		a = a.Replacing(ReplacementOf(old))
	}
	a = a.Unattended(c.unattended)
	for _, unit := range old.Subject.OrganizationalUnit {
		if a.unit == "" && !strings.HasPrefix(unit, replacementPrefix) {
			a.unit = unit
		}
	}
	if newKey {
		return a.issue(name.Role, name.ID, hosts, lifetime)
	}
	key, ok := old.PublicKey.(*ecdsa.PublicKey)
	if !ok {
		return Leaf{}, fmt.Errorf("has an unsupported key type: %T", old.PublicKey)
	}
	der, err := a.sign(name.Role, name.ID, hosts, lifetime, key)
	if err != nil {
		return Leaf{}, err
	}
	return Leaf{CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}, nil
}
