package atrest

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/durable"
)

// The source of a root key is either the path of a key file, or one of these prefixes followed by a path.
const (
	FromPassphrase = "passphrase:"
	FromProgram    = "exec:"
)

// SplitSource splits the source of a root key into its prefix and its path. The prefix is "" for a key file.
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

// Exposed reports whether users other than the owner can access the file of a root key. A systemd credential does not
// count as exposed: systemd shares it with the unit's user through an ACL, which appears as group read permission.
func Exposed(path string, info fs.FileInfo) bool {
	dir := os.Getenv("CREDENTIALS_DIRECTORY")
	credential := dir != "" && filepath.Dir(path) == filepath.Clean(dir) && info.Mode().Perm() == 0o440
	return durable.Exposed(path, info) && !credential
}
