package durable

import "io/fs"

func owner(fs.FileInfo) (user, group int, ok bool) { return 0, 0, false }

// Exposed returns false. On Windows, access is controlled by ACLs that a file inherits from its directory, and the
// file's mode does not reflect them.
func Exposed(string, fs.FileInfo) bool { return false }

// IsPrivateDirectory reports whether a file is a directory. Windows has access lists in place of modes.
func IsPrivateDirectory(info fs.FileInfo) bool { return info.IsDir() }

func isRoot() bool { return false }
