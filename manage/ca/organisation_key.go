package ca

import (
	"cmp"
	"crypto"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// ReplaceOrganisationKey is [KeyChoice.ReplaceOrganisationKey] with the new key in a file.
func ReplaceOrganisationKey(dir string, lost, again bool) (*Organisation, error) {
	return KeyChoice{}.ReplaceOrganisationKey(dir, lost, again)
}

// ReplaceOrganisationKey gives the organisation in a directory a new key, and signs the whole register with it. The old
// key signs the new one, so that clients follow. With lost, that is not required. Unless again is true, it
// refuses to replace a successor. After an interruption, call it again.
func (c KeyChoice) ReplaceOrganisationKey(dir string, lost, again bool) (*Organisation, error) {
	o, err := openOrganisation(dir)
	if o == nil {
		return nil, err
	}
	nextPath := filepath.Join(dir, orgNextKeyFile)
	switch _, noNext := files.Stat(nextPath); {
	case noNext == nil, lost && o.key == nil:
	case o.key == nil:
		return nil, ErrNoOrgKey
	case o.Signer.Endorsement != nil && !again:
		return nil, ErrReplacedBefore
	}
	if current, past, err := o.Unconfirmed(); err != nil || len(current)+len(past) > 0 || o.IsFromKit() {
		return nil, cmp.Or(err, ErrUnconfirmed) // The new key would not sign them, and clients would refuse them.
	}
	next, isNew, err := c.obtainSuccessor(o, nextPath)
	if err != nil {
		return nil, err
	}
	successor, err := o.endorseSuccessor(publicOf(next))
	if err != nil {
		return nil, err
	}
	o.others = []org.Signer{o.Signer}
	if !isNew {
		o.others = append(o.others, org.Signer{Key: publicOf(next)})
	}
	if err := o.CompleteHistory(); err != nil {
		return nil, err
	}
	register, unread := o.Statements()
	history, err := o.History()
	if err := cmp.Or(unread, err); err != nil {
		return nil, err
	}
	o.Signer, o.key = successor, next
	signed, err := o.signAllAnew(register, history)
	if err != nil {
		return nil, err
	}
	if isNew {
		if err := pki.CreateKeyFile(nextPath, next); err != nil {
			return nil, err
		}
	}
	for path, s := range signed {
		if err := writeStatement(path, s); err != nil {
			return nil, err
		}
	}
	if err := o.savePublicFile(); err != nil {
		return nil, err
	}
	o.others = nil
	return o, durable.Rename(nextPath, filepath.Join(dir, orgKeyFile))
}

// signAllAnew signs the register and the history with the present key, and returns the statements by their paths. It
// saves nothing, because a signing program can fail at any of them.
func (o *Organisation) signAllAnew(register, history []*org.Statement) (map[string]*org.Statement, error) {
	signed := map[string]*org.Statement{}
	for _, s := range endHistory(history, register) {
		signed[o.historyFileOf(s)] = s
	}
	for _, s := range register {
		signed[o.statementFileOf(s)] = s
	}
	for _, s := range signed {
		if err := o.signStatement(s); err != nil {
			return nil, err
		}
	}
	return signed, nil
}

// obtainSuccessor returns the key of an interrupted replacement, or else a new one, which the caller must save.
func (c KeyChoice) obtainSuccessor(o *Organisation, path string) (next crypto.Signer, isNew bool, err error) {
	next, isNew, err = c.obtainOrgKey(path)
	switch {
	case err != nil:
		return nil, false, err
	case isNew && o.Signer.SpeaksFor(publicOf(next)):
		return nil, false, newUsedKeyError(signing.NameOf(next), "a present or former key of the organisation")
	case !c.matchesOrgKey(next):
		return nil, false, &Error{Kind: Refused, Message: "a replacement by another key was interrupted",
			Hint: "finish that replacement first: sealmq org init --replace --yes"}
	}
	return next, isNew, signing.Probe(next)
}

// endorseSuccessor returns the signer for the organisation's next key. The present key signs it, unless that is lost.
func (o *Organisation) endorseSuccessor(next [32]byte) (org.Signer, error) {
	switch {
	case next == o.Signer.Key: // An interrupted replacement has come this far.
		return o.Signer, nil
	case o.key != nil && publicOf(o.key) == o.Signer.Key:
		return org.Endorse(o.key, next)
	}
	return org.Signer{Key: next}, nil
}
