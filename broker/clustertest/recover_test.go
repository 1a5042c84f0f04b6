package clustertest

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/files"
	"github.com/sealmq/sealmq/internal/testkit"
)

// Two of three disks are lost. The remaining node goes on alone when it is told to, with all that it has, and the
// others take a seed from it. Later one of the lost disks turns up again, and is refused.
func TestRecover(t *testing.T) { simulate(t, testRecover) }

func testRecover(t *testing.T) {
	testkit.NotUnderRace(t)
	c, told := seeded(t)
	b := newBoxes(t, c)
	b.fill(t, 200, 8)
	left := c.leaderOf(t, 1)
	lost := slices.DeleteFunc(c.up(), func(node string) bool { return node == left })
	if _, err := broker.Recover(c.nodes[left]); !errors.Is(err, broker.ErrInUse) {
		t.Errorf("a node that runs is told to: %v", err)
	}
	for _, node := range c.up() {
		c.kill(node)
	}
	for _, node := range lost {
		if err := files.Rename(c.nodes[node].DataDir, c.nodes[node].DataDir+".old"); err != nil {
			t.Fatal(err)
		}
	}
	before, err := broker.Inspect(c.nodes[left])
	if err != nil || len(before) != 2 || time.Since(before[1].Written) > time.Hour {
		t.Fatalf("it has %v, %v", before, err)
	}
	if after, err := broker.Recover(c.nodes[left]); err != nil || !slices.Equal(after, before) {
		t.Fatalf("it goes on with %v, %v", after, err)
	}
	for _, node := range lost {
		if _, err := broker.Reseed(c.nodes[node]); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.start(append([]string{left}, lost...)...); err != nil {
		t.Fatal(err)
	}
	for _, node := range lost {
		eventually(t, "a vote in every group", c.node(node).HasVotes)
	}
	b.fill(t, 40, 8)
	c.whole(t, lost[0], b)

	node := lost[1]
	c.kill(node)
	data := c.nodes[node].DataDir
	if err := errors.Join(files.RemoveAll(data), files.Rename(data+".old", data)); err != nil {
		t.Fatal(err)
	}
	old, err := openNode(t.Context(), c.nodes[node])
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	select {
	case <-told:
	case <-time.After(patience):
		t.Error("nobody says that it is an old disk")
	}
}
