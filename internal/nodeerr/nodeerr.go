// Package nodeerr has the errors that prevent a node from being created or started, or that stop it. They are apart
// from the code that returns them, so that a program can explain errors to its user without linking a node.
package nodeerr

import (
	"errors"
	"fmt"
)

// ConfigError reports an invalid option. The command line exits with status 2.
type ConfigError struct {
	Option string
	Reason string
}

func (e *ConfigError) Error() string { return fmt.Sprintf("%s: %s", e.Option, e.Reason) }

// DataError reports that a data directory is unusable: it is damaged, belongs to another node, or has an unknown
// format. The directory is unchanged unless Begun is true. The command line exits with status 7.
type DataError struct {
	Path   string
	Reason string
	Err    error
	Begun  bool // recovery had started and has rewritten files with the same content
	Cure   Cure
}

// Cure identifies how to repair a node whose data directory is unusable.
type Cure uint8

const (
	CureNone    Cure = iota // use the correct data directory or the correct version of the program
	CureReseed              // run "sealmq reseed"; only the stores are damaged
	CureReplace             // replace the directory with an empty one, then run "sealmq reseed"
	CureCopy                // use an older copy of the directory, because there is no other node
)

func (e *DataError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("%s: %s: %v", e.Path, e.Reason, e.Err)
	}
	return fmt.Sprintf("%s: %s", e.Path, e.Reason)
}

func (e *DataError) Unwrap() error { return e.Err }

// ErrInUse means that another process is using the data directory. Nothing was changed. The command line exits with
// status 6.
var ErrInUse = errors.New("the data directory is in use by another node")

// KeyError reports that the root key cannot be read or does not decrypt the data directory. The command line exits with
// status 8.
type KeyError struct {
	Path string
	Err  error
}

func (e *KeyError) Error() string { return fmt.Sprintf("root key %s: %v", e.Path, e.Err) }

func (e *KeyError) Unwrap() error { return e.Err }

// SystemError reports that the operating system refused an operation on a node's files. There is no sign that the
// contents of the files are damaged. The command line exits with status 1.
type SystemError struct {
	Path   string
	Advice string // what the operator should do
	Err    error
}

func (e *SystemError) Error() string { return e.Path + ": " + e.Err.Error() }

func (e *SystemError) Unwrap() error { return e.Err }

// ErrBusy means that the data directory is locked by a process that does not appear to be a node.
var ErrBusy = errors.New("is locked, but no node is listening on the configured addresses")

// ErrRemoved ends a node that has been removed from its cluster.
var ErrRemoved = errors.New("this node was removed from the cluster")

// PortError reports that a port which a node needs is in use.
type PortError struct {
	Port int
	What string // client, peer, operator
	Node string
}

func (e *PortError) Error() string {
	return fmt.Sprintf("port %d, the %s port of %s, is in use by another program", e.Port, e.What, e.Node)
}

// ErrNotLoopback means that other machines could reach an address.
var ErrNotLoopback = errors.New("not a loopback address")

// ErrExists means that the directory for a tree exists and is not empty.
var ErrExists = errors.New("already exists and is not empty")
