package deploy

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// bootVariable tells the test inside the guest which boot this is, as in "Node/2".
const bootVariable = "DEPLOY_TEST_BOOT"

// guestUnit runs this test program in the guest, and then ends the boot.
const guestUnit = `[Unit]
After=multi-user.target
SuccessAction=reboot
FailureAction=reboot

[Service]
ExecStart=/root/deploy.test -test.v -test.run=^TestSystemd$
User=root
StandardOutput=tty
TTYPath=/dev/ttyS1
Environment=TERM=dumb
`

// guest is a virtual machine without a network device.
type guest struct{ kernel, dir string }

// newGuest returns a guest whose disk has this test program and the package in /root.
func newGuest(t *testing.T) guest {
	if *cache == "" || os.Geteuid() != 0 {
		t.Fatal("run this test as root, with make test-deploy")
	}
	run(t, "qemu-system-x86_64", "--version")
	base := filepath.Join(*cache, fmt.Sprintf("guest-%.4x", sha256.Sum256([]byte(readFile(t, "guest.sh")))))
	if _, err := os.Stat(base + "/disk"); err != nil {
		run(t, "./guest.sh", "trixie", base)
	}
	g := guest{kernel: base + "/kernel", dir: t.TempDir()}
	run(t, "go", "run", "-C", repository+"/tools/release", ".", "-out", g.dir, "linux/amd64")
	program, err := os.Executable()
	must(t, err)
	must(t, os.WriteFile(g.dir+"/unit", []byte(guestUnit), 0o644))
	run(t, "sh", "-ec", `cd "$0"; cp --sparse=always "$1" disk; cp "$2" program; mv *.deb package
		printf 'write %s %s\n' program /root/deploy.test package /root/sealmq.deb \
			unit /etc/systemd/system/test.service | debugfs -w -f - disk`, g.dir, base+"/disk", program)
	return g
}

// copy returns a guest with a disk of its own.
func (g guest) copy(t *testing.T) guest {
	dir := t.TempDir()
	run(t, "cp", "--sparse=always", g.dir+"/disk", dir)
	return guest{kernel: g.kernel, dir: dir}
}

// boot runs the guest until it reboots, and checks that the test has passed there.
func (g guest) boot(t *testing.T, name string) {
	// With -icount, the guest's clock counts its instructions, so that a busy host causes no timeouts there.
	c := exec.CommandContext(t.Context(), "qemu-system-x86_64", "-nodefaults", "-nic", "none", "-display", "none",
		"-no-reboot", "-accel", "tcg", "-icount", "shift=1", "-cpu", "Westmere,+rdrand", "-m", "3G",
		"-drive", "id=disk,file=disk,format=raw,if=none,cache=unsafe", "-device", "nvme,drive=disk,serial=1",
		"-serial", "file:console", "-serial", "stdio", "-kernel", g.kernel, "-append",
		"root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests no_timer_check "+
			"systemd.wants=test.service systemd.setenv="+bootVariable+"="+name)
	t.Log("boot", name)
	var printed strings.Builder
	c.Dir = g.dir
	c.Stdout, c.Stderr = io.MultiWriter(t.Output(), &printed), os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, c.Run())
	if !strings.Contains(printed.String(), "--- PASS: TestSystemd") {
		t.Fatalf("the test has not passed in the guest, whose console shows:\n%s", readFile(t, g.dir+"/console"))
	}
}
