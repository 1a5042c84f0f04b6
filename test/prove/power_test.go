// Package prove has tests that take a real cluster apart and count what is lost. `make prove` runs them at their full
// size, and fails if they did less than it asks for. Among all other tests they are short.
package prove

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"
)

var cuts = flag.Int("cuts", 2, "power cuts")

// The power of one, two or all three nodes is cut, each on a real file system that loses what was not synced. Meanwhile
// messages are sent, delayed and consumed, and segments are given up. Nothing that was acknowledged is lost, stored
// twice, or delivered again after its acknowledgement.
func TestPowerCuts(t *testing.T) {
	c := newCluster(t, busyJournal)
	rng := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0))
	tr := newTraffic(t, c.connect("prove"), "prove.a", "prove.b")
	names := []string{"n1", "n2", "n3"}
	of := [4]int{}
	for i := range *cuts {
		time.Sleep(time.Duration(200+rng.IntN(800)) * time.Millisecond)
		if i%8 == 7 {
			time.Sleep(3 * time.Second) // until segments are given up, which a node does every second
		}
		rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		n := 1 + rng.IntN(3)
		of[n]++
		c.cutPower(names[:n])
		c.checkBodies()
	}
	time.Sleep(time.Second)
	shown("power cuts", *cuts)
	sent, lost := tr.audit()
	for _, line := range c.logs() {
		t.Error(line)
	}
	t.Logf("power cuts %d (of one node %d, two %d, three %d): %d sends acknowledged, %d lost, %d of unknown outcome",
		*cuts, of[1], of[2], of[3], sent, lost, tr.unknown)
	if sent < 100*(*cuts) {
		t.Errorf("only %d sends were acknowledged: this proves little", sent)
	}
}
