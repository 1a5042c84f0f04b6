package ca

import (
	"cmp"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// Files is an in-memory copy of a CA directory. It maps slash-separated file names to their contents.
type Files map[string][]byte

// ReadFiles reads the certificates and keys of the CAs in a directory, and the files of its organisation.
func ReadFiles(dir string) (Files, error) {
	all := Files{}
	for _, kind := range Kinds {
		if _, err := pki.AuthoritiesIn(dir, kind); err != nil { // refuses devices, huge files and exposed keys
			return nil, err
		}
		for _, name := range pki.AuthorityFiles(kind) {
			if content, err := files.ReadFile(filepath.Join(dir, name)); err == nil {
				all[name] = content
			} else if !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
		}
	}
	if err := all.addOrganisation(dir); err != nil {
		return nil, err
	}
	return all, nil
}

// addOrganisation adds the files of the organisation in dir, if it has one: its keys, statements, withdrawals and
// history.
func (f Files) addOrganisation(dir string) error {
	o, err := OpenOrganisation(dir)
	if o == nil {
		return err
	}
	statements, err := o.Statements()
	paths := []string{filepath.Join(dir, orgPublicFile)}
	if o.CanSign() {
		paths = append(paths, filepath.Join(dir, orgKeyFile))
	}
	withdrawn, _ := files.Glob(dir, withdrawnNames+"/*.pem")
	paths = append(paths, withdrawn...)
	history, unread := o.History()
	err = cmp.Or(err, unread)
	for _, s := range history {
		f[packedHistoryFile(s)] = statementPEM(s)
	}
	for _, s := range statements {
		paths = append(paths, o.statementFileOf(s))
	}
	for i := 0; i < len(paths) && err == nil; i++ {
		name, _ := filepath.Rel(dir, paths[i])
		f[filepath.ToSlash(name)], err = files.ReadFile(paths[i])
	}
	return err
}

// Organisation returns the key and the enforcement of the organisation, or nil if there is none.
func (f Files) Organisation() *org.Membership {
	text, _ := textfile.Decode(orgPublicFile, f[orgPublicFile])
	block, _ := pem.Decode(text)
	if block == nil {
		return nil
	}
	m, _ := org.ParseMembership(block.Bytes, "")
	return m
}

// CanSign reports whether the files include the organisation's private key.
func (f Files) CanSign() bool { return f[orgKeyFile] != nil }

// AddIssued adds the CA directory's copies of issued certificates under their existing paths, and copies of the
// certificates that exist only elsewhere in the tree. It skips node certificates, because a restore creates new nodes.
// It returns the number of files added, and an error for each unreadable file.
func (f Files) AddIssued(dir string) (added int, unread []error) {
	kept := map[string]bool{}
	add := func(below string, c *Certificate) {
		if name := filepath.Base(issuedFile("", c)); c.Name.Role != pki.Node && (below != "" || !kept[name]) {
			f[path.Join("issued", below, name)], kept[name] = c.PEM(), true
		}
	}
	before := len(f)
	for _, pattern := range []string{"*.crt", "*/*.crt"} {
		names, _ := fs.Glob(files.DirFS(issuedDir(dir)), pattern)
		for _, name := range names {
			if c, err := ReadCertificate(filepath.Join(issuedDir(dir), name)); err == nil {
				add(path.Dir(name), &c)
			}
		}
	}
	all, unread := Certificates(dir)
	for _, c := range all {
		add("", &c)
	}
	return len(f) - before, unread
}

// Authorities returns the CAs of all kinds. It fails unless they belong to the given cluster and can sign.
func (f Files) Authorities(cluster [16]byte) (all []pki.Held, err error) {
	for _, kind := range Kinds {
		held, err := pki.HeldIn(f, kind)
		if err != nil {
			return nil, err
		}
		for _, a := range held {
			if a.Cluster != cluster {
				return nil, fmt.Errorf("belongs to cluster %x, not to %x", a.Cluster, cluster)
			}
		}
		all = append(all, held...)
	}
	return all, nil
}

// WriteDir writes the files into dir, which it creates. It refuses a name that leads outside dir.
func (f Files) WriteDir(dir string) error {
	byDir := map[string]map[string][]byte{}
	for name, content := range f {
		if !filepath.IsLocal(name) {
			return fmt.Errorf("%.100q is not a path inside the CA directory", name)
		}
		parent, base := filepath.Split(filepath.Join(dir, name))
		if byDir[parent] == nil {
			byDir[parent] = map[string][]byte{}
		}
		byDir[parent][base] = content
	}
	for parent, contents := range byDir {
		if err := cmp.Or(durable.MkdirAll(parent, 0o700), durable.CreateAll(parent, contents)); err != nil {
			return err
		}
	}
	return cmp.Or(unpackHistory(dir), durable.SyncDir(dir))
}
