package main

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
)

// With this variable, the program that the tests run panics when its stdin ends.
const panicVariable = "TEST_PANIC"

func init() {
	if os.Getenv(panicVariable) != "" {
		go func() {
			io.Copy(io.Discard, os.Stdin)
			panic("on purpose")
		}()
	}
}

func TestUnitAfterRefusals(t *testing.T) {
	h := clitest.NewHost(t, "1")
	const member = `members = [{ node = "n2", peer = "127.0.0.1:1", client = "127.0.0.1:2" },`
	h.Edit("members = [", member)
	h.Refuses(fail.ExitUsage, false, "was created for a cluster of [n1]")
	h.Edit(member, "members = [")

	h.Exits(0, "", "key", "new", h.File("other.key"))
	h.Edit("root.key", "other.key")
	h.Refuses(fail.ExitLocked, false, "does not decrypt")
	h.Edit("other.key", "root.key")

	for name, says := range map[string]string{
		"data": "contains no node", "data/state": "damaged stores", "data/journal": "cannot be used",
	} {
		h.OK(os.Rename(h.File(name), h.File("aside")))
		h.Refuses(fail.ExitIntegrity, false, says)
		h.OK(os.Rename(h.File("aside"), h.File(name)))
	}

	taken, err := net.Listen("tcp", "127.0.0.1:0")
	h.OK(err)
	defer taken.Close()
	listen := "listen = " + strconv.Quote(taken.Addr().String())
	former := h.Find(h.Read(h.Config), `\[operator\]\n(listen = .*)`)
	h.Edit(former, listen)
	h.Refuses(fail.ExitFailure, true, "is in use by another program")
	h.Edit(listen, former)

	h.ComesUp()
	second := *h
	second.Start()
	second.Ends(fail.ExitConflict, true)
	h.Exits(fail.ExitConflict, "is using the data", "debug", "pebble", "--config", h.Config, "db", "check", "STORE")
	h.Exits(0, "the node is running", "config", "check", h.Config)
	h.Edit(`listen = "127.0.0.1:`, `listen = "127.0.0.2:`) // a node that is about to move still runs
	h.Edit(`listen = "127.0.0.1:`, `listen = "127.0.0.2:`)
	h.Exits(0, "the node is running", "config", "check", h.Config)
	h.Edit(`listen = "127.0.0.2:`, `listen = "127.0.0.1:`)
	h.Edit(`listen = "127.0.0.2:`, `listen = "127.0.0.1:`)
	h.Edit("connections = ", "connections = 1")
	h.Reload()
	h.Says(`restarted","settings":["limits.connections"]`)
	h.Edit("groups = 1", "groups = 2")
	h.Exits(fail.ExitIntegrity, "was created for 1 groups", "config", "check", h.Config)
	h.Stop()
}

func TestUnitAfterAccidents(t *testing.T) {
	h := clitest.NewHost(t, "1")
	h.ComesUp(panicVariable + "=1")
	var core unix.Rlimit
	if h.OK(unix.Prlimit(h.Server.Process.Pid, unix.RLIMIT_CORE, nil, &core)); core.Max != 0 {
		t.Error("a crash may leave keys in a core file")
	}
	h.Stdin.Close()
	h.Says("panic: on purpose")
	h.Ends(-1, true)

	h.ComesUp()
	h.OK(unix.Prlimit(h.Server.Process.Pid, unix.RLIMIT_FSIZE, &unix.Rlimit{}, nil)) // every write fails
	grant := exec.Command("sealmq", "--context", filepath.Join(h.Dir, "context.toml"), "grant", "add", "a", "send", "b")
	h.OK(grant.Start())
	h.Says(`"level":"ERROR","msg":"the node stopped because of an error","error":"a write or fsync failed`)
	h.Ends(fail.ExitFailure, true)
	grant.Process.Kill()
	grant.Wait()

	// systemd's access list for the unit's user shows as the group's right to read.
	h.OK(os.Chmod(h.File("root.key"), 0o440))
	h.ComesUp("CREDENTIALS_DIRECTORY="+h.File(""), "SEALMQ_ROOT_KEY=cred:root.key")
	h.Stop()
}

// SIGHUP ends a program that does not handle it yet, and systemd takes that for a wanted end.
func TestUnitReloadsDuringARestart(t *testing.T) {
	h := clitest.NewHost(t, "1")
	if unit, _ := os.ReadFile(clitest.UnitFile()); !bytes.Contains(unit, []byte("\nRestartForceExitStatus=SIGHUP\n")) {
		t.Error("a reload right after a start leaves the node down")
	}
	h.ComesUp()
	restart := exec.CommandContext(t.Context(), "sealmq", "--context", filepath.Join(h.Dir, "context.toml"),
		"node", "restart-all", "--yes")
	h.OK(restart.Start())
	t.Cleanup(func() { restart.Wait() })
	h.Says("restarting at an operator's request")
	go func() {
		for h.Server.Process.Signal(syscall.SIGHUP) == nil {
			time.Sleep(2 * time.Millisecond)
		}
	}()
	h.Says("ready n1")
	h.Edit("connections = ", "connections = 1")
	h.Says(`"settings":["limits.connections"]`)
}

// The node hangs in a read that never returns.
func TestUnitStopsANodeThatHangs(t *testing.T) {
	h := clitest.NewHost(t, "1")
	h.OK(syscall.Mkfifo(h.File("data/PEERS"), 0o600))
	h.Start()
	silent, err := os.OpenFile(h.File("data/PEERS"), os.O_WRONLY, 0)
	h.OK(err)
	defer silent.Close()
	h.Stop()
}

// config check warns of just those members that the unit shuts out.
func TestUnitAllowsWhatIsNotPublic(t *testing.T) {
	unit, err := os.ReadFile(clitest.UnitFile())
	if err != nil {
		t.Fatal(err)
	}
	allowed := strings.Fields(string(regexp.MustCompile(`\nIPAddressAllow=(.*)`).FindSubmatch(unit)[1]))
	for _, peer := range []string{
		"10.1.1.1:1", "100.100.0.1:1", "172.31.0.1:1", "192.168.0.1:1", "[fd00::1]:1", "192.0.2.1:1", "[2001:db8::1]:1",
	} {
		passes := slices.ContainsFunc(allowed, func(network string) bool {
			p, _ := netip.ParsePrefix(network)
			return p.Contains(netip.MustParseAddrPort(peer).Addr())
		})
		if nodeconfig.IsPublic(broker.Member{Peer: peer}) == passes {
			t.Errorf("%s passes the unit: %v", peer, passes)
		}
	}
}
