package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"net/url"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

const (
	authorityLifetime = 10 * 365 * 24 * time.Hour
	// LeafLifetime is the default validity period of a certificate.
	LeafLifetime = 365 * 24 * time.Hour
	// backdate allows for clocks that are behind the issuer's. A certificate that lasts long begins a day before it is
	// issued; another one earlier by a tenth of its life, but by backdate at least.
	backdate     = 5 * time.Minute
	backdateMost = 24 * time.Hour
	// issuedForm is the form of the time in a certificate's subject, as its serialNumber, at which it was issued.
	issuedForm = "20060102150405Z"
)

// Authority is a certificate authority (CA) that signs certificates of one kind for one cluster.
type Authority struct {
	kind    Kind
	cluster [16]byte
	cert    *x509.Certificate
	key     crypto.Signer
	others  []*x509.Certificate // its predecessor or successor, if there is one

	replacement Replacement // see Replacing
	unit        string      // see WithUnit
	unattended  bool        // see Unattended
}

// GenerateKey returns a new private key for a CA.
func GenerateKey() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// CreateAuthority creates a CA with a new key.
func CreateAuthority(kind Kind, cluster [16]byte) (*Authority, error) {
	key, err := GenerateKey()
	if err != nil {
		return nil, err
	}
	return CreateAuthorityWithKey(kind, cluster, key)
}

// CreateAuthorityWithKey creates a CA with a P-256 key, which may be external.
func CreateAuthorityWithKey(kind Kind, cluster [16]byte, key crypto.Signer) (*Authority, error) {
	if _, known := roles[kind]; !known {
		return nil, fmt.Errorf("there is no %q CA", kind)
	}
	now := time.Now()
	domain := domainOf(kind, cluster)
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{CommonName: "SealMQ " + string(kind) + " authority"},
		URIs:      []*url.URL{domain},
		NotBefore: now.Add(-backdateMost), NotAfter: now.Add(authorityLifetime),
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, IsCA: true, BasicConstraintsValid: true,
		MaxPathLenZero: true,
		// Other software that trusts this authority should not accept names of other trust domains from it either.
		PermittedURIDomains: []string{domain.Host}, PermittedDNSDomainsCritical: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("signing the %s CA certificate: %w", kind, err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return &Authority{kind: kind, cluster: cluster, cert: cert, key: key}, nil
}

// markBit is set in every serial number; see [Certificate.IsMarked].
const markBit = 128

func serial() *big.Int {
	n, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		panic(err) // crypto/rand does not fail
	}
	return n.SetBit(n, markBit, 1)
}

// CertFile returns the path of the certificate of a CA that was saved in dir.
func CertFile(dir string, kind Kind) string { return filepath.Join(dir, string(kind)+".crt") }

// KeyFile returns the path of a CA's key. Anyone who can use that key can issue certificates for any name.
func KeyFile(dir string, kind Kind) string { return filepath.Join(dir, string(kind)+".key") }

// Save writes the CA to dir, creating the directory if necessary. It does not overwrite an existing CA.
func (a *Authority) Save(dir string) error {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	leaf, err := a.leaf(a.cert.Raw, a.key)
	if err != nil {
		return err
	}
	return leaf.Save(CertFile(dir, a.kind), KeyFile(dir, a.kind))
}

// LoadAuthority reads a CA that [Authority.Save] wrote.
func LoadAuthority(dir string, kind Kind) (*Authority, error) {
	key, err := readAuthorityKey(KeyFile(dir, kind))
	if err != nil {
		return nil, err
	}
	certs, err := readCerts(CertFile(dir, kind))
	if err != nil {
		return nil, err
	}
	cert, others := splitByKey(certs, key)
	if cert == nil {
		return nil, &FileError{CertFile(dir, kind), "does not match the key in " + KeyFile(dir, kind)}
	}
	domain, err := authorityOf(cert)
	if err != nil {
		return nil, &FileError{CertFile(dir, kind), err.Error()}
	}
	if domain.Kind != kind {
		return nil, &FileError{CertFile(dir, kind), fmt.Sprintf("is the %s CA, not the %s CA", domain.Kind,
			kind)}
	}
	if time.Now().After(cert.NotAfter) {
		return nil, &FileError{CertFile(dir, kind), "expired on " + cert.NotAfter.UTC().Format(time.RFC3339)}
	}
	return &Authority{kind: kind, cluster: domain.Cluster, cert: cert, key: key, others: others}, nil
}

