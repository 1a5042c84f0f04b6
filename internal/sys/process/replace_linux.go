package process

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// orphanSignal is what this process gets when its parent ends, or 0. Only the first thread knows, which is the one that
// initializes packages.
var orphanSignal = func() (signal int32) {
	unix.RawSyscall(unix.SYS_PRCTL, unix.PR_GET_PDEATHSIG, uintptr(unsafe.Pointer(&signal)), 0)
	return signal
}()

// keepTieToParent gives that signal to this thread, which is the only one to outlive an exec.
func keepTieToParent() { unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(orphanSignal), 0, 0, 0) }
