package node

import "github.com/sealmq/sealmq/broker/internal/datadir"

// These names belong to other packages. They stay here only until their users import those packages.

// Formatted is [datadir.Formatted].
func Formatted(dataDir string) bool { return datadir.Formatted(dataDir) }

// Restoring is [datadir.Restoring].
func Restoring(dataDir string) bool { return datadir.Restoring(dataDir) }
