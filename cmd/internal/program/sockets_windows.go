package program

import (
	"errors"
	"os/exec"
)

// Sockets is always empty, because Windows has no socket activation.
type Sockets struct{}

// TakeSockets returns no sockets.
func TakeSockets() (Sockets, error) { return Sockets{}, nil }

// GiveTo leaves the command as it is.
func (Sockets) GiveTo(*exec.Cmd) error { return nil }

// Close does nothing.
func (Sockets) Close() {}

// ExecWithSockets always fails.
func ExecWithSockets(string, []string) error { return errors.ErrUnsupported }
