//go:build unix

package prove

import (
	"flag"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"
	"time"
)

var faults = flag.Int("faults", 2, "processes killed or stopped for a while")

// Processes of nodes are killed, one or more at once, or stopped for a while, which may be shorter or longer than a
// leader is believed. Some are killed while they are stopped. The promises are the same as after power cuts.
func TestKillsAndPauses(t *testing.T) {
	c := newCluster(t, busyJournal)
	rng := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0))
	tr := newTraffic(t, c.connect("prove"), "prove.a", "prove.b")
	names := []string{"n1", "n2", "n3"}
	killed, stopped := 0, 0
	for range *faults {
		time.Sleep(time.Duration(200+rng.IntN(1000)) * time.Millisecond)
		rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		of := names[:1+rng.IntN(2)]
		if rng.IntN(2) == 0 {
			stopped++
			c.signal(of[:1], syscall.SIGSTOP)
			time.Sleep(time.Duration(100+rng.IntN(3000)) * time.Millisecond)
			if rng.IntN(3) > 0 {
				c.signal(of[:1], syscall.SIGCONT)
				continue
			}
		}
		killed++
		for _, name := range of {
			must(t, c.Kill(name))
		}
		c.start()
	}
	shown("kills and pauses", killed+stopped)
	sent, lost := tr.audit()
	for _, line := range c.logs() {
		t.Error(line)
	}
	t.Logf("killed %d times, stopped %d times: %d sends acknowledged, %d lost, %d of unknown outcome", killed, stopped,
		sent,
		lost, tr.unknown)
	if sent < 100*(*faults) {
		t.Errorf("only %d sends were acknowledged: this proves little", sent)
	}
}

func (c *cluster) signal(names []string, s os.Signal) {
	c.t.Helper()
	for _, name := range names {
		p, err := os.FindProcess(c.PIDs()[name])
		must(c.t, err)
		must(c.t, p.Signal(s))
	}
}
