package disks

import "testing"

func TestDiskIsLow(t *testing.T) {
	const gib = 1 << 30
	for _, test := range []struct {
		total, free int64
		was, low    bool
	}{
		{100 * gib, 5 * gib, false, false},
		{100 * gib, 4*gib - 1, false, true},
		{100 * gib, 4*gib + 1, true, true}, // nearly full until clearly more is free
		{100 * gib, 5 * gib, true, false},
		{10 * gib, gib + 1, false, false},
		{10 * gib, gib - 1, false, true},
	} {
		if low := (Usage{test.total, test.free}).IsNearlyFull(test.was); low != test.low {
			t.Errorf("%d of %d bytes free, low before %v: low %v", test.free, test.total, test.was, low)
		}
	}
}
