package node

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestFreshness checks that a node's grants are fresh for ten seconds after its question, by whichever clock says that
// more time has passed.
func TestFreshness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f freshness
		if f.isFresh() {
			t.Error("a node that has never asked is fresh")
		}
		asked := time.Now()
		time.Sleep(FreshFor / 2)
		f.since.Store(&asked)
		if !f.isFresh() {
			t.Error("not fresh after half the time")
		}
		time.Sleep(FreshFor/2 - 1)
		if !f.isFresh() {
			t.Error("not fresh at the end")
		}
		if time.Sleep(time.Nanosecond); f.isFresh() {
			t.Error("still fresh")
		}
		// While a computer sleeps, its monotonic clock may stand still. A time without a monotonic reading stands for
		// that: only the wall clock says how long ago it was.
		slept := time.Now().Add(-FreshFor).Round(0)
		if f.since.Store(&slept); f.isFresh() {
			t.Error("fresh after a sleep")
		}
	})
}
