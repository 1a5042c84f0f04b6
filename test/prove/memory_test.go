//go:build linux

package prove

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
)

var waiting = flag.Int("waiting", 100, "MiB of messages that wait while the memory of nodes is looked at")

// fullJournal keeps everything that is sent in the journal.
const fullJournal = "segment = \"16MiB\"\ngrace = \"10m\"\nmax = \"16GiB\"\n"

// A node takes no more memory than docs/operating/deploy.md says, however much waits in its journal: beside a node that
// catches up, after a restart of all nodes, and with a receiver that reads nothing.
func TestMemoryIsBounded(t *testing.T) {
	c := newCluster(t, fullJournal)
	service := c.connect("prove")
	const bodyBytes = 16 << 10
	messages := *waiting << 20 / bodyBytes
	budget := int64(limitMiB+beside) << 20
	look := func(what string) {
		t.Helper()
		for node, pid := range c.PIDs() {
			most := mostResident(t, pid)
			t.Logf("%s: %s took %d MiB", what, node, most>>20)
			if most > budget {
				t.Errorf("%s: %s took %d MiB, and may take %d", what, node, most>>20, budget>>20)
			}
		}
	}
	leave(t, service, "prove.a", messages/2, bodyBytes)
	must(t, c.Kill("n3"))
	leave(t, service, "prove.b", messages/2, bodyBytes)
	look("messages that wait")

	c.start()
	c.caughtUp("n3")
	look("a node that catches up")

	for _, node := range []string{"n1", "n2", "n3"} {
		must(t, c.Kill(node))
	}
	begin := time.Now()
	c.start()
	first, err := service.Receive(t.Context(), "prove.b", client.Wait(readyWithin))
	must(t, err)
	t.Logf("with %d MiB that wait, the first message comes %.1f s after all nodes were started again", *waiting,
		time.Since(begin).Seconds())
	for _, m := range first {
		must(t, m.Nack(t.Context(), client.Release()))
	}
	box, err := service.ShowMailbox(t.Context(), "prove.b")
	must(t, err)
	if box.Ready != uint64(messages/2) {
		t.Errorf("%d messages are left of %d", box.Ready, messages/2)
	}
	look("a restart of all")

	slow := exec.Command(c.Binary, "--context", c.context, "recv", "prove.a", "--follow")
	must(t, slow.Start())
	time.Sleep(time.Second)
	must(t, slow.Process.Signal(syscall.SIGSTOP))
	time.Sleep(3 * time.Second)
	look("a receiver that reads nothing")
	must(t, slow.Process.Kill())
	slow.Wait()
}

// caughtUp returns when a node has applied everything that is committed.
func (c *cluster) caughtUp(node string) {
	c.t.Helper()
	operator := c.connect("admin")
	for until := time.Now().Add(5 * readyWithin); ; time.Sleep(100 * time.Millisecond) {
		s, err := admin.New(operator).Status(c.t.Context())
		if err == nil &&
			!slices.ContainsFunc(s.Groups, func(g client.GroupStatus) bool { return g.Applied[node] < g.Commit }) {
			return
		}
		if time.Now().After(until) {
			c.t.Fatalf("%s has not caught up: %+v, %v", node, s, err)
		}
	}
}

const (
	limitMiB = 32  // limits.memory, as configure sets it
	beside   = 128 // MiB that a node takes in addition
)

// mostResident returns the most memory that a process has used since the last call.
func mostResident(t *testing.T, pid int) (bytes int64) {
	t.Helper()
	status := string(read(fmt.Sprintf("/proc/%d/status", pid)))
	_, after, _ := strings.Cut(status, "VmHWM:")
	if _, err := fmt.Sscan(after, &bytes); err != nil {
		t.Fatalf("%v in %q", err, status)
	}
	must(t, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0))
	return bytes << 10
}
