//go:build !unix

package process

import (
	"errors"
	"io/fs"
)

// Owner returns 0 and 0, because this system has no numeric user IDs.
func Owner(fs.FileInfo) (uid, gid int) { return 0, 0 }

// Become returns [errors.ErrUnsupported]: a process cannot change its user on this system.
func Become(uid, gid int) (string, error) { return "", errors.ErrUnsupported }

// MayChange returns nil, because this system checks access only when a file is opened.
func MayChange(string) error { return nil }

// SameDevice cannot tell on this system whether two files are on one file system.
func SameDevice(a, b fs.FileInfo) (same, known bool) { return false, false }
