package identity

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// Credentials are one version of a credentials file.
type Credentials struct {
	Parts       credentials.Files
	cluster     string
	Name        string
	key         [32]byte
	preparedKey [32]byte // zero if there is none
	Roots       *x509.CertPool
	Certificate tls.Certificate
	Scopes      []names.Scope
}

// Decode parses the certificates, public keys and organisations in credentials. It opens no identity key.
func Decode(parts credentials.Files, cluster string) (c *Credentials, err error) {
	c = &Credentials{Parts: parts, cluster: cluster, Roots: x509.NewCertPool()}
	text := map[string][]byte{}
	for _, name := range []string{credentials.CA, credentials.Certificate, credentials.TLSKey} {
		if text[name], err = textfile.Decode(name, parts[name]); err != nil {
			return nil, err
		}
	}
	if !c.Roots.AppendCertsFromPEM(text[credentials.CA]) {
		return nil, errors.New("the credentials contain no CA certificate")
	}
	c.Certificate, err = tls.X509KeyPair(text[credentials.Certificate], text[credentials.TLSKey])
	if err != nil {
		return nil, fmt.Errorf("the certificate in the credentials: %w", err)
	}
	if c.Name, c.key, _, err = envelope.PublicIdentity(parts[credentials.Identity]); err != nil {
		return nil, err
	}
	if b := parts[credentials.PreparedKey(c.key)]; b != nil {
		if _, c.preparedKey, _, err = envelope.PublicIdentity(b); err != nil {
			return nil, err
		}
	}
	if text := parts[credentials.Organisations]; text != nil {
		c.Scopes, err = names.ParseScopes(credentials.Organisations, text)
	}
	return c, err
}

// openIdentity returns the identity in the credentials, with its lineage. ask supplies a passphrase if one is needed.
func (c *Credentials) openIdentity(ask Ask) (*envelope.Identity, error) {
	id, err := openKey("the credentials", c.Parts[credentials.Identity], ask)
	if err != nil || c.Parts[credentials.Lineage] == nil {
		return id, err
	}
	if err := id.UnmarshalFormer(c.Parts[credentials.Lineage]); !errors.Is(err, envelope.ErrIdentityMismatch) {
		return id, err
	}
	return id, nil
}

// openPrepared returns the prepared key, or nil if there is none.
func (c *Credentials) openPrepared(ask Ask) (*envelope.Identity, error) {
	b := c.Parts[credentials.PreparedKey(c.key)]
	if b == nil {
		return nil, nil
	}
	return openKey("the credentials", b, ask)
}

// Source has the credentials that a client uses. A [Holder] replaces them when their file changes.
type Source struct {
	path    string // empty unless they are in a file
	reload  func(path string) (*Credentials, error)
	current atomic.Pointer[Credentials]

	suppliesIdentity bool               // Otherwise the program has set the identity itself.
	firstPrepared    *envelope.Identity // the prepared key at the start, or nil
}

// NewSource returns a source that begins with first. If path is not empty, reload reads later versions from that file.
func NewSource(first *Credentials, path string, reload func(path string) (*Credentials, error)) *Source {
	s := &Source{path: path, reload: reload}
	s.current.Store(first)
	return s
}

// Current returns the version of the credentials that is in use.
func (s *Source) Current() *Credentials { return s.current.Load() }

// SupplyIdentity returns the identity in the credentials, and makes a [Holder] follow its later keys. It also opens the
// prepared key, and asks for a passphrase only once.
func (s *Source) SupplyIdentity(ask Ask) (*envelope.Identity, error) {
	s.suppliesIdentity = true
	ask, forget := askOnce(ask)
	defer forget()
	id, err := s.Current().openIdentity(ask)
	if err != nil {
		return nil, err
	}
	s.firstPrepared, err = s.Current().openPrepared(ask)
	return id, err
}

// parts returns the parts of the credentials that are in use. s may be nil.
func (s *Source) parts() credentials.Files {
	if s == nil {
		return nil
	}
	return s.current.Load().Parts
}