// Kind returns the CA's kind.
func (a *Authority) Kind() Kind { return a.kind }

// ProbeKey returns an error if the CA's key is external, and the signing program cannot sign with it.
func (a *Authority) ProbeKey() error { return signing.Probe(a.key) }

// Cluster returns the ID of the CA's cluster.
func (a *Authority) Cluster() [16]byte { return a.cluster }

// Leaf is a certificate and its private key.
type Leaf struct {
	CertPEM, KeyPEM []byte
}

// Save writes both files; the key is readable by its owner only. It does not replace files.
func (l Leaf) Save(certPath, keyPath string) error {
	for _, f := range []struct {
		path string
		data []byte
		mode fs.FileMode
	}{{keyPath, l.KeyPEM, 0o600}, {certPath, l.CertPEM, 0o644}} {
		if len(f.data) == 0 {
			continue
		}
		if err := durable.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
			return err
		}
		if err := durable.Create(f.path, f.data, f.mode); err != nil {
			return err
		}
	}
	return nil
}

// IssueNode issues a node certificate with a new key. The node can use it both as a server and as a client.
func (a *Authority) IssueNode(node string, hosts []string, lifetime time.Duration) (Leaf, error) {
	return a.issue(Node, node, hosts, lifetime)
}

// IssueService issues a service's client certificate with a new key.
func (a *Authority) IssueService(name string, lifetime time.Duration) (Leaf, error) {
	return a.issue(Service, name, nil, lifetime)
}

// IssueMonitor issues a certificate with a new key for a program that reads metrics.
func (a *Authority) IssueMonitor(name string, lifetime time.Duration) (Leaf, error) {
	return a.issue(Monitor, name, nil, lifetime)
}

// IssueViewer issues a certificate with a new key for a program that reads what operators may read.
func (a *Authority) IssueViewer(name string, lifetime time.Duration) (Leaf, error) {
	return a.issue(Viewer, name, nil, lifetime)
}

// IssueOperator issues an operator certificate with a new key.
func (a *Authority) IssueOperator(name string, lifetime time.Duration) (Leaf, error) {
	return a.issue(Human, name, nil, lifetime)
}

// IssueIssuer issues the certificate of an [Issuer] with a new key.
func (a *Authority) IssueIssuer(name string, lifetime time.Duration) (Leaf, error) {
	return a.issue(Issuing, name, nil, lifetime)
}

func (a *Authority) issue(role Role, id string, hosts []string, lifetime time.Duration) (Leaf, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Leaf{}, err
	}
	der, err := a.sign(role, id, hosts, lifetime, key.Public().(*ecdsa.PublicKey))
	if err != nil {
		return Leaf{}, err
	}
	return a.leaf(der, key)
}

