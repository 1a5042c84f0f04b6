//go:build !windows

package durable

import (
	"io/fs"
	"os"
	"syscall"
)

// owner returns the user and group that a file belongs to.
func owner(info fs.FileInfo) (user, group int, ok bool) {
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return int(s.Uid), int(s.Gid), true
}

// Exposed reports whether users other than the owner can access a file or directory. Group read access is allowed for a
// mounted secret, which is a file on a read-only mount, or a file owned by root when this process is not root.
func Exposed(path string, info fs.FileInfo) bool {
	user, _, ok := owner(info)
	mode := info.Mode().Perm()
	return exposed(mode, false) && exposed(mode, ok && user == 0 && !isRoot() || mountedReadOnly(path))
}

// IsPrivateDirectory reports whether a file is a directory of this process's user that no other user can access.
func IsPrivateDirectory(info fs.FileInfo) bool {
	user, _, ok := owner(info)
	return ok && user == os.Geteuid() && info.IsDir() && !exposed(info.Mode().Perm(), false)
}

func exposed(mode fs.FileMode, mounted bool) bool {
	if mounted {
		return mode&0o027 != 0
	}
	return mode&0o077 != 0
}

// isRoot reports whether this process may give files to others.
func isRoot() bool { return os.Geteuid() == 0 }
