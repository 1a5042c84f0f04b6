package server

import (
	"testing"

	"github.com/sealmq/sealmq/wire"
)

// Clients must send each slot to the group in which the nodes keep it.
func TestSlotRangesMatchSlotGroup(t *testing.T) {
	for groups := 1; groups < 64; groups++ {
		next := 0
		for _, r := range slotRanges(groups) {
			if int(r.First) != next || slotGroup(r.First, groups) != r.Group || slotGroup(r.Last, groups) != r.Group {
				t.Fatalf("with %d groups, %+v follows slot %d", groups, r, next-1)
			}
			next = int(r.Last) + 1
		}
		if next != wire.Slots {
			t.Fatalf("with %d groups, the ranges end at slot %d", groups, next)
		}
	}
}
