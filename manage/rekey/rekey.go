// Package rekey replaces the end-to-end key in an identity's directory, in three steps: [Begin], [HandOver] and
// [Finish]. The old key stays in use until the last step. After an interruption, repeat all three.
package rekey

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/durable"
)

const currentFile = "identity.key"

// NextFile holds the new key until all mailboxes have been transferred to it.
const NextFile = "identity.next"

// Begin creates and saves the next key of the identity in dir. If an interrupted rekey has left one, it returns that.
func Begin(dir, name string) (*envelope.Identity, error) {
	path := filepath.Join(dir, NextFile)
	next, err := client.ReadIdentity(path)
	if errors.Is(err, fs.ErrNotExist) {
		if next, err = envelope.NewIdentity(name); err == nil {
			err = client.WriteIdentity(path, next)
		}
	}
	return next, err
}

// HandOver transfers the mailboxes of c to the next key, and returns their names. It opens a second connection with the
// options o, which must describe the same identity as those of c.
func HandOver(ctx context.Context, c *client.Client, o client.Options, next *envelope.Identity) ([]string, error) {
	o.Identity = next
	to, err := client.Connect(ctx, o)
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
	return formerKeyFile, durable.Rename(filepath.Join(dir, NextFile), filepath.Join(dir, currentFile))
}
