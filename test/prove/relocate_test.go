package prove

import (
	"context"
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

var relocating = flag.Int("relocating", 5, "seconds of sends while bodies are relocated, and of as many before")

// quickJournal is full within a minute.
const (
	quickJournal      = "segment = \"8MiB\"\ngrace = \"10m\"\nmax = \"512MiB\"\n"
	quickJournalBytes = 512 << 20
	besideBytes       = 128 << 20 // spare segments, state/ and keys/
)

const (
	steadyEvery = 500 * time.Microsecond // between two messages
	steadyBytes = 8 << 10
	leftShare   = 4 // one message in this many is left to be relocated
	takenAtOnce = 1000
	// relocatedLeast is more than an empty store of bodies takes.
	relocatedLeast = 1 << 20
)

// Sends succeed while bodies are relocated, and a node's disk use stays bounded. The test prints how long sends take in
// each second, and does not judge that: first while all messages in the oldest segments were consumed, and then while
// some of them were not.
func TestSendsBesideRelocating(t *testing.T) {
	c := newCluster(t, quickJournal)
	service := c.connect("prove")
	for _, box := range []string{"prove.taken", "prove.left"} {
		_, err := service.CreateMailbox(t.Context(), box)
		must(t, err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var taking sync.WaitGroup
	taking.Go(func() {
		err := service.Subscribe(ctx, "prove.taken", func(context.Context, *client.Message) error { return nil },
			client.Prefetch(takenAtOnce, 64<<20))
		if err != nil {
			t.Error(err)
		}
	})
	defer taking.Wait()
	defer stop()

	for c.bytesOf("n1", "journal/*.seg") < quickJournalBytes {
		steady(t, service, 0, 5*time.Second)
	}
	all := time.Duration(*relocating) * time.Second
	wrote := func() int64 { return writtenBytes(t, c.PIDs()["n1"]) }
	start := wrote()
	before, between := curve(steady(t, service, leftShare, all)), wrote()
	left := all
	for c.bytesOf("n1", "bodies/*.sst") < relocatedLeast { // until the node relocates bodies
		if holds := c.bytesOf("n1", "journal/*.seg"); holds > 4*quickJournalBytes {
			t.Fatalf("the receiver keeps up, but n1 relocates nothing, and its journal has %d MiB", holds>>20)
		}
		steady(t, service, leftShare, time.Second)
		left += time.Second
		awaitReceiver(t, service)
	}
	relocated, then := c.bytesOf("n1", "bodies/*.sst"), wrote()
	beside := curve(steady(t, service, leftShare, all))
	left += all
	relocated = c.bytesOf("n1", "bodies/*.sst") - relocated
	sent := float64(all/steadyEvery) * steadyBytes
	t.Logf("for each byte of bodies that was sent n1 wrote %.2f to its disk, and %.2f beside relocating",
		float64(between-start)/sent, float64(wrote()-then)/sent)
	t.Logf("p99 of sends by second: %v before anything is relocated, %v while a node relocates %d MiB; "+
		"its journal then takes %d MiB",
		before, beside, relocated>>20, c.bytesOf("n1", "journal/*.seg")>>20)
	was, is := middle(before), middle(beside)
	t.Logf("the median of these is %v, then %v: %.2f times as much", was, is, float64(is)/float64(was))
	if relocated == 0 {
		t.Error("nothing was relocated: this proves nothing")
	}

	// What a node holds on disk is bounded: the size of the journal and an eighth, and 2.3 times the live bytes, beside
	// spare segments and state.
	live := int64(left/steadyEvery) * steadyBytes / leftShare
	bound := 23*live/10 + quickJournalBytes*9/8 + besideBytes
	for until := time.Now().Add(readyWithin); ; time.Sleep(time.Second) {
		holds := c.bytesOf("n1", "*/*")
		if holds <= bound {
			t.Logf("with %d MiB of bodies that live n1 holds %d MiB, and may hold %d", live>>20, holds>>20, bound>>20)
			return
		}
		if time.Now().After(until) {
			t.Fatalf("with %d MiB of bodies that live n1 holds %d MiB, and may hold %d", live>>20, holds>>20, bound>>20)
		}
	}
}

// awaitReceiver waits until the receiver of prove.taken has caught up. On a busy machine, it is slower than the sender.
// Then most of each segment is live, so the nodes rightly relocate nothing, and their disks fill.
func awaitReceiver(t *testing.T, c *client.Client) {
	t.Helper()
	for least, until := uint64(math.MaxUint64), time.Now(); ; time.Sleep(100 * time.Millisecond) {
		box, err := c.ShowMailbox(t.Context(), "prove.taken")
		must(t, err)
		switch backlog := box.Ready + box.Leased + box.Parked + box.Dead; {
		case backlog <= takenAtOnce:
			return
		case backlog < least:
			least, until = backlog, time.Now().Add(readyWithin)
		case time.Now().After(until):
			t.Fatalf("the receiver has acknowledged nothing for %v: %d messages are ready, %d leased, %d delayed "+
				"and %d dead", readyWithin, box.Ready, box.Leased, box.Parked, box.Dead)
		}
	}
}

// writtenBytes returns how many bytes a process has written to disks.
func writtenBytes(t *testing.T, pid int) (bytes int64) {
	t.Helper()
	_, after, _ := strings.Cut(string(read(fmt.Sprintf("/proc/%d/io", pid))), "\nwrite_bytes:")
	if _, err := fmt.Sscan(after, &bytes); err != nil {
		t.Fatal(err)
	}
	return bytes
}

// steady sends at a constant pace, however long the answers take. It returns how long each send took from when it was
// due.
func steady(t *testing.T, c *client.Client, leftShare int, d time.Duration) (took []latency) {
	t.Helper()
	taken, left := c.Sender("prove.taken"), c.Sender("prove.left")
	body := make([]byte, steadyBytes)
	var mu sync.Mutex
	begin := time.Now()
	for i := range int(d / steadyEvery) {
		due := begin.Add(time.Duration(i) * steadyEvery)
		time.Sleep(time.Until(due))
		s := taken
		if leftShare > 0 && i%leftShare == 0 {
			s = left
		}
		s.Send(t.Context(), body, client.Then(func(_ client.Sent, err error) {
			mu.Lock()
			defer mu.Unlock()
			took = append(took, latency{due, time.Since(due)})
			if err != nil {
				t.Error(err)
			}
		}))
	}
	must(t, taken.Flush(t.Context()))
	must(t, left.Flush(t.Context()))
	mu.Lock()
	defer mu.Unlock()
	return took
}

// curve returns the 99th percentile for each second.
func curve(took []latency) (p99s []time.Duration) {
	first := slices.MinFunc(took, func(a, b latency) int { return a.at.Compare(b.at) }).at
	for from := first; ; from = from.Add(time.Second) {
		p := p99(took, from, from.Add(time.Second))
		if p == 0 {
			return p99s
		}
		p99s = append(p99s, p)
	}
}

func middle(all []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(all))[len(all)/2]
}

// bytesOf returns the size of the files in a node's data directory that match a pattern.
func (c *cluster) bytesOf(node, pattern string) (sum int64) {
	files, _ := filepath.Glob(filepath.Join(c.disks[node].Dir, "data", pattern))
	for _, path := range files {
		if info, err := os.Stat(path); err == nil {
			sum += info.Size()
		}
	}
	return sum
}
