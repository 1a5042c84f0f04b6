package prove

import (
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit"
)

// readyWithin is how long nodes may take to start, even if all were killed and their disks lost power.
const readyWithin = time.Minute

// cluster is three nodes as processes of the real binary, each with its data on a disk of its own.
type cluster struct {
	*local.Cluster
	t       *testing.T
	disks   map[string]*testkit.Disk
	context string
	former  []*local.Node // those that were removed
	sidecar string        // the URL of the sidecar, while one is running
}

const (
	// believed is how long a leader may be silent. With a shorter time, nodes of a busy machine would elect new leaders
	// without end.
	believed = time.Second
	// busyJournal makes a node relocate bodies and give up segments all the time.
	busyJournal = "segment = \"256KiB\"\ngrace = \"10m\"\nmax = \"1MiB\"\n"
	// patientJournal has room for what a node misses during a restart, also on a busy machine.
	patientJournal = "segment = \"256KiB\"\ngrace = \"10m\"\nmax = \"16MiB\"\n"
	// forgetfulJournal makes the others cut what a node lacks once it has been away for some seconds.
	forgetfulJournal = "segment = \"4MiB\"\ngrace = \"1s\"\nmax = \"32MiB\"\n"
)

func newCluster(t *testing.T, journal string) *cluster {
	t.Helper()
	noteSkip(t)
	binary := build(t, "../..")
	created, err := local.Provision(local.Options{
		Dir: filepath.Join(t.TempDir(), "cluster"), Nodes: 3, Groups: 2, RaftTimeout: believed,
	})
	if err != nil {
		t.Fatal(err)
	}
	created.Binary = binary
	c := &cluster{Cluster: created, t: t, disks: map[string]*testkit.Disk{}, context: tree.ContextFile(created.Dir)}
	for _, n := range created.Nodes {
		c.disks[n.Name] = testkit.NewDisk(t, max(8<<30, int64(*waiting)<<22)) // the file is sparse
		data, moved := n.Options.DataDir, filepath.Join(c.disks[n.Name].Dir, "data")
		for _, command := range [][]string{{"cp", "-a", data, moved}, {"rm", "-r", data}, {"ln", "-s", moved, data},
			{"sync"}} {
			if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
				t.Fatalf("%v: %v %s", command, err, out)
			}
		}
		c.configure(n, journal)
	}
	t.Cleanup(c.Close)
	t.Cleanup(c.showLogsIfFailed)
	c.start()
	c.people()
	return c
}

// operatorOffset is how far the port of a node's operator listener is above its client port.
const operatorOffset = 2

func operatorAddress(n *local.Node) string { return operatorAddressBeside(n.Options.Client.Address) }

func operatorAddressBeside(clientAddress string) string {
	host, port, _ := net.SplitHostPort(clientAddress)
	number, _ := strconv.Atoi(port)
	return net.JoinHostPort(host, strconv.Itoa(number+operatorOffset))
}

// configure gives a node another journal, an operator listener, and little memory, so that it does not find there what
// it should read from its disk.
func (c *cluster) configure(n *local.Node, journal string) {
	file := n.ConfigFile()
	b, err := os.ReadFile(file)
	must(c.t, err)
	text := strings.Replace(string(b), "[operator]\nlisten = \"\"",
		fmt.Sprintf("[operator]\nlisten = %q", operatorAddress(n)), 1)
	for _, table := range []string{"[journal]\n" + journal, "[limits]\nmemory = \"32MiB\"\n"} {
		name, _, _ := strings.Cut(table, "\n")
		before, rest, _ := strings.Cut(text, name+"\n")
		_, after, _ := strings.Cut(rest, "\n\n")
		text = before + table + "\n" + after
	}
	must(c.t, os.WriteFile(file, []byte(text), 0o600))
}

// start starts the nodes that do not run.
func (c *cluster) start() {
	c.t.Helper()
	harness.StartStopped(c.t, c.Cluster)
}

