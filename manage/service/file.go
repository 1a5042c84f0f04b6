// Package service adds, lists and removes services, and writes their credentials files. Every operation can be repeated
// after an interruption, and none overwrites an identity key.
package service

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/filelock"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/kube"
)

// SecretKey is the key under which a Kubernetes Secret has the credentials.
const SecretKey = "credentials"

// Output says where and in which form credentials are written.
type Output struct {
	Path string
	// With a Secret, the file is the manifest of the Kubernetes Secret with that name.
	Secret, Namespace string
}

// Check validates the flags that describe the output.
func (o Output) Check() error {
	switch {
	case o.Path == "" || o.Path == "-":
		return fail.Usage("missing --out FILE: a file keeps the keys if the command is interrupted")
	case o.Secret == "" && o.Namespace != "":
		return fail.Usage("--namespace requires --secret")
	case o.Secret == "":
		return nil
	}
	if err := (kube.Secret{Name: o.Secret, Namespace: o.Namespace}).Check(); err != nil {
		return fail.Usage("%v", err)
	}
	return nil
}

// File is a credentials file that no other command can change until it is closed.
type File struct {
	Parts credentials.Files // empty if the file does not exist yet
	Close func()
	// Transfer says how a change of the identity key goes through the mailboxes.
	Transfer client.RekeyOptions

	out  Output
	text []byte // nil if the file does not exist yet
}

// Open opens an existing credentials file for a change.
func Open(path string) (*File, error) {
	if _, _, err := credentials.Read(path); errors.Is(err, fs.ErrNotExist) {
		return nil, fail.NotFound("sealmq service add creates a credentials file", "%s does not exist", path)
	} else if err != nil {
		return nil, fail.Usage("%v", err)
	}
	return Output{Path: path}.openFile()
}

// openFile opens the credentials file that o names, which need not exist yet.
func (o Output) openFile() (*File, error) {
	if o.Path == credentials.InVariable {
		return nil, fail.Usage("%s cannot be changed: save its text in a file, and pass --context FILE", o.Path)
	}
	if err := credentials.CheckPath(o.Path); err != nil {
		return nil, fail.Usage("%v", err)
	}
	unlock, err := lockBeside(o.Path)
	if err != nil {
		return nil, err
	}
	f := &File{Parts: credentials.Files{}, Close: unlock, out: o}
	if _, missing := files.Lstat(o.Path); !errors.Is(missing, fs.ErrNotExist) {
		f.Parts, f.text, err = credentials.Read(o.Path)
	} else if credentials.HasState(o.Path) {
		err = errors.New(credentials.StateDir(o.Path) + " is left from earlier credentials")
	}
	if err != nil {
		unlock()
		return nil, fail.Exists("cannot use the existing file: "+err.Error(), "it is unchanged; choose another --out")
	}
	return f, nil
}

// lockBeside locks a path against other commands, with a hidden lock file next to it. unlock removes that file.
func lockBeside(path string) (unlock func(), err error) {
	name := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".lock")
	f, err := files.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fail.Usage("cannot write in the directory %s: %s", filepath.Dir(path), fail.FileReason(err))
	}
	err = filelock.TryLock(f)
	opened, _ := f.Stat()
	if present, gone := files.Stat(name); err == nil && (gone != nil || !files.SameFile(opened, present)) {
		err = filelock.ErrLocked // Its holder has just removed it.
	}
	if err != nil {
		f.Close()
		return nil, fail.Exists("cannot lock "+name+": "+err.Error(), "try again when the other command has ended")
	}
	return func() {
		files.Remove(name)
		filelock.Release(f)
	}, nil
}

// Save writes the file atomically, if it has changed.
func (f *File) Save() (err error) {
	text := f.text
	if f.out.Secret != "" {
		values := map[string]string{SecretKey: string(f.Parts.Marshal())}
		text, err = kube.Secret{Name: f.out.Secret, Namespace: f.out.Namespace, Text: values}.Marshal()
	} else if text == nil {
		text = f.Parts.Marshal()
	}
	if err == nil {
		text, err = f.Parts.ReplaceIn(text)
	}
	switch {
	case err != nil, bytes.Equal(text, f.text):
	case f.text == nil:
		err = durable.ReplaceAlone(f.out.Path, text)
	default:
		err = durable.Renew(f.out.Path, text)
	}
	if err == nil {
		f.text = text
	}
	return err
}

// newOccupiedError returns the error for an output file that already has other content. what describes that content.
func (f *File) newOccupiedError(what string) error {
	return fail.Exists(f.out.Path+" has "+what, "it is unchanged; choose another file")
}

// Identity describes the identity in credentials.
func Identity(parts credentials.Files) (api.Identity, error) {
	if parts[credentials.Identity] == nil {
		return api.Identity{}, fail.Usage("%v", parts.CheckComplete())
	}
	name, key, sealed, err := envelope.PublicIdentity(parts[credentials.Identity])
	d := api.IdentityOf(name, key)
	d.Passphrase = sealed
	return d, err
}

// editCopy returns credentials in which some public parts are as edit has left them in a temporary directory.
func editCopy(path string, parts credentials.Files, names []string, edit func(dir string) error,
) (credentials.Files, error) {
	dir, err := os.MkdirTemp("", "sealmq-trust-")
	if err != nil && credentials.HasState(path) { // A container may be able to write nowhere else.
		dir, err = os.MkdirTemp(credentials.StateDir(path), "sealmq-trust-")
	}
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := parts.CopyOut(dir, names...); err != nil {
		return nil, err
	}
	if err := edit(dir); err != nil {
		return nil, err
	}
	edited := maps.Clone(parts)
	return edited, edited.CopyIn(dir, names...)
}

// EditParts calls edit with a directory that has some public parts of the credentials at a path, and stores in the
// credentials what edit has changed.
func EditParts(path string, names []string, edit func(dir string) error) (changed bool, err error) {
	carried, _, err := credentials.Read(path)
	if err != nil {
		return false, err
	}
	edited, err := editCopy(path, carried, names, edit)
	if err != nil || maps.EqualFunc(carried, edited, bytes.Equal) {
		return false, err
	}
	f, err := Open(path)
	if err != nil {
		return true, err
	}
	defer f.Close()
	if !maps.EqualFunc(carried, f.Parts, bytes.Equal) {
		return true, fail.Exists("another command has changed "+path, "run this command again")
	}
	f.Parts = edited
	return true, f.Save()
}
