package pgtest

import (
	"os"
	"os/exec"
	"syscall"
)

func dropPrivileges(command *exec.Cmd) {
	command.SysProcAttr = &syscall.SysProcAttr{}
	if os.Geteuid() == 0 {
		command.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
}

// stopWithParent has the system send the signal when the test's process ends in any way.
func stopWithParent(command *exec.Cmd, signal syscall.Signal) { command.SysProcAttr.Pdeathsig = signal }
