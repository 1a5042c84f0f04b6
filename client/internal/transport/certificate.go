package transport

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// outOfDateError returns the error for a certificate that has expired or is not valid yet, and nil for any other.
func outOfDateError(err error, whose string, c *x509.Certificate) *errs.Error {
	now := time.Now()
	switch {
	case c == nil:
		return nil
	case now.After(c.NotAfter):
		e := errs.New(errs.CodeUnauthenticated, err, "%s expired on %s", whose,
			c.NotAfter.UTC().Format(time.DateOnly))
		e.Hint = "Run sealmq renew on the host that has the cluster's CA. " +
			"If that date is in the future, correct this host's clock"
		if isPersonal(c) {
			e.Hint = "Sign in again: sealmq login"
		} else if !isUnattended(c) {
			e.Hint = "Run sealmq renew on the host that has the cluster's CA, and copy the certificate from " +
				"ca/issued. A job can fetch it itself after: sealmq renew --unattended " + c.URIs[0].Path[1:]
		}
		return e
	case now.Before(c.NotBefore):
		e := errs.New(errs.CodeUnauthenticated, err, "%s is not valid yet according to this host's clock", whose)
		e.Hint = "Correct this host's clock"
		return e
	}
	return nil
}

// Certificate is the client's certificate with its private key. If it is from files, it is read again whenever one
// of them has changed. If the new pair is not valid, the old one stays in use.
type Certificate struct {
	certPath, keyPath string                           // empty if the program has set Options.Certificate
	ask               func() (*tls.Certificate, error) // Options.GetCertificate

	parsed atomic.Pointer[parsedMembership]

	mu                sync.Mutex
	current           *tls.Certificate
	certSeen, keySeen os.FileInfo
	answered          []byte // the certificate that ask gave last
	renewedAt         time.Time
	saved             *x509.Certificate // what the client would start with, if current is only in memory
}

// FixedCertificate returns a certificate that only a renewal from the cluster replaces.
func FixedCertificate(pair *tls.Certificate) *Certificate { return &Certificate{current: pair} }

// CertificateFrom returns a certificate that calls ask before each use. It fails if the first call does.
func CertificateFrom(ask func() (*tls.Certificate, error)) (*Certificate, error) {
	o := &Certificate{ask: ask}
	_, err := o.Get()
	return o, err
}

// CertificateFiles reads a certificate and its key.
func CertificateFiles(certPath, keyPath string) (*Certificate, error) {
	o := &Certificate{certPath: certPath, keyPath: keyPath}
	_, err := o.Get()
	return o, err
}

