package process

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
)

// Program returns the path by which this process was started, or "" if the process cannot be replaced. It does not
// follow symbolic links, because an upgrade may change them. Call it early, while the path still refers to this
// program.
func Program() string {
	running, err := os.Executable()
	if err != nil || runtime.GOOS == "windows" {
		return ""
	}
	called, _ := exec.LookPath(os.Args[0])
	called, _ = filepath.Abs(called)
	a, errA := os.Stat(called)
	b, errB := os.Stat(running)
	if errA != nil || errB != nil || !os.SameFile(a, b) {
		return running
	}
	return called
}

// Replace executes program in place of this process, with the same process ID, arguments and environment, so that a
// supervisor sees no restart. It returns only on failure.
func Replace(program string) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	keepTieToParent()
	return &os.PathError{Op: "exec", Path: program, Err: syscall.Exec(program, os.Args, os.Environ())}
}
