package process

import (
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"
)

func TestCollectionIsPostponedOnlyForAMoment(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(usualGarbagePercent))
	for name, c := range map[string]struct {
		gogc                string
		chosen, early, late int
	}{
		"default":         {"", 0, earlyGarbagePercent, usualGarbagePercent},
		"GOGC":            {"100", 0, 100, 100},
		"program's value": {"", 50, earlyGarbagePercent, 50},
	} {
		t.Setenv("GOGC", c.gogc)
		synctest.Test(t, func(t *testing.T) {
			PostponeCollection()
			early := debug.SetGCPercent(c.early)
			if c.chosen != 0 {
				debug.SetGCPercent(c.chosen)
			}
			time.Sleep(2 * earlyPeriod)
			if late := debug.SetGCPercent(usualGarbagePercent); early != c.early || late != c.late {
				t.Errorf("%s: %d percent at first, and %d later", name, early, late)
			}
		})
	}
}
