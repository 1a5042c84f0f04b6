package durable

import "io/fs"

func owner(fs.FileInfo) (user, group int, ok bool) { return 0, 0, false }

// Exposed returns false. On Windows, access lists decide who may read a file. A file inherits them from its directory,
// and its mode says nothing about them.
func Exposed(string, fs.FileInfo) bool { return false }

func isRoot() bool { return false }
