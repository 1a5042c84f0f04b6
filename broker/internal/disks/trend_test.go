package disks

import "testing"

func TestGrowthIgnoresSteps(t *testing.T) {
	for _, step := range []int64{0, -1e12, 1e12} {
		var rooms []int64
		for i := range int64(40) {
			rooms = append(rooms, 2e12-1000*i+i/20*step)
		}
		if got := dailyGrowth(rooms); got != 288_000 {
			t.Errorf("with a step of %d: %d a day", step, got)
		}
	}
}
