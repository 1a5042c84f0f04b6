package destination

import (
	"errors"
	"os"
	"syscall"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// uncached reads and writes a file past the system's cache, as far as that goes. Otherwise a backup would push a node's
// own files out of memory and reach the disk in bursts that its journal has to wait for, and verifying it would check
// the memory and not the disk.
type uncached struct {
	f      files.File
	direct bool
}

func newUncached(f files.File) *uncached {
	real, ok := f.(*os.File)
	return &uncached{f, ok && setDirect(real, true) == nil}
}

func (u *uncached) Read(p []byte) (int, error)  { return u.do(u.f.Read, p) }
func (u *uncached) Write(p []byte) (int, error) { return u.do(u.f.Write, p) }
func (u *uncached) Close() error                { return u.f.Close() }

// do goes over to the cache when the system refuses a call, as it does with the end of a file, which fills no block.
func (u *uncached) do(call func([]byte) (int, error), p []byte) (int, error) {
	n, err := call(p)
	if !u.direct || !errors.Is(err, syscall.EINVAL) {
		return n, err
	}
	u.direct = false
	if err := setDirect(u.f.(*os.File), false); err != nil {
		return n, err
	}
	more, err := call(p[n:])
	return n + more, err
}
