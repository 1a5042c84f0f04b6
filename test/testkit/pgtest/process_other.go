//go:build !linux

package pgtest

import (
	"os/exec"
	"syscall"
)

// dropPrivileges does nothing: on this system, the tests must not run as root.
func dropPrivileges(*exec.Cmd) {}

// stopWithParent does nothing: this system has no such option.
func stopWithParent(*exec.Cmd, syscall.Signal) {}
