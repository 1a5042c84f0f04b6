package local

import (
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
)

// NodeDir is [tree.NodeDir], which new code calls instead.
func NodeDir(dir, node string) string { return tree.NodeDir(dir, node) }

// Organisation is [ca.Organisation], which new code uses instead.
type Organisation = ca.Organisation

// CreateOrganisation is [ca.CreateOrganisation], which new code calls instead.
func CreateOrganisation(dir string) (*Organisation, error) { return ca.CreateOrganisation(dir) }

// Encode is [ca.Encode], which new code calls instead.
func Encode(all ...*org.Statement) [][]byte { return ca.Encode(all...) }
