package bodies

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"
)

func TestReadTakesOnlyTheRightBodyFromAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		n.send(32, 1)
		a := n.live()[0].Address
		want, err := n.group.Read(a)
		n.must(err)
		want = slices.Clone(want)
		n.loseSegments()
		if got, err := n.group.Read(a); err != nil || !bytes.Equal(got, want) {
			t.Errorf("an intact copy arrives with %d of %d bytes: %v", len(got), len(want), err)
		}
		n.entries[a.Index][a.Offset+a.Length-1]++
		if _, err := n.group.Read(a); err == nil {
			t.Error("a damaged copy is returned")
		}
	})
}

// Every delivery reads a body, so the read must cost no more allocations than the log's own.
func TestReadAddsNoAllocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		n.send(1, 1)
		a := n.live()[0].Address
		ofLog := testing.AllocsPerRun(100, func() { n.log.Body(a.Index, a.Term, int(a.Offset), int(a.Length)) })
		if got := testing.AllocsPerRun(100, func() { n.group.Read(a) }); got > ofLog {
			t.Errorf("a read takes %v allocations, of which the log takes %v", got, ofLog)
		}
	})
}
