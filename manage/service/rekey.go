package service

import (
	"context"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/rekey"
)

// Rekey gives the identity a new key in one step, transfers its mailboxes, and returns their names. The options o must
// load this file.
func (f *File) Rekey(ctx context.Context, o client.Options) (mailboxes []string, err error) {
	mailboxes, err = f.newChange(o).Replace(ctx)
	return mailboxes, AdviseRepeat(err, "the old key remains in use until the rekey completes: run this command again")
}

// PrepareRekey adds the next identity key to the file, unless it has one. Clients with this file follow
// [File.SwitchKey] by themselves.
func (f *File) PrepareRekey() error { return f.explainState(f.newChange(client.Options{}).Prepare()) }

// SwitchKey puts the prepared key into use, and returns the mailboxes that it has transferred. The options o must load
// this file. After an error, call it again.
func (f *File) SwitchKey(ctx context.Context, o client.Options) (mailboxes []string, err error) {
	mailboxes, err = f.newChange(o).Switch(ctx)
	return mailboxes, AdviseRepeat(f.explainState(err), "run this command again to complete the switch")
}

// AddFormerKeys adds the identity keys that only other copies of the file have, as former keys. It does not save the
// file.
func (f *File) AddFormerKeys(copies []string) error {
	for _, path := range copies {
		other, _, err := credentials.Read(path)
		if err != nil {
			return fail.Usage("--former-key: %v", err)
		}
		own, err := Identity(f.Parts)
		if err != nil {
			return err
		}
		for part, content := range other {
			if !credentials.IsIdentityKey(part) {
				continue
			}
			switch name, key, sealed, err := envelope.PublicIdentity(content); {
			case err != nil:
				return fail.Usage("--former-key %s: %v", path, err)
			case name != own.Name:
				return fail.Usage("%s has the keys of %q, not of %q", path, name, own.Name)
			case sealed || own.Passphrase:
				return fail.Usage("--former-key needs both files without a passphrase. Remove it first: sealmq " +
					"--context FILE id passphrase --remove")
			case !slices.Contains(ca.ListIdentityKeys(f.Parts), key):
				f.Parts[credentials.FormerKey(key)] = content
			}
		}
	}
	return nil
}

func (f *File) newChange(o client.Options) rekey.Change {
	return rekey.Change{Parts: f.Parts, Save: f.Save, Options: o, Transfer: f.Transfer}
}

// explainState says what to do if a command does not fit the state of the file, and returns other errors unchanged.
func (f *File) explainState(err error) error {
	switch {
	case errors.Is(err, rekey.ErrInterrupted):
		return newInterruptedRekeyError(f.out.Path)
	case errors.Is(err, rekey.ErrNotPrepared):
		return fail.Usage("%s has no prepared key: add the key that will replace its own with sealmq id rekey "+
			"--prepare, and deploy the file", f.out.Path)
	}
	return err
}

// AdviseRepeat adds the advice to repeat a rekey to its error, after any hint that the error has. It leaves that out if
// the command was refused for its use, or for a copy of the keys that cannot complete it.
func AdviseRepeat(err error, repeat string) error {
	if err == nil {
		return nil
	}
	switch p := fail.Explain(err); {
	case p.Code == "usage", errors.Is(err, client.CodeKeyChanged), errors.Is(err, client.CodeBadSeal):
		return err
	case p.Hint != "":
		return fail.Advise(err, "%s\n%s", p.Hint, repeat)
	}
	return fail.Advise(err, "%s", repeat)
}

// newInterruptedRekeyError returns the error for a credentials file that still has the next key of an unfinished rekey.
func newInterruptedRekeyError(path string) error {
	return fail.Usage("a rekey of %s was interrupted: finish replacing the key with sealmq --context FILE id "+
		"rekey", path)
}

// settleLaterKey returns an error of [fail.Unfinished] if a change of the file's key has begun. It takes a prepared key
// out of use if that is among the revoked ones, because a switch to it would close the mailboxes. c may be nil.
func (u Update) settleLaterKey(ctx context.Context, c *client.Client, revoked [][32]byte) error {
	part, key, found := rekey.FindLaterKey(u.Parts)
	if !found {
		return nil
	}
	file, finish := shell.Quote(u.out.Path), "id rekey --switch --yes"
	if part == credentials.NextIdentity {
		finish = "id rekey --yes"
	}
	begun := part == credentials.NextIdentity || isInUse(ctx, c, key)
	switch isRevoked := slices.Contains(revoked, key); {
	case begun && isRevoked:
		return fail.Unfinished("replace all keys: sealmq service update "+file+" --stolen",
			"the file is updated, but an unfinished change leads to a revoked key")
	case begun:
		return fail.Unfinished(
			"finish replacing the key, and run this command again: sealmq --context "+file+" "+finish,
			"the file is updated, but the change to the key %s is unfinished, so that key is not signed",
			envelope.Fingerprint(key))
	case isRevoked:
		u.say("the prepared key is revoked too, so a switch needs another one")
		u.Parts[credentials.FormerKey(key)] = u.Parts[part]
		delete(u.Parts, part)
		return u.Save()
	}
	return nil
}

// isInUse reports whether the cluster shows a mailbox with an identity key. c may be nil.
func isInUse(ctx context.Context, c *client.Client, key [32]byte) bool {
	if c == nil {
		return false
	}
	for box, err := range c.Mailboxes(ctx, client.MailboxFilter{}) {
		if err == nil && box.OwnerKey == key {
			return true
		}
	}
	return false
}
