package atrest

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/internal/durable"
)

// The source of a root key is the path of a key file, or a path behind one of these prefixes.
const (
	FromPassphrase = "passphrase:"
	FromProgram    = "exec:"
)

// SplitSource returns the prefix of a root key's source, "" for a key file, and the path.
func SplitSource(source string) (prefix, path string) {
	for _, prefix := range []string{FromPassphrase, FromProgram} {
		if path, ok := strings.CutPrefix(source, prefix); ok {
			return prefix, path
		}
	}
	return "", source
}

// OpenRoot returns the root key of a source. The error is a [*KeyFileError].
func OpenRoot(source string) (Root, error) {
	switch prefix, path := SplitSource(source); prefix {
	case FromPassphrase:
		return passphraseRoot(path)
	case FromProgram:
		return programRoot(path)
	}
	return KeyFileRoot(source)
}

// Exposed reports whether others may get at the file of a root key. systemd hands a credential to a unit's user through
// an access list, which shows as the group's right to read.
func Exposed(path string, info fs.FileInfo) bool {
	dir := os.Getenv("CREDENTIALS_DIRECTORY")
	credential := dir != "" && filepath.Dir(path) == filepath.Clean(dir) && info.Mode().Perm() == 0o440
	return durable.Exposed(path, info) && !credential
}
