package clustertest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// A node comes back after the others have cut their logs. It takes a seed from one of them, and then the bodies.
func TestSeedOfANodeThatWasAway(t *testing.T) { Simulate(t, testSeedOfANodeThatWasAway) }

func testSeedOfANodeThatWasAway(t *testing.T) {
	c, needs := Seeded(t)
	b := NewBoxes(t, c)
	b.Fill(t, 80, 8)
	away := c.Others(t)[0]
	c.Kill(away)
	b.Fill(t, 400, 8)
	for _, node := range c.Up() {
		Eventually(t, "a small journal on "+node, func() bool { return c.Keeps(t, node, 0) })
	}
	if err := c.Start(away); err != nil && !strings.Contains(err.Error(), "not ready") {
		t.Fatal(err)
	}
	select {
	case node := <-needs:
		if node != away {
			t.Fatalf("%s needs a seed", node)
		}
	case <-time.After(Patience):
		t.Fatal("nobody needs a seed")
	}
	c.Kill(away)
	b.Fill(t, 80, 8)
	if err := c.Start(away); err != nil {
		t.Fatal(err)
	}
	if _, err := files.Stat(filepath.Join(c.Nodes[away].DataDir, "seed")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("its directory is left: %v", err)
	}
	c.Whole(t, away, b)
}

// The stores of a node are damaged, and it refuses to start. After a reseed it takes everything from the others, bodies
// included.
func TestReseed(t *testing.T) { Simulate(t, testReseed) }

func testReseed(t *testing.T) {
	// The answer to each question is lost once. If the node began a new seed each time, it would never finish one.
	var mu sync.Mutex
	lost := map[string]bool{}
	c, _ := Seeded(t, func(o *broker.Options) {
		o.Testing.LosesPage = func(question []byte) bool {
			mu.Lock()
			defer mu.Unlock()
			before := lost[string(question)]
			lost[string(question)] = true
			return !before
		}
	})
	b := NewBoxes(t, c)
	b.Fill(t, 400, 8)
	node := c.Others(t)[0]
	if _, err := broker.Reseed(c.Nodes[node]); !errors.Is(err, broker.ErrInUse) {
		t.Errorf("a node that runs is told so: %v", err)
	}
	if err := c.Stop(node); err != nil {
		t.Fatal(err)
	}
	for _, store := range []string{"state", "keys", "bodies"} {
		loseManifest(c, t, node, store)
	}
	var damaged *broker.DataError
	if err := c.Start(node); !errors.As(err, &damaged) {
		t.Fatalf("without its stores it starts: %v", err)
	}
	if _, err := broker.Reseed(c.Nodes[node]); err != nil {
		t.Fatal(err)
	}
	// What a crash has left of a seed is not used.
	if err := files.Mkdir(filepath.Join(c.Nodes[node].DataDir, "seed", "state"), 0o700); err != nil {
		t.Fatal(err)
	}
	b.Fill(t, 80, 8)
	if err := c.Start(node); err != nil {
		t.Fatal(err)
	}
	if len(lost) == 0 {
		t.Error("no page was asked for")
	}
	c.Whole(t, node, b)
}

// The disk of a node is lost. The node comes back with an empty one, as another replica, and gets its votes again. When
// the old disk turns up, it is refused.
func TestReseedOfALostNode(t *testing.T) { Simulate(t, testReseedOfALostNode) }

func testReseedOfALostNode(t *testing.T) {
	c, told := Seeded(t)
	b := NewBoxes(t, c)
	b.Fill(t, 400, 8)
	node := c.Others(t)[0]
	c.Kill(node)
	data := c.Nodes[node].DataDir
	if err := files.Rename(data, data+".old"); err != nil {
		t.Fatal(err)
	}
	b.Fill(t, 80, 8)
	if replica, err := broker.Reseed(c.Nodes[node]); err != nil || !strings.HasPrefix(replica, node+"#") {
		t.Fatalf("it comes back as %q, %v", replica, err)
	}
	if err := c.Start(node); err != nil {
		t.Fatal(err)
	}
	b.Fill(t, 80, 8)
	Eventually(t, "a vote in every group", c.Node(node).HasVotes)
	c.Whole(t, node, b)

	c.Kill(node)
	if err := errors.Join(files.Rename(data, data+".new"), files.Rename(data+".old", data)); err != nil {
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
		t.Error("nobody says that it is the old disk")
	}
}

