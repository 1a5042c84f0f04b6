package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"regexp"
	"sync/atomic"
	"time"
)

// Files are the PEM files with which one side of a connection proves who it is and checks the other side.
type Files struct {
	Cert, Key string
	CAs       []string // authorities whose certificates the other side may show
}

// Credentials are loaded from files, and may be loaded again while connections are being made.
type Credentials struct {
	files  Files
	loaded atomic.Pointer[loaded]
	clock  func() time.Time // nil: the system's

	classical bool // see AllowClassical
}

// GoBy makes the dates of other sides' certificates be judged by a clock. Call it before the first handshake.
func (c *Credentials) GoBy(clock func() time.Time) { c.clock = clock }

func (c *Credentials) now() time.Time {
	if c.clock == nil {
		return time.Now()
	}
	return c.clock()
}

type loaded struct {
	cert  tls.Certificate
	leaf  *x509.Certificate
	roots *x509.CertPool

	authorities []Life // of roots
}

// LoadCredentials reads and checks the files. The certificate may be out of date: see [Credentials.OutOfDate].
func LoadCredentials(files Files) (*Credentials, error) {
	c := &Credentials{files: files}
	if err := c.Reload(); err != nil {
		return nil, err
	}
	return c, nil
}

// Reload reads the files again. On an error, which names the file, what was loaded before stays.
func (c *Credentials) Reload() error {
	key, err := readKey(c.files.Key)
	if err != nil {
		return err
	}
	certs, err := readCerts(c.files.Cert)
	if err != nil {
		return err
	}
	leaf := certs[0]
	if !key.PublicKey.Equal(leaf.PublicKey) {
		return &FileError{c.files.Cert, "does not belong to the key in " + c.files.Key}
	}
	if _, err := NameOf(leaf); err != nil {
		return &FileError{c.files.Cert, err.Error()}
	}
	l := &loaded{leaf: leaf, roots: x509.NewCertPool(), cert: tls.Certificate{PrivateKey: key, Leaf: leaf}}
	for _, cert := range certs {
		l.cert.Certificate = append(l.cert.Certificate, cert.Raw)
	}
	if err := l.addRoots(c.files); err != nil {
		return err
	}
	c.loaded.Store(l)
	return nil
}

// OutOfDate returns an error, which names the file, if the certificate has expired or is not valid yet.
func (c *Credentials) OutOfDate() error {
	switch leaf, now := c.loaded.Load().leaf, time.Now(); {
	case now.After(leaf.NotAfter):
		return &FileError{c.files.Cert, "expired on " + leaf.NotAfter.UTC().Format(time.RFC3339)}
	case now.Before(leaf.NotBefore):
		return &FileError{c.files.Cert, "is not valid before " + leaf.NotBefore.UTC().Format(time.RFC3339)}
	}
	return nil
}

// addRoots reads the authorities. Each names the trust domain that it vouches for.
func (l *loaded) addRoots(files Files) error {
	for _, path := range files.CAs {
		cas, err := readCerts(path)
		if err != nil {
			return err
		}
		for _, ca := range cas {
			if _, err := authorityOf(ca); err != nil {
				return &FileError{path, err.Error()}
			}
			l.roots.AddCert(ca)
			l.authorities = append(l.authorities, lifeOf(ca))
		}
	}
	return nil
}

// Name returns the name in the certificate.
func (c *Credentials) Name() Name {
	n, _ := NameOf(c.loaded.Load().leaf)
	return n
}

// PublicKey returns the public key that the certificate is for, in DER.
func (c *Credentials) PublicKey() []byte { return c.loaded.Load().leaf.RawSubjectPublicKeyInfo }

// NotAfter returns when the certificate expires.
func (c *Credentials) NotAfter() time.Time { return c.loaded.Load().leaf.NotAfter }

// renewalTime is how long before its end a certificate should be renewed.
const renewalTime = 60 * 24 * time.Hour