func (a *Authority) sign(
	role Role, id string, hosts []string, lifetime time.Duration, key *ecdsa.PublicKey,
) ([]byte, error) {
	name := Name{Kind: a.kind, Cluster: a.cluster, Role: role, ID: id}
	if err := name.check(); err != nil {
		return nil, err
	}
	if role == Person {
		return nil, errors.New("the certificate of a person comes from signing in, and cannot be renewed")
	}
	if lifetime <= 0 {
		lifetime = LeafLifetime
	}
	now := time.Now()
	notAfter := now.Add(lifetime)
	if notAfter.After(a.cert.NotAfter) {
		notAfter = a.cert.NotAfter // nobody accepts a certificate for longer than its authority's
	}
	notBefore := now.Add(-min(max(backdate, lifetime/10), backdateMost))
	if notBefore.Before(a.cert.NotBefore) {
		notBefore = a.cert.NotBefore
	}
	template := &x509.Certificate{
		SerialNumber: serial(), URIs: []*url.URL{name.URL()},
		Subject:   pkix.Name{CommonName: id, SerialNumber: now.UTC().Format(issuedForm)},
		NotBefore: notBefore, NotAfter: notAfter,
		KeyUsage: x509.KeyUsageDigitalSignature, BasicConstraintsValid: true,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if a.unattended {
		template.SerialNumber.SetBit(template.SerialNumber, unattendedBit, 1)
	}
	template.Subject.OrganizationalUnit = a.replacement.units()
	if a.unit != "" {
		template.Subject.OrganizationalUnit = append(template.Subject.OrganizationalUnit, a.unit)
	}
	if role == Issuing { // The CA's own path length keeps standard verifiers from accepting what it signs.
		template.IsCA, template.MaxPathLenZero = true, true
		template.KeyUsage |= x509.KeyUsageCertSign
	}
	if role == Node {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, h)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, key, a.key)
	if err != nil && !signing.IsFailure(err) {
		return nil, fmt.Errorf("signing %s: %w", name, err)
	}
	return der, err
}

func (a *Authority) leaf(der []byte, key crypto.Signer) (Leaf, error) {
	text, err := encodeKey(key)
	if err != nil {
		return Leaf{}, err
	}
	return Leaf{CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), KeyPEM: text}, nil
}

// NewRequest generates a key and a certificate signing request for a service, for a CA on another machine. units
// are the organizational units of its subject.
func NewRequest(name string, units ...string) (requestPEM, keyPEM []byte, err error) {
	if err := CheckID(name); err != nil {
		return nil, nil, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader,
		&x509.CertificateRequest{Subject: pkix.Name{CommonName: name, OrganizationalUnit: units}}, key)
	if err != nil {
		return nil, nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), nil
}

// ParseRequest parses a certificate signing request, and checks its signature, its key and the form of its name.
func ParseRequest(requestPEM []byte) (*x509.CertificateRequest, error) {
	text, err := textfile.Decode("", requestPEM)
	if err != nil {
		return nil, err
	}
	block, rest := pem.Decode(text)
	if block == nil || block.Type != "CERTIFICATE REQUEST" || len(bytes.TrimSpace(rest)) != 0 {
		return nil, errors.New("expected exactly one PEM certificate request")
	}
	request, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, err
	}
	if err := request.CheckSignature(); err != nil {
		return nil, fmt.Errorf("checking the request: %w", err)
	}
	if key, ok := request.PublicKey.(*ecdsa.PublicKey); !ok || key.Curve != elliptic.P256() {
		return nil, errors.New("the request's key is not on the curve P-256")
	}
	return request, CheckID(request.Subject.CommonName)
}

// IssueRequest issues a service certificate for a signing request, and returns the service's name. It uses only the
// name and the public key from the request.
func (a *Authority) IssueRequest(requestPEM []byte, lifetime time.Duration) (certPEM []byte, name string, err error) {
	request, err := ParseRequest(requestPEM)
	if err != nil {
		return nil, "", err
	}
	der, err := a.sign(Service, request.Subject.CommonName, nil, lifetime, request.PublicKey.(*ecdsa.PublicKey))
	if err != nil {
		return nil, "", err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), request.Subject.CommonName, nil
}

// WithUnit returns a copy of the CA that adds an organizational unit to the subjects of its certificates. Package org
// defines the unit. A renewal keeps the unit of the old certificate, unless the CA has one.
func (a *Authority) WithUnit(unit string) *Authority {
	with := *a
	with.unit = unit
	return &with
}
