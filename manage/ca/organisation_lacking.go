package ca

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/sys/durable"
)

// A directory can be older than its cluster without knowing it, as after a return to a snapshot of its machine. It then
// lacks statements that its own key has signed. A node's list can point those out, but only an operator takes them into
// the register, and what the list omits means nothing.

// FindLacking returns those of a cluster's encoded statements that will expire only because the register lacks them.
// They are current, and the present key has signed them. Temporary, replaced and withdrawn ones are left out, and so
// are those of services that have left. blockedMillis has the time of each principal's block, and may be nil.
func (o *Organisation) FindLacking(reported [][]byte, certificates *Register, blockedMillis map[string]int64,
) (lacking []*org.Statement, _ error) {
	newest, now := o.pickNewest(reported), time.Now()
	for _, file := range slices.Sorted(maps.Keys(newest)) {
		s := newest[file]
		if s.Signer.Key != o.Signer.Key || !s.ValidAt(now) || s.IsTemporary() {
			continue
		}
		known, err := o.Registered(s)
		if err != nil {
			return nil, err
		}
		if IsNewerThan(s, known) && !o.hasWithdrawn(s, known) && o.isNeeded(s, certificates, blockedMillis) {
			lacking = append(lacking, s)
		}
	}
	return lacking, nil
}

// pickNewest returns the newest of the encoded statements for each file of the register. It considers those of the
// present key and of its successor.
func (o *Organisation) pickNewest(reported [][]byte) map[string]*org.Statement {
	bySuccessor := func(s *org.Statement) int {
		if s.Signer.Key != o.Signer.Key {
			return 1
		}
		return 0
	}
	newest := map[string]*org.Statement{}
	for _, b := range reported {
		s, err := org.ParseAny(b)
		if err != nil || !s.From(o.Signer.Key) {
			continue
		}
		file := o.statementFileOf(s)
		other := newest[file]
		if other == nil || cmp.Or(bySuccessor(s)-bySuccessor(other), s.Since.Compare(other.Since),
			s.Issued.Compare(other.Issued)) > 0 {
			newest[file] = s
		}
	}
	return newest
}

// IsNewerThan reports whether s was first given after the known statement for the same name or title, which may be nil.
func IsNewerThan(s, known *org.Statement) bool { return known == nil || s.Since.After(known.Since) }

// isNeeded reports whether the subject of a statement is meant to have access after that has expired.
func (o *Organisation) isNeeded(s *org.Statement, certificates *Register, blockedMillis map[string]int64) bool {
	known := certificates.Of(s.Subject)
	if len(known) == 0 {
		return blockedMillis[s.Subject] <= s.Issued.UnixMilli()
	}
	return slices.ContainsFunc(known, func(c *Certificate) bool {
		// A temporary certificate brings its name along, but renewals by name can carry it past a title.
		return o.isInUse(c) || s.Kind == org.Title && isRenewable(c) && c.Until.After(s.Until)
	})
}

// endedFileOf returns the path of the note that says up to which time a name or a title is withdrawn.
func (o *Organisation) endedFileOf(s *org.Statement) string {
	sum := sha256.Sum256([]byte(s.Subject + " " + s.Resource))
	return filepath.Join(o.dir, "signed", "ended", fmt.Sprintf("%x", sum[:16]))
}

// Withdraw is [Organisation.Remove] at an operator's request. It also notes the withdrawal, so that no node can report
// the statement or a renewal of it as lacking. The note has a time that the key has signed, and depends on no clock.
func (o *Organisation) Withdraw(s *org.Statement) error {
	through := slices.MaxFunc([]time.Time{s.Since, s.Issued}, time.Time.Compare)
	if path := o.endedFileOf(s); o.hasSigned(s) && through.After(readNote(path)) {
		if err := ignoreReadOnly(writeNote(path, through)); err != nil {
			return err
		}
	}
	return o.Remove(s)
}

// WasEnded reports whether an operator has withdrawn a subject's title for a resource here, or its name if resource is
// empty.
func (o *Organisation) WasEnded(subject, resource string) bool {
	return !readNote(o.endedFileOf(&org.Statement{Subject: subject, Resource: resource})).IsZero()
}

// hasWithdrawn reports whether an operator has withdrawn a statement in this directory. known is what the register has
// in its place, or nil. Recovery kits and earlier versions have no notes, and only know that a name was withdrawn.
func (o *Organisation) hasWithdrawn(s, known *org.Statement) bool {
	if through := readNote(o.endedFileOf(s)); !through.IsZero() {
		return !s.Since.After(through)
	}
	return s.Kind == org.Name && known == nil && o.WasWithdrawn(s.Subject)
}

// WithoutWaiting returns those of the statements that do not wait for confirmation yet.
func (o *Organisation) WithoutWaiting(all []*org.Statement) []*org.Statement {
	return slices.DeleteFunc(slices.Clone(all), func(s *org.Statement) bool {
		waits, _ := o.unconfirmedRegister().Registered(s) // Unconfirmed reports a damaged file.
		return !IsNewerThan(s, waits)
	})
}

// HoldForConfirmation makes statements from [Organisation.FindLacking] wait for [Organisation.Adopt].
func (o *Organisation) HoldForConfirmation(all []*org.Statement) error {
	for _, s := range all {
		path := o.unconfirmedRegister().statementFileOf(s)
		if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		if err := durable.Replace(path, statementPEM(s)); err != nil {
			return err
		}
	}
	return nil
}
