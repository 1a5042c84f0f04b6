package clustertest

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/raftlog"
	. "github.com/sealmq/sealmq/test/fixture"
)

// Two of three disks are lost. The remaining node goes on alone when it is told to, with all that it has, and the
// others take a seed from it. Later one of the lost disks turns up again, and is refused.
func TestRecover(t *testing.T) { Simulate(t, testRecover) }

func testRecover(t *testing.T) {
	c, told := Seeded(t)
	b := NewBoxes(t, c)
	b.Fill(t, 200, 8)
	left := c.LeaderOf(t, 1)
	lost := slices.DeleteFunc(c.Up(), func(node string) bool { return node == left })
	if _, err := broker.Recover(c.Nodes[left]); !errors.Is(err, broker.ErrInUse) {
		t.Errorf("a node that runs is told to: %v", err)
	}
	for _, node := range c.Up() {
		c.Kill(node)
	}
	for _, node := range lost {
		if err := files.Rename(c.Nodes[node].DataDir, c.Nodes[node].DataDir+".old"); err != nil {
			t.Fatal(err)
		}
	}
	before, err := broker.Inspect(c.Nodes[left])
	if err != nil || len(before) != 2 || time.Since(before[1].Written) > time.Hour {
		t.Fatalf("it has %v, %v", before, err)
	}
	if after, err := broker.Recover(c.Nodes[left]); err != nil || !slices.Equal(after, before) {
		t.Fatalf("it goes on with %v, %v", after, err)
	}
	for _, node := range lost {
		if _, err := broker.Reseed(c.Nodes[node]); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Start(append([]string{left}, lost...)...); err != nil {
		t.Fatal(err)
	}
	for _, node := range lost {
		Eventually(t, "a vote in every group", c.Node(node).HasVotes)
	}
	b.Fill(t, 40, 8)
	c.Whole(t, lost[0], b)

	node := lost[1]
	c.Kill(node)
	data := c.Nodes[node].DataDir
	if err := errors.Join(files.RemoveAll(data), files.Rename(data+".old", data)); err != nil {
		t.Fatal(err)
	}
	old, err := OpenNode(t.Context(), c.Nodes[node])
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	select {
	case <-told:
	case <-time.After(Patience):
		t.Error("nobody says that it is an old disk")
	}
}

// Of four nodes with two mail groups, two hold everything. Only those can continue alone. The others are then rejected
// with their old data, even for groups that they never held, and get their share again after a reseed.
func TestRecoverWhereNodesLackGroups(t *testing.T) { Simulate(t, testRecoverWhereNodesLackGroups) }

func testRecoverWhereNodesLackGroups(t *testing.T) {
	f := newSpreadFleet(t, 4, 2)
	f.stopLoad()
	time.Sleep(3 * time.Second)
	partial := f.lacking(1)[0]
	whole := slices.DeleteFunc(f.holders(1), func(name string) bool { return !slices.Contains(f.holders(2), name) })[0]
	others := slices.DeleteFunc(f.Up(), func(name string) bool { return name == whole })
	for _, name := range f.Up() {
		f.down(name)
	}

	before := Try(broker.Inspect(f.Nodes[partial])).In(t)
	if before[0].Absent || before[1] != (broker.GroupEnd{Group: 1, Absent: true}) || before[2].Index == 0 {
		t.Errorf("%s lacks only group 1, but reports %+v", partial, before)
	}
	layoutFile := filepath.Join(f.Nodes[partial].DataDir, "LAYOUT")
	saved := Try(files.ReadFile(layoutFile)).In(t)
	refuses := func() {
		t.Helper()
		_, err := broker.Recover(f.Nodes[partial])
		if data, ok := errors.AsType[*broker.DataError](err); !ok || data.Begun ||
			!strings.Contains(data.Reason, "lacks group 1 ") || !strings.Contains(data.Reason, "--lost NODES") {
			t.Fatalf("recovering from a node that lacks a group: %v", err)
		}
		if after := Try(broker.Inspect(f.Nodes[partial])).In(t); !slices.Equal(after, before) {
			t.Errorf("the refusal has changed the logs from %+v to %+v", before, after)
		}
	}
	if refuses(); !slices.Equal(saved, Try(files.ReadFile(layoutFile)).In(t)) {
		t.Error("the refusal has changed LAYOUT")
	}
	Check(t, files.Rename(layoutFile, layoutFile+".old")) // The configuration gives every group to every node.
	refuses()
	Check(t, files.Rename(layoutFile+".old", layoutFile))

	Try(broker.Recover(f.Nodes[whole])).In(t)
	f.launch(whole)
	for _, name := range others {
		f.launch(name)
		var err any
		Eventually(t, "the rejection of "+name, func() (ended bool) { err, ended = f.ended.Load(name); return })
		if !errors.Is(err.(error), raftlog.ErrReplaced) {
			t.Errorf("%s has ended with: %v", name, err)
		}
		f.down(name)
		f.ended.Delete(name)
	}
	for _, name := range others {
		Check(t, files.RemoveAll(f.Nodes[name].DataDir))
		Try(broker.Reseed(f.Nodes[name])).In(t)
	}
	Check(t, f.Start(others...))
	f.reaches("n1 n2 n3 n4")
	f.Send("load", f.sent, f.sent+1, 0)
	f.sent++
	f.finish()
}
