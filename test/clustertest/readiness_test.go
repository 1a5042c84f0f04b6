package clustertest

import (
	"sync/atomic"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/files"
)

func TestFetchingNodeHoldsADrainUp(t *testing.T) { simulate(t, testFetchingNodeHoldsADrainUp) }

func testFetchingNodeHoldsADrainUp(t *testing.T) {
	const probe = "/readyz?for=connections&copies=complete"
	stuck := map[string]*atomic.Bool{"n1": {}, "n2": {}, "n3": {}}
	p := newPatient(t, 3, func(o *broker.Options) {
		isStuck := stuck[o.Node]
		o.Testing.LosesBody = func(uint64) bool { return isStuck.Load() }
	})
	replaceDisk := func(name string) {
		stuck[name].Store(true)
		check(t, p.stop(name))
		check(t, files.RemoveAll(p.nodes[name].DataDir))
		try(broker.Reseed(p.nodes[name])).in(t)
		check(t, p.start(name))
		eventually(t, "the votes of "+name, p.node(name).HasVotes)
		if p.absent(t, name) == 0 {
			t.Fatalf("%s has its bodies already", name)
		}
		p.probes(name, "/readyz", 200, "")
		p.probes(name, "/readyz?for=connections", 200, "")
	}
	newBoxes(t, p.cluster).fill(t, 3, 1)
	replaceDisk("n1")
	p.probes("n1", probe, 503, "")
	p.probes("n2", probe, 200, "")
	p.probes("n2", "/readyz?copies=typo", 400, "")
	stuck["n1"].Store(false)
	p.probes("n1", probe, 200, "")

	// Without a complete node, exactly one stays ready for the clients.
	replaceDisk("n1")
	replaceDisk("n2")
	check(t, p.stop("n3"))
	p.probes("n1", probe, 200, "")
	p.probes("n2", "/readyz?for=connections", 200, "")
	p.probes("n2", probe, 503, "")

	// Bodies that no node has keep no node unready.
	check(t, p.start("n3"))
	replaceDisk("n3")
	stuck["n2"].Store(false)
	stuck["n3"].Store(false)
	p.probes("n2", probe, 200, "")
	p.probes("n3", probe, 200, "")
	p.probes("n1", probe, 503, "")
	if p.absent(t, "n2") == 0 {
		t.Error("the bodies are not lost")
	}
}
