package interop

import "syscall"

// ownGroup puts a program into a process group of its own, and has it killed when this process ends in any way.
func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