// cutPower cuts the power of nodes at once, so that their disks lose what was not synced, and starts them again.
func (c *cluster) cutPower(names []string) {
	c.t.Helper()
	for _, name := range names {
		c.disks[name].CutPower()
	}
	for _, name := range names {
		if err := c.Kill(name); err != nil {
			c.t.Fatal(err)
		}
	}
	for _, name := range names {
		c.disks[name].Remount()
	}
	c.start()
}

// people makes an operator, a service, more services without rights, and the context with which they connect.
func (c *cluster) people(more ...string) {
	c.t.Helper()
	o := c.Nodes[0].Options
	must(c.t, harness.NewContext(o.Cluster, o.Members, "prove").Save(c.context))
	roles := map[string]pki.Role{"admin": pki.Human, "prove": pki.Service}
	for _, name := range more {
		roles[name] = pki.Service
	}
	for name, role := range roles {
		must(c.t, harness.CreateIdentity(c.Dir, name, role, 0))
	}
	must(c.t, harness.Grant(c.t.Context(), c.connect("admin"), c.Dir, "prove", "manage", "prove.>"))
}

func (c *cluster) connect(as string) *client.Client {
	c.t.Helper()
	return harness.Connect(c.t, client.FromContext(c.context).As(as))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wipe deletes all data of a node that does not run, and makes it start as another replica.
func (c *cluster) wipe(node string) {
	c.t.Helper()
	data := filepath.Join(c.disks[node].Dir, "data")
	must(c.t, os.RemoveAll(data))
	must(c.t, os.Mkdir(data, 0o700))
	c.reseed(node)
}

// reseed makes a node that does not run take a seed when it is started next.
func (c *cluster) reseed(node string) {
	c.t.Helper()
	n, err := c.Node(node)
	must(c.t, err)
	if out, err := exec.Command(c.Binary, "reseed", "--config", n.ConfigFile()).CombinedOutput(); err != nil {
		c.t.Fatalf("%v %s", err, out)
	}
}

// logs returns lines of the nodes' logs that look like a fault, except for errors of a disk without power.
func (c *cluster) logs() (lines []string) {
	for _, n := range slices.Concat(c.Nodes, c.former) {
		text, _ := os.ReadFile(n.LogFile())
		for line := range strings.Lines(string(text)) {
			// A file system that has lost its disk refuses some calls as read-only.
			if strings.Contains(line, "input/output error") || strings.Contains(line, "read-only file system") {
				continue
			}
			if strings.Contains(line, "cannot be") || strings.Contains(line, "panic") ||
				strings.Contains(line, "damaged") || strings.Contains(line, "is unreadable") ||
				strings.Contains(line, "cannot save") || strings.Contains(line, "cannot check") {
				lines = append(lines, fmt.Sprintf("%s: %s", n.Name, strings.TrimSpace(line)))
			}
		}
	}
	return lines
}

// showLogsIfFailed prints the end of each node's log, which is deleted with the test's directory.
func (c *cluster) showLogsIfFailed() {
	if !c.t.Failed() {
		return
	}
	const shownBytes = 8 << 10
	for _, n := range slices.Concat(c.Nodes, c.former) {
		text := read(n.LogFile())
		c.t.Logf("the log of %s ends with:\n%s", n.Name, text[max(len(text)-shownBytes, 0):])
	}
}

// openCluster returns a cluster whose tree `sealmq init` has made.
func openCluster(t *testing.T, binary, dir string) *cluster {
	t.Helper()
	file := tree.ContextFile(dir)
	known, err := client.LoadContext(file)
	must(t, err)
	var nodes []broker.Options
	for _, name := range slices.Sorted(maps.Keys(known.Nodes)) {
		o := broker.Options{Node: name}
		o.Client.Address = known.Nodes[name]
		o.Operator.TLS.CA = filepath.Join(tree.NodeDir(dir, name), "tls", "operator-ca.crt")
		nodes = append(nodes, o)
	}
	c := &cluster{Cluster: local.Open(dir, nodes), t: t, context: file}
	c.Binary = binary
	t.Cleanup(c.Close)
	t.Cleanup(c.showLogsIfFailed)
	return c
}