// RenewFrom returns from when on the certificate should be renewed: 60 days before it expires. If it lasts less than
// half a year, that is in the last third of its life. Clients go by the same rule.
func (c *Credentials) RenewFrom() time.Time {
	return renewFrom(c.loaded.Load().leaf, renewalTime)
}

// AllowClassical lets the other side choose a key exchange that a quantum computer could open later. Call it before the
// first handshake.
func (c *Credentials) AllowClassical() { c.classical = true }

func (c *Credentials) exchanges() []tls.CurveID {
	if c.classical {
		return nil // Go's own choice, which prefers the others
	}
	return []tls.CurveID{tls.X25519MLKEM768, tls.SecP256r1MLKEM768, tls.SecP384r1MLKEM1024}
}

// Server returns the configuration of a listener that admits whoever shows a certificate of a listed authority with a
// name that admit accepts. After a [Credentials.Reload], handshakes use the new files. [Credentials.ServerAnyDate] is
// for certificates that may be out of date.
func (c *Credentials) Server(admit func(Name) error, protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			l := c.loaded.Load()
			return &tls.Config{
				MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
				NextProtos: protocols, CurvePreferences: c.exchanges(),
				Certificates: []tls.Certificate{l.cert}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: l.roots,
				Time: c.now,
				VerifyConnection: func(s tls.ConnectionState) error {
					return check(s, s.VerifiedChains, protocols, admit)
				},
			}, nil
		},
	}
}

// Client returns the configuration of one dial to whoever shows a certificate of a listed authority with a name that
// admit accepts. Host names are not checked: the name in the certificate says more than an address.
func (c *Credentials) Client(admit func(Name) error, protocols ...string) *tls.Config {
	return c.ClientAnyDate(func(h Holder) error {
		if h.OutOfDate {
			return fmt.Errorf("%s: the certificate has expired or is not valid yet", h.Name)
		}
		return admit(h.Name)
	}, protocols...)
}

func check(
	s tls.ConnectionState, chains [][]*x509.Certificate, protocols []string, admit func(Name) error,
) error {
	if len(protocols) > 0 && s.NegotiatedProtocol == "" {
		return errors.New("the other side did not name our protocol in the handshake")
	}
	name, err := PeerName(s)
	if err != nil {
		return err
	}
	if !vouched(name, chains) {
		return fmt.Errorf("the certificate is not signed by the %s authority, as its name says", name.Kind)
	}
	return admit(name)
}

var quotedName = regexp.MustCompile(`(URI "spiffe://[^/]*/(?:svc|operator|monitor))/[^"\s:]*`)

// Nameless returns the text of a handshake's error without the services and operators that x509 quotes, for a log.
func Nameless(text string) string { return quotedName.ReplaceAllString(text, "$1") }

// vouched reports whether one of the verified chains ends at the authority that the name belongs to. A listener may
// trust several authorities. Without this check, the key of any one of them could make certificates for the names of
// all.
func vouched(name Name, chains [][]*x509.Certificate) bool {
	for _, chain := range chains {
		domain, err := authorityOf(chain[len(chain)-1])
		if err == nil && domain.Kind == name.Kind && domain.Cluster == name.Cluster {
			return true
		}
	}
	return false
}

// IssuedAt returns when a certificate was issued, to the second. Its subject says so, unless it is from an early
// version, which dated certificates back by 5 minutes.
func IssuedAt(c *x509.Certificate) time.Time {
	if at, err := time.Parse(issuedForm, c.Subject.SerialNumber); err == nil {
		return at
	}
	return c.NotBefore.Add(backdate)
}

// PeerName returns who the other side of a connection proved to be.
func PeerName(s tls.ConnectionState) (Name, error) {
	if len(s.PeerCertificates) == 0 {
		return Name{}, errors.New("no certificate was shown")
	}
	return NameOf(s.PeerCertificates[0])
}
