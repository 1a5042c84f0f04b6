package testkit

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
)

// Disk is a separate ext4 file system, for tests that fill it or cut its power.
type Disk struct {
	Dir   string // where it is mounted
	image string
	t     testing.TB
}

// whyNoDisk is why the last disk was not made.
var whyNoDisk atomic.Pointer[string]

// WhyNoDisk returns why this machine cannot create disks for tests, or "" if it can.
func WhyNoDisk() string {
	if why := whyNoDisk.Load(); why != nil {
		return *why
	}
	return ""
}

// NewDisk creates and mounts a disk. If the system does not allow that, it ends the test with [CannotRun].
func NewDisk(t testing.TB, sizeBytes int64) *Disk {
	t.Helper()
	d := &Disk{Dir: filepath.Join(t.TempDir(), "mnt"), image: filepath.Join(t.TempDir(), "disk"), t: t}
	if err := os.Mkdir(d.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, command := range [][]string{
		{"truncate", "-s", strconv.FormatInt(sizeBytes, 10), d.image},
		{"mkfs.ext4", "-q", "-F", "-m", "0", d.image},
		{"mount", "-o", "loop", d.image, d.Dir},
	} {
		if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			why := fmt.Sprintf("this needs a disk of its own, and %s says: %v %s", command[0], err,
				bytes.TrimSpace(out))
			whyNoDisk.Store(&why)
			CannotRun(t, why)
		}
	}
	t.Cleanup(func() { d.run("umount", d.Dir) })
	return d
}

func (d *Disk) run(name string, args ...string) {
	d.t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		d.t.Errorf("%s %v: %v %s", name, args, err, out)
	}
}

// Remount mounts the disk again after a power cut. No file on it may be open.
func (d *Disk) Remount() {
	d.t.Helper()
	d.run("umount", d.Dir)
	d.run("mount", "-o", "loop", d.image, d.Dir)
}
