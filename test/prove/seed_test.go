package prove

import (
	"context"
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

var (
	seeds   = flag.Int("seeds", 1, "nodes that come back after the others have cut their logs")
	backlog = flag.Int("backlog", 20_000, "messages that nobody receives meanwhile")
)

// One node after another is away until the others have cut what it lacks from their logs, and comes back under load. It
// takes a seed from one of them, is killed at random moments of that, and then fetches the bodies. The nodes take
// turns, so later on only nodes that were seeded are left as a majority: anything that a seed had left out would be
// lost. Every second node has also lost its disk, and comes back as another replica.
func TestNodesComeBackWithASeed(t *testing.T) {
	c := newCluster(t, forgetfulJournal)
	rng := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0))
	service := c.connect("prove")
	leave(t, service, "prove.old", *backlog, 100)
	tr := newTraffic(t, service, "prove.a", "prove.b")
	start := time.Now()
	time.Sleep(3 * time.Second)
	kills, whole := 0, tr.p99(start, time.Now())
	for i := range *seeds {
		node := []string{"n1", "n2", "n3"}[i%3]
		must(t, c.Kill(node))
		if i%2 == 1 {
			c.wipe(node)
		}
		gone := time.Now()
		c.awaitCompactionWithout(node)
		n, err := c.Node(node)
		must(t, err)
		must(t, os.Truncate(n.LogFile(), 0))
		for range rng.IntN(4) {
			kills++
			go c.StartNode(t.Context(), node)
			time.Sleep(time.Duration(50+rng.IntN(1500)) * time.Millisecond)
			must(t, c.Kill(node))
		}
		back := time.Now()
		c.start()
		said := func(what string, times int) time.Time {
			t.Helper()
			for until := time.Now().Add(5 * readyWithin); strings.Count(string(read(n.LogFile())),
				what) < times; time.Sleep(50 * time.Millisecond) {
				if time.Now().After(until) {
					t.Fatalf("%s has not said %q %d times: %s", node, what, times, read(n.LogFile()))
				}
			}
			return time.Now()
		}
		there := said("snapshot installed", 1)
		over := said("fetched all missing message bodies", 2) // each group says so
		c.checkBodies()
		t.Logf("%s took the state in %.1f s and what it lacked in %.1f s; "+
			"p99 of sends %v before, %v without it, %v and %v meanwhile",
			node, there.Sub(back).Seconds(), over.Sub(there).Seconds(), whole, tr.p99(gone.Add(time.Second), back),
			tr.p99(back, there), tr.p99(there, over))
	}
	box, err := service.ShowMailbox(t.Context(), "prove.old")
	must(t, err)
	if box.Ready != uint64(*backlog) {
		t.Errorf("%d messages are left of %d", box.Ready, *backlog)
	}
	shown("seeds", *seeds)
	sent, lost := tr.audit()
	t.Logf("seeds %d, killed %d times meanwhile: %d sends acknowledged, %d lost, %d of unknown outcome", *seeds, kills,
		sent, lost,
		tr.unknown)
}

// awaitCompactionWithout waits until each other node has written and deleted a segment that a stopped node has missed.
func (c *cluster) awaitCompactionWithout(stopped string) {
	newest := map[string]uint64{}
	for _, n := range c.Nodes {
		if n.Name != stopped {
			newest[n.Name] = slices.Max(c.listSegments(n.Name))
		}
	}
	until := time.Now().Add(5 * readyWithin)
	for node, before := range newest {
		for ; ; time.Sleep(200 * time.Millisecond) {
			later := slices.DeleteFunc(c.listSegments(node), func(number uint64) bool { return number <= before })
			if len(later) > 0 && uint64(len(later)) < slices.Max(later)-before {
				break
			}
			if time.Now().After(until) {
				c.t.Fatalf("%s keeps all %d segments that %s has missed", node, len(later), stopped)
			}
		}
	}
}

// listSegments returns the numbers of the segments in a node's journal.
func (c *cluster) listSegments(node string) (numbers []uint64) {
	paths, _ := filepath.Glob(filepath.Join(c.disks[node].Dir, "data", "journal", "*.seg"))
	for _, path := range paths {
		number, err := strconv.ParseUint(strings.TrimSuffix(filepath.Base(path), ".seg"), 16, 64)
		must(c.t, err)
		numbers = append(numbers, number)
	}
	return numbers
}

// leave sends messages that no client receives.
func leave(t *testing.T, c *client.Client, box string, messages, bodyBytes int) {
	t.Helper()
	_, err := c.CreateMailbox(t.Context(), box)
	must(t, err)
	fill(t, c, box, messages, bodyBytes)
}

// fill sends messages to a mailbox.
func fill(t *testing.T, c *client.Client, box string, messages, bodyBytes int) {
	t.Helper()
	s, body := c.Sender(box), make([]byte, bodyBytes)
	var failed atomic.Pointer[error]
	ctx, cancel := context.WithTimeout(t.Context(), 5*readyWithin+time.Duration(messages)*time.Millisecond)
	defer cancel()
	for range messages {
		s.Send(ctx, body, client.Then(func(_ client.Sent, err error) {
			if err != nil {
				failed.Store(&err)
			}
		}))
	}
	must(t, s.Flush(ctx))
	if err := failed.Load(); err != nil {
		t.Fatal(*err)
	}
}
