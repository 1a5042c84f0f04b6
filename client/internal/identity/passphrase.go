package identity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/passphrase"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// PassphraseFile is the environment variable with the path of the passphrase's file.
const PassphraseFile = "SEALMQ_PASSPHRASE_FILE"

// Ask supplies the passphrase of a key that has one. A nil Ask reads the file that [PassphraseFile] names.
type Ask = func() ([]byte, error)

// askOnce returns a function that asks for the passphrase only until it has one. ask may be nil.
func askOnce(ask Ask) (again Ask, forget func()) {
	if ask == nil {
		ask = readPassphraseFile
	}
	var kept []byte
	once := sync.OnceValue(func() error {
		given, err := ask()
		kept = bytes.Clone(given)
		return err
	})
	again = func() ([]byte, error) {
		err := once()
		return bytes.Clone(kept), err // Its reader clears it.
	}
	return again, func() { clear(kept) }
}

// readPassphraseFile reads the file that PassphraseFile names.
func readPassphraseFile() ([]byte, error) {
	path := os.Getenv(PassphraseFile)
	if path == "" {
		e := errs.New(errs.CodeConfig, nil, "the identity is encrypted with a passphrase")
		e.Hint = "Set the environment variable " + PassphraseFile + " to the path of a file with the passphrase"
		return nil, e
	}
	given, err := ReadPassphrase(path)
	if err != nil {
		return nil, fmt.Errorf("$%s: %w", PassphraseFile, err)
	}
	return given, nil
}

// ReadPassphrase returns the bytes of a passphrase's file, from which [passphrase.Forms] takes the passphrase.
func ReadPassphrase(path string) ([]byte, error) {
	raw, err := passphrase.ReadFile(path)
	if failed, is := errors.AsType[*fs.PathError](err); is { // Nothing tells a passphrase from a path.
		failed = &fs.PathError{Op: failed.Op, Path: "its file, whose path is not shown", Err: failed.Err}
		return nil, fmt.Errorf("passphrase: %w", failed)
	} else if err != nil {
		return nil, fmt.Errorf("passphrase: %s %w", path, err)
	}
	if _, isUTF16 := textfile.CutMark(raw); isUTF16 { // Trimming would cut a character in half.
		return raw, nil
	}
	return passphrase.Trim(raw), nil
}

// CheckPassphrase returns an error unless keys can be encrypted under exactly these bytes.
func CheckPassphrase(given []byte) error {
	err := passphrase.CheckExact(given)
	if err == nil {
		return nil
	}
	e := errs.New(errs.CodeBadRequest, nil, "the new passphrase %v", err)
	e.Hint = fmt.Sprintf("Type it at the prompt of sealmq id passphrase, or save it in a new file as one line of "+
		"UTF-8 with at least %d characters. Do not change a file whose passphrase is in use", passphrase.MinCharacters)
	return e
}

// RewriteKeys writes all private keys in an identity's directory again, in the clear if the next passphrase is nil.
func RewriteKeys(ctx context.Context, dir string, ask Ask, next []byte) error {
	if ctx == nil {
		return errs.NoContext()
	}
	path := filepath.Join(dir, credentials.Identity)
	present, forget := askOnce(ask)
	defer forget()
	id, err := Read(path, present)
	if err != nil {
		return err
	}
	former, err := readFormerKeys(dir, present, next)
	if err != nil {
		return err
	}
	keys := new(keystore.Store)
	if err := keys.Open(filepath.Join(dir, KeyringDir)); err != nil {
		return err
	}
	keys.BelongTo(id)
	known := new(FormerKeys)
	for _, old := range former {
		known.Add(old)
	}
	keys.OpenFormerWith(id, known.OpenerFor(id))
	// Keyrings are sealed to the identity, not under the passphrase. So they open, and this can be done again, wherever
	// it stops. The identity gets a passphrase last and loses it first: who sees that it has one can count on the rest.
	if next == nil {
		if err := rewriteKey(path, id, nil); err != nil {
			return err
		}
	}
	reseal := func() error { return keys.Reseal(next != nil) }
	if err := store.RetryLocked(ctx, reseal); err != nil {
		return fmt.Errorf("key store: %w", err)
	}
	for path, id := range former {
		if err := rewriteKey(path, id, next); err != nil {
			return err
		}
	}
	if next == nil {
		return nil
	}
	return rewriteKey(path, id, next)
}

// rewriteKey replaces the file of an identity key, in the clear if the next passphrase is nil.
func rewriteKey(path string, id *envelope.Identity, next []byte) (err error) {
	b := id.Marshal()
	if next != nil {
		if b, err = id.MarshalSealed(next); err != nil {
			return err
		}
	}
	return durable.Renew(path, b)
}

// readFormerKeys returns the saved keys in an identity's directory by their paths. An interrupted change of the
// passphrase may have left some under the next one, which is nil if there is none.
func readFormerKeys(dir string, present Ask, next []byte) (map[string]*envelope.Identity, error) {
	entries, err := files.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	all := map[string]*envelope.Identity{}
	for _, f := range entries {
		if !credentials.IsFormerKey(f.Name()) {
			continue
		}
		path := filepath.Join(dir, f.Name())
		id, err := readKey(path, present)
		if err != nil && next != nil {
			id, err = readKey(path, func() ([]byte, error) { return slices.Clone(next), nil })
		}
		if err != nil {
			e := errs.New(errs.CodeConfig, err, "cannot read a former identity key")
			e.Hint = "Move " + path + " out of the directory, and try again"
			return nil, e
		}
		all[path] = id
	}
	return all, nil
}
