package process

import (
	"os"
	"runtime/debug"
	"time"
)

const (
	// usualGarbagePercent is Go's default. With earlyGarbagePercent, the first collection comes at 16 MB instead of 4.
	usualGarbagePercent, earlyGarbagePercent = 100, 400
	earlyPeriod                              = 100 * time.Millisecond
)

// PostponeCollection lets the heap grow for a moment before Go collects garbage. Most commands have ended by then, and
// save a sixth of their CPU time. GOGC takes precedence, and so does a percentage that the program sets meanwhile.
func PostponeCollection() {
	if os.Getenv("GOGC") != "" {
		return
	}
	debug.SetGCPercent(earlyGarbagePercent)
	time.AfterFunc(earlyPeriod, func() {
		if chosen := debug.SetGCPercent(usualGarbagePercent); chosen != earlyGarbagePercent {
			debug.SetGCPercent(chosen)
		}
	})
}
