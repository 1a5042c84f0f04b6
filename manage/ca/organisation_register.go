package ca

import (
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/wire"
)

// statementFileOf returns the path that a signed name or title has in the register.
func (o *Organisation) statementFileOf(s *org.Statement) string {
	if s.Kind == org.Name {
		return filepath.Join(o.dir, filepath.FromSlash(signedNames), s.Subject+".pem")
	}
	sum := sha256.Sum256([]byte(s.Subject + " " + s.Resource))
	return filepath.Join(o.dir, filepath.FromSlash(signedTitles), fmt.Sprintf("%x.pem", sum[:16]))
}

// Registered returns the register's statement with the kind, subject and resource of like, or nil.
func (o *Organisation) Registered(like *org.Statement) (*org.Statement, error) {
	s, err := o.readStatement(o.statementFileOf(like))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return s, err
}

// readStatement reads a file of the register or the history. It refuses a statement that has an invalid signature, is
// under the wrong file name, or is from a foreign key.
func (o *Organisation) readStatement(path string) (*org.Statement, error) {
	const remedy = "Delete it. sealmq org status then prints the command that signs it again"
	b, err := pki.ReadBlock(path, statementBlock)
	if err != nil {
		return nil, withRemedy(err, remedy)
	}
	s, err := org.Parse(b)
	if err != nil || !s.Genuine() || o.statementFileOf(s) != path && o.historyFileOf(s) != path {
		return nil, &pki.FileError{Path: path, Reason: "is damaged or was renamed. " + remedy}
	}
	switch {
	case !o.isForeign(s):
		return s, nil
	case o.isFromNextKey(s):
		return nil, &pki.FileError{Path: path, Reason: "is signed by the organisation's next key. " + finishReplacement}
	}
	return nil, &pki.FileError{Path: path, Reason: "is signed neither by the organisation's key nor by its " +
		"predecessor. Find out who has put it there, and delete it"}
}

// isFromNextKey reports whether an interrupted replacement of the key has signed a statement.
func (o *Organisation) isFromNextKey(s *org.Statement) bool {
	next, err := readOrgKey(filepath.Join(o.dir, orgNextKeyFile))
	return err == nil && publicOf(next) == s.Signer.Key
}

// isForeign reports whether a statement is from a key that is neither the organisation's nor its predecessor. Renewing
// it would vouch for it for the first time. A directory without the private key signs nothing and may be several keys
// behind, so nothing is foreign to it.
func (o *Organisation) isForeign(s *org.Statement) bool {
	vouches := func(signer org.Signer) bool { return signer.SpeaksFor(s.Signer.Key) }
	return (o.CanSign() || o.others != nil) && !vouches(o.Signer) && !slices.ContainsFunc(o.others, vouches)
}

// readStatements reads all statements in a subdirectory of the organisation, which need not exist.
func (o *Organisation) readStatements(dir string) (all []*org.Statement, err error) {
	dir = filepath.Join(o.dir, filepath.FromSlash(dir))
	entries, err := files.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".pem" || e.Name()[0] == '.' {
			continue
		}
		s, err := o.readStatement(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// Statements returns the whole register.
func (o *Organisation) Statements() ([]*org.Statement, error) {
	names, unread := o.readStatements(signedNames)
	titles, err := o.readStatements(signedTitles)
	return append(names, titles...), errors.Join(unread, err)
}

// ListTitledPatterns returns the patterns of the mailboxes to which a service has a title.
func (o *Organisation) ListTitledPatterns(name string) (patterns []string, err error) {
	titles, err := o.readStatements(signedTitles)
	for _, title := range titles {
		if wire.Matches(title.Subject, name) {
			own := org.Statement{Subject: name, Resource: title.Resource}
			patterns = append(patterns, own.ListPatterns()...)
		}
	}
	return patterns, err
}

// Name returns the statement for a name, or nil if it was never signed.
func (o *Organisation) Name(name string) (*org.Statement, error) {
	if pki.CheckID(name) != nil {
		return nil, nil
	}
	return o.Registered(&org.Statement{Kind: org.Name, Subject: name})
}

// signStatement signs a statement without changing its dates.
func (o *Organisation) signStatement(s *org.Statement) error {
	if o.key == nil {
		return ErrNoOrgKey
	}
	s.Signer = o.Signer
	return s.Sign(o.key)
}

// registerStatement stores a signed statement in the register. If it replaces a name's key, the former statement goes
// to the history.
func (o *Organisation) registerStatement(s *org.Statement) error {
	if err := o.archiveReplaced(s); err != nil {
		return err
	}
	return writeStatement(o.statementFileOf(s), s)
}

func statementPEM(s *org.Statement) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: statementBlock, Bytes: s.Marshal()})
}

// writeStatement writes a statement to a PEM file, and creates its directory. It does nothing if that is read-only.
func writeStatement(path string, s *org.Statement) error {
	err := durable.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		err = durable.Replace(path, statementPEM(s))
	}
	return ignoreReadOnly(err)
}
