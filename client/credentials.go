package client

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/client/internal/identity"
	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/client/internal/transport"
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

// reloadCredentials reads a credentials file that has replaced the one with which the client started.
func reloadCredentials(path string) (*identity.Credentials, error) {
	file, err := loadCredentials(path)
	if err != nil {
		return nil, err
	}
	return identity.Decode(file.parts(), file.Cluster)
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

// mergeCredentials sets the options that are not set yet from credentials.
func (o Options) mergeCredentials(file *Context) (Options, error) {
	first, err := identity.Decode(file.parts(), file.Cluster)
	if err != nil {
		return o, err
	}
	if o.as != "" && o.as != first.Name {
		return o, fmt.Errorf("these are the credentials of %q, not of %q", first.Name, o.as)
	}
	path := file.path
	if path == credentials.InVariable {
		path = ""
	}
	s := identity.NewSource(first, path, reloadCredentials)
	o.source, o.former.Source = s, s
	if o.CA == nil {
		o.CA, o.roots = first.Roots, func() *x509.CertPool { return s.Current().Roots }
	}
	if o.Certificate == nil && o.GetCertificate == nil {
		present := func() (*tls.Certificate, error) { return &s.Current().Certificate, nil }
		if o.certificate, err = transport.CertificateFrom(present); err != nil {
			return o, err
		}
	}
	if o.Identity == nil {
		o.Identity, err = s.SupplyIdentity(o.Passphrase)
		if err != nil {
			return o, err
		}
	}
	return o.mergeState(path)
}

// mergeState opens the pins and the key store of the credentials at path, which is empty if they are not in a file.
// It creates the state directory if it can, so that the client remembers replaced keys and owners after a restart.
func (o Options) mergeState(path string) (_ Options, err error) {
	dir := credentials.StateDir(path)
	if path != "" && o.Pins == nil {
		_ = durable.MakeDir(dir) // Signed names protect a client that can save nothing.
	}
	hasState := path != "" && credentials.HasState(path)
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
	return o, o.Pins.store.OpenCarried(o.source.Current().Parts, host)
}

// presentScopes returns the scopes of the other organisations that the client trusts at present.
func (o *Options) presentScopes() []names.Scope {
	if o.source != nil && o.Organisations == nil {
		return o.source.Current().Scopes
	}
	return o.scopes
}
