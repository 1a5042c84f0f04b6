package prefetch

import "testing"

// Callers pass whatever they have, on paths that must not allocate.
func TestNothingFaultsOrEscapes(t *testing.T) {
	if n := testing.AllocsPerRun(10, func() {
		var local [100]int
		Value(&local)
		Value[[100]int](nil)
		for _, s := range [][]int{nil, local[:0], local[:1], local[:]} {
			Slice(s)
			End(s, 2)
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
