package clustertest

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// seeded returns a cluster whose nodes keep few entries for a node that is away. The channel gets the names of nodes
// that cannot go on with their data: they need a seed, were replaced, or run on an older copy.
func seeded(t *testing.T, change ...func(*broker.Options)) (c *cluster, needs chan string) {
	needs = make(chan string, 8)
	return startCluster(t, 3, 1, func(o *broker.Options) {
		withSmallJournal(o)
		o.JournalGrace = time.Second
		o.MemoryBytes = 32 << 20
		for _, f := range change {
			f(o)
		}
		name, fail := o.Node, o.Fatal
		o.Fatal = func(err error) {
			if !errors.Is(err, broker.ErrNeedsSeed) && !strings.Contains(err.Error(), "has replaced this") &&
				!strings.Contains(err.Error(), "is an outdated copy") {
				fail(err)
			}
			needs <- name
		}
	}), needs
}

// others returns the nodes that do not lead the mailboxes of a test.
func (c *cluster) others(t *testing.T) []string {
	leader := c.leaderOf(t, 1)
	return slices.DeleteFunc(c.up(), func(node string) bool { return node == leader })
}

// whole waits until a node has all bodies, then makes it the leader, and receives all messages from it.
func (c *cluster) whole(t *testing.T, node string, b *boxes) {
	t.Helper()
	eventually(t, "no missing body on "+node, func() bool { return c.node(node).Missing() == 0 })
	eventually(t, "a vote in every group", c.node(node).HasVotes)
	for leader := c.leaderOf(t, 1); leader != node; leader = c.leaderOf(t, 1) {
		// The third node misses a message, so it cannot succeed the leader.
		third := slices.DeleteFunc(c.up(), func(name string) bool { return name == node || name == leader })[0]
		check(t, c.stop(third))
		b.fill(t, 1, 1)
		check(t, errors.Join(c.stop(leader), c.start(third), c.start(leader)))
	}
	b.take(t, len(b.left))
	if strings.Contains(c.logs.String(), "fetched from another node") {
		t.Error("it lacked a body")
	}
	c.logs.errors(t)
}

