package toolstest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/test/testkit"
)

// namespace is a network namespace that one thread lives in. Sockets and programs that it creates are in it too.
type namespace struct {
	t      *testing.T
	calls  chan func()
	thread int
}

func newNamespace(t *testing.T) *namespace {
	n, made := &namespace{t: t, calls: make(chan func())}, make(chan error)
	go func() {
		runtime.LockOSThread() // The thread ends with the goroutine, and the namespace with it.
		n.thread = syscall.Gettid()
		made <- syscall.Unshare(syscall.CLONE_NEWNET)
		for call := range n.calls {
			call()
		}
	}()
	t.Cleanup(func() { close(n.calls) })
	if err := <-made; errors.Is(err, syscall.EPERM) {
		testkit.CannotRun(t, "this test needs to create a network namespace")
	} else if err != nil {
		t.Fatal(err)
	}
	return n
}

func (n *namespace) do(call func() error) error {
	result := make(chan error)
	n.calls <- func() { result <- call() }
	return <-result
}

// run runs a program with an input.
func (n *namespace) run(input string, command ...string) {
	n.t.Helper()
	c := exec.Command(command[0], command[1:]...)
	c.Stdin, c.Stderr = strings.NewReader(input), os.Stderr
	if err := n.do(c.Run); err != nil {
		n.t.Fatalf("%v: %v", command, err)
	}
}

// listen opens a port until the test ends. A dial succeeds without a call of Accept.
func (n *namespace) listen(address string) {
	n.t.Helper()
	var l net.Listener
	if err := n.do(func() (err error) { l, err = net.Listen("tcp", address); return err }); err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { l.Close() })
}

func TestHostFirewall(t *testing.T) {
	testkit.NeedRoot(t)
	testkit.NeedPrograms(t, "nft", "ip")
	// The port that each source address may reach. Port 22 stands for all that the firewall must leave alone.
	sources := map[string]int{
		"10.2.7.7": 7420, "10.0.0.2": 7421, "10.0.8.10": 7422, "10.3.0.1": 22,
		"2001:db8:2::7": 7420, "2001:db8::2": 7421, "2001:db8:8::10": 7422, "2001:db8:3::1": 22,
	}
	ports := []int{22, 7420, 7421, 7422}
	node, others := newNamespace(t), newNamespace(t)
	node.run(fmt.Sprintf("link add in type veth peer name out netns %d\nlink set in up\n"+
		"link set lo up\naddress add 10.0.0.1/8 dev in\naddress add 2001:db8::1/32 dev in nodad\n", others.thread),
		"ip", "-batch", "-")
	setup := "link set lo up\nlink set out up\n"
	for source := range sources {
		if strings.Contains(source, ":") {
			setup += "address add " + source + "/32 dev out nodad\n"
		} else {
			setup += "address add " + source + "/8 dev out\n"
		}
	}
	others.run(setup, "ip", "-batch", "-")
	for _, port := range ports {
		node.listen(fmt.Sprint("10.0.0.1:", port))
		node.listen(fmt.Sprint("[2001:db8::1]:", port))
	}
	check := func(allowed func(source string, port int) bool) {
		t.Helper()
		for source := range sources {
			for _, port := range ports {
				d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}, Timeout: time.Minute}
				target, want := "10.0.0.1", allowed(source, port)
				if strings.Contains(source, ":") {
					target = "[2001:db8::1]"
				}
				if !want {
					d.Timeout = 200 * time.Millisecond
				}
				err := others.do(func() error {
					c, err := d.Dial("tcp", fmt.Sprint(target, ":", port))
					if err == nil {
						c.Close()
					}
					return err
				})
				if want != (err == nil) {
					t.Fatalf("from %s to port %d: %v", source, port, err)
				}
			}
		}
	}
	check(func(string, int) bool { return true })
	for range 2 {
		node.run("", "nft", "-f", clitest.Path("deploy/sealmq.nft"))
	}
	check(func(source string, port int) bool { return port == 22 || port == sources[source] })
}
