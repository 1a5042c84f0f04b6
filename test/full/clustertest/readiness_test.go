package clustertest

import (
	"sync/atomic"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestFetchingNodeHoldsADrainUp(t *testing.T) { Simulate(t, testFetchingNodeHoldsADrainUp) }

func testFetchingNodeHoldsADrainUp(t *testing.T) {
	const probe = "/readyz?for=connections&copies=complete"
	stuck := map[string]*atomic.Bool{"n1": {}, "n2": {}, "n3": {}}
	p := NewPatient(t, 3, func(o *broker.Options) {
		isStuck := stuck[o.Node]
		o.Testing.LosesBody = func(uint64) bool { return isStuck.Load() }
	})
	replaceDisk := func(name string) {
		stuck[name].Store(true)
		Check(t, p.Stop(name))
		Check(t, files.RemoveAll(p.Nodes[name].DataDir))
		Try(broker.Reseed(p.Nodes[name])).In(t)
		Check(t, p.Start(name))
		Eventually(t, "the votes of "+name, p.Node(name).HasVotes)
		if p.Absent(t, name) == 0 {
			t.Fatalf("%s has its bodies already", name)
		}
		p.Probes(name, "/readyz", 200, "")
		p.Probes(name, "/readyz?for=connections", 200, "")
	}
	NewBoxes(t, p.Cluster).Fill(t, 3, 1)
	replaceDisk("n1")
	p.Probes("n1", probe, 503, "")
	p.Probes("n2", probe, 200, "")
	p.Probes("n2", "/readyz?copies=typo", 400, "")
	stuck["n1"].Store(false)
	p.Probes("n1", probe, 200, "")

	// Without a complete node, exactly one stays ready for the clients.
	replaceDisk("n1")
	replaceDisk("n2")
	Check(t, p.Stop("n3"))
	p.Probes("n1", probe, 200, "")
	p.Probes("n2", "/readyz?for=connections", 200, "")
	p.Probes("n2", probe, 503, "")

	// Bodies that no node has keep no node unready.
	Check(t, p.Start("n3"))
	replaceDisk("n3")
	stuck["n2"].Store(false)
	stuck["n3"].Store(false)
	p.Probes("n2", probe, 200, "")
	p.Probes("n3", probe, 200, "")
	p.Probes("n1", probe, 503, "")
	if p.Absent(t, "n2") == 0 {
		t.Error("the bodies are not lost")
	}
}
