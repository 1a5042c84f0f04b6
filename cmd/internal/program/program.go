// Package program runs a user's programs, for "sealmq work" and "sealmq sidecar". No program outlives the command that
// has started it.
package program

import (
	"errors"
	"fmt"
	"os/exec"
	"sync"

	"github.com/sealmq/sealmq/manage/fail"
)

// GuardCommand is the hidden command that calls [RunGuard].
const GuardCommand = "work-guard"

// ExecCommand is the hidden command that calls [ExecWithSockets].
const ExecCommand = "sidecar-exec"

// A Set starts programs, and knows whose exits are yet to be collected.
type Set struct {
	guard       *guard
	stopReaping func()
	starting    sync.RWMutex // held for reading until a new process is in running
	running     sync.Map     // has process IDs as its keys
}

// NewSet returns an empty set. The caller closes it.
func NewSet() (*Set, error) {
	guard, err := startGuard()
	if err != nil {
		return nil, fmt.Errorf("cannot start the guard process, which stops programs if this one is killed: %w", err)
	}
	s := &Set{guard: guard}
	s.stopReaping = reapOrphans(s)
	return s, nil
}

// Close kills the programs that are still running.
func (s *Set) Close() {
	s.stopReaping()
	s.guard.close()
}

// A Run is one run of a program, with all processes that it starts. The caller closes it.
type Run struct {
	*processGroup
	Exited <-chan error // gets the result of [exec.Cmd.Wait]
}

// Start starts a program.
func (s *Set) Start(cmd *exec.Cmd) (*Run, error) {
	s.starting.RLock()
	defer s.starting.RUnlock()
	group, err := s.guard.start(cmd)
	if err != nil {
		return nil, err
	}
	exited, pid := make(chan error, 1), cmd.Process.Pid
	s.running.Store(pid, group)
	go func() {
		exited <- cmd.Wait()
		s.running.CompareAndDelete(pid, group)
	}()
	return &Run{group, exited}, nil
}

// CannotStart explains why a program was not found or has not started.
func CannotStart(name string, err error) *fail.Error {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return &fail.Error{
		Exit: fail.ExitUsage, Code: "program", Message: fmt.Sprintf("cannot start %q: %v", name, err),
		Hint: "name an executable file, such as ./handle-job. A script must start with a line such as #!/bin/sh " +
			"that names an installed interpreter",
	}
}
