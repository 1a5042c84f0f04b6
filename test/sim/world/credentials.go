package world

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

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
	context, invalid := id.packContext()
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

// packContext returns the context of a credentials file, with the present nodes.
func (id *Identity) packContext() ([]byte, error) {
	w := id.world
	cluster := harness.NewContext(w.Nodes()[0].Options().Cluster, w.Members(), id.Name)
	cluster.CA, cluster.Identity = credentials.CA, "."
	return cluster.Marshal()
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
	path := id.credentialsIn(dir)
	if present, _ := files.ReadFile(path); !bytes.Equal(present, text) {
		err = errors.Join(durable.MakeDir(dir), durable.Replace(path, text))
	}
	o = id.OnHost(client.FromContext(path))
	o.Pins = client.NewPins()
	return o, err
}

// credentialsIn returns the path of the identity's credentials file in a directory.
func (id *Identity) credentialsIn(dir string) string { return filepath.Join(dir, id.Name+".creds") }

// hostDir returns the directory from which the identity's programs load their credentials file.
func (id *Identity) hostDir() string { return filepath.Join(id.world.Scratch, "host-"+id.Name) }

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
	return id.DeployTo(id.hostDir(), text)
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

// UpdateStaleAddresses writes the present nodes into each deployed credentials file whose nodes have all moved or are
// being removed. An operator must do that unless the clients get ten minutes to learn of the new nodes
// (docs/operating/nodes.md).
func (w *World) UpdateStaleAddresses() (all error) {
	w.mu.Lock()
	identities := w.identities
	w.mu.Unlock()
	for _, id := range identities {
		all = errors.Join(all, id.updateStaleAddresses())
	}
	return all
}

// updateStaleAddresses is [World.UpdateStaleAddresses] for one identity. The keys in its file stay as they are.
func (id *Identity) updateStaleAddresses() error {
	id.deploying.Lock()
	defer id.deploying.Unlock()
	path := id.credentialsIn(id.hostDir())
	if !credentials.AreAt(path) {
		return nil
	}
	known, err := client.LoadContext(path)
	if err != nil {
		return err
	}
	isKnown := func(n *Node) bool { return !n.Dismissed() && known.Nodes[n.Name] == n.Member().Client }
	if slices.ContainsFunc(id.world.Nodes(), isKnown) {
		return nil
	}
	parts, _, err := credentials.Read(path)
	if err != nil {
		return err
	}
	if parts[credentials.Context], err = id.packContext(); err != nil {
		return err
	}
	id.world.Logf("operator: service update %s.creds", id.Name)
	return durable.Replace(path, parts.Marshal())
}
