package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/test/testkit"
)

// The rows of all nodes are compared under load, and are the same. Then one node gets a row that the others lack. It
// notices that and takes a seed, and the rows are the same again.
func TestChecksums(t *testing.T) { simulate(t, testChecksums) }

func testChecksums(t *testing.T) {
	testkit.NotInShortRace(t)
	c, needs := seeded(t, func(o *broker.Options) { o.Testing.ChecksumEvery = 100 * time.Millisecond })
	b := newBoxes(t, c)
	b.fill(t, 400, 8)
	same := func(what string, nodes ...string) {
		for _, node := range nodes {
			from := c.node(node).Metric("sealmq_checksums_total", "same")
			eventually(t, what+" on "+node, func() bool {
				return c.node(node).Metric("sealmq_checksums_total", "same") > from+1
			})
		}
	}
	same("equal states", c.up()...)
	odd := c.others(t)[0]
	c.node(odd).AddOddRow(t.Fatal)
	select {
	case node := <-needs:
		if node != odd {
			t.Fatalf("%s takes the state anew, and %s is odd", node, odd)
		}
	case <-time.After(patience):
		t.Fatal("nobody finds out")
	}
	if err := c.stop(odd); err != nil {
		t.Fatal(err)
	}
	if err := c.start(odd); err != nil {
		t.Fatal(err)
	}
	if c.node(odd).Metric("sealmq_checksums_total", "differs") == 0 {
		t.Error("the node has forgotten that it differed, so no alert fires")
	}
	same("equal states again", c.up()...)
	if strings.Contains(c.logs.String(), "no majority to determine the correct one") {
		t.Error("a majority was not believed")
	}
	c.whole(t, odd, b)
}
