package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestNodeIsAddedToAClusterThatIsStarting(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := &Site{T: t, IDs: TempDir(t), Cluster: Try(Provision(TempDir(t), 3, 1, nil)).In(t)}
		t.Cleanup(func() { s.Kill() })
		Check(t, s.Start("n1", "n2"))
		ops, m, added := admin.New(s.Connect("admin", pki.Human)), NewMember("n4"), make(chan error, 1)
		go func() { added <- ops.AddNode(t.Context(), m.Node, m.Client, m.Peer) }()
		time.Sleep(3 * time.Second)
		Check(t, s.Start("n3"))
		Check(t, <-added)
	})
}
