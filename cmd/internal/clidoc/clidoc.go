// Package clidoc has the documents that only the command line prints, because they need the code of a node, a backup or
// a benchmark. The rules of package api apply to them.
package clidoc

import "github.com/sealmq/sealmq/internal/human"

func count[T int | int64 | uint64 | float64](n T) string { return human.Count(int64(n)) }
