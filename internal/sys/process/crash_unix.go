//go:build unix

package process

import (
	"os"
	"runtime/debug"
	"syscall"
)

// CrashWithSignal makes a panic terminate this process with SIGABRT instead of exit code 2. It disables core dumps,
// which would contain keys, unless GOTRACEBACK=crash is set.
func CrashWithSignal() {
	if os.Getenv("GOTRACEBACK") == "crash" {
		return
	}
	_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{})
	// Linux ignores that limit where it gives cores to a program. With this, they have no memory in them.
	_ = os.WriteFile("/proc/self/coredump_filter", []byte("0"), 0)
	debug.SetTraceback("crash")
}
