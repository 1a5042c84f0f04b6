package sim

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func init() {
	flag.BoolVar(&exact, "exact", false, "this program was built with the overlay of package exact")
}

// TestReplay is "make sim-exact". It runs schedules twice, in processes with different environments, and compares
// everything that they write to the network. Whether a schedule passes is a matter for "make sim".
func TestReplay(t *testing.T) {
	if !exact {
		t.Skip("make sim-exact runs this test")
	}
	*hashFlag = true
	var hashes []string
	for i := range cmp.Or(*seedsFlag, 2) {
		seed := *fromFlag + uint64(i)
		hash, trace := replay(t, seed)
		t.Setenv("SIM_PADDING", strings.Repeat("x", 1000*(i+1))) // It moves the addresses in the heap.
		again, traceAgain := replay(t, seed)
		if hash != again || !slices.Equal(trace, traceAgain) {
			at := 0
			for at < min(len(trace), len(traceAgain))-1 && trace[at] == traceAgain[at] {
				at++
			}
			t.Errorf("seed %d has the network hashes %.16s and %.16s. Line %d of its traces is:\n%s\n%s",
				seed, hash, again, at+1, trace[at], traceAgain[at])
		}
		if slices.Contains(hashes, hash) {
			t.Errorf("seed %d has the same network hash as another seed", seed)
		}
		hashes = append(hashes, hash)
	}
}

// replay runs a schedule, and returns its network hash and the lines of its trace.
func replay(t *testing.T, seed uint64) (hash string, trace []string) {
	p, _ := profileOf("", seed)
	dir := t.TempDir()
	res, _, cpu := runProcess(dir, seed, p.name)
	text, err := os.ReadFile(filepath.Join(dir, "trace"))
	if err != nil || res.Hash == "" {
		t.Fatalf("seed %d has left no trace or no hash: %v: %s", seed, err, res.Failure)
	}
	t.Logf("seed %d: network hash %.16s, %.0f s simulated, %.1f s of CPU", seed, res.Hash, res.Simulated.Seconds(),
		cpu.Seconds())
	return res.Hash, strings.Split(string(text), "\n")
}
