//go:build !linux && !darwin

package process

import "errors"

func readPeerID(int) (int, error) { return 0, errors.ErrUnsupported }

// HasExited reports whether a process has ended. This system cannot tell.
func HasExited(int) bool { return false }
