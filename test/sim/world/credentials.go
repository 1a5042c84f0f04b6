package world

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
)

// DrawCredentials returns [Config.Credentials] for a seed. It is true for three seeds of four.
func DrawCredentials(seed uint64) bool { return seed%4 != 2 }

// Pack returns the text of a credentials file with the present keys, certificates and nodes, and without pins.
func (id *Identity) Pack() ([]byte, error) {
	w := id.world
	cluster := harness.NewContext(w.Nodes()[0].Options().Cluster, w.Members(), id.Name)
	cluster.CA, cluster.Identity = credentials.CA, "."
	context, invalid := cluster.Marshal()
	roots, unread := files.ReadFile(pki.CertFile(tree.CADir(w.Dir), pki.Client))
	entries, unlisted := files.ReadDir(id.Dir)
	names := []string{credentials.Certificate, credentials.TLSKey}
	for _, e := range entries {
		if isIdentityPart(e.Name()) {
			names = append(names, e.Name())
		}
	}
	parts := credentials.Files{credentials.Context: context, credentials.CA: roots}
	if err := errors.Join(invalid, unread, unlisted, parts.CopyIn(id.Dir, names...)); err != nil {
		return nil, fmt.Errorf("packing the credentials of %s: %w", id.Name, err)
	}
	return parts.Marshal(), nil
}

func isIdentityPart(name string) bool {
	return credentials.IsIdentityKey(name) || name == credentials.Lineage
}

// Unpack replaces the keys and the certificate in the identity's directory with those of a credentials file.
func (id *Identity) Unpack(parts credentials.Files) error {
	entries, err := files.ReadDir(id.Dir)
	for _, e := range entries {
		if isIdentityPart(e.Name()) {
			err = errors.Join(err, files.Remove(filepath.Join(id.Dir, e.Name())))
		}
	}
	names := []string{credentials.Certificate, credentials.TLSKey}
	for name := range parts {
		if isIdentityPart(name) {
			names = append(names, name)
		}
	}
	return errors.Join(err, parts.CopyOut(id.Dir, names...))
}

// DeployTo writes a credentials file to a directory, and returns the options that load it.
func (id *Identity) DeployTo(dir string, text []byte) (o client.Options, err error) {
	path := filepath.Join(dir, id.Name+".creds")
	if present, _ := files.ReadFile(path); !bytes.Equal(present, text) {
		err = errors.Join(durable.MakeDir(dir), durable.Replace(path, text))
	}
	return id.OnHost(client.FromContext(path)), err
}

// Deploy brings the identity's host up to date, and returns the options with which programs start there.
func (id *Identity) Deploy() (client.Options, error) {
	if !id.packed {
		return id.Options(), nil
	}
	id.deploying.Lock()
	defer id.deploying.Unlock()
	text, err := id.Pack()
	if err != nil {
		return client.Options{}, err
	}
	return id.DeployTo(filepath.Join(id.world.Scratch, "host-"+id.Name), text)
}

// DeployAll brings all hosts up to date. Their programs keep running.
func (w *World) DeployAll() (all error) {
	w.mu.Lock()
	identities := w.identities
	w.mu.Unlock()
	for _, id := range identities {
		_, err := id.Deploy()
		all = errors.Join(all, err)
	}
	return all
}