// absent returns how many bodies are missing on a node's disk.
func (c *cluster) absent(t *testing.T, node string) int64 {
	t.Helper()
	found, err := c.node(node).CheckBodies(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return found.Missing
}

// A node comes back after the others have cut their logs. It takes a seed from one of them, and then the bodies.
func TestSeedOfANodeThatWasAway(t *testing.T) { simulate(t, testSeedOfANodeThatWasAway) }

func testSeedOfANodeThatWasAway(t *testing.T) {
	testkit.NotUnderRace(t)
	c, needs := seeded(t)
	b := newBoxes(t, c)
	b.fill(t, 80, 8)
	away := c.others(t)[0]
	c.kill(away)
	b.fill(t, 400, 8)
	for _, node := range c.up() {
		eventually(t, "a small journal on "+node, func() bool { return c.keeps(t, node, 0) })
	}
	if err := c.start(away); err != nil && !strings.Contains(err.Error(), "not ready") {
		t.Fatal(err)
	}
	select {
	case node := <-needs:
		if node != away {
			t.Fatalf("%s needs a seed", node)
		}
	case <-time.After(patience):
		t.Fatal("nobody needs a seed")
	}
	c.kill(away)
	b.fill(t, 80, 8)
	if err := c.start(away); err != nil {
		t.Fatal(err)
	}
	if _, err := files.Stat(filepath.Join(c.nodes[away].DataDir, "seed")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("its directory is left: %v", err)
	}
	c.whole(t, away, b)
}

// The stores of a node are damaged, and it refuses to start. After a reseed it takes everything from the others, bodies
// included.
func TestReseed(t *testing.T) { simulate(t, testReseed) }

func testReseed(t *testing.T) {
	testkit.NotUnderRace(t)
	// The answer to each question is lost once. If the node began a new seed each time, it would never finish one.
	var mu sync.Mutex
	lost := map[string]bool{}
	c, _ := seeded(t, func(o *broker.Options) {
		o.Testing.LosesPage = func(question []byte) bool {
			mu.Lock()
			defer mu.Unlock()
			before := lost[string(question)]
			lost[string(question)] = true
			return !before
		}
	})
	b := newBoxes(t, c)
	b.fill(t, 400, 8)
	node := c.others(t)[0]
	if _, err := broker.Reseed(c.nodes[node]); !errors.Is(err, broker.ErrInUse) {
		t.Errorf("a node that runs is told so: %v", err)
	}
	if err := c.stop(node); err != nil {
		t.Fatal(err)
	}
	for _, store := range []string{"state", "keys", "bodies"} {
		c.loseManifest(t, node, store)
	}
	var damaged *broker.DataError
	if err := c.start(node); !errors.As(err, &damaged) {
		t.Fatalf("without its stores it starts: %v", err)
	}
	if _, err := broker.Reseed(c.nodes[node]); err != nil {
		t.Fatal(err)
	}
	// What a crash has left of a seed is not used.
	if err := files.Mkdir(filepath.Join(c.nodes[node].DataDir, "seed", "state"), 0o700); err != nil {
		t.Fatal(err)
	}
	b.fill(t, 80, 8)
	if err := c.start(node); err != nil {
		t.Fatal(err)
	}
	if len(lost) == 0 {
		t.Error("no page was asked for")
	}
	c.whole(t, node, b)
}

// A node whose disk has no room for a seed says so, and goes on by itself when there is some. What an earlier attempt
// has left is no reason to wait.
func TestSeedOntoAFullDisk(t *testing.T) { simulate(t, testSeedOntoAFullDisk) }

func testSeedOntoAFullDisk(t *testing.T) {
	var full atomic.Bool
	leftover := func(dir string) string { return filepath.Join(dir, "seed", "state", "leftover") }
	c, _ := seeded(t, func(o *broker.Options) {
		node := o.Node
		o.Testing.DiskBytes = func(dir string) (total, free int64, err error) {
			if _, err := files.Stat(leftover(dir)); err == nil || node == "n3" && full.Load() {
				return 64 << 30, 0, nil
			}
			return 64 << 30, 32 << 30, nil
		}
	})
	b := newBoxes(t, c)
	b.fill(t, 16, 8)
	check(t, c.stop("n3"))
	try(broker.Reseed(c.nodes["n3"])).in(t)
	left := leftover(c.nodes["n3"].DataDir)
	check(t, files.MkdirAll(left, 0o700))
	full.Store(true)
	started := make(chan error, 1)
	go func() { started <- c.start("n3") }()
	eventually(t, "n3 to lack room", func() bool { return strings.Contains(c.logs.String(), "but only 0 are free") })
	if files.Remove(left) == nil {
		t.Error("it waits for room that its own earlier attempt takes")
	}
	if !strings.Contains(c.logs.String(), "free some space") {
		t.Error("the log does not say what to do")
	}
	full.Store(false)
	check(t, <-started)
	eventually(t, "no missing body", func() bool { return c.node("n3").Missing() == 0 })
	check(t, c.node("n3").ReadBodies())
}

// A node takes a seed, hangs up to put it in place, connects again and starts its groups. At no step do the others
// count on it, or call it down.
func TestSeedingLastsUntilTheGroupsStart(t *testing.T) {
	simulate(t, testSeedingLastsUntilTheGroupsStart)
}

func testSeedingLastsUntilTheGroupsStart(t *testing.T) {
	c, _ := seeded(t)
	check(t, c.stop("n3"))
	try(broker.Reseed(c.nodes["n3"])).in(t)
	next := make(chan struct{})
	defer close(next)
	taking, planting := sync.OnceFunc(func() { <-next }), sync.OnceFunc(func() { <-next })
	o := c.nodes["n3"]
	o.Testing.LosesPage = func([]byte) bool { taking(); return false }
	o.Testing.DiskBytes = func(dir string) (total, free int64, err error) {
		if _, err := files.Stat(filepath.Join(dir, "seed", "whole")); err == nil {
			planting()
		}
		return 64 << 30, 32 << 30, nil
	}
	o.Testing.Joining = func() { <-next }
	c.nodes["n3"] = o
	started := make(chan error, 1)
	go func() { started <- c.start("n3") }()

	looker := c.dial(t, "n1", "operator/looker")
	status := func() *wire.ClusterStatusReply {
		return retry[*wire.ClusterStatusReply](t, looker, &wire.ClusterStatus{})
	}
	peer := func() wire.PeerInfo { return retry[*wire.NodeInfo](t, looker, &wire.NodeShow{}).Peers[1] }
	seeding := func(when string) {
		s := status()
		// Without a level, the last report is too old to count: this test was held up.
		if n3 := s.Nodes[2]; n3.Level() > 0 && (n3.State != wire.NodeSeeding || s.CanLose > 0) {
			t.Errorf("%s, n3 is %v, and %d nodes can be lost", when, n3.State, s.CanLose)
		}
	}
	eventually(t, "n3 to ask for a seed", func() bool { return status().Nodes[2].State == wire.NodeSeeding })
	next <- struct{}{}
	eventually(t, "n3 to hang up", func() bool { return !peer().Connected })
	seeding("while it puts the seed in place")
	before := status().TimeMillis
	next <- struct{}{}
	eventually(t, "a new report", func() bool { p := peer(); return p.Connected && p.HeardMillis > before })
	seeding("before its groups start")
	next <- struct{}{}
	check(t, <-started)
	eventually(t, "n3 at work", func() bool { return status().Nodes[2].State == wire.NodeOK })
}

// The disk of a node is lost. The node comes back with an empty one, as another replica, and gets its votes again. When
// the old disk turns up, it is refused.
func TestReseedOfALostNode(t *testing.T) { simulate(t, testReseedOfALostNode) }

func testReseedOfALostNode(t *testing.T) {
	testkit.NotUnderRace(t)
	c, told := seeded(t)
	b := newBoxes(t, c)
	b.fill(t, 400, 8)
	node := c.others(t)[0]
	c.kill(node)
	data := c.nodes[node].DataDir
	if err := files.Rename(data, data+".old"); err != nil {
		t.Fatal(err)
	}
	b.fill(t, 80, 8)
	if replica, err := broker.Reseed(c.nodes[node]); err != nil || !strings.HasPrefix(replica, node+"#") {
		t.Fatalf("it comes back as %q, %v", replica, err)
	}
	if err := c.start(node); err != nil {
		t.Fatal(err)
	}
	b.fill(t, 80, 8)
	eventually(t, "a vote in every group", c.node(node).HasVotes)
	c.whole(t, node, b)

	c.kill(node)
	if err := errors.Join(files.Rename(data, data+".new"), files.Rename(data+".old", data)); err != nil {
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
		t.Error("nobody says that it is the old disk")
	}
}

// A node is started with an older copy of its data directory. Every part of the copy fits the others, so only the other
// nodes can tell.
func TestOlderCopyOfANode(t *testing.T) { simulate(t, testOlderCopyOfANode) }

func testOlderCopyOfANode(t *testing.T) {
	testkit.NotInShortRace(t)
	c, told := seeded(t)
	b := newBoxes(t, c)
	b.fill(t, 40, 8)
	node := c.others(t)[0]
	data := c.nodes[node].DataDir
	if err := c.stop(node); err != nil {
		t.Fatal(err)
	}
	if err := copyDir(data+".old", data); err != nil {
		t.Fatal(err)
	}
	if err := c.start(node); err != nil {
		t.Fatal(err)
	}
	b.fill(t, 40, 8)
	time.Sleep(2 * time.Second) // nodes tell each other every second how far they are
	c.kill(node)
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
		t.Error("nobody has found out")
	}
}

