package ca

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// The register in a recovery kit can be years older than the backup. A restore brings it up to date. Nodes write the
// backups, so a backup can take statements out of the register, but adds none: those wait until an operator confirms
// them.

// unconfirmedDir is a second register with the statements that wait. Only a directory that is known to have gone back
// in time has it.
const unconfirmedDir = "unconfirmed"

// ErrUnconfirmed means that statements from a backup or a cluster still wait for an operator.
var ErrUnconfirmed = errors.New("some names or titles come from a backup or the cluster, and are signed again " +
	"only after you have confirmed them. To list them, run: sealmq org adopt")

// unconfirmedRegister returns the second register, which has the statements that an operator has yet to confirm. It
// cannot sign.
func (o *Organisation) unconfirmedRegister() *Organisation {
	return &Organisation{Signer: o.Signer, dir: filepath.Join(o.dir, unconfirmedDir)}
}

// isRestored reports whether the directory comes from a restore or a recovery kit, or "org adopt" has found it to be
// an old copy.
func (o *Organisation) isRestored() bool {
	_, err := files.Stat(o.unconfirmedRegister().dir)
	return err == nil
}

// hasSigned reports whether a statement has a valid signature from the organisation's present key.
func (o *Organisation) hasSigned(s *org.Statement) bool {
	return s.Signer.Key == o.Signer.Key && s.Genuine()
}

// ClusterState is what a backup or a running cluster says about an organisation. None of it is trusted.
type ClusterState struct {
	Statements   [][]byte // encoded; they may include past statements
	Certificates [][]byte // in DER form
	// IsWithdrawn reports whether the cluster has withdrawn a statement, or has revoked the key of a signed name.
	IsWithdrawn func(*org.Statement) bool
}

// Reconcile makes the register of a restored directory agree with the state of the cluster at a recovery point.
// It returns the statements that it has removed. After an interruption, call it again.
func (o *Organisation) Reconcile(cluster ClusterState, point time.Time) (removed []*org.Statement, err error) {
	if err := cmp.Or(files.RemoveAll(o.unconfirmedRegister().dir),
		durable.MkdirAll(o.unconfirmedRegister().dir, 0o700)); err != nil {
		return nil, err
	}
	var stored []*org.Statement
	for _, b := range cluster.Statements {
		if s, err := org.ParseAny(b); err == nil {
			stored = append(stored, s)
		}
	}
	isWithdrawn := cluster.IsWithdrawn
	if removed, err = o.removeEnded(stored, isWithdrawn, point); err != nil {
		return nil, err
	}
	stored = slices.DeleteFunc(stored, func(s *org.Statement) bool { return !o.hasSigned(s) })
	slices.SortFunc(stored, func(a, b *org.Statement) int {
		return cmp.Or(b.Since.Compare(a.Since), b.Issued.Compare(a.Issued))
	})
	seen := map[string]bool{}
	for _, s := range stored {
		switch file := o.statementFileOf(s); {
		case !seen[file] && s.ValidAt(point) && !isWithdrawn(s):
			err = o.takeReportedStatement(s)
		case s.Kind == org.Name && !seen[file] && isWithdrawn(s):
			err = cmp.Or(o.markWithdrawn(s.Subject), o.takeReportedPastName(s))
		case s.Kind == org.Name:
			err = o.takeReportedPastName(s)
		}
		if err != nil {
			return nil, err
		}
		seen[o.statementFileOf(s)] = true
	}
	if err := o.restoreEnforcement(cluster.Certificates); err != nil {
		return nil, err
	}
	return removed, removeDurably(filepath.Join(o.dir, fromKitFile))
}

// removeEnded removes the withdrawn statements, and the titles that the cluster did not have at the recovery point.
// Below feature level 5, that is the only trace of a withdrawal. A name may be missing only because its service had
// never connected.
func (o *Organisation) removeEnded(stored []*org.Statement, isWithdrawn func(*org.Statement) bool, point time.Time,
) (removed []*org.Statement, err error) {
	all, err := o.Statements()
	if err != nil {
		return nil, err
	}
	had := map[string][]time.Time{}
	for _, s := range stored {
		if s.Ended.IsZero() && s.Genuine() && (o.Signer.SpeaksFor(s.Signer.Key) || s.Signer.SpeaksFor(o.Signer.Key)) {
			had[o.statementFileOf(s)] = append(had[o.statementFileOf(s)], s.Since)
		}
	}
	for _, s := range all {
		missing := s.Kind == org.Title && s.Since.Before(point) &&
			!slices.ContainsFunc(had[o.statementFileOf(s)], s.Since.Equal)
		if !missing && !isWithdrawn(s) {
			continue
		}
		if err := o.Remove(s); err != nil {
			return nil, err
		}
		removed = append(removed, s)
	}
	return removed, nil
}

