package ca

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/wire"
)

// issueStatement dates a statement from now, signs it, and stores it in the register.
func (o *Organisation) issueStatement(s *org.Statement, lifetime time.Duration) (*org.Statement, error) {
	if err := o.draftStatement(s, lifetime); err != nil {
		return nil, err
	}
	return s, o.registerStatement(s)
}

// draftStatement dates a statement from now, and signs it. A lifetime of 0 keeps that of a registered statement that
// says the same, and is otherwise a year. A key that has a successor keeps its dates.
func (o *Organisation) draftStatement(s *org.Statement, lifetime time.Duration) error {
	before, err := o.Registered(s)
	if err != nil {
		return err
	}
	if before != nil && before.SaysSame(s) && o.FindSuccessor(before) != "" {
		s.Since, s.Issued, s.Until = before.Since, before.Issued, before.Until
		return o.signStatement(s)
	}
	s.Issued = time.Now()
	if before != nil && !s.Issued.After(before.Issued.Add(time.Millisecond)) { // The later statement must win.
		s.Issued = before.Issued.Add(time.Millisecond)
	}
	if before == nil && s.Kind == org.Title && o.titleCounts != nil {
		o.titleCounts[s.Shelf()]++
	}
	s.Since = s.Issued
	if before != nil && before.SaysSame(s) {
		s.Since = before.Since
		if lifetime == 0 {
			lifetime = before.Until.Sub(before.Issued)
		}
	}
	s.Until = s.Issued.Add(min(cmp.Or(lifetime, pki.LeafLifetime), org.MaxLifetime))
	return o.signStatement(s)
}

// SignName signs that a name has a key, in place of any other key, including a successor of this one.
func (o *Organisation) SignName(name string, key [32]byte, lifetime time.Duration) (*org.Statement, error) {
	if err := o.forgetSuccessor(name, key); err != nil {
		return nil, err
	}
	s, err := o.draftName(name, key, lifetime)
	if err != nil {
		return nil, err
	}
	return s, o.registerStatement(s)
}

// draftName is like [Organisation.SignName], but does not store the statement.
func (o *Organisation) draftName(name string, key [32]byte, lifetime time.Duration) (*org.Statement, error) {
	if err := errors.Join(pki.CheckID(name), envelope.CheckIdentity(name, key)); err != nil {
		return nil, err
	}
	if err := o.CheckName(name); err != nil {
		return nil, err
	}
	s := &org.Statement{Kind: org.Name, Subject: name, Key: key}
	return s, o.draftStatement(s, lifetime)
}

// NestedError means that a name lies below one that may manage all mailboxes under its own name.
type NestedError struct{ Name, Parent string }

func (e *NestedError) Error() string {
	return fmt.Sprintf("%s lies below %s, whose services may own all mailboxes under their own names", e.Name, e.Parent)
}

// CheckName returns a [NestedError] if another service could own the mailboxes under a name.
func (o *Organisation) CheckName(name string) error {
	if o.parents == nil {
		titles, err := o.readStatements(signedTitles)
		if err != nil {
			return err
		}
		o.parents = []string{}
		for _, t := range titles {
			if t.Resource == wire.OwnName {
				o.parents = append(o.parents, t.Subject)
			}
		}
	}
	if i := slices.IndexFunc(o.parents, func(parent string) bool { return wire.LiesBelow(name, parent) }); i >= 0 {
		return &NestedError{name, o.parents[i]}
	}
	return nil
}

// CheckTitle returns a [NestedError] if a title would let a signed name own the mailboxes under another. o may be nil.
func (o *Organisation) CheckTitle(subject, resource string) error {
	if o == nil || resource != wire.OwnName {
		return nil
	}
	names, err := o.readStatements(signedNames)
	for _, s := range names {
		if wire.LiesBelow(s.Subject, subject) && time.Now().Before(s.Until) {
			return &NestedError{s.Subject, subject}
		}
	}
	return err
}

// SignTitle signs that the names which match subject may own the mailboxes that match resource.
func (o *Organisation) SignTitle(subject, resource string, lifetime time.Duration) (*org.Statement, error) {
	if err := o.CheckTitle(subject, resource); err != nil {
		return nil, err
	}
	if err := o.CheckRoom(subject, resource); err != nil {
		return nil, err
	}
	o.parents = nil
	return o.issueStatement(&org.Statement{Kind: org.Title, Subject: subject, Resource: resource}, lifetime)
}

