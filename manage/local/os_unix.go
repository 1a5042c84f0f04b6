//go:build unix

package local

import (
	"errors"
	"os"
	"syscall"
)

// interrupt asks a process to finish what it has begun.
func interrupt(p *os.Process) error { return p.Signal(syscall.SIGTERM) }

func addressInUse(err error) bool { return errors.Is(err, syscall.EADDRINUSE) }

// suspend makes a process stand still, or go on.
func suspend(pid int, still bool) error {
	if still {
		return syscall.Kill(pid, syscall.SIGSTOP)
	}
	return syscall.Kill(pid, syscall.SIGCONT)
}
