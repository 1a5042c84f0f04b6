//go:build !linux

package storage

// uncache does nothing on this system. On Linux, it drops a file's synced pages from the system's cache.
func uncache(uintptr) {}
