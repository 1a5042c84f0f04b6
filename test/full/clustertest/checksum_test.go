package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
)

// The rows of all nodes are compared under load, and are the same. Then one node gets a row that the others lack. It
// notices that and takes a seed, and the rows are the same again.
func TestChecksums(t *testing.T) { Simulate(t, testChecksums) }

func testChecksums(t *testing.T) {
	c, needs := Seeded(t, func(o *broker.Options) { o.Testing.ChecksumEvery = 100 * time.Millisecond })
	b := NewBoxes(t, c)
	b.Fill(t, 400, 8)
	same := func(what string, nodes ...string) {
		for _, node := range nodes {
			from := c.Node(node).Metric("sealmq_checksums_total", "same")
			Eventually(t, what+" on "+node, func() bool {
				return c.Node(node).Metric("sealmq_checksums_total", "same") > from+1
			})
		}
	}
	same("equal states", c.Up()...)
	odd := c.Others(t)[0]
	c.Node(odd).AddOddRow(t.Fatal)
	select {
	case node := <-needs:
		if node != odd {
			t.Fatalf("%s takes the state anew, and %s is odd", node, odd)
		}
	case <-time.After(Patience):
		t.Fatal("nobody finds out")
	}
	if err := c.Stop(odd); err != nil {
		t.Fatal(err)
	}
	if err := c.Start(odd); err != nil {
		t.Fatal(err)
	}
	if c.Node(odd).Metric("sealmq_checksums_total", "differs") == 0 {
		t.Error("the node has forgotten that it differed, so no alert fires")
	}
	same("equal states again", c.Up()...)
	if strings.Contains(c.Logs.String(), "no majority to determine the correct one") {
		t.Error("a majority was not believed")
	}
	c.Whole(t, odd, b)
}
