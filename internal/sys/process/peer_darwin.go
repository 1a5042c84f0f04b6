package process

import "golang.org/x/sys/unix"

// zombie is SZOMB of sys/proc.h.
const zombie = 5

func readPeerID(fd int) (int, error) {
	return unix.GetsockoptInt(fd, unix.SOL_LOCAL, unix.LOCAL_PEERPID)
}

// HasExited reports whether a process has ended, even if its parent has not collected it yet.
func HasExited(pid int) bool {
	info, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return unix.Kill(pid, 0) == unix.ESRCH
	}
	return info.Proc.P_stat == zombie
}
