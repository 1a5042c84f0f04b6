package client

import (
	"errors"
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/envelope"
)

// KeyChangedError means that an identity has another key than the one pinned under its name. Either the owner of the
// name has a new identity, or somebody pretends to be the owner. Ask the owner for the fingerprint before you accept
// the new key.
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
	return fmt.Sprintf("Ask %q for its fingerprint, and run: sealmq trust accept %s FINGERPRINT", e.Name,
		shellWord(e.Name))
}

// shellWord quotes a name for a command line if necessary.
func shellWord(s string) string {
	safe := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_./:@", r)
	}
	if s != "" && s[0] != '-' && !strings.ContainsFunc(s, func(r rune) bool { return !safe(r) }) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// OwnerChangedError means that a mailbox has another owner than the pinned one. Ask both owners whether that is right
// before you accept the new one.
type OwnerChangedError struct {
	Pinned, Offered string // names
}

func (e *OwnerChangedError) Error() string {
	return fmt.Sprintf("the owner of the mailbox has changed: pinned %q, now %q. Ask both whether that is right; "+
		"if it is, run: sealmq trust accept NAME, with the name of the mailbox", e.Pinned, e.Offered)
}

// NameError means that an identity is refused for another reason than a changed key or owner. The [Error] around it has
// [CodeKeyChanged], and says what to do.
type NameError struct {
	Name      string // that the identity gives itself
	Key       [32]byte
	Principal string // behind it, by the nodes' word
	Reason    string // for people
}

func (e *NameError) Error() string {
	return fmt.Sprintf("%q with the key %s %s", e.Name, envelope.Fingerprint(e.Key), e.Reason)
}

// refuse returns the error for a claim. NAME in the hint stands for its name.
func (c *claim) refuse(reason, hint string) *Error {
	e := definite(CodeKeyChanged, &NameError{c.name, c.key, c.principal, reason}, "")
	e.Hint = strings.ReplaceAll(hint, "NAME", shellWord(c.name))
	return e
}

func (c *claim) otherPrincipal() *Error {
	return c.refuse(fmt.Sprintf("has come with the certificate of %q", c.principal),
		"If they are one service, ask it for its key, and run: sealmq trust add NAME KEY --principal "+
			shellWord(c.principal))
}

func (c *claim) unknown() *Error {
	return c.refuse("is not known, and only known services are trusted",
		"Ask it for what sealmq id show --key prints there, and run: sealmq trust add NAME KEY")
}

func (c *claim) blocked() *Error {
	return c.refuse("is blocked: by hand, or because one of its keys has two successors",
		"Ask it which key is right, and run: sealmq trust accept NAME FINGERPRINT")
}

func (c *claim) replaced() *Error {
	return c.refuse("has a newer key", "A host of NAME still uses the old identity.key, or somebody has stolen it")
}

func (c *claim) namesake() *Error {
	return c.refuse("has the name of this identity, but not its key",
		"If the identity has got a new key, copy identity.key to this host, and start the program again")
}

// pinError returns what the pins have refused or failed at as the error of a call.
func pinError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if errors.As(err, new(*KeyChangedError)) || errors.As(err, new(*OwnerChangedError)) {
		return definite(CodeKeyChanged, err, "")
	}
	return definite(CodeConfig, err, "the pins cannot be read or written")
}

// nameless returns what a log may say of an error. Those about keys and owners name services and mailboxes.
func nameless(err error) any {
	if e, ok := errors.AsType[*KeyChangedError](err); ok {
		return fmt.Sprintf("%s: pinned %s, now %s", CodeKeyChanged, e.Pinned, e.Offered)
	}
	if e, ok := errors.AsType[*NameError](err); ok {
		return fmt.Sprintf("%s: refused %s", CodeKeyChanged, envelope.Fingerprint(e.Key))
	}
	if e, ok := errors.AsType[*Error](err); ok && (e.Code == CodeKeyChanged || e.Code == CodeNoKey) {
		return &Error{Code: e.Code, Outcome: e.Outcome, Detail: e.Detail}
	}
	return err
}
