//go:build !linux

package local

import "os/exec"

// DieWithParent does nothing: this system has no such option. A child outlives this process only if this process is
// killed.
func DieWithParent(*exec.Cmd) {}

// LeaveProcessGroup does nothing: on this system, only the process group lets a kill reach the child too.
func LeaveProcessGroup(*exec.Cmd) {}
