//go:build unix

package process

import (
	"os"
	"runtime/debug"
	"syscall"
)

// CrashWithSignal makes a panic end this process with SIGABRT, where Go would exit with 2. It leaves no core file,
// which would have keys in it, unless GOTRACEBACK=crash asks for one.
func CrashWithSignal() {
	if os.Getenv("GOTRACEBACK") == "crash" {
		return
	}
	_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{})
	// Linux ignores that limit where it gives cores to a program. With this, they have no memory in them.
	_ = os.WriteFile("/proc/self/coredump_filter", []byte("0"), 0)
	debug.SetTraceback("crash")
}