// Get returns the pair that is in use.
func (o *Certificate) Get() (*tls.Certificate, error) {
	if o.ask != nil {
		return o.adoptProvided(o.ask())
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.certPath == "" {
		return o.current, nil
	}
	certInfo, _ := files.Stat(o.certPath)
	keyInfo, _ := files.Stat(o.keyPath)
	if o.current != nil && store.Same(certInfo, o.certSeen) && store.Same(keyInfo, o.keySeen) {
		return o.current, nil
	}
	pair, err := o.readFiles()
	if err == nil {
		o.current, o.certSeen, o.keySeen = pair, certInfo, keyInfo
		o.saved = nil
	} else if o.current == nil {
		return nil, certificateFileError(o.certPath, o.keyPath, err)
	}
	return o.current, nil
}

// adoptProvided puts the result of Options.GetCertificate into use if it is new, so a renewal from the cluster lasts
// until then. It returns the pair in use, and fails only if there is none.
func (o *Certificate) adoptProvided(pair *tls.Certificate, err error) (*tls.Certificate, error) {
	if err == nil && (pair == nil || len(pair.Certificate) == 0 || pair.PrivateKey == nil) {
		err = errors.New("it returned no certificate with a key")
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil && !bytes.Equal(pair.Certificate[0], o.answered) {
		o.current, o.answered = pair, pair.Certificate[0]
		o.saved = nil
	}
	if o.current == nil {
		return nil, fmt.Errorf("the option GetCertificate: %w", err)
	}
	return o.current, nil
}

// readFiles loads the certificate and its key from their files.
func (o *Certificate) readFiles() (*tls.Certificate, error) {
	key, _, err := store.ReadSecret(o.keyPath, textfile.MaxBytes)
	if err == nil {
		key, err = textfile.Decode(o.keyPath, key)
	}
	if err != nil {
		return nil, err
	}
	cert, _, err := store.ReadText(o.certPath)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	return &pair, err
}

// leaf returns the certificate, or nil if there is none that can be read.
func (o *Certificate) leaf() *x509.Certificate {
	c, err := o.Get()
	if err != nil || len(c.Certificate) == 0 {
		return nil
	}
	if c.Leaf != nil {
		return c.Leaf
	}
	leaf, _ := x509.ParseCertificate(c.Certificate[0])
	return leaf
}

// Membership returns what the certificate says about the client's organisation, or nil. o may be nil. The result is
// shared, and must not be changed.
func (o *Certificate) Membership() (*org.Membership, error) {
	if o == nil {
		return nil, nil
	}
	leaf := o.leaf()
	if leaf == nil {
		return nil, errors.New("it cannot be parsed")
	}
	parsed := o.parsed.Load()
	if parsed == nil || !bytes.Equal(parsed.certificate, leaf.Raw) {
		parsed = &parsedMembership{certificate: leaf.Raw}
		parsed.membership, parsed.err = org.MembershipOf(leaf)
		o.parsed.Store(parsed)
	}
	return parsed.membership, parsed.err
}

// parsedMembership is the membership in a certificate. A publisher needs it for each copy.
type parsedMembership struct {
	certificate []byte
	membership  *org.Membership
	err         error
}

// isPersonal reports whether the certificate is that of a person. It comes from a sign-in, and is never renewed.
func (o *Certificate) isPersonal() bool { return isPersonal(o.leaf()) }

func isPersonal(leaf *x509.Certificate) bool { return hasRole(leaf, "person") }

// savedIfOlder returns the certificate that the client would start with, or nil if that is the one in use.
func (o *Certificate) savedIfOlder() *x509.Certificate {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.saved
}

// renewedSince reports whether renew was called after a time. What failed before that may work now.
func (o *Certificate) renewedSince(t time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.renewedAt.After(t)
}

// adoptRenewal puts a renewed certificate into use, and writes it over the old file. If that is not possible, it is
// used all the same, until the files change, and unwritten says why.
func (o *Certificate) adoptRenewal(renewed *x509.Certificate) (unwritten error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.renewedAt = time.Now()
	if o.saved == nil {
		o.saved, _ = x509.ParseCertificate(o.current.Certificate[0]) // checkRenewal has parsed it.
	}
	o.current = &tls.Certificate{
		Certificate: [][]byte{renewed.Raw}, PrivateKey: o.current.PrivateKey, Leaf: renewed,
	}
	if o.certPath == "" {
		return nil
	}
	err := durable.Renew(o.certPath, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: renewed.Raw}))
	if err == nil {
		o.saved = nil
		o.certSeen, err = files.Stat(o.certPath)
	}
	return err
}

// certificateFileError says what to do about a missing certificate: somebody who has the authority must sign it.
func certificateFileError(certPath, keyPath string, err error) error {
	if _, missing := files.Stat(certPath); !errors.Is(missing, os.ErrNotExist) {
		return fmt.Errorf("client certificate %s: %w", certPath, err)
	}
	e := errs.New(errs.CodeConfig, nil, "the client certificate %s does not exist", certPath)
	e.Hint = "Ask the holder of the cluster's CA to sign this identity's certificate request: sealmq id sign FILE. " +
		"Then save the certificate at that path"
	if _, missing := files.Stat(keyPath); errors.Is(missing, os.ErrNotExist) {
		e.Hint = "Its key is missing, too. Use the service's credentials file. To add a service: sealmq service add " +
			"NAME --out FILE"
	}
	return e
}

// hasExpired reports whether the client's certificate has expired, by this machine's clock.
func (o *Certificate) hasExpired() bool {
	leaf := o.leaf()
	return leaf != nil && time.Now().After(leaf.NotAfter)
}

// RootsFromFile reads a file of CA certificates, and returns a function that returns its current contents.
func RootsFromFile(path string) (func() *x509.CertPool, error) {
	a := &authorityFile{path: path}
	return a.currentPool, a.read()
}

// authorityFile has the authorities that a client trusts. It is read again whenever it has changed. If it cannot be
// read then, the old authorities stay.
type authorityFile struct {
	path string

	mu   sync.Mutex
	seen os.FileInfo
	pool *x509.CertPool
}

// currentPool returns the trusted CAs, and first reads the file again if it has changed.
func (a *authorityFile) currentPool() *x509.CertPool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if now, err := files.Stat(a.path); err == nil && !store.Same(now, a.seen) {
		a.read()
	}
	return a.pool
}

func (a *authorityFile) read() error {
	b, seen, err := store.ReadText(a.path)
	if err != nil {
		return err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(b) {
		return fmt.Errorf("%s contains no PEM certificate", a.path)
	}
	a.seen, a.pool = seen, pool
	return nil
}
