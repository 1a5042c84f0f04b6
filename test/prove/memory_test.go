//go:build linux

package prove

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/raftlog/journal"
)

var waiting = flag.Int("waiting", 100, "MiB of messages that wait while the memory of nodes is looked at")

var flowing = flag.Int("flowing", 200, "MiB of messages that flow through a node beside its backups")

// fullJournal keeps everything that is sent in the journal.
const fullJournal = "segment = \"16MiB\"\ngrace = \"10m\"\nmax = \"16GiB\"\n"

// A node takes no more memory than docs/reference/cluster.md says, however much waits in its journal: beside a node
// that catches up, after a restart of all nodes, and with a receiver that reads nothing.
func TestMemoryIsBounded(t *testing.T) {
	c := newCluster(t, fullJournal)
	service := c.connect("prove")
	const bodyBytes = 16 << 10
	messages := *waiting << 20 / bodyBytes
	budget := schema.NodeLoad{LimitBytes: limitBytes}.MaxMemoryBytes()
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

// flowJournal is full after a quarter of the flow.
const (
	flowJournal                        = "segment = \"16MiB\"\ngrace = \"10m\"\nmax = \"64MiB\"\n"
	flowSegmentBytes, flowJournalBytes = 16 << 20, 64 << 20
)

const (
	flowBodyBytes = 1 << 10
	flowEvery     = 500 * time.Microsecond // between two messages
	flowAhead     = 4000                   // messages that are sent and not yet handled, at most
	backupEvery   = 10 * time.Second
)

// A node stays within the memory and the disk space that docs/reference/cluster.md states, and doctor agrees, while
// keyed messages flow through its four groups beside frequent backups.
func TestSteadyFlowIsBounded(t *testing.T) {
	dir, binary := filepath.Join(t.TempDir(), "cluster"), build(t, "../..")
	initialize(t, binary, dir, 1, "--groups", "4")
	c := openCluster(t, binary, dir)
	c.configure(c.Nodes[0], flowJournal)
	c.start()
	c.commands("id new prove", "grant add prove manage prove.>")
	c.newVault()
	service, operator := c.connect("prove"), admin.New(c.connect("admin"))

	ctx, stop := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	var backups atomic.Int32
	work.Go(func() {
		defer stop()
		passFlow(ctx, t, service, *flowing<<20/flowBodyBytes)
	})
	work.Go(func() {
		for pauseUnlessDone(ctx, backupEvery) {
			_, err := operator.CreateBackup(ctx, admin.BackupOptions{})
			if err == nil {
				backups.Add(1)
			} else if ctx.Err() == nil {
				t.Errorf("a backup failed: %v", err)
			}
		}
	})

	data := filepath.Join(tree.NodeDir(dir, "n1"), "data")
	var mostFiles, mostLive, doctorsBound int64
	for !t.Failed() && pauseUnlessDone(ctx, 250*time.Millisecond) {
		mostFiles = max(mostFiles, sizeOfFiles(t, data+"/journal")+sizeOfFiles(t, data+"/bodies"))
		status, err := operator.Status(t.Context())
		if err != nil || status.Nodes[0].Info == nil {
			continue // A busy machine can delay the answer.
		}
		info := status.Nodes[0].Info
		mostLive, doctorsBound = max(mostLive, info.Disk.Live), info.MemoryMost
		for _, f := range doctor.Diagnose(&doctor.Facts{Now: time.Now(), Status: status}) {
			if f.ID == "memory_high" || f.ID == "journal_large" {
				t.Errorf("doctor finds %+v", f)
			}
		}
	}

	memory, maxMemory := mostResident(t, c.PIDs()["n1"]), schema.NodeLoad{LimitBytes: limitBytes}.MaxMemoryBytes()
	maxJournal := schema.MaxJournalBytes(flowJournalBytes, flowSegmentBytes, mostLive)
	const spares = journal.DefaultSpareSegments + 1 // A spare is replaced while the journal fills it with zeros.
	maxFiles := maxJournal + spares*flowSegmentBytes + maxJournal/journal.ReusedShare
	t.Logf("beside %d backups, n1 took %d of %d MiB of memory, and %d of %d MiB for its journal with %d MiB live",
		backups.Load(), memory>>20, maxMemory>>20, mostFiles>>20, maxFiles>>20, mostLive>>20)
	if memory > maxMemory {
		t.Error("the node took too much memory")
	}
	if mostFiles > maxFiles {
		t.Error("the journal took too much of the disk")
	}
	// doctor also allows the keys their whole budget, and a little for this test's connections and subscriptions.
	if rest := doctorsBound - maxMemory - limitBytes; rest < schema.ConnectionMemoryBytes || rest > 1<<20 {
		t.Errorf("doctor allows the node %d bytes of memory, which is not the manual's bound", doctorsBound)
	}
	if backups.Load() == 0 {
		t.Error("no backup ran beside the flow: this proves nothing")
	}
}

// passFlow sends messages to some mailboxes at a steady rate, and returns when they are handled. All have idempotency
// keys, and some have an ordering key or a delay. The flow slows down if the receivers fall behind, because a backlog
// would raise the disk's bound.
func passFlow(ctx context.Context, t *testing.T, c *client.Client, messages int) {
	ctx, stop := context.WithCancel(ctx)
	var receiving sync.WaitGroup
	defer receiving.Wait()
	defer stop()
	report := func(_ client.Sent, err error) {
		if err != nil && ctx.Err() == nil {
			t.Error(err)
			stop()
		}
	}
	var handled atomic.Int64
	handle := func(context.Context, *client.Message) error {
		handled.Add(1)
		return nil
	}
	awaitHandled := func(count int) {
		for until := time.Now().Add(2 * readyWithin); handled.Load() < int64(count) && ctx.Err() == nil; {
			if time.Now().After(until) {
				t.Errorf("the flow has stopped after %d messages", handled.Load())
				stop()
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	senders := make([]*client.Sender, 16)
	for i := range senders {
		box := "prove.flow" + strconv.Itoa(i)
		_, err := c.CreateMailbox(ctx, box)
		report(client.Sent{}, err)
		senders[i] = c.Sender(box)
		receiving.Go(func() { report(client.Sent{}, c.Subscribe(ctx, box, handle, client.Concurrency(16))) })
	}
	body, begin := make([]byte, flowBodyBytes), time.Now()
	for i := 0; i < messages && ctx.Err() == nil; i++ {
		time.Sleep(time.Until(begin.Add(time.Duration(i) * flowEvery)))
		awaitHandled(i - flowAhead)
		options := []client.SendOption{client.Key(strconv.Itoa(i)), client.Then(report)}
		switch i % 5 {
		case 0:
			options = append(options, client.OrderKey(strconv.Itoa(i%997)))
		case 1:
			options = append(options, client.After(2*time.Second))
		}
		senders[i%len(senders)].Send(ctx, body, options...)
	}
	awaitHandled(messages)
}

// pauseUnlessDone waits for a time, and reports false as soon as ctx is done.
func pauseUnlessDone(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// sizeOfFiles returns the size of the files in a directory of a running node. A file that is renamed meanwhile counts
// at most once, because the names are read first.
func sizeOfFiles(t *testing.T, dir string) (bytes int64) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	must(t, err)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

// caughtUp returns when a node has applied everything that is committed.
func (c *cluster) caughtUp(node string) {
	c.t.Helper()
	operator := c.connect("admin")
	for until := time.Now().Add(5 * readyWithin); ; time.Sleep(100 * time.Millisecond) {
		s, err := admin.New(operator).Status(c.t.Context())
		if err == nil &&
			!slices.ContainsFunc(s.Groups, func(g admin.GroupStatus) bool { return g.Applied[node] < g.Commit }) {
			return
		}
		if time.Now().After(until) {
			c.t.Fatalf("%s has not caught up: %+v, %v", node, s, err)
		}
	}
}

// limitBytes is limits.memory, as configure sets it. The tests allow nothing for their few connections and keys.
const limitBytes = 32 << 20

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
