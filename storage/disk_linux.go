package storage

import "golang.org/x/sys/unix"

// uncache drops the synced pages of a file from the system's cache.
func uncache(fd uintptr) { unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) }
