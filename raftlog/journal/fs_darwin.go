package journal

import "os"

func preallocate(f *os.File, sizeBytes int64) error { return writeZeros(f, sizeBytes) }

// syncData is F_FULLFSYNC, which os.File.Sync asks for; plain fsync leaves data in the drive's cache.
func syncData(f *os.File) error { return f.Sync() }

func openDirect(string) directFile { return nil }

// isFileBusy returns false: a file can be renamed and removed while it is read.
func isFileBusy(error) bool { return false }
