package process

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
)

// Program returns the path that this process was started by, or "" if it cannot be replaced. Links are not followed,
// since an upgrade may point them elsewhere. Call it early, while the path still leads to this program.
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

// Replace runs a program in place of this one, with the same process id, arguments and environment, so that no
// supervisor notices. It returns only if that fails.
func Replace(program string) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	keepTieToParent()
	return &os.PathError{Op: "exec", Path: program, Err: syscall.Exec(program, os.Args, os.Environ())}
}
