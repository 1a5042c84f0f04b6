package broker

import "github.com/sealmq/sealmq/broker/node"

// Errors that prevent a node from starting, or that stop it. Package nodeerr documents each type.
type (
	ConfigError = node.ConfigError // exit code 2
	DataError   = node.DataError   // exit code 7
	KeyError    = node.KeyError    // exit code 8
	SystemError = node.SystemError // exit code 1
	// Cure identifies how to repair a node whose data directory is unusable.
	Cure = node.Cure
)

// The values of [Cure]. Package nodeerr documents each value.
const (
	CureNone    = node.CureNone
	CureReseed  = node.CureReseed
	CureReplace = node.CureReplace
	CureCopy    = node.CureCopy
)

var (
	// ErrInUse means that another process is using the data directory. The command line exits with status 6.
	ErrInUse = node.ErrInUse
	// ErrRemoved means that the node was removed from the cluster.
	ErrRemoved = node.ErrRemoved
	// ErrNeedsSeed is passed to Options.Fatal when the node cannot continue with its local state. The next [Open]
	// copies a snapshot from another node.
	ErrNeedsSeed = node.ErrNeedsSeed
)
