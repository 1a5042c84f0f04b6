package durable

import (
	"os"

	"golang.org/x/sys/unix"
)

const canSyncAll = true

// syncAll syncs the file system that a file is on.
func syncAll(f *os.File) error { return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))) }
