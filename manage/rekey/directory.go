package rekey

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// NextFile holds the new key until all mailboxes have been transferred to it.
const NextFile = credentials.NextIdentity

// Replaced is the result of a rekey of an identity's directory.
type Replaced struct {
	Identity      *envelope.Identity
	Mailboxes     []string
	FormerKeyFile string
}

// ReplaceIn is [Change.Replace] for the identity in a directory. The options o must describe that identity.
func ReplaceIn(ctx context.Context, dir string, o client.Options, transfer client.RekeyOptions,
) (r Replaced, err error) {
	c := Change{Parts: credentials.Files{}, Options: o, Transfer: transfer}
	if _, err := client.ReadIdentity(filepath.Join(dir, credentials.Identity)); err != nil { // It checks the mode.
		return r, err
	}
	if err := c.Parts.CopyIn(dir, credentials.Identity, credentials.Lineage, NextFile); err != nil {
		return r, err
	}
	c.Save = func() error {
		s, err := ReadState(c.Parts)
		switch {
		case err != nil:
			return err
		case s.Next != nil:
			return saveNext(dir, s.Next)
		}
		r.Identity = s.Present
		r.FormerKeyFile, err = Finish(dir, s.Present)
		return err
	}
	r.Mailboxes, err = c.Replace(ctx)
	return r, err
}

// saveNext saves the next key, unless the directory has it. It fails if another command has saved a different one.
func saveNext(dir string, next *envelope.Identity) error {
	path := filepath.Join(dir, NextFile)
	if _, key, _, err := client.PublicIdentity(path); err == nil && key == next.PublicKey() {
		return nil
	}
	if info, err := files.Stat(path); err == nil && info.Size() == 0 { // A crash has left it.
		if err := files.Remove(path); err != nil {
			return err
		}
	}
	return client.WriteIdentity(path, next)
}

// Begin, [HandOver] and [Finish] are steps 3 to 5 one by one, for a caller that acts between them.
//
// Begin creates and saves the next key of the identity in dir. If an interrupted rekey has left one, it returns that.
func Begin(dir, name string) (*envelope.Identity, error) {
	next, err := client.ReadIdentity(filepath.Join(dir, NextFile))
	if errors.Is(err, fs.ErrNotExist) {
		if next, err = envelope.NewIdentity(name); err == nil {
			err = saveNext(dir, next)
		}
	}
	return next, err
}

// HandOver transfers the mailboxes of c to the next key, and returns their names. It opens a second connection with the
// options o, which must describe the same identity as those of c.
func HandOver(ctx context.Context, c *client.Client, o client.Options, next *envelope.Identity) ([]string, error) {
	to, err := Change{Options: o}.connectAs(ctx, next)
	if err != nil {
		return nil, err
	}
	defer to.Close()
	return c.HandOver(ctx, to)
}

// Finish makes next the key of the identity in dir. It returns the file in which it has saved the former key.
func Finish(dir string, next *envelope.Identity) (formerKeyFile string, err error) {
	if err := client.WriteFormer(dir, next); err != nil {
		return "", err
	}
	if formerKeyFile, err = client.SaveFormerKey(dir); err != nil {
		return "", err
	}
	return formerKeyFile, durable.Rename(filepath.Join(dir, NextFile), filepath.Join(dir, credentials.Identity))
}
