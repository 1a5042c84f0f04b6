package local

import "github.com/sealmq/sealmq/manage/tree"

// NodeDir is [tree.NodeDir], which new code calls instead.
func NodeDir(dir, node string) string { return tree.NodeDir(dir, node) }
