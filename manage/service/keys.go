package service

import (
	"bytes"
	"maps"
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

// publicKeys are the keys of a service, with either their request or their certificate.
type publicKeys struct {
	name        string // the principal
	tls         []byte
	identity    [32]byte // zero in the answer to a request
	request     []byte
	certificate *pki.Certificate
}

// parseRequestKeys returns the name and the public keys in a certificate request, which must name an identity key.
func parseRequestKeys(text []byte) (publicKeys, error) {
	text = append(bytes.Clone(bytes.TrimSpace(text)), '\n')
	request, err := pki.ParseRequest(text)
	if err != nil {
		return publicKeys{}, fail.Usage("the request: %v", err)
	}
	identity, found := org.RequestedKey(request)
	if !found {
		return publicKeys{}, fail.Usage("the request names no identity key. Create it with: sealmq service request " +
			"NAME --out FILE")
	}
	return publicKeys{
		name: request.Subject.CommonName, tls: request.RawSubjectPublicKeyInfo, identity: identity, request: text,
	}, nil
}

// readPublicKeys returns the name and the public keys in credentials. It takes them from the certificate, or from the
// request if there is no certificate yet.
func readPublicKeys(parts credentials.Files) (keys publicKeys, err error) {
	if parts[credentials.Certificate] == nil {
		return parseRequestKeys(parts[credentials.Request])
	}
	if keys.certificate, err = pki.ParseCertificate(parts[credentials.Certificate]); err != nil {
		return keys, fail.Usage("the certificate: %v", err)
	}
	keys.name, keys.tls = keys.certificate.Name.Principal(), keys.certificate.PublicKey()
	if parts[credentials.Identity] != nil {
		_, keys.identity, _, err = envelope.PublicIdentity(parts[credentials.Identity])
	}
	return keys, err
}

// createKeys saves new private keys in an empty file.
func (f *File) createKeys(name string) (publicKeys, error) {
	made, err := client.Enrol(name)
	if err != nil {
		return publicKeys{}, err
	}
	f.Parts = credentials.Files{
		credentials.Identity: made.Identity.Marshal(), credentials.TLSKey: made.KeyPEM,
		credentials.Request: made.Request,
	}
	if err := f.Save(); err != nil {
		return publicKeys{}, err
	}
	return parseRequestKeys(made.Request)
}

// saveNewRequest replaces an unusable certificate and its TLS key with a new key and a request for the same identity
// key, and saves the file.
func (f *File) saveNewRequest(old publicKeys) (publicKeys, error) {
	if err := f.replaceRequest(old); err != nil {
		return old, err
	}
	if err := f.Save(); err != nil {
		return old, err
	}
	return readPublicKeys(f.Parts)
}

// replaceRequest is [File.saveNewRequest] without saving.
func (f *File) replaceRequest(old publicKeys) error {
	request, key, err := pki.NewRequest(old.name, org.RequestUnit(old.identity))
	if err != nil {
		return err
	}
	f.Parts[credentials.Request], f.Parts[credentials.TLSKey] = request, key
	delete(f.Parts, credentials.Certificate)
	return nil
}

// setCertificate stores a certificate, and removes what belonged to its request.
func (f *File) setCertificate(c *pki.Certificate) {
	f.Parts[credentials.Certificate] = c.PEM()
	delete(f.Parts, credentials.Request)
	delete(f.Parts, credentials.NamesEnforced)
}

// Request creates the private keys of a service unless its file has them, and returns their certificate request. For
// from, which may be empty, see [Spec].
func Request(name, from string, out Output) (d api.Identity, err error) {
	if err := (&Spec{Name: name, Out: out}).Check(); err != nil {
		return d, err
	}
	f, err := out.openFile()
	if err != nil {
		return d, err
	}
	defer f.Close()
	if from != "" {
		_, err = f.inheritIdentity(from, name)
	} else if len(f.Parts) == 0 {
		_, err = f.createKeys(name)
	}
	if err != nil {
		return d, err
	}
	keys, err := readPublicKeys(f.Parts)
	if err != nil {
		return d, err
	}
	if keys.name != name || keys.request == nil {
		return d, f.newOccupiedError("the credentials of " + keys.name)
	}
	d = api.IdentityOf(name, keys.identity)
	d.Request = string(keys.request)
	return d, f.Save()
}

// SetPassphrase encrypts the identity keys with the next passphrase, or stores them unencrypted if that is nil.
func (f *File) SetPassphrase(present, next []byte) error {
	if next != nil {
		keyring := filepath.Join(credentials.StateDir(f.out.Path), "keyring")
		if _, err := files.Stat(keyring); err == nil {
			return fail.Usage("the passphrase of a credentials file cannot protect the keys in %s", keyring)
		}
	}
	for name, content := range maps.Clone(f.Parts) {
		if !credentials.IsIdentityKey(name) {
			continue
		}
		id, err := envelope.ParseIdentity(content)
		if err != nil {
			id, err = envelope.ParseSealedIdentity(content, present)
		}
		if err != nil {
			return err
		}
		if next == nil {
			f.Parts[name] = id.Marshal()
		} else if f.Parts[name], err = id.MarshalSealed(next); err != nil {
			return err
		}
	}
	return f.Save()
}