// A node is started with an older copy of its data directory. Every part of the copy fits the others, so only the other
// nodes can tell.
func TestOlderCopyOfANode(t *testing.T) { Simulate(t, testOlderCopyOfANode) }

func testOlderCopyOfANode(t *testing.T) {
	c, told := Seeded(t)
	b := NewBoxes(t, c)
	b.Fill(t, 40, 8)
	node := c.Others(t)[0]
	data := c.Nodes[node].DataDir
	if err := c.Stop(node); err != nil {
		t.Fatal(err)
	}
	if err := CopyDir(data+".old", data); err != nil {
		t.Fatal(err)
	}
	if err := c.Start(node); err != nil {
		t.Fatal(err)
	}
	b.Fill(t, 40, 8)
	time.Sleep(2 * time.Second) // nodes tell each other every second how far they are
	c.Kill(node)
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
		t.Error("nobody has found out")
	}
}

// loseManifest damages a store of a node so that it cannot be opened.
func loseManifest(c *Cluster, t *testing.T, node, store string) {
	t.Helper()
	if err := files.WriteFile(c.Largest(t, node, store+"/MANIFEST-*"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// The rows of a node are damaged. It takes those of another node, and keeps the relocated bodies that it can still
// read: all of them, or some if they are damaged too. No other node has to give these again.
func TestReseedKeepsBodies(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"whole", "damaged", "about to be put in place"} {
		SimulateSubtest(t, name, func(t *testing.T) {
			c, _ := Seeded(t)
			b := NewBoxes(t, c)
			node := c.Others(t)[0]
			b.Fill(t, 480, 8)
			Eventually(t, "a small journal", func() bool { return c.Keeps(t, node, 0) })
			if err := c.Stop(node); err != nil {
				t.Fatal(err)
			}
			loseManifest(c, t, node, "state")
			o := c.Nodes[node]
			switch seed := filepath.Join(o.DataDir, "seed"); name {
			case "damaged":
				c.Rot(t, []string{c.Largest(t, node, "bodies/*.sst")})
			case "about to be put in place": // by an earlier seed
				if err := errors.Join(files.Mkdir(seed, 0o700),
					files.WriteFile(filepath.Join(seed, "whole"), nil, 0o600),
					files.Rename(filepath.Join(o.DataDir, "bodies"), filepath.Join(seed, "bodies"))); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := broker.Reseed(o); err != nil {
				t.Fatal(err)
			}
			o.Testing.LosesBody = func(uint64) bool { return true }
			c.Nodes[node] = o
			if err := c.Start(node); err != nil {
				t.Fatal(err)
			}
			n, all := c.Absent(t, node), int64(len(b.Left))
			t.Logf("%d of %d bodies are missing", n, all)
			if (name == "damaged") == (n == 0) || n > all/2 {
				t.Errorf("%d of %d bodies are missing", n, all)
			}
		})
	}
}

// Some bodies cannot be fetched at first, because nodes are away. The node gets them after a restart, and keeps them
// when messages around them are consumed.
func TestBodiesThatComeLater(t *testing.T) { Simulate(t, testBodiesThatComeLater) }

func testBodiesThatComeLater(t *testing.T) {
	c, _ := Seeded(t)
	b := NewBoxes(t, c)
	b.Fill(t, 480, 8)
	node := c.Others(t)[0]
	Eventually(t, "a small journal", func() bool { return c.Keeps(t, node, 0) })
	if err := c.Stop(node); err != nil {
		t.Fatal(err)
	}
	loseManifest(c, t, node, "bodies")
	o := c.Nodes[node]
	if _, err := broker.Reseed(o); err != nil {
		t.Fatal(err)
	}
	var found atomic.Bool
	o.Testing.LosesBody = func(index uint64) bool { return !found.Load() && index/10%5 < 2 }
	whole := c.Nodes[node]
	c.Nodes[node] = o
	if err := c.Start(node); err != nil {
		t.Fatal(err)
	}
	Eventually(t, "something that is lost",
		func() bool { return strings.Contains(c.Logs.String(), "and on all reachable nodes") })
	time.Sleep(2 * time.Second)
	if n := c.Absent(t, node); n == 0 || c.Node(node).Missing() == 0 {
		t.Fatalf("%d bodies are missing, of %d entries", n, c.Node(node).Missing())
	}
	found.Store(true)
	if err := c.Node(node).ReadBodies(); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(c.Logs.String(), "missing or damaged") {
		t.Error("a node warns of what it knows to be missing")
	}
	if err := c.Stop(node); err != nil {
		t.Fatal(err)
	}
	c.Nodes[node] = whole
	if err := c.Start(node); err != nil {
		t.Fatal(err)
	}
	Eventually(t, "no missing body", func() bool { return c.Node(node).Missing() == 0 })
	for len(b.Left) > 20 {
		b.Take(t, 1)
		if err := c.Node(node).Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
		if n := c.Absent(t, node); n > 0 {
			t.Fatalf("with %d messages left %d bodies are missing", len(b.Left), n)
		}
	}
}

// After a seed, the log of a node begins with an entry whose bodies are only in bodies/. They must stay there when the
// segment of that entry is dropped, because the other nodes may be lost by then.
func TestRelocatedBodiesStayWhenTheirSegmentGoes(t *testing.T) {
	Simulate(t, testRelocatedBodiesStayWhenTheirSegmentGoes)
}

func testRelocatedBodiesStayWhenTheirSegmentGoes(t *testing.T) {
	// The journal is so large that no segment becomes old before the bodies are there.
	c, _ := Seeded(t, func(o *broker.Options) { o.JournalBytes = 64 * SmallSegment })
	b := NewBoxes(t, c)
	b.Fill(t, 40, 8)
	node := c.Others(t)[0]
	if err := c.Stop(node); err != nil {
		t.Fatal(err)
	}
	leader := c.Node(c.LeaderOf(t, 1))
	// From then on, only clients cause entries.
	Eventually(t, "the newest level", func() bool { return leader.Mail(1).Level() == machine.Level })
	sender := NewSender(b.Idle)
	for _, bytes := range []int{300_000, 100} { // the first fills a relocation, the second is the state's last entry
		Results(t, b.Call(t, sender.Batch(Sealed(bytes))), wire.CodeOK)
	}
	o := c.Nodes[node]
	if _, err := broker.Reseed(o); err != nil {
		t.Fatal(err)
	}
	var whole atomic.Bool
	var asked atomic.Int64 // questions for bodies that the node has; the others answer only the first
	o.Testing.LosesBody = func(uint64) bool { return whole.Load() && asked.Add(1) > 1 }
	c.Nodes[node] = o
	if err := c.Start(node); err != nil {
		t.Fatal(err)
	}
	Eventually(t, "no missing body", func() bool { return c.Node(node).Missing() == 0 })
	whole.Store(true)
	segments := c.Segments(t, node)
	Eventually(t, "other segments", func() bool {
		b.Fill(t, 80, 8)
		return c.Segments(t, node)[0] > segments[len(segments)-1] || asked.Load() > 1
	})
	if n := c.Absent(t, node); n > 0 || asked.Load() > 0 {
		t.Errorf("%d bodies are missing, and it has asked %d times for what it had", n, asked.Load())
	}
	c.Logs.Errors(t)
}
