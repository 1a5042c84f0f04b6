package broker

import (
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/nodeerr"
)

// Errors that prevent a node from starting, or that stop it. Package nodeerr documents each type.
type (
	ConfigError = nodeerr.ConfigError // exit code 2
	DataError   = nodeerr.DataError   // exit code 7
	KeyError    = nodeerr.KeyError    // exit code 8
	SystemError = nodeerr.SystemError // exit code 1
	// Cure identifies how to repair a node whose data directory is unusable.
	Cure = nodeerr.Cure
)

// The values of [Cure]. Package nodeerr documents each value.
const (
	CureNone    = nodeerr.CureNone
	CureReseed  = nodeerr.CureReseed
	CureReplace = nodeerr.CureReplace
	CureCopy    = nodeerr.CureCopy
)

var (
	// ErrInUse means that another process is using the data directory. The command line exits with status 6.
	ErrInUse = nodeerr.ErrInUse
	// ErrRemoved means that the node was removed from the cluster.
	ErrRemoved = node.ErrRemoved
	// ErrNeedsSeed is passed to Options.Fatal when the node cannot continue with its local state. The next [Open]
	// copies a snapshot from another node.
	ErrNeedsSeed = node.ErrNeedsSeed
)
