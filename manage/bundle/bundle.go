// Package bundle packs the files of a node into one text for its host, and reads that text there. A bundle has the
// node's configuration, certificates and TLS keys. It has no root key and no data, except for the first node of a
// restore. [AdoptNode] goes the other way, and takes the files of a running node into a tree.
package bundle

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
)

// Bundle is all that the host of a node needs. Unless it [Bundle.HasData], it cannot make a node vote.
type Bundle struct {
	Version int               `json:"version"`
	Created time.Time         `json:"created"`
	Files   map[string]string `json:"files"` // by their paths in the node's directory, with slashes
	// RootKeyKind is "passphrase" or "exec" if the other nodes get their root keys in that way.
	RootKeyKind string `json:"root_key_kind,omitempty"`
	// Allow has the public addresses that the node's unit may reach.
	Allow []string `json:"allow,omitempty"`
	// RestoreKey is the root key of the data that follows the bundle.
	RestoreKey []byte `json:"restore_key,omitempty"`

	Name pki.Name `json:"-"` // the node and its cluster
	data io.Reader
}

// Files of a bundle, beside those in tls/.
const (
	ConfigFile = "config.toml"
	EnvFile    = "env" // optional
)

const (
	bundleBlock = "SEALMQ NODE BUNDLE"
	bundleEnd   = "-----END " + bundleBlock + "-----"
	// A bundle with data has its own version, so that no earlier program installs it without the data.
	bundleVersion, dataBundleVersion = 1, 2
)

// Path returns the path of a node's bundle in a tree.
func Path(tree, node string) string { return filepath.Join(tree, "bundles", node+".bundle") }

// PackNode returns the bundle of the node in dir, with the present CAs and the newest certificates in caDir.
func PackNode(caDir, dir string) (*Bundle, error) {
	b := &Bundle{Version: bundleVersion, Created: time.Now().UTC(), Files: map[string]string{}}
	treeDir := tree.OfCA(caDir)
	sources := map[string]string{
		ConfigFile: filepath.Join(dir, ConfigFile), EnvFile: filepath.Join(treeDir, nodeEnvFile),
	}
	register := ca.OpenRegister(caDir)
	for _, kind := range ca.Kinds {
		name := "tls/" + string(kind)
		sources[name+".key"] = filepath.Join(dir, name+".key")
		sources[name+"-ca.crt"] = pki.CertFile(caDir, kind)
		c, err := pki.ReadCertificate(filepath.Join(dir, name+".crt"))
		if err != nil {
			return nil, err
		}
		if newest := register.ForKey(c); newest != nil && newest.Retired {
			return nil, &pki.FileError{Path: dir, Reason: "has the keys of a removed node"}
		} else if newest != nil && newest.Issued.After(c.Issued) {
			c = newest.Certificate
		}
		b.Files[name+".crt"] = string(c.PEM())
	}
	for name, path := range sources {
		if text, err := textfile.ReadFile(path, textfile.MaxBytes); err == nil {
			b.Files[name] = string(text)
		} else if name != EnvFile || !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	kind, err := files.ReadFile(filepath.Join(dir, tree.RootKeyKindFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	b.RootKeyKind = string(kind)
	if b.Allow, err = readAllowed(treeDir); err != nil {
		return nil, err
	}
	if err := b.checkFilesAndSetName(); err != nil {
		return nil, err
	}
	b.addLaterMembers(treeDir, register)
	return b, nil
}

// Write writes the [Path] of the node in dir into the tree of caDir, and returns its path.
func Write(ca, dir string) (string, error) {
	b, err := PackNode(ca, dir)
	if err != nil {
		return "", err
	}
	path := Path(tree.OfCA(ca), b.Name.ID)
	if err := durable.MakeDir(filepath.Dir(path)); err != nil {
		return "", err
	}
	return path, durable.Replace(path, b.Marshal())
}

// Marshal returns the bundle as text.
func (b *Bundle) Marshal() []byte {
	content, _ := json.Marshal(b) // These types cannot fail.
	sum := sha256.Sum256(content)
	head := fmt.Appendf(nil, "# Node %s of the SealMQ cluster %x. This file contains private keys.\n",
		b.Name.ID, b.Name.Cluster)
	return append(head, pem.EncodeToMemory(&pem.Block{Type: bundleBlock, Bytes: append(sum[:], content...)})...)
}

// Parse reads the result of [Bundle.Marshal]. It ignores white space, and its errors show nothing of the text.
func Parse(text []byte) (*Bundle, error) {
	begin := []byte("-----BEGIN " + bundleBlock + "-----")
	_, text, found := bytes.Cut(text, begin)
	if !found {
		return nil, errors.New("is not the bundle of a node")
	} else if bytes.Contains(text, begin) {
		return nil, errors.New("contains several bundles")
	}
	text, _, found = bytes.Cut(text, []byte(bundleEnd))
	if !found {
		return nil, errors.New("is cut off")
	}
	content, err := base64.StdEncoding.AppendDecode(nil, bytes.Join(bytes.Fields(text), nil))
	b := new(Bundle)
	if err != nil || len(content) < sha256.Size || sha256.Sum256(content[sha256.Size:]) != [sha256.Size]byte(content) ||
		json.Unmarshal(content[sha256.Size:], b) != nil {
		return nil, errors.New("is damaged")
	}
	if b.Version != bundleVersion && !b.HasData() {
		return nil, errors.New("needs a newer version of SealMQ")
	}
	if CheckAllowed(b.Allow) != nil {
		return nil, errors.New("allows an invalid address")
	}
	return b, b.checkFilesAndSetName()
}

// checkFilesAndSetName checks that the bundle has exactly the files of a node, and sets its name.
func (b *Bundle) checkFilesAndSetName() error {
	needed := []string{ConfigFile}
	for _, kind := range ca.Kinds {
		name := "tls/" + string(kind)
		needed = append(needed, name+".key", name+".crt", name+"-ca.crt")
	}
	for _, name := range needed {
		if b.Files[name] == "" {
			return errors.New("lacks " + name)
		}
	}
	for name := range b.Files {
		if name != EnvFile && !slices.Contains(needed, name) {
			return errors.New("contains an unknown file")
		}
	}
	c, err := pki.ParseCertificate([]byte(b.Files["tls/peer.crt"]))
	if err != nil || c.Name.Role != pki.Node {
		return errors.New("has no certificate of a node")
	}
	b.Name = c.Name
	return nil
}
