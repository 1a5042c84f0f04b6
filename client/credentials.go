package client

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/bom"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
)

// FromCredentials returns options that make [Connect] use the text of a credentials file, which "sealmq service add"
// writes. The client then uses no file. If you have the file itself, use [FromContext], which follows its changes.
func FromCredentials(text []byte) Options {
	parts, err := credentials.Parse(text)
	return Options{readContext: func() (*Context, error) {
		if err != nil {
			return nil, err
		}
		return contextIn("", parts)
	}}
}

// FromEnvironment returns options that make [Connect] use the text of credentials in $SEALMQ_CREDENTIALS, or else the
// file that $SEALMQ_CONTEXT names.
func FromEnvironment() Options {
	if os.Getenv(credentials.Variable) != "" {
		return FromContext(credentials.InVariable)
	}
	if path := os.Getenv("SEALMQ_CONTEXT"); path != "" {
		return FromContext(path)
	}
	return Options{readContext: func() (*Context, error) {
		return nil, errors.New("neither " + credentials.Variable + " nor SEALMQ_CONTEXT is set")
	}}
}

func loadCredentials(path string) (*Context, error) {
	parts, _, err := credentials.Read(path)
	if err != nil {
		return nil, err
	}
	return contextIn(path, parts)
}

// contextIn returns the context in credentials. path is empty if the program has passed their text.
func contextIn(path string, parts credentials.Files) (*Context, error) {
	label := cmp.Or(path, "the text")
	if err := parts.CheckComplete(); err != nil {
		return nil, fmt.Errorf("%s: %w", label, err)
	}
	c, err := parseContext(label, parts[credentials.Context])
	if err != nil {
		return nil, err
	}
	c.path, c.parts = path, func() credentials.Files { return parts }
	return c, nil
}

// loadedCredentials are one version of a credentials file.
type loadedCredentials struct {
	parts       credentials.Files
	cluster     string
	name        string
	key         [32]byte
	preparedKey [32]byte // zero if there is none
	roots       *x509.CertPool
	certificate tls.Certificate
	scopes      []names.Scope
}

// decodeCredentials parses the certificates, public keys and organisations in credentials. It opens no identity key.
func decodeCredentials(file *Context) (l *loadedCredentials, err error) {
	parts := file.parts()
	l = &loadedCredentials{parts: parts, cluster: file.Cluster, roots: x509.NewCertPool()}
	if !l.roots.AppendCertsFromPEM(bom.Trim(parts[credentials.CA])) {
		return nil, errors.New("the credentials contain no CA certificate")
	}
	l.certificate, err = tls.X509KeyPair(bom.Trim(parts[credentials.Certificate]), bom.Trim(parts[credentials.TLSKey]))
	if err != nil {
		return nil, fmt.Errorf("the certificate in the credentials: %w", err)
	}
	if l.name, l.key, _, err = envelope.PublicIdentity(parts[credentials.Identity]); err != nil {
		return nil, err
	}
	if b := parts[credentials.PreparedKey(l.key)]; b != nil {
		if _, l.preparedKey, _, err = envelope.PublicIdentity(b); err != nil {
			return nil, err
		}
	}
	if text := parts[credentials.Organisations]; text != nil {
		l.scopes, err = names.ParseScopes(credentials.Organisations, text)
	}
	return l, err
}

// openIdentity returns the identity in the credentials, with its lineage. ask supplies a passphrase if one is needed.
func (l *loadedCredentials) openIdentity(ask func() ([]byte, error)) (*envelope.Identity, error) {
	id, err := openIdentityKey("the credentials", l.parts[credentials.Identity], ask)
	if err != nil || l.parts[credentials.Lineage] == nil {
		return id, err
	}
	if err := id.UnmarshalFormer(l.parts[credentials.Lineage]); !errors.Is(err, envelope.ErrIdentityMismatch) {
		return id, err
	}
	return id, nil
}

