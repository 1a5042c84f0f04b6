package toolstest

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/test/testkit"
)

func TestUnitFile(t *testing.T) {
	testkit.NeedPrograms(t, "systemd-analyze")
	h := &clitest.Host{T: t, Dir: t.TempDir()}
	program, err := exec.LookPath("sealmq")
	h.OK(err)
	verify := []string{"verify", "--man=no"}
	for _, name := range []string{
		"sealmq.service", "sealmq-verify.service", "sealmq-prune.service", "sealmq-renew.service",
		"sealmq-sidecar.service", "sealmq-verify.timer", "sealmq-prune.timer", "sealmq-renew.timer",
		"sealmq-report.service", "sealmq-report.timer", "sealmq-web.service", "sealmq-outbox.service",
	} {
		unit, path := h.Read(clitest.Path("deploy/"+name)), filepath.Join(h.Dir, name)
		h.OK(os.WriteFile(path, []byte(strings.ReplaceAll(unit, "/usr/bin/sealmq", program)), 0o644))
		verify = append(verify, path)
		user, isService := strings.CutSuffix(name, ".service")
		if !isService {
			continue
		}
		made := strings.Contains(h.Read(clitest.Path("deploy/sealmq.sysusers")), "u "+user+" ")
		if !made || h.Find(unit, `\nUser=(.*)`) != user {
			t.Errorf("%s has no user of its own", name)
		}
		most := "--threshold=10"
		if !strings.Contains(unit, "\nIPAddressDeny=any") { // a store or a database may have any address
			most = "--threshold=12"
		} else if strings.Contains(unit, "\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n") {
			most = "--threshold=13"
		}
		if out, err := exec.Command("systemd-analyze", "security", "--offline=true", most, path).Output(); err != nil {
			t.Errorf("%s is exposed: %v\n%s", name, err, out)
		}
	}
	out, err := exec.Command("systemd-analyze", verify...).CombinedOutput()
	if err != nil || bytes.Contains(out, []byte("sealmq")) {
		t.Errorf("verify: %v\n%s", err, out)
	}
}

func TestUnitWithALateAddress(t *testing.T) {
	testkit.NeedRoot(t)
	h := clitest.NewHost(t, "1")
	runtime.LockOSThread() // It is never unlocked, because the thread and its children get their own network.
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		testkit.CannotRun(t, "this test needs a network namespace: "+err.Error())
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	h.OK(err)
	defer unix.Close(socket)
	lo, _ := unix.NewIfreq("lo")
	lo.SetUint16(unix.IFF_UP)
	h.OK(unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, lo))

	h.Edit(`listen = "127.0.0.1`, `listen = "10.0.0.1`)
	h.Exits(0, "the node would wait for it", "config", "check", h.Config)
	h.Exits(fail.ExitFindings, "n1 [address_missing]", "doctor", "--config", h.Config, "--root", h.Dir)
	h.Start()
	h.Says("waits for its address")
	h.Stop()
	h.Start()
	h.Says("waits for its address")
	late, _ := unix.NewIfreq("lo:1")
	h.OK(late.SetInet4Addr([]byte{10, 0, 0, 1}))
	h.OK(unix.IoctlIfreq(socket, unix.SIOCSIFADDR, late))
	h.Says("ready n1")
	h.Stop()
}

func TestEveryThreadOfANodeHasItsTimerSlack(t *testing.T) {
	testkit.NeedRoot(t) // to read the slack of another process
	h := clitest.NewHost(t, "1")
	runtime.LockOSThread() // The node inherits this thread's slack. The thread ends with the test.
	h.OK(unix.Prctl(unix.PR_SET_TIMERSLACK, 50_000, 0, 0, 0))
	h.Start()
	h.Says("ready n1")
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", h.Server.Process.Pid))
	h.OK(err)
	for _, thread := range threads {
		slack, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns")
		if os.IsPermission(err) {
			testkit.CannotRun(t, "this test needs CAP_SYS_NICE")
		}
		ended := os.IsNotExist(err) && thread.Name() != fmt.Sprint(h.Server.Process.Pid) // The first thread stays.
		if string(slack) != "250000\n" && !ended {
			t.Errorf("thread %s has a slack of %q, %v", thread.Name(), slack, err)
		}
	}
	h.Stop()
}

func TestRootLeavesFilesThatTheNodeCanOpen(t *testing.T) {
	testkit.NeedRoot(t)
	const user = 54321
	h := clitest.NewHost(t, "2")
	h.OK(os.Chmod(filepath.Join(h.Dir, "..", ".."), 0o755))
	h.OK(filepath.Walk(filepath.Dir(h.Dir), func(path string, _ fs.FileInfo, _ error) error {
		return os.Chown(path, user, user)
	}))
	owned := func() {
		t.Helper()
		h.OK(filepath.Walk(h.Dir, func(path string, info fs.FileInfo, err error) error {
			h.OK(err)
			if uid, _ := process.Owner(info); uid != user {
				t.Errorf("%s belongs to %d", path, uid)
			}
			return nil
		}))
		h.Exits(0, "acting as the user", "config", "check", h.Config)
	}
	h.Start()
	h.Says("node has started")
	h.Stop()
	owned()
	h.Exits(0, "", "recover", "--config", h.Config, "--yes")
	owned()
	h.Exits(0, "", "reseed", "--config", h.Config)
	owned()
	h.OK(os.RemoveAll(h.File("data")))
	h.Exits(0, "", "reseed", "--config", h.Config)
	owned()

	h.OK(os.Chmod(h.File("data/NODE"), 0))
	h.Refuses(fail.ExitFailure, true, "chown -R")
	h.OK(os.Chown(h.File("data/NODE"), 0, 0))
	h.Exits(0, "only root can run this node", "config", "check", h.Config)
}
