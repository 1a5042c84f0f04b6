package pki

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// An authority gets a successor while its cluster runs. For a time, the file with its certificate has both, and whoever
// goes by that file trusts both:
//
//	new      the successor is there, and does not sign yet: its key is KIND-next.key
//	switch   it signs, and stands first in the file; the key of its predecessor is gone
//	finish   it stands there alone

func nextKeyFile(dir string, kind Kind) string { return filepath.Join(dir, string(kind)+"-next.key") }

// AuthorityState is the stage of a CA in a rotation.
type AuthorityState string

// The states of a CA.
const (
	Signs AuthorityState = "signs"
	Next  AuthorityState = "next" // trusted, but does not sign yet
	Old   AuthorityState = "old"  // trusted, but no longer signs
)

// AuthorityInfo describes one CA.
type AuthorityInfo struct {
	Kind  Kind
	State AuthorityState
	Until time.Time
	// ExternalKey is the name that the signing program has for the key. It is empty for a file and for an old CA.
	ExternalKey string
}

// AuthoritiesIn returns the CAs of one kind in a directory.
func AuthoritiesIn(dir string, kind Kind) (all []AuthorityInfo, err error) {
	key, err := readAuthorityKey(KeyFile(dir, kind))
	if err != nil {
		return nil, err
	}
	certs, err := readCerts(CertFile(dir, kind))
	if err != nil {
		return nil, err
	}
	next, err := readAuthorityKey(nextKeyFile(dir, kind))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, cert := range certs {
		info := AuthorityInfo{Kind: kind, State: Old, Until: cert.NotAfter}
		if signing.HasPublicKey(key, cert.PublicKey) {
			info.State, info.ExternalKey = Signs, signing.NameOf(key)
		} else if next != nil && signing.HasPublicKey(next, cert.PublicKey) {
			info.State, info.ExternalKey = Next, signing.NameOf(next)
		}
		all = append(all, info)
	}
	return all, nil
}

// Successor is the next CA of a directory, which has not been saved yet.
type Successor struct {
	dir     string
	kind    Kind
	present []*x509.Certificate
	next    *Authority
}

// CreateSuccessor creates the successor of a CA in a directory, with the given key. It saves nothing.
func CreateSuccessor(dir string, kind Kind, key crypto.Signer) (*Successor, error) {
	certs, err := readCerts(CertFile(dir, kind))
	if err != nil {
		return nil, err
	}
	domain, err := authorityOf(certs[0])
	if err != nil {
		return nil, &FileError{CertFile(dir, kind), err.Error()}
	}
	next, err := CreateAuthorityWithKey(kind, domain.Cluster, key)
	if err != nil {
		return nil, err
	}
	return &Successor{dir, kind, certs, next}, nil
}

// Save adds the successor to its directory. It is then trusted, but does not sign yet.
func (s *Successor) Save() error {
	leaf, err := s.next.leaf(s.next.cert.Raw, s.next.key)
	if err != nil {
		return err
	}
	if err := durable.Replace(nextKeyFile(s.dir, s.kind), leaf.KeyPEM); err != nil {
		return err
	}
	return writeAuthorities(s.dir, s.kind, append(s.present, s.next.cert)...)
}

// Succeed makes a CA's successor the signing CA.
func Succeed(dir string, kind Kind) error {
	next, err := readAuthorityKey(nextKeyFile(dir, kind))
	if errors.Is(err, fs.ErrNotExist) {
		return &FileError{CertFile(dir, kind), "has no successor yet"}
	}
	if err != nil {
		return err
	}
	certs, err := readCerts(CertFile(dir, kind))
	if err != nil {
		return err
	}
	signs, others := splitByKey(certs, next)
	if signs == nil {
		return &FileError{CertFile(dir, kind), "does not contain the successor whose key is " + nextKeyFile(dir, kind)}
	}
	if err := durable.Rename(nextKeyFile(dir, kind), KeyFile(dir, kind)); err != nil {
		return err
	}
	return writeAuthorities(dir, kind, append([]*x509.Certificate{signs}, others...)...)
}

// Retire removes all CAs of one kind from the trusted certificates, except the signing CA.
func Retire(dir string, kind Kind) error {
	if _, err := files.Stat(nextKeyFile(dir, kind)); err == nil {
		return &FileError{CertFile(dir, kind), "has a successor that does not sign yet"}
	}
	a, err := LoadAuthority(dir, kind)
	if err != nil {
		return err
	}
	return writeAuthorities(dir, kind, a.cert)
}

// splitByKey returns the certificate for a key, nil if there is none, and the others.
func splitByKey(certs []*x509.Certificate, key crypto.Signer) (of *x509.Certificate, others []*x509.Certificate) {
	for _, cert := range certs {
		if of == nil && signing.HasPublicKey(key, cert.PublicKey) {
			of = cert
		} else {
			others = append(others, cert)
		}
	}
	return of, others
}

func writeAuthorities(dir string, kind Kind, certs ...*x509.Certificate) error {
	var text []byte
	for _, cert := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return durable.Renew(CertFile(dir, kind), text)
}