// openPrepared returns the prepared key, or nil if there is none.
func (l *loadedCredentials) openPrepared(ask func() ([]byte, error)) (*envelope.Identity, error) {
	b := l.parts[credentials.PreparedKey(l.key)]
	if b == nil {
		return nil, nil
	}
	return openIdentityKey("the credentials", b, ask)
}

// credentialsSource has the credentials that a client uses.
type credentialsSource struct {
	path    string // empty unless they are in a file
	current atomic.Pointer[loadedCredentials]
	// The program can set these two options itself.
	suppliesIdentity, suppliesOrganisations bool

	firstPrepared *envelope.Identity // the prepared key at the start, or nil
}

// mergeCredentials sets the options that are not set yet from credentials.
func (o Options) mergeCredentials(file *Context) (Options, error) {
	first, err := decodeCredentials(file)
	if err != nil {
		return o, err
	}
	if o.as != "" && o.as != first.name {
		return o, fmt.Errorf("these are the credentials of %q, not of %q", first.name, o.as)
	}
	s := &credentialsSource{suppliesIdentity: o.Identity == nil, suppliesOrganisations: o.Organisations == nil}
	if file.path != credentials.InVariable {
		s.path = file.path
	}
	s.current.Store(first)
	o.source = s
	if o.CA == nil {
		o.CA, o.roots = first.roots, func() *x509.CertPool { return s.current.Load().roots }
	}
	if o.Certificate == nil && o.GetCertificate == nil {
		present := func() (*tls.Certificate, error) { return &s.current.Load().certificate, nil }
		if o.certificate, err = transport.CertificateFrom(present); err != nil {
			return o, err
		}
	}
	if s.suppliesIdentity {
		ask, forget := askOnce(o.Passphrase)
		defer forget()
		if o.Identity, err = first.openIdentity(ask); err != nil {
			return o, err
		}
		if s.firstPrepared, err = first.openPrepared(ask); err != nil {
			return o, err
		}
	}
	return o.mergeState(s)
}

// mergeState opens the pins and the key store of credentials. Without enforced names, pins are the only protection
// against a node, so it then creates the state directory if it can.
func (o Options) mergeState(s *credentialsSource) (_ Options, err error) {
	dir := credentials.StateDir(s.path)
	if s.path != "" && o.Pins == nil && !o.enforcesNames() {
		if err := durable.MakeDir(dir); err != nil && !store.IsReadOnly(err) {
			return o, err
		}
	}
	hasState := s.path != "" && credentials.HasState(s.path)
	if !hasState {
		o.nodesLearned = ""
	}
	if keys, _ := store.Stat(filepath.Join(dir, keyringDir)); hasState && keys != nil && o.KeyStore == nil {
		if o.KeyStore, err = OpenKeyStore(filepath.Join(dir, keyringDir)); err != nil {
			return o, err
		}
	}
	_, closed := store.Stat(filepath.Join(dir, pinsFile)) // The directory may be another user's.
	if o.Pins == nil && hasState && !store.IsReadOnly(closed) {
		if o.Pins, err = OpenPins(filepath.Join(dir, pinsFile)); err != nil {
			return o, err
		}
	}
	var host *pinstore.Store
	if pins := cmp.Or(o.Pins, o.FallbackPins); pins != nil {
		host = &pins.store
	}
	o.Pins = new(Pins)
	return o, o.Pins.store.OpenCarried(s.current.Load().parts, host)
}

// enforcesNames reports whether the client's certificate makes it refuse unsigned names.
func (o *Options) enforcesNames() bool {
	m, _ := o.certificate.Membership()
	return m != nil && !m.Enforced.IsZero()
}

// presentScopes returns the scopes of the other organisations that the client trusts at present.
func (o *Options) presentScopes() []names.Scope {
	if o.source != nil && o.source.suppliesOrganisations {
		return o.source.current.Load().scopes
	}
	return scopesOf(o.Organisations)
}

// formerKey returns the bytes of a former identity key, or nil. s may be nil.
func (s *credentialsSource) formerKey(key [32]byte) []byte {
	if s == nil {
		return nil
	}
	return s.current.Load().parts[credentials.FormerKey(key)]
}
