package testkit

import (
	"os"
	"syscall"
	"unsafe"
)

const (
	ext4Shutdown   = 0x8004587d // EXT4_IOC_SHUTDOWN
	withoutLogging = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
)

// CutPower makes the file system lose everything that was not synced, as a power cut does, and fail every later call.
func (d *Disk) CutPower() {
	d.t.Helper()
	dir, err := os.Open(d.Dir)
	if err != nil {
		d.t.Fatal(err)
	}
	defer dir.Close()
	flags := uint32(withoutLogging)
	_, _, failed := syscall.Syscall(syscall.SYS_IOCTL, dir.Fd(), ext4Shutdown, uintptr(unsafe.Pointer(&flags)))
	if failed != 0 {
		d.t.Fatalf("shutting the file system down: %v", failed)
	}
}
