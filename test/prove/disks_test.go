package prove

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/test/testkit"
)

var clones = flag.Int("clones", 0,
	"power cuts that the journal and the stores must have stood on disks in memory; 0 leaves that out")

// The tests of the journal, the stores, seeds, relocation and the machine cut the power of disks in memory, make calls
// fail and replay logs. How often they did is added to the line that ends the run. How often they cut the power depends
// on how busy the machine is, so they run until that was often enough.
func TestDisksInMemory(t *testing.T) {
	if *clones == 0 {
		t.Skip("not asked for with -clones")
	}
	tally := t.TempDir()
	for cuts := 0; cuts < *clones; {
		c := exec.Command("go", "test", "-count=1", "-run", "Crash|Fault|PowerCut|Seed|Recover|Bodies|Twin",
			"../../raftlog/journal", "../../storage", "../race/...", "../full/...", "../../broker/machine")
		c.Env = append(os.Environ(), testkit.TallyDir+"="+tally)
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		before := cuts
		if info, err := os.Stat(filepath.Join(tally, testkit.CutsInMemory)); err == nil {
			cuts = int(info.Size())
		}
		if cuts == before {
			t.Fatal("no power cut was counted")
		}
	}
	files, err := os.ReadDir(tally)
	must(t, err)
	for _, f := range files {
		info, err := f.Info()
		must(t, err)
		shown(f.Name(), int(info.Size()))
	}
}
