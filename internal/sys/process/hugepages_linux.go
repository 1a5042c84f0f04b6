package process

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// HeapOnHugePages makes the kernel use huge pages for this process's first heapBytes of heap, even where it does so
// only for a process that asks (transparent_hugepage/enabled is "madvise"). With thousands of busy mailboxes a message
// touches memory all over the heap. With pages of 4 KiB, most of these reads miss the TLB.
//
// Go never gives addresses back to the kernel, and the kernel keeps the advice for them. So this function allocates all
// the memory at once, gives the advice, and frees the memory untouched. Call it at the start of a process, before there
// is much to collect.
func HeapOnHugePages(heapBytes int) error {
	if err := thereIsRoom(heapBytes); err != nil {
		return err
	}
	// The memory of a strings.Builder is the only memory that Go does not clear first.
	var b strings.Builder
	b.Grow(heapBytes)
	b.WriteByte(0)
	addresses := unsafe.Slice(unsafe.StringData(b.String()), heapBytes)
	err := adviseHugePages(addresses)
	runtime.KeepAlive(addresses)
	debug.FreeOSMemory()
	return err
}

// thereIsRoom checks that the kernel grants more address space than Go will ask for: Go ends the process if it gets
// none.
func thereIsRoom(heapBytes int) error {
	if b, err := os.ReadFile("/proc/sys/vm/overcommit_memory"); err == nil && strings.TrimSpace(string(b)) == "2" {
		return errors.New("vm.overcommit_memory is 2: addresses count as memory in use")
	}
	more := heapBytes + heapBytes/4 + 128<<20
	room, err := unix.Mmap(-1, 0, more, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return fmt.Errorf("%d MiB of addresses: %w", heapBytes>>20, err)
	}
	return unix.Munmap(room)
}

func adviseHugePages(b []byte) error {
	pageBytes := os.Getpagesize()
	first := -int(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) & (pageBytes - 1)
	err := unix.Madvise(b[first:], unix.MADV_HUGEPAGE)
	if errors.Is(err, unix.EINVAL) {
		return nil // a kernel without huge pages
	}
	if err == nil {
		advised.Store(&span{uintptr(unsafe.Pointer(&b[first])), uintptr(len(b) - first)})
	}
	return err
}

// span is a range of addresses. It is no slice, which would keep the memory from being freed.
type span struct{ start, bytes uintptr }

var advised atomic.Pointer[span]

// PauseHugePages suspends or resumes the advice of [HeapOnHugePages]. Under that advice the kernel fills every partly
// used huge page, so memory that the process has released becomes resident again within minutes.
func PauseHugePages(paused bool) {
	advice := uintptr(unix.MADV_HUGEPAGE)
	if paused {
		advice = unix.MADV_NOHUGEPAGE
	}
	if s := advised.Load(); s != nil {
		unix.Syscall(unix.SYS_MADVISE, s.start, s.bytes, advice) // only advice: all works without it
	}
}
