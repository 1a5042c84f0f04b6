package clustertest

import (
	"fmt"
	"testing"

	"github.com/sealmq/sealmq/client"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestPatternOutlastsItsLeader(t *testing.T) { Simulate(t, testPatternOutlastsItsLeader) }

func testPatternOutlastsItsLeader(t *testing.T) {
	s := NewSite(t, 3, 2)
	names := s.Filled("last", 20, 20, 20, 20)
	l := ListenTo(t, s.Owner.Subscribe, "last.>", client.Prefetch(8, 1<<20))
	leader := s.LeaderOf(t, s.GroupOf(names[0]))
	l.Take(20)
	s.Kill(leader)
	l.Take(60)
	l.Stop()
	PrintsAs(t, "0 0", fmt.Sprint(s.Totals(names)))
}
