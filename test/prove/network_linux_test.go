package prove

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/bench"
)

// A test with a network runs itself again in a network namespace that has the clients and a bridge. Each host is one
// more namespace, held by its forwarder, which is the same test once more. Namespaces have no names and end with their
// processes. Nothing is ever set up in the one in which the test began.

const (
	roleVariable = "PROVE_NETWORK_ROLE" // "clients", or the address of a host
	clientsAt    = "192.0.2.100"
	// Other nodes dial a host's forwarder at forwarderPort, and it dials the node at peerPort.
	clientPort, forwarderPort, peerPort = ":7420", ":7421", ":7423"
)

// again returns the command that runs this test in a new network namespace.
func again(t *testing.T, role string, flags ...string) *exec.Cmd {
	self, err := os.Executable()
	must(t, err)
	c := exec.Command(self, append(flags, "-test.v", "-test.run=^"+t.Name()+"$")...)
	c.Env = append(os.Environ(), roleVariable+"="+role)
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	return c
}

// runInNetwork runs this test in the namespace of the clients, and takes over its result and its figures.
func runInNetwork(t *testing.T, flags ...string) {
	var out bytes.Buffer
	c := again(t, "clients", flags...)
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		leaveOut(t, "no network namespace: "+err.Error())
	}
	err := c.Wait()
	log, figures, _ := strings.Cut(out.String(), "\nproof: ")
	t.Log(log)
	for _, m := range regexp.MustCompile(`, (\d+) ([^,\n]+)`).FindAllStringSubmatch(figures, -1) {
		count, _ := strconv.Atoi(m[1])
		shown(m[2], count)
	}
	must(t, err)
}

// feed runs a command with some input, and returns its output.
func feed(t *testing.T, c *exec.Cmd, input string) string {
	t.Helper()
	c.Stdin = strings.NewReader(input)
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v: %s", c.Args, err, out)
	}
	return string(out)
}

// keepRunning starts a process that ends with the test.
func keepRunning(t *testing.T, c *exec.Cmd) {
	t.Helper()
	must(t, c.Start())
	t.Cleanup(func() {
		c.Process.Kill()
		c.Wait()
	})
}

// host is a network namespace with an address of its own.
type host struct {
	t             *testing.T
	name, address string
	pid           int       // of its forwarder
	delays        io.Writer // the forwarder reads them
}

// newHosts makes hosts n1, n2 and so on, and joins them to this namespace by a bridge.
func newHosts(t *testing.T, count int) (hosts []*host) {
	if addresses, err := net.InterfaceAddrs(); err != nil || len(addresses) > 0 {
		t.Fatalf("this is no new network namespace: %v, %v", addresses, err)
	}
	feed(t, exec.Command("ip", "-batch", "-"),
		"link add hub type bridge\naddress add "+clientsAt+"/24 dev hub\nlink set hub up\n")
	for i := 1; i <= count; i++ {
		h := &host{t: t, name: fmt.Sprint("n", i), address: fmt.Sprint("192.0.2.", i)}
		forwarder := again(t, h.address)
		var err error
		h.delays, err = forwarder.StdinPipe()
		must(t, err)
		keepRunning(t, forwarder)
		h.pid = forwarder.Process.Pid
		feed(t, exec.Command("ip", "-batch", "-"), fmt.Sprintf(
			"link add name %[1]s type veth peer name eth0 netns %d\nlink set dev %[1]s master hub up\n", h.name, h.pid))
		feed(t, h.command("ip", "-batch", "-"),
			"link set lo up\naddress add "+h.address+"/24 dev eth0\nlink set eth0 up\n")
		h.nft("add table ip faults\nadd chain ip faults in { type filter hook input priority 0; }")
		h.delay(0)
		hosts = append(hosts, h)
	}
	return hosts
}

// command returns a command that runs on the host.
func (h *host) command(args ...string) *exec.Cmd {
	c := exec.Command("nsenter", append([]string{"--net", "--target", strconv.Itoa(h.pid), "--"}, args...)...)
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return c
}

func (h *host) nft(script string) string { return feed(h.t, h.command("nft", "-f", "-"), script+"\n") }

// ignore makes the host lose all packets that come from these addresses.
func (h *host) ignore(addresses ...string) {
	for _, address := range addresses {
		h.nft("add rule ip faults in ip saddr " + address + " counter drop")
	}
}

// cutFrom makes all packets between the host and others get lost.
func (h *host) cutFrom(others ...*host) {
	for _, o := range others {
		h.ignore(o.address)
		o.ignore(h.address)
	}
}

// delay delays both directions of the connections that other nodes have made to the host.
func (h *host) delay(d time.Duration) {
	_, err := fmt.Fprintln(h.delays, int64(d))
	must(h.t, err)
}

// heal ends losses and delays, and returns how many packets were lost.
func (h *host) heal() (lost int) {
	for _, m := range regexp.MustCompile(`packets (\d+)`).FindAllStringSubmatch(h.nft("list table ip faults"), -1) {
		packets, _ := strconv.Atoi(m[1])
		lost += packets
	}
	h.nft("flush chain ip faults in")
	h.delay(0)
	return lost
}

// forward is a host's forwarder. It reads delays from stdin until that ends. The first says that the address is there.
func forward(t *testing.T, address string) {
	var delay atomic.Int64
	next := func() bool {
		var d int64
		_, err := fmt.Scanln(&d)
		delay.Store(d)
		return err == nil
	}
	next()
	l, err := net.Listen("tcp", address+forwarderPort)
	must(t, err)
	go func() {
		for next() {
		}
		l.Close()
	}()
	for outside, err := l.Accept(); err == nil; outside, err = l.Accept() {
		if node, err := net.Dial("tcp", address+peerPort); err != nil {
			outside.Close()
		} else {
			bench.Relay(node, outside, func() time.Duration { return time.Duration(delay.Load()) })
		}
	}
}
