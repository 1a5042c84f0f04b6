package credentials

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

const (
	// Variable is the environment variable with the text of credentials.
	Variable = "SEALMQ_CREDENTIALS"
	// InVariable stands for that text wherever a path is expected.
	InVariable = "$" + Variable
)

// Read returns the credentials at a path, and their whole text. It refuses private keys that other users can read.
func Read(path string) (f Files, text []byte, err error) {
	text, exposed, err := readText(path)
	if err != nil {
		return nil, nil, err
	}
	if path == InVariable && !Recognize(text) {
		return nil, nil, errors.New(InVariable + " must have the text of a credentials file. Put the path of a file " +
			"into $SEALMQ_CONTEXT instead")
	}
	if f, err = Parse(text); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	if exposed && (f[Identity] != nil || f[TLSKey] != nil) {
		return nil, nil, fmt.Errorf("%s is readable by other users; %s", path, durable.HowToProtect(path, 0o600))
	}
	return f, text, nil
}

// AreAt reports whether a path leads to credentials, which may be damaged.
func AreAt(path string) bool {
	text, _, _ := readText(path)
	defer clear(text)
	return path == InVariable || Recognize(text)
}

func readText(path string) (text []byte, exposed bool, err error) {
	if path == InVariable {
		return []byte(os.Getenv(Variable)), false, nil
	}
	if err := CheckInputPath(path); err != nil {
		return nil, false, err
	}
	info, err := files.Stat(path)
	if err != nil {
		return nil, false, err
	}
	if !info.Mode().IsRegular() { // Opening a pipe would wait for its writer.
		return nil, false, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := files.Open(path)
	if err != nil {
		return nil, false, err
	}
	defer f.Close()
	text, err = io.ReadAll(io.LimitReader(f, MaxBytes+1))
	return text, durable.Exposed(path, info), err
}

// StateDir returns the optional directory in which clients keep what they learn. They never write the file itself.
func StateDir(path string) string { return path + ".state" }

// HasState reports whether the credentials at a path have a [StateDir].
func HasState(path string) bool {
	info, err := files.Stat(StateDir(path))
	return path != InVariable && err == nil && info.IsDir()
}

// CopyOut writes some parts to a directory.
func (f Files) CopyOut(dir string, parts ...string) error {
	for _, name := range parts {
		if f[name] == nil {
			continue
		}
		if err := durable.Replace(filepath.Join(dir, name), f[name]); err != nil {
			return err
		}
	}
	return nil
}

// CopyIn replaces some parts with the files of a directory. It removes a part whose file is missing.
func (f Files) CopyIn(dir string, parts ...string) error {
	for _, name := range parts {
		switch content, err := files.ReadFile(filepath.Join(dir, name)); {
		case errors.Is(err, fs.ErrNotExist):
			delete(f, name)
		case err != nil:
			return err
		default:
			f[name] = append([]byte{}, content...)
		}
	}
	return nil
}
