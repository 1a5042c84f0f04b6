package ca

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// The history has the signed names that were replaced or withdrawn. Stored messages still depend on them, and a
// replaced key of the organisation vouches for nothing, so its successor signs them anew.
const signedHistory = "signed/history"

// historyFileOf returns the path that a signed name has in the history. Each key has its own file.
func (o *Organisation) historyFileOf(s *org.Statement) string {
	return filepath.Join(o.dir, filepath.FromSlash(signedHistory), fmt.Sprintf("%s.%x.pem", s.Subject, s.Key[:8]))
}

// packedHistoryFile returns the name of a statement of the history in a recovery kit. Version 0.3.0 refuses a kit with
// an unknown directory. Among the withdrawn names it keeps the file and never reads it, because no name is so long.
func packedHistoryFile(s *org.Statement) string {
	return fmt.Sprintf("%s/%s.%x.pem", withdrawnNames, s.Subject, s.Key)
}

var packedHistoryName = regexp.MustCompile(`^(.+\.[0-9a-f]{16})[0-9a-f]{48}\.pem$`)

// unpackHistory moves the history of a directory that came from a recovery kit to its place.
func unpackHistory(dir string) error {
	from := filepath.Join(dir, filepath.FromSlash(withdrawnNames))
	to := filepath.Join(dir, filepath.FromSlash(signedHistory))
	entries, err := files.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if m := packedHistoryName.FindStringSubmatch(e.Name()); m != nil {
			err = cmp.Or(err, durable.MkdirAll(to, 0o700))
			err = cmp.Or(err, durable.Rename(filepath.Join(from, e.Name()), filepath.Join(to, m[1]+".pem")))
		}
	}
	return ignoreReadOnly(err)
}

// History returns the signed names that were replaced or withdrawn.
func (o *Organisation) History() ([]*org.Statement, error) { return o.readStatements(signedHistory) }

// archiveReplaced copies the signed name that next replaces into the history, if there is one.
func (o *Organisation) archiveReplaced(next *org.Statement) error {
	before, err := o.Registered(next)
	if before == nil || before.SaysSame(next) {
		return err
	}
	return o.archiveName(before)
}

// endHistory returns copies of the history's statements for a new key to sign. Each covers no more than the messages
// that its key may have stored so far.
func endHistory(history, register []*org.Statement) (ended []*org.Statement) {
	now, bySubject := time.Now(), map[string][]*org.Statement{}
	for _, s := range slices.Concat(register, history) {
		bySubject[s.Subject] = append(bySubject[s.Subject], s)
	}
	for _, s := range history {
		anew := *s
		anew.Until = now
		if v := org.Judge(bySubject[s.Subject], s.Subject, [][32]byte{s.Key}, now); v.Signed == nil {
			anew.Until = v.Until
		}
		if anew.Until.After(s.Until) {
			anew.Until = s.Until
		}
		if least := s.Issued.Add(time.Millisecond); anew.Until.Before(least) {
			anew.Until = least
		}
		ended = append(ended, &anew)
	}
	return ended
}

// CompleteHistory adds the replaced and withdrawn names that only the certificates in the directory still have. A
// register of version 0.3.0 has no history. Once there is one, CompleteHistory does nothing, so a file that a person
// deletes from it stays deleted.
func (o *Organisation) CompleteHistory() error {
	if err := unpackHistory(o.dir); err != nil {
		return err
	}
	if _, err := files.Stat(filepath.Join(o.dir, filepath.FromSlash(signedHistory))); err == nil {
		return nil
	}
	for _, c := range OpenRegister(o.dir).All() {
		if c.Found || learnedFolder.hasCopy(o.dir, c) { // A thief of the keys may have made it.
			continue
		}
		m, _ := org.MembershipOf(c.X509())
		if m == nil || m.Name == nil || m.Signer.Key != o.Signer.Key || !m.Name.Genuine() {
			continue
		}
		present, err := o.Name(m.Name.Subject)
		if present != nil && present.Since.After(m.Name.Since) || present == nil && o.WasWithdrawn(m.Name.Subject) {
			err = cmp.Or(err, writeStatement(o.historyFileOf(m.Name), m.Name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// archiveName copies a signed name into the history.
func (o *Organisation) archiveName(s *org.Statement) error {
	if err := o.CompleteHistory(); err != nil {
		return err
	}
	return writeStatement(o.historyFileOf(s), s)
}

// PastStatements encodes the history, and what the register has besides current, as past statements. A cluster stores
// such a statement only if it has the same from another key.
func (o *Organisation) PastStatements(current []*org.Statement) (encoded [][]byte, err error) {
	all, unread := o.Statements()
	history, err := o.History()
	isCurrent := map[string]bool{}
	for _, s := range current {
		isCurrent[o.statementFileOf(s)] = true
	}
	all = slices.DeleteFunc(all, func(s *org.Statement) bool { return isCurrent[o.statementFileOf(s)] })
	for _, s := range slices.Concat(all, history) {
		encoded = append(encoded, s.MarshalPast(s.Until))
	}
	return encoded, errors.Join(unread, err)
}