// largest returns the largest file of a kind in a node's data directory.
func (c *cluster) largest(t *testing.T, node, pattern string) (path string) {
	t.Helper()
	paths, err := files.Glob(filepath.Join(c.nodes[node].DataDir, pattern))
	if err != nil || len(paths) == 0 {
		t.Fatal(paths, err)
	}
	size := int64(-1)
	for _, file := range paths {
		if info, err := files.Stat(file); err == nil && info.Size() > size {
			path, size = file, info.Size()
		}
	}
	return path
}

// loseManifest damages a store of a node so that it cannot be opened.
func (c *cluster) loseManifest(t *testing.T, node, store string) {
	t.Helper()
	if err := files.WriteFile(c.largest(t, node, store+"/MANIFEST-*"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// The rows of a node are damaged. It takes those of another node, and keeps the relocated bodies that it can still
// read: all of them, or some if they are damaged too. No other node has to give these again.
func TestReseedKeepsBodies(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	t.Parallel()
	for _, name := range []string{"whole", "damaged", "about to be put in place"} {
		simulateSubtest(t, name, func(t *testing.T) {
			c, _ := seeded(t)
			b := newBoxes(t, c)
			node := c.others(t)[0]
			b.fill(t, 480, 8)
			eventually(t, "a small journal", func() bool { return c.keeps(t, node, 0) })
			if err := c.stop(node); err != nil {
				t.Fatal(err)
			}
			c.loseManifest(t, node, "state")
			o := c.nodes[node]
			switch seed := filepath.Join(o.DataDir, "seed"); name {
			case "damaged":
				c.rot(t, []string{c.largest(t, node, "bodies/*.sst")})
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
			c.nodes[node] = o
			if err := c.start(node); err != nil {
				t.Fatal(err)
			}
			n, all := c.absent(t, node), int64(len(b.left))
			t.Logf("%d of %d bodies are missing", n, all)
			if (name == "damaged") == (n == 0) || n > all/2 {
				t.Errorf("%d of %d bodies are missing", n, all)
			}
		})
	}
}

// Some bodies cannot be fetched at first, because nodes are away. The node gets them after a restart, and keeps them
// when messages around them are consumed.
func TestBodiesThatComeLater(t *testing.T) { simulate(t, testBodiesThatComeLater) }

func testBodiesThatComeLater(t *testing.T) {
	testkit.NotWhenShort(t)
	testkit.NotUnderRace(t)
	c, _ := seeded(t)
	b := newBoxes(t, c)
	b.fill(t, 480, 8)
	node := c.others(t)[0]
	eventually(t, "a small journal", func() bool { return c.keeps(t, node, 0) })
	if err := c.stop(node); err != nil {
		t.Fatal(err)
	}
	c.loseManifest(t, node, "bodies")
	o := c.nodes[node]
	if _, err := broker.Reseed(o); err != nil {
		t.Fatal(err)
	}
	var found atomic.Bool
	o.Testing.LosesBody = func(index uint64) bool { return !found.Load() && index/10%5 < 2 }
	whole := c.nodes[node]
	c.nodes[node] = o
	if err := c.start(node); err != nil {
		t.Fatal(err)
	}
	eventually(t, "something that is lost",
		func() bool { return strings.Contains(c.logs.String(), "and on all reachable nodes") })
	time.Sleep(2 * time.Second)
	if n := c.absent(t, node); n == 0 || c.node(node).Missing() == 0 {
		t.Fatalf("%d bodies are missing, of %d entries", n, c.node(node).Missing())
	}
	found.Store(true)
	if err := c.node(node).ReadBodies(); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(c.logs.String(), "missing or damaged") {
		t.Error("a node warns of what it knows to be missing")
	}
	if err := c.stop(node); err != nil {
		t.Fatal(err)
	}
	c.nodes[node] = whole
	if err := c.start(node); err != nil {
		t.Fatal(err)
	}
	eventually(t, "no missing body", func() bool { return c.node(node).Missing() == 0 })
	for len(b.left) > 20 {
		b.take(t, 1)
		if err := c.node(node).Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
		if n := c.absent(t, node); n > 0 {
			t.Fatalf("with %d messages left %d bodies are missing", len(b.left), n)
		}
	}
}

// After a seed, the log of a node begins with an entry whose bodies are only in bodies/. They must stay there when the
// segment of that entry is dropped, because the other nodes may be lost by then.
func TestRelocatedBodiesStayWhenTheirSegmentGoes(t *testing.T) {
	testkit.NotWhenShort(t)
	simulate(t, testRelocatedBodiesStayWhenTheirSegmentGoes)
}

func testRelocatedBodiesStayWhenTheirSegmentGoes(t *testing.T) {
	testkit.NotUnderRace(t)
	// The journal is so large that no segment becomes old before the bodies are there.
	c, _ := seeded(t, func(o *broker.Options) { o.JournalBytes = 64 * smallSegment })
	b := newBoxes(t, c)
	b.fill(t, 40, 8)
	node := c.others(t)[0]
	if err := c.stop(node); err != nil {
		t.Fatal(err)
	}
	leader := c.node(c.leaderOf(t, 1))
	// From then on, only clients cause entries.
	eventually(t, "the newest level", func() bool { return leader.Mail(1).Level() == machine.Level })
	sender := newSender(b.idle)
	for _, bytes := range []int{300_000, 100} { // the first fills a relocation, the second is the state's last entry
		results(t, b.call(t, sender.batch(sealed(bytes))), wire.CodeOK)
	}
	o := c.nodes[node]
	if _, err := broker.Reseed(o); err != nil {
		t.Fatal(err)
	}
	var whole atomic.Bool
	var asked atomic.Int64 // questions for bodies that the node has; the others answer only the first
	o.Testing.LosesBody = func(uint64) bool { return whole.Load() && asked.Add(1) > 1 }
	c.nodes[node] = o
	if err := c.start(node); err != nil {
		t.Fatal(err)
	}
	eventually(t, "no missing body", func() bool { return c.node(node).Missing() == 0 })
	whole.Store(true)
	segments := c.segments(t, node)
	eventually(t, "other segments", func() bool {
		b.fill(t, 80, 8)
		return c.segments(t, node)[0] > segments[len(segments)-1] || asked.Load() > 1
	})
	if n := c.absent(t, node); n > 0 || asked.Load() > 0 {
		t.Errorf("%d bodies are missing, and it has asked %d times for what it had", n, asked.Load())
	}
	c.logs.errors(t)
}
