package toolstest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// smallNode is a cluster of one node, whose data directory is on a small file system. Its mailbox has a backlog.
type smallNode struct {
	*local.Cluster
	t     *testing.T
	ctx   context.Context
	disk  string
	owner *client.Client
}

const mailbox, backlog = "box", 20

func body(n int) string { return fmt.Sprintf("%-40000d", n) }

func startSmallNode(t *testing.T) *smallNode {
	testkit.NeedPrograms(t, "dd")
	ctx, cancel := context.WithTimeout(t.Context(), 2*harness.Patience)
	t.Cleanup(cancel)
	n := &smallNode{t: t, ctx: ctx, disk: testkit.NewDisk(t, 256<<20).Dir}
	var err error
	n.Cluster, err = local.Provision(local.Options{Dir: t.TempDir(), Nodes: 1, Unformatted: true})
	check(t, err)
	n.Fatal = func(_ string, err error) { t.Errorf("the node failed: %v", err) }
	o := &n.Nodes[0].Options
	o.DataDir, o.JournalSegmentBytes = filepath.Join(n.disk, "data"), 1<<20
	check(t, broker.Format(*o))
	harness.Start(t, n.Cluster)

	check(t, harness.NewContext(o.Cluster, o.Members, "admin").Save(tree.ContextFile(n.Dir)))
	check(t, harness.Grant(ctx, n.connect("admin", pki.Human), n.Dir, "owner", "manage", mailbox))
	n.owner = n.connect("owner", pki.Service)
	_, err = n.owner.CreateMailbox(ctx, mailbox)
	check(t, err)
	for i := range backlog {
		check(t, n.send(body(i)))
	}
	return n
}

func (n *smallNode) connect(name string, role pki.Role) *client.Client {
	check(n.t, harness.CreateIdentity(n.Dir, name, role, 0))
	return harness.Connect(n.t, client.FromContext(tree.ContextFile(n.Dir)).As(name))
}

func (n *smallNode) send(body string) error {
	_, err := n.owner.Send(n.ctx, mailbox, []byte(body), client.FailFast())
	return err
}

// fill takes all free space, as another program might.
func (n *smallNode) fill() {
	// The command fails when the disk is full.
	exec.Command("dd", "if=/dev/zero", "of="+filepath.Join(n.disk, "filler"), "bs=64k").Run()
}

func (n *smallNode) hasReserve() bool {
	_, err := os.Stat(filepath.Join(n.disk, "data", "reserve"))
	return err == nil
}

// deliversButRefuses checks that the backlog can be received and acknowledged, and that a send is refused.
func (n *smallNode) deliversButRefuses() {
	n.t.Helper()
	for i := range backlog {
		got, err := n.owner.Receive(n.ctx, mailbox, client.Max(1), client.Wait(harness.Patience))
		if err != nil || len(got) != 1 || string(got[0].Body) != body(i) {
			n.t.Fatalf("message %d is missing or differs: %v", i, err)
		}
		check(n.t, got[0].Ack(n.ctx))
	}
	if err := n.send("more"); !errors.Is(err, client.CodeFull) {
		n.t.Errorf("a send to a full disk returned %v", err)
	}
}

// Another program fills the file system of a running node. The node releases its reserve and keeps delivering. When
// there is space again, it accepts sends without a restart.
func TestFullFileSystem(t *testing.T) {
	n := startSmallNode(t)
	harness.Eventually(t, "a reserve", n.hasReserve)
	n.fill()
	harness.Eventually(t, "the reserve to be released", func() bool { return !n.hasReserve() })
	n.deliversButRefuses()
	check(t, os.Remove(filepath.Join(n.disk, "filler")))
	harness.Eventually(t, "a send to be accepted", func() bool { return n.send("more") == nil })
	harness.Eventually(t, "a new reserve", n.hasReserve)
}

// A node does not start on a disk that it cannot write to, and says what helps. On a full disk it releases its reserve,
// starts, and delivers the messages that it has.
func TestStartOnABadDisk(t *testing.T) {
	n := startSmallNode(t)
	remount := func(mode string) {
		t.Helper()
		if out, err := exec.Command("mount", "-o", "remount,"+mode, n.disk).CombinedOutput(); err != nil {
			t.Fatalf("remounting: %v %s", err, out)
		}
	}
	check(t, n.Stop(n.ctx))
	remount("ro")
	err := n.Start(n.ctx)
	if e, ok := errors.AsType[*broker.SystemError](err); !ok ||
		!strings.Contains(e.Advice, "remount that file system read-write") {
		t.Errorf("on a disk that cannot be written: %T %v", err, err)
	}
	remount("rw")

	if !n.hasReserve() {
		t.Fatal("a node that stopped has left no reserve")
	}
	n.fill()
	check(t, n.Start(n.ctx))
	if n.hasReserve() {
		t.Error("the reserve was not released for the start")
	}
	n.deliversButRefuses()
}
