package main

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/local"
	"github.com/sealmq/sealmq/internal/pki"
)

// Files of an identity's directory that this program makes. The client reads them and adds keyring/ and pins.toml.
const (
	identityFile = "identity.key"
	clientKey    = "client.key"
	pinsFile     = "pins.toml"
)

// makeIdentity makes the directory of an identity with its end-to-end key; prove adds the certificate and key for
// connections. The directory appears complete or not at all.
func makeIdentity(dir, name string, prove func(dir string) error) (*envelope.Identity, error) {
	if err := pki.CheckID(name); err != nil {
		return nil, usage("identity name: %v", err)
	}
	if _, err := os.Stat(dir); err == nil {
		return nil, &failure{exit: exitConflict, code: "exists", message: dir + " exists already",
			hint: "choose another name, or act as this identity with --as " + name}
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return nil, usage("cannot create the directory %s: %s", filepath.Dir(dir), plainFileError(err))
	}
	making, err := os.MkdirTemp(filepath.Dir(dir), "."+name+".making-*") // mode 0700
	if err != nil {
		return nil, usage("cannot create the directory %s: %s", dir, plainFileError(err))
	}
	defer os.RemoveAll(making) // does nothing after the rename
	id, err := envelope.NewIdentity(name)
	if err != nil {
		return nil, err
	}
	if err := client.WriteIdentity(filepath.Join(making, identityFile), id); err != nil {
		return nil, err
	}
	if err := os.Mkdir(filepath.Join(making, "keyring"), 0o700); err != nil {
		return nil, err
	}
	if err := prove(making); err != nil {
		return nil, err
	}
	return id, durable.Rename(making, dir)
}

// makeLocalIdentity creates an identity in the directory of a cluster that has its authorities. If the identity exists
// already, it stays as it is.
func makeLocalIdentity(tree, name string, role local.Role) error {
	dir := local.IdentityDir(tree, name)
	if _, err := os.Stat(filepath.Join(dir, identityFile)); err == nil {
		return nil
	}
	_, err := makeIdentity(dir, name, func(dir string) error {
		return local.Issue(local.CADir(tree), dir, name, role, 0)
	})
	return err
}

// readIdentity reads the identity in a directory.
func readIdentity(dir string) (identityDoc, error) {
	name, key, sealed, err := client.PublicIdentity(filepath.Join(dir, identityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return identityDoc{}, notThere("sealmq id ls lists the identities", "no identity in %s", dir)
	}
	if err != nil {
		return identityDoc{}, err
	}
	d := identityOf(name, key)
	d.Passphrase = sealed
	return d, nil
}

func identityOf(name string, key [32]byte) identityDoc {
	return identityDoc{Kind: "Identity", Name: name, Key: hex.EncodeToString(key[:]),
		Fingerprint: envelope.Fingerprint(key)}
}

// identities lists the identities of a directory by name.
func identities(dir string) ([]identityDoc, error) {
	entries, err := durable.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	items := []identityDoc{}
	for _, e := range entries {
		if !e.IsDir() || e.Name()[0] == '.' {
			continue
		}
		d, err := readIdentity(filepath.Join(dir, e.Name()))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.Name(), err)
		}
		d.Kind = ""
		items = append(items, d)
	}
	return items, nil
}