// takeReportedStatement handles a statement of the present key that the cluster has reported. A renewal of a registered
// statement goes into the register. A new one waits for an operator's confirmation, and an outdated one is ignored.
func (o *Organisation) takeReportedStatement(s *org.Statement) error {
	known, unread := o.Registered(s)
	waits, err := o.unconfirmedRegister().Registered(s)
	switch {
	case unread != nil || err != nil:
		return cmp.Or(unread, err)
	case isRenewalOf(s, known):
		return o.registerStatement(s)
	case !IsNewerThan(s, known), !IsNewerThan(s, waits):
		return nil
	case s.Kind == org.Name && known == nil && o.isArchived(s): // The register is newer, and has withdrawn it.
		return nil
	}
	return writeStatement(o.unconfirmedRegister().statementFileOf(s), s)
}

// isRenewalOf reports whether s is a later copy of a known statement, which may be nil.
func isRenewalOf(s, known *org.Statement) bool {
	return known != nil && known.SaysSame(s) && known.Since.Equal(s.Since) && s.Issued.After(known.Issued)
}

// isArchived reports whether the history has this signed name, or a later one for the same key.
func (o *Organisation) isArchived(name *org.Statement) bool {
	past, err := o.readStatement(o.historyFileOf(name))
	return err == nil && !name.Since.After(past.Since)
}

// takeReportedPastName handles a replaced or withdrawn name that the cluster has reported. An unknown one waits for an
// operator to confirm it for the history. Of a known one, only a renewal is taken, because that covers the later
// messages.
func (o *Organisation) takeReportedPastName(name *org.Statement) error {
	past, _ := o.readStatement(o.historyFileOf(name))
	switch known, err := o.Registered(name); {
	case err != nil:
		return err
	case isRenewalOf(name, known):
		return o.registerStatement(name)
	case isRenewalOf(name, past):
		return o.archiveName(name)
	case known != nil && known.SaysSame(name), o.isArchived(name), o.unconfirmedRegister().isArchived(name):
		return nil
	}
	return writeStatement(o.unconfirmedRegister().historyFileOf(name), name)
}

// restoreEnforcement enforces names. It takes the time from one of these DER certificates that the directory's CA has
// signed, because their holders refuse a renewal with a later one.
func (o *Organisation) restoreEnforcement(certificates [][]byte) error {
	authority, err := pki.LoadAuthority(o.dir, pki.Client)
	if err != nil || !o.Enforced.IsZero() {
		return err
	}
	for _, der := range certificates {
		c, err := pki.ParseCertificateDER(der)
		if err != nil {
			continue
		}
		if m, _ := org.MembershipOf(c.X509()); m != nil && !m.Enforced.IsZero() && authority.Check(c) == nil {
			o.Enforced = m.Enforced
			break
		}
	}
	return o.Enforce()
}

// Unconfirmed returns the statements that wait for [Organisation.Adopt]: those for the register, and the names for the
// history.
func (o *Organisation) Unconfirmed() (current, past []*org.Statement, err error) {
	current, unread := o.unconfirmedRegister().Statements()
	past, err = o.unconfirmedRegister().History()
	current = slices.DeleteFunc(current, func(s *org.Statement) bool {
		known, _ := o.Registered(s) // An operator may have signed it anew.
		return !o.hasSigned(s) || !IsNewerThan(s, known)
	})
	return current, slices.DeleteFunc(past, func(s *org.Statement) bool { return !o.hasSigned(s) }), cmp.Or(unread, err)
}

// ListWithdrawable returns the register, and the statements that wait for confirmation.
func (o *Organisation) ListWithdrawable() ([]*org.Statement, error) {
	all, unread := o.Statements()
	current, past, err := o.Unconfirmed()
	return slices.Concat(all, current, past), cmp.Or(unread, err)
}

// Adopt moves statements from [Organisation.Unconfirmed] into the register and the history.
func (o *Organisation) Adopt(current, past []*org.Statement) error {
	for _, s := range past {
		if err := o.archiveName(s); err != nil {
			return err
		}
		if err := removeDurably(o.unconfirmedRegister().historyFileOf(s)); err != nil {
			return err
		}
	}
	for _, s := range current {
		if err := o.registerStatement(s); err != nil {
			return err
		}
		if err := removeDurably(o.unconfirmedRegister().statementFileOf(s)); err != nil {
			return err
		}
	}
	return nil
}

// removeDurably removes a file if it exists.
func removeDurably(path string) error {
	if err := files.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}
