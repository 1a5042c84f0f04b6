//go:build linux || darwin

package durable

import "syscall"

// mountedReadOnly reports whether a path is on a read-only mount.
func mountedReadOnly(path string) bool {
	const readOnly = 1 // ST_RDONLY on Linux, MNT_RDONLY on macOS
	var s syscall.Statfs_t
	return syscall.Statfs(path, &s) == nil && s.Flags&readOnly != 0
}
