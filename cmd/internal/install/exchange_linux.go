package install

import "golang.org/x/sys/unix"

// exchangePaths swaps two entries of a directory atomically.
func exchangePaths(a, b string) error {
	return unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE)
}
