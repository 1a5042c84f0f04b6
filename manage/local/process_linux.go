package local

import (
	"os/exec"
	"syscall"
)

// DieWithParent has the system kill the child when this process ends in any way.
func DieWithParent(c *exec.Cmd) {
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// LeaveProcessGroup keeps signals for this process group, such as that of Ctrl-C, from the child. Otherwise the child
// could end before this process has handled the signal, which would look like a failure. The child must have another
// way to end with this process. Call it after [DieWithParent].
func LeaveProcessGroup(c *exec.Cmd) {
	if c.SysProcAttr == nil {
		c.SysProcAttr = &syscall.SysProcAttr{}
	}
	c.SysProcAttr.Setpgid = true
}
