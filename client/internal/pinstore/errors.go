package pinstore

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/shell"
)

// Errors that package client exports and documents.
var (
	ErrNotOffered = errors.New("no other key was offered")
	ErrWhichKey   = errors.New("a fingerprint is required to select the key to accept")
	ErrNotPinned  = errors.New("the name is not pinned")
	ErrUnsigned   = errors.New("the organisation has not signed the name or the title")
	ErrLapsed     = errors.New("the title has stopped working")
)

// ErrJustReplaced marks the refusal of an owner's former key while a rekey may still be transferring its mailboxes.
var ErrJustReplaced = errors.New("the key was replaced a moment ago")

// ErrBeforeMove marks a refusal by a client that was upgraded before its cluster had moved to signed names.
var ErrBeforeMove = errors.New("the move to signed names is not finished")

// beforeMoveError is the cause of a refusal, which may be nil, and is also ErrBeforeMove.
type beforeMoveError struct{ cause error }

func (e beforeMoveError) Error() string { return cmp.Or(e.cause, ErrBeforeMove).Error() }

func (e beforeMoveError) Unwrap() error { return e.cause }

func (beforeMoveError) Is(target error) bool { return target == ErrBeforeMove }

// BeforeMove returns a copy of a refusal that is [ErrBeforeMove], and whose hint says how to finish the move.
func BeforeMove(refused *errs.Error) *errs.Error {
	e := *refused
	e.Err = beforeMoveError{e.Err}
	e.Hint = "The cluster has not finished its move to signed names. Run this where the CAs are, and follow what it " +
		"prints: sealmq org init. " + e.Hint
	return &e
}

// KeyChangedError means that an identity has a different key than the pinned one. It is part of the public API, with
// all its exported fields and methods, through an alias in package client.
type KeyChangedError struct {
	Name            string
	Pinned, Offered string // fingerprints
}

func (e *KeyChangedError) Error() string {
	return fmt.Sprintf("the identity key of %q has changed: pinned %s, now %s. %s",
		e.Name, e.Pinned, e.Offered, e.Advice())
}

// Advice returns the end of the error's text, which says what to do.
func (e *KeyChangedError) Advice() string {
	return fmt.Sprintf("Ask %q for its fingerprint, and replace the pinned key: sealmq trust accept %s "+
		"FINGERPRINT", e.Name,
		shell.Quote(e.Name))
}

// OwnerChangedError means that a mailbox has a different owner than the pinned one. It is part of the public API, with
// all its exported fields and methods, through an alias in package client.
type OwnerChangedError struct {
	Pinned, Offered string // names
}

func (e *OwnerChangedError) Error() string {
	return fmt.Sprintf("the owner of the mailbox has changed: pinned %q, now %q. Confirm the change with both "+
		"owners, then replace the pinned owner: sealmq trust accept NAME, where NAME is the "+
		"mailbox. If the program saves no pins, restart it instead", e.Pinned, e.Offered)
}

// needsTitleError is the OwnerChangedError of an owner that would yield to a newer title.
type needsTitleError struct {
	*OwnerChangedError
	mailbox  string
	hasOlder bool // Signing that title again would keep its date.
}

func (e needsTitleError) Unwrap() error { return e.OwnerChangedError }

func (e needsTitleError) Error() string {
	title := shell.Quote(e.Offered) + " " + shell.Quote(e.mailbox)
	advice := "sign a new title for this very mailbox and its new owner, where the organisation's key is: " +
		"sealmq org title " + title + " --yes"
	if e.hasOlder {
		advice = "end the new owner's title and sign it anew, where the organisation's key is: " +
			"sealmq org withdraw " + title + " && sealmq org title " + title + " --yes"
	}
	return fmt.Sprintf("the owner of the mailbox has changed: pinned %q, now %q. If that is right, %s",
		e.Pinned, e.Offered, advice)
}

// NameError means that an identity is rejected for any other reason. It is part of the public API, with all its
// exported fields and methods, through an alias in package client.
type NameError struct {
	Name      string // the name that the identity claims
	Key       [32]byte
	Principal string // its principal, as reported by the nodes
	Reason    string // human-readable
}

// markedError is a NameError that is also ErrUnsigned, ErrLapsed or ErrJustReplaced.
type markedError struct {
	*NameError
	kinds []error
}

func (e markedError) Unwrap() []error { return append([]error{e.NameError}, e.kinds...) }

func (e *NameError) Error() string {
	if e.Key == [32]byte{} {
		return fmt.Sprintf("%q %s", e.Name, e.Reason)
	}
	return fmt.Sprintf("%q with the key %s %s", e.Name, envelope.Fingerprint(e.Key), e.Reason)
}

// newRefusal returns the error for a claim. NAME in the hint stands for its name.
func (c *Claim) newRefusal(reason, hint string) *errs.Error {
	e := errs.New(errs.CodeKeyChanged, &NameError{c.Name, c.Key, c.Principal, reason}, "")
	e.Hint = strings.ReplaceAll(hint, "NAME", shell.Quote(c.Name))
	return e
}

