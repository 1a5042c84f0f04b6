package clustertest

import (
	"fmt"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/doctor"
	. "github.com/sealmq/sealmq/test/fixture"
)

// This line does not compile if the doctor believes in another limit than the machine has.
var _ = [1]struct{}{}[doctor.LeasedMost-machine.MaxInFlight]

func TestDoctorFullDiskAndLostNodes(t *testing.T) { Simulate(t, testDoctorFullDiskAndLostNodes) }

func testDoctorFullDiskAndLostNodes(t *testing.T) {
	p := NewPatient(t, 3, func(o *broker.Options) { o.Zone = "zone-" + o.Node })
	if s := p.Finds(NothingFound); fmt.Sprint(s.Zones()[1]) != "{zone-n2 [n2] true}" {
		t.Errorf("zones: %v", s.Zones())
	}
	p.Taken.Store(32 << 30)
	p.Finds("disk_full n1.*--sort bytes", "reserve_spent n1")
	p.Probes("n2", "/readyz", 503, "nearly full")
	p.Probes("n2", "/readyz?for=connections", 200, "ok")
	p.Probes("n2", "/readyz?for=typo", 400, "for=connections")
	Check(t, p.Stop("n1"))
	Check(t, p.Start("n1")) // on the full disk
	Eventually(t, "the status full", func() bool { return p.Finds("disk_full n1").Health == admin.HealthFull })
	p.Taken.Store(0)
	p.Finds(NothingFound)
	p.Probes("n2", "/readyz", 200, "ok")

	p.Kill("n3")
	if s := p.Finds("node_down n3.*last had contact", "no_node_to_spare"); !s.Stores() || s.Zones()[0].CanLose {
		t.Errorf("with two nodes: %s, %v", s.Health, s.Zones())
	}
	p.Kill("n2")
	p.Finds("no_quorum .*missing: n2, n3.*systemctl start", "not_checked mailboxes")
	p.Probes("n1", "/readyz?for=connections", 503, "no known leader")
	p.Probes("n1", "/metrics", 200, `sealmq_peers_missing{node="n1"} 2`)
	p.Finds("scraper_is_operator n1")
}
