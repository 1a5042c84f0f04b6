package program

import "golang.org/x/sys/unix"

// HideProcess keeps other processes of this user from reading the environment and the memory of this one.
func HideProcess() error { return unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) }
