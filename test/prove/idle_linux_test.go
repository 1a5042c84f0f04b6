package prove

import (
	"encoding/json"
	"os"
	"os/exec"
	"testing"

	"github.com/sealmq/sealmq/bench"
)

// A minute after 1 GiB was consumed, nodes have given their disk space and memory back.
func TestIdleNodesAreSmall(t *testing.T) {
	c := exec.Command(build(t, "../.."), "-o", "json", "bench", "idle", "--groups", "4", "--dir", t.TempDir())
	c.Stderr = os.Stderr
	out, err := c.Output()
	must(t, err)
	var report bench.Report
	if must(t, json.Unmarshal(out, &report)); len(report.Idle) != 3 {
		t.Fatalf("no three nodes in %s", out)
	}
	for _, n := range report.Idle {
		t.Logf("%+v", n)
		if n.Rested.DiskBytes >= 100<<20 || n.Rested.RSSBytes > n.Drained.RSSBytes/2 {
			t.Errorf("%s keeps too much", n.Node)
		}
	}
}
