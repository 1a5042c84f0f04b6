package service

import (
	"context"
	"errors"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/rekey"
)

// Rekey gives the identity a new key, transfers its mailboxes, and returns their names. c must be connected with the
// options o, which load this file. It never uses a prepared key, which a thief of the file has too.
func (f *File) Rekey(ctx context.Context, c *client.Client, o client.Options) (mailboxes []string, err error) {
	present, err := f.openIdentity()
	if err != nil {
		return nil, err
	}
	next, err := f.ensureKey(credentials.NextIdentity, present.Name())
	if err != nil {
		return nil, err
	}
	if mailboxes, err = rekey.HandOver(ctx, c, o, next); err != nil {
		return nil, err
	}
	if err := f.retirePreparedKey(present.PublicKey()); err != nil {
		return nil, err
	}
	return mailboxes, f.promoteKey(credentials.NextIdentity, present, next)
}

// PrepareRekey adds the next identity key to the file, unless it has one. Clients with this file follow
// [File.SwitchKey] by themselves.
func (f *File) PrepareRekey() error {
	present, err := f.openSettledIdentity()
	if err != nil {
		return err
	}
	_, err = f.ensureKey(credentials.PreparedKey(present.PublicKey()), present.Name())
	return err
}

// SwitchKey puts the prepared key into use, and returns the mailboxes that it has transferred. The options o must load
// this file. After an error, call it again.
func (f *File) SwitchKey(ctx context.Context, o client.Options) (mailboxes []string, err error) {
	present, err := f.openSettledIdentity()
	if err != nil {
		return nil, err
	}
	part := credentials.PreparedKey(present.PublicKey())
	if f.Parts[part] == nil {
		return nil, fail.Usage("%s has no prepared key: add the key that will replace its own with sealmq id rekey "+
			"--prepare, and deploy the file", f.out.Path)
	}
	next, err := f.ensureKey(part, present.Name())
	if err != nil {
		return nil, err
	}
	o.Identity = present // This client must not follow the switch.
	c, err := client.Connect(ctx, o)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if mailboxes, err = rekey.HandOver(ctx, c, o, next); err != nil {
		return nil, err
	}
	f.Parts[credentials.LastSwitch] = encodeSwitch(present.PublicKey(), next.PublicKey())
	return mailboxes, f.promoteKey(part, present, next)
}

// encodeSwitch returns the content of the part that records the last switch from one identity key to another.
func encodeSwitch(from, to [32]byte) []byte { return append(from[:], to[:]...) }

// openIdentity returns the identity with its lineage. It must have no passphrase.
func (f *File) openIdentity() (*envelope.Identity, error) {
	id, err := envelope.ParseIdentity(f.Parts[credentials.Identity])
	if err != nil || f.Parts[credentials.Lineage] == nil {
		return id, err
	}
	if err := id.UnmarshalFormer(f.Parts[credentials.Lineage]); !errors.Is(err, envelope.ErrIdentityMismatch) {
		return id, err
	}
	return id, nil
}

// openSettledIdentity is like openIdentity, but fails if a rekey of the file was interrupted.
func (f *File) openSettledIdentity() (*envelope.Identity, error) {
	if f.Parts[credentials.NextIdentity] != nil {
		return nil, newInterruptedRekeyError(f.out.Path)
	}
	return f.openIdentity()
}

// newInterruptedRekeyError returns the error for a credentials file that still has the next key of an unfinished rekey.
func newInterruptedRekeyError(path string) error {
	return fail.Usage("a rekey of %s was interrupted: finish replacing the key with sealmq --context FILE id "+
		"rekey", path)
}

// ensureKey returns the key in a part, which it creates if necessary. It always saves the file, so that no mailbox is
// transferred unless the file can be written.
func (f *File) ensureKey(part, name string) (*envelope.Identity, error) {
	if f.Parts[part] == nil {
		id, err := envelope.NewIdentity(name)
		if err != nil {
			return nil, err
		}
		f.Parts[part] = id.Marshal()
	}
	if err := f.Save(); err != nil {
		return nil, err
	}
	return envelope.ParseIdentity(f.Parts[part])
}

// promoteKey makes the key in a part the identity key. The file keeps the former one for earlier backups and exports.
func (f *File) promoteKey(part string, former, next *envelope.Identity) (err error) {
	if f.Parts[credentials.Lineage], err = next.MarshalFormer(); err != nil {
		return err
	}
	f.Parts[credentials.FormerKey(former.PublicKey())] = former.Marshal()
	f.Parts[credentials.Identity] = next.Marshal()
	delete(f.Parts, part)
	return f.Save()
}

// retirePreparedKey turns the prepared successor of a key into a former key. Another copy of the file may have used it.
func (f *File) retirePreparedKey(after [32]byte) error {
	part := credentials.PreparedKey(after)
	if f.Parts[part] == nil {
		return nil
	}
	_, key, _, err := envelope.PublicIdentity(f.Parts[part])
	if err != nil {
		return err
	}
	f.Parts[credentials.FormerKey(key)] = f.Parts[part]
	delete(f.Parts, part)
	return nil
}
