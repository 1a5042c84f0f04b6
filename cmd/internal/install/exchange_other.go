//go:build !linux

package install

import "errors"

// exchangePaths is needed only for systemd units, which exist only on Linux.
func exchangePaths(string, string) error { return errors.ErrUnsupported }