// SignTitleAfter signs a title again, so that it begins after a withdrawal. That time is a node's word. It only orders
// the title among withdrawals, and does not change how long it is valid.
func (o *Organisation) SignTitleAfter(title *org.Statement, withdrawn time.Time) error {
	const mostYears = 100 // A later title must still be possible.
	if title.Kind != org.Title || withdrawn.Before(title.Since) || withdrawn.Year() > time.Now().Year()+mostYears {
		return fmt.Errorf("the cluster reports an impossible withdrawal for %s", title.Subject)
	}
	title.Since = withdrawn.Add(time.Millisecond)
	if title.Issued.After(title.Since) {
		title.Since = title.Issued
	}
	if err := o.signStatement(title); err != nil {
		return err
	}
	return o.registerStatement(title)
}

// SignGrant signs the title that goes with a grant, if its actions let the subject create mailboxes. It returns the
// statements to store in the cluster.
func (o *Organisation) SignGrant(subject string, actions wire.Actions, resource string) ([][]byte, error) {
	if !org.CreatesMailboxes(actions) {
		return nil, nil
	}
	title, err := o.SignTitle(subject, resource, 0)
	if err != nil {
		return nil, err
	}
	name, err := o.Name(subject)
	if name == nil {
		return Encode(title), err
	}
	return Encode(title, name), nil
}

// Encode returns statements in the form in which the cluster stores them.
func Encode(all ...*org.Statement) (encoded [][]byte) {
	for _, s := range all {
		encoded = append(encoded, s.Marshal())
	}
	return encoded
}

// Remove takes a statement out of the register, or out of those that wait for confirmation, so that it is not renewed.
func (o *Organisation) Remove(s *org.Statement) error {
	if known, _ := o.Registered(s); known != nil && s.Kind == org.Title && o.titleCounts != nil {
		o.titleCounts[s.Shelf()]--
	}
	if s.Kind == org.Name {
		known, err := o.Registered(s)
		if known != nil {
			err = o.archiveName(known)
		}
		if err := cmp.Or(err, o.markWithdrawn(s.Subject),
			removeDurably(o.unconfirmedRegister().historyFileOf(s))); err != nil {
			return err
		}
	}
	return cmp.Or(removeDurably(o.unconfirmedRegister().statementFileOf(s)), removeDurably(o.statementFileOf(s)))
}

// markWithdrawn creates the marker file that keeps renewals from signing a withdrawn name again.
func (o *Organisation) markWithdrawn(name string) error {
	path := o.withdrawalFileOf(name)
	return cmp.Or(durable.MkdirAll(filepath.Dir(path), 0o700), durable.Replace(path, nil))
}

// withdrawalFileOf returns the path of the empty file that marks a name as withdrawn.
func (o *Organisation) withdrawalFileOf(name string) string {
	return filepath.Join(o.dir, filepath.FromSlash(withdrawnNames), name+".pem")
}

// WasWithdrawn reports whether a name was ever taken out of the register.
func (o *Organisation) WasWithdrawn(name string) bool {
	_, err := files.Stat(o.withdrawalFileOf(name))
	return err == nil
}

// Renew signs the statements again that are due, and returns all statements that have not expired. It leaves out a
// service whose certificates are all blocked or retired, and does not extend the name of one whose certificates are
// temporary. Without the key, it signs nothing.
func (o *Organisation) Renew(certificates *Register) (valid []*org.Statement, renewed int, err error) {
	all, err := o.Statements()
	if err != nil {
		return nil, 0, err
	}
	for _, s := range all {
		known := certificates.Of(s.Subject)
		if len(known) > 0 && !slices.ContainsFunc(known, isRenewable) {
			continue // Its metadata may have been erased.
		}
		if o.CanSign() && s.Due(time.Now()) && o.FindSuccessor(s) == "" && (s.Kind == org.Title || len(known) == 0 ||
			slices.ContainsFunc(known, o.isInUse)) {
			if s, err = o.issueStatement(s, 0); err != nil {
				return nil, renewed, err
			}
			renewed++
		}
		if time.Now().Before(s.Until) {
			valid = append(valid, s)
		}
	}
	return valid, renewed, nil
}

// isInUse reports whether a certificate is neither blocked, retired nor temporary.
func (o *Organisation) isInUse(c *Certificate) bool {
	_, temporary, err := c.Lifetime(o.dir)
	return isRenewable(c) && !temporary && err == nil
}

// isRenewable reports whether a certificate is neither blocked nor retired.
func isRenewable(c *Certificate) bool { return !c.Blocked && !c.Retired }
