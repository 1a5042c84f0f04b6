package clustertest

import (
	"sync/atomic"
	"testing"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
)

// A node whose disk is so full that it had to set its reserve free gives its leaderships to other nodes.
func TestLeaderWithoutReserve(t *testing.T) { Simulate(t, testLeaderWithoutReserve) }

func testLeaderWithoutReserve(t *testing.T) {
	var full atomic.Value // name of the node with a full disk
	c := StartCluster(t, 3, 1, func(o *broker.Options) {
		node := o.Node
		o.Testing.DiskBytes = func(string) (total, free int64, err error) {
			if full.Load() == node {
				return 64 << 30, 0, nil
			}
			return 64 << 30, 32 << 30, nil
		}
	})
	leader := c.LeaderOf(t, 1)
	full.Store(leader)
	Eventually(t, "another leader", func() bool { return c.LeaderOf(t, 1) != leader })
}
