package bench

import (
	"errors"
	"os"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// sleepExactly sleeps in the kernel. In an idle process, time.Sleep rounds up to a whole millisecond.
func sleepExactly(d time.Duration) {
	left := unix.NsecToTimespec(d.Nanoseconds())
	for d > 0 && errors.Is(unix.Nanosleep(&left, &left), unix.EINTR) {
		d = time.Duration(left.Nano())
	}
}

// interceptFsync makes every fsync and fdatasync of this process and its future children wait until it is continued
// through the returned file. It needs Linux 5.7, and no privileges. See seccomp_unotify(2).
func interceptFsync() (*os.File, error) {
	const isCall = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: isCall, K: unix.SYS_FSYNC, Jt: 2},
		{Code: isCall, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread() // both calls must come from one thread
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, os.NewSyscallError("prctl", err)
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_TSYNC |
		unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, os.NewSyscallError("seccomp", errno)
	}
	return os.NewFile(fd, "seccomp"), nil
}

// delayCalls continues each call that interceptFsync has stopped, after a delay and a call of hold.
func delayCalls(fd uintptr, delay time.Duration, hold func(thread uint32)) error {
	type notification struct { // struct seccomp_notif
		id     uint64
		thread uint32
		_      [68]byte
	}
	type response struct { // struct seccomp_notif_resp
		id    uint64
		_     [12]byte
		flags uint32
	}
	const receive, send = 0xc0502100, 0xc0182101 // SECCOMP_IOCTL_NOTIF_RECV and SECCOMP_IOCTL_NOTIF_SEND
	for {
		var call notification
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, receive, uintptr(unsafe.Pointer(&call))); errno {
		case 0:
		case unix.EINTR, unix.ENOENT: // the caller may have been killed
			continue
		default:
			return os.NewSyscallError("ioctl", errno)
		}
		due := time.Now().Add(delay)
		go func() {
			sleepExactly(time.Until(due))
			hold(call.thread)
			answer := response{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			for errno := unix.EINTR; errno == unix.EINTR; { // other errors mean that the caller is gone
				_, _, errno = unix.Syscall(unix.SYS_IOCTL, fd, send, uintptr(unsafe.Pointer(&answer)))
			}
		}()
	}
}
