package nodeconfig

import (
	"os"

	"golang.org/x/sys/unix"
)

// createMemoryFile returns a private file that is on no disk, and ends with this process.
func createMemoryFile(name string) (*os.File, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), name)
	return f, f.Chmod(0o600)
}