// Unsigned returns the error for a claim that no organisation has signed. NAME in the hint stands for its name.
func (c *Claim) Unsigned(reason, hint string) *errs.Error {
	e := c.newRefusal(reason, hint)
	e.Err = markedError{e.Err.(*NameError), []error{ErrUnsigned}}
	return e
}

// NoHeirOf returns the error for an owner that may not get a message which was sealed to another name or key.
func (c *Claim) NoHeirOf(name string, key [32]byte) *errs.Error {
	reason := fmt.Sprintf("owns the mailbox, but the message was first sent to %q with the key %s", name,
		envelope.Fingerprint(key))
	return c.newRefusal(reason, "If a restore has brought back an earlier key, start the mailbox's receivers")
}

// Lapsed is like Unsigned, for an owner whose title has stopped working.
func (c *Claim) Lapsed(reason, hint string) *errs.Error {
	e := c.newRefusal(reason, "If NAME has left, end its title with sealmq org withdraw. "+hint)
	e.Err = markedError{e.Err.(*NameError), []error{ErrUnsigned, ErrLapsed}}
	return e
}

func (c *Claim) otherPrincipalError() *errs.Error {
	return c.newRefusal(fmt.Sprintf("used the certificate of %q", c.Principal),
		"If both names belong to the same service, ask for its key, and pin it in place of any other: sealmq trust "+
			"add NAME KEY --principal "+
			shell.Quote(c.Principal))
}

func (c *Claim) unknownNameError() *errs.Error {
	return c.newRefusal("is not known, and only known services are trusted",
		"Ask the service's owner for the output of sealmq id show --key, and pin that in place of any other key: "+
			"sealmq trust add NAME KEY")
}

// refuseBlocked returns the error for a claim to a blocked name. Its hint depends on the cause of the block.
func (k knownName) refuseBlocked(c *Claim) *errs.Error {
	const (
		accept = "Ask the service's owner which key is correct, and replace the pinned key: sealmq trust accept NAME " +
			"FINGERPRINT"
		where = "A block ends only where it was made, in the credentials file or on this host. "
	)
	switch {
	case k.conflict:
		return c.newRefusal("is pinned differently in the credentials and on this host", accept)
	case k.Key == noKey:
		return c.newRefusal("is blocked",
			where+"To trust the name again, remove its block and its pin: sealmq trust rm "+
				"NAME")
	}
	return c.newRefusal("is blocked, either manually or because one of its keys has two successors", where+accept)
}

// Replaced returns the error for a claim whose key has a successor.
func (c *Claim) Replaced() *errs.Error {
	return c.newRefusal("has a newer key", "A host of NAME still uses the old identity.key, or that key was stolen")
}

// awaitsSignature is Replaced for a key that the organisation still signs.
func (c *Claim) awaitsSignature() *errs.Error {
	e := c.Replaced()
	e.Hint += ". If the rekey was routine, the message opens once the organisation has signed the new key in " +
		"place of this one: sealmq org sign " + shell.Quote(c.Name) + " KEY"
	return e
}

// refuseFormer is Replaced for an owner whose key was replaced at a known time. While a rekey may still be transferring
// the mailbox, callers retry.
func (c *Claim) refuseFormer(replaced time.Time) *errs.Error {
	e := c.Replaced()
	e.Hint = "If the owner's switch was interrupted, it must finish replacing its key: sealmq --context FILE id " +
		"rekey --switch --yes. After any other rekey, it must take the mailbox over: sealmq mailbox reclaim --yes. " +
		"Otherwise a host still uses the old identity.key, or that key was stolen"
	if time.Since(replaced) < envelope.ClockSkew {
		e.Retryable = true
		e.Err = markedError{e.Err.(*NameError), []error{ErrJustReplaced}}
	}
	return e
}

// Namesake returns the error for a claim that has the client's own name but a different key.
func (c *Claim) Namesake() *errs.Error {
	return c.newRefusal("has the same name as this identity, but a different key",
		"If the identity was rekeyed, copy the new identity.key to this host and restart the program. "+
			"If a restore has brought back a former key, run: sealmq mailbox create MAILBOX --ensure")
}

// CallError returns what the pins have refused or failed at as the error of a call.
func CallError(err error) *errs.Error {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e
	}
	if errors.As(err, new(*KeyChangedError)) || errors.As(err, new(*OwnerChangedError)) {
		return errs.New(errs.CodeKeyChanged, err, "")
	}
	return errs.New(errs.CodeConfig, err, "cannot read or write the pins")
}

// Nameless returns what a log may say of an error. Those about keys and owners name services and mailboxes.
func Nameless(err error) any {
	if e, ok := errors.AsType[*KeyChangedError](err); ok {
		return fmt.Sprintf("%s: pinned %s, now %s", errs.CodeKeyChanged, e.Pinned, e.Offered)
	}
	if e, ok := errors.AsType[*NameError](err); ok {
		return fmt.Sprintf("%s: refused %s", errs.CodeKeyChanged, envelope.Fingerprint(e.Key))
	}
	if e, ok := errors.AsType[*errs.Error](err); ok && (e.Code == errs.CodeKeyChanged || e.Code == errs.CodeNoKey) {
		return &errs.Error{Code: e.Code, Outcome: e.Outcome, Detail: e.Detail}
	}
	return err
}
