//go:build !unix

package process

import (
	"errors"
	"io/fs"
)

// Owner returns 0 and 0: users have no numbers on this system.
func Owner(fs.FileInfo) (uid, gid int) { return 0, 0 }

// Become fails: a process keeps its user on this system.
func Become(uid, gid int) (string, error) { return "", errors.ErrUnsupported }

// MayChange returns nil: on this system only opening a file tells.
func MayChange(string) error { return nil }
