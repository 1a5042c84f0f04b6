//go:build unix

package process

import (
	"math"
	"syscall"
)

// FileLimit returns how many file descriptors this process may have open. The limit can change while the process runs.
func FileLimit() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt32
	}
	return int(min(uint64(limit.Cur), math.MaxInt32))
}
