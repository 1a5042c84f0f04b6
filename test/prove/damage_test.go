package prove

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var cells = flag.Int("cells", 3, "kinds of files and of damage that are combined, out of all")

// kinds are the files of a node, as patterns below its data directory. If a kind names a place in the file, bytes are
// changed there, otherwise in the middle.
var kinds = []string{
	"journal/*.seg newest", "journal/*.seg oldest", "journal/*.seg newest state block", "journal/mark", "RINGS", "NODE",
	"state/*.sst", "state/MANIFEST-*", "state/OPTIONS-*", "state/marker.*",
	"bodies/*.sst", "bodies/MANIFEST-*", "bodies/OPTIONS-*", "bodies/marker.*",
	"keys/*.sst", "keys/MANIFEST-*", "keys/OPTIONS-*", "keys/marker.*",
}

// stateBlockAt is an offset in the first chunk of a segment, which holds the state block.
const stateBlockAt = 1024 + 100

// damages are ways to change a file, some of them from offset at on. old is an earlier content of the file, and other
// the content of another node's file of the same kind. Either may be nil.
var damages = map[string]func(b []byte, at int, old, other []byte) []byte{
	"flipped": func(b []byte, at int, _, _ []byte) []byte { b[at] ^= 1; return b },
	"zeroed":  func(b []byte, at int, _, _ []byte) []byte { clear(b[at:min(len(b), at+4096)]); return b },
	"cut":     func(b []byte, at int, _, _ []byte) []byte { return b[:at] },
	"deleted": func([]byte, int, []byte, []byte) []byte { return nil },
	"older":   func(_ []byte, _ int, old, _ []byte) []byte { return old },
	"swapped": func(_ []byte, _ int, _, other []byte) []byte { return other },
}

// One file of one node is damaged while the node is down. The node may start as if nothing had happened, if nothing
// that counts is damaged. Otherwise it refuses to start, or ends when it finds the damage. It never panics, the other
// nodes go on, and nothing is lost. Then the node is repaired: it keeps its journal if it says that only its stores are
// damaged. Otherwise it comes back without data, as another replica.
func TestDamagedFiles(t *testing.T) {
	c := newCluster(t, busyJournal)
	tr := newTraffic(t, c.connect("prove"), "prove.a", "prove.b")
	rng := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0))
	type cell struct{ kind, damage string }
	var all []cell
	for _, kind := range kinds {
		for damage := range damages {
			all = append(all, cell{kind, damage})
		}
	}
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	const hurt, other = "n3", "n2"
	data := func(node string) string { return filepath.Join(c.disks[node].Dir, "data") }
	time.Sleep(4 * time.Second) // until segments are given up and bodies are relocated
	results, damaged := map[string]int{}, 0
	for _, cell := range all[:min(*cells, len(all))] {
		old := read(fileOf(data(hurt), cell.kind))
		time.Sleep(500 * time.Millisecond)
		must(t, c.Kill(hurt))
		path := fileOf(data(hurt), cell.kind)
		is := read(path)
		if len(is) == 0 {
			results["none there"]++
			c.start()
			continue
		}
		at := len(is) / 2
		if strings.HasSuffix(cell.kind, "state block") {
			at = stateBlockAt
		}
		changed := damages[cell.damage](bytes.Clone(is), at, old, read(fileOf(data(other), cell.kind)))
		switch {
		case bytes.Equal(changed, is):
			results["the same"]++
			c.start()
			continue
		case changed == nil:
			must(t, os.Remove(path))
		default:
			must(t, os.WriteFile(path, changed, 0o600))
		}
		damaged++
		result, repairable := c.judge(t, hurt, fmt.Sprintf("%s %s", cell.kind, cell.damage))
		results[result]++
		if repairable {
			results["repaired"]++
			c.reseed(hurt)
		} else { // even if the node has started: it may not have found the damage yet
			results["replaced"]++
			c.wipe(hurt)
		}
		c.start()
	}
	c.checkBodies()
	shown("kinds of damage", damaged)
	sent, lost := tr.audit()
	t.Logf("%d kinds of damage: %v; %d sends acknowledged, %d lost, %d of unknown outcome", damaged, results, sent,
		lost, tr.unknown)
}

// judge starts a damaged node, lets it run for a moment, and ends it. It returns what the node did, and whether its log
// says that it can be repaired.
func (c *cluster) judge(t *testing.T, node, what string) (result string, repairable bool) {
	t.Helper()
	n, err := c.Node(node)
	must(t, err)
	must(t, os.Truncate(n.LogFile(), 0))
	failed := c.StartNode(t.Context(), node)
	if failed == nil {
		time.Sleep(700 * time.Millisecond)
		c.Kill(node)
	}
	text := read(n.LogFile())
	if bytes.Contains(text, []byte("goroutine ")) {
		t.Errorf("%s: it panics: %s", what, text)
	}
	repairable = bytes.Contains(text, []byte("damaged stores"))
	switch {
	case failed == nil && (repairable || bytes.Contains(text, []byte("a write or fsync failed"))):
		return "ended", repairable
	case failed == nil:
		return "started", false
	case strings.Contains(failed.Error(), "exit status 7"), strings.Contains(failed.Error(), "exit status 8"):
		return "refused", repairable
	case strings.Contains(failed.Error(), "exit status 1"):
		return "ended", repairable
	}
	t.Errorf("%s: %v", what, failed)
	return "otherwise", false
}

// fileOf returns the path of a file of this kind, or "" if there is none.
func fileOf(dir, kind string) string {
	pattern, which, _ := strings.Cut(kind, " ")
	paths, _ := filepath.Glob(filepath.Join(dir, pattern))
	if len(paths) == 0 {
		return ""
	}
	slices.Sort(paths)
	if which == "oldest" {
		return paths[0]
	}
	return paths[len(paths)-1]
}

// read returns what a file holds, or nil if there is no such file.
func read(path string) []byte {
	b, _ := os.ReadFile(path)
	return b
}
