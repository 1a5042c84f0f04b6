//go:build unix

package process

import (
	"errors"
	"io/fs"
	"os/user"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// Owner returns the user ID and group ID of a file's owner.
func Owner(info fs.FileInfo) (uid, gid int) {
	s := info.Sys().(*syscall.Stat_t)
	return int(s.Uid), int(s.Gid)
}

// Become permanently switches a root process to another user and that user's groups. gid is used only if the system
// does not know the user. Become returns the user's name.
func Become(uid, gid int) (name string, err error) {
	name = strconv.Itoa(uid)
	var groups []int
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
		if n, err := strconv.Atoi(u.Gid); err == nil {
			gid = n
		}
		ids, _ := u.GroupIds()
		for _, id := range ids {
			if n, err := strconv.Atoi(id); err == nil {
				groups = append(groups, n)
			}
		}
	}
	return name, errors.Join(syscall.Setgroups(groups), syscall.Setgid(gid), syscall.Setuid(uid))
}

// MayChange returns an error unless this process may read and write a file or directory.
func MayChange(path string) error {
	if err := unix.Access(path, unix.R_OK|unix.W_OK); err != nil {
		return &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return nil
}

// SameDevice reports whether two files are on one file system.
func SameDevice(a, b fs.FileInfo) (same, known bool) {
	return a.Sys().(*syscall.Stat_t).Dev == b.Sys().(*syscall.Stat_t).Dev, true
}
