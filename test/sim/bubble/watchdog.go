package bubble

import (
	"fmt"
	"os"
	"runtime/metrics"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// inspectEvery is the real time between two inspections of a bubble. An inspection stops the world, so it is rare.
var inspectEvery = 10 * time.Second

// watchdog detects a bubble whose clock is stuck because a goroutine waits for a mutex whose owner waits for the clock.
// It runs outside of the bubble. It judges by the states of goroutines and not by elapsed time, so a slow machine
// cannot trigger it.
type watchdog struct {
	test   string
	bubble atomic.Uint64
	done   chan struct{}
}

func startWatchdog(test string) *watchdog {
	w := &watchdog{test: test, done: make(chan struct{})}
	go w.watch()
	return w
}

func (w *watchdog) stop() { close(w.done) }

func (w *watchdog) watch() {
	var previous string
	for {
		select {
		case <-w.done:
			return
		case <-time.After(inspectEvery):
		}
		if busy() {
			continue
		}
		// A goroutine outside of the bubble may hold a mutex while it waits briefly, so one sighting is not enough.
		report := stall(allGoroutines(), w.bubble.Load())
		if report != "" && report == previous {
			fmt.Fprintf(os.Stderr, "--- FAIL: %s\n%s", w.test, report)
			os.Exit(1) // The goroutines of the bubble cannot be stopped, so the test can never return.
		}
		previous = report
	}
}

// busy reports whether other goroutines are at work. Asking is far cheaper than an inspection.
func busy() bool {
	counts := []metrics.Sample{
		{Name: "/sched/goroutines/running:goroutines"}, {Name: "/sched/goroutines/runnable:goroutines"},
	}
	metrics.Read(counts)
	return counts[0].Value.Uint64() > 1 || counts[1].Value.Uint64() > 0
}

// stall describes why the clock of a bubble is stuck. It returns "" if the bubble may still make progress.
func stall(all []goroutine, bubble uint64) string {
	var blocked, waiting []goroutine
	for _, g := range all {
		switch {
		case strings.Contains(g.frames, "(*watchdog).watch("): // The watchdogs of parallel tests wake up together.
		case g.active():
			return "" // Even a goroutine of another test may own the mutex, if the mutex is global.
		case g.bubble != bubble || bubble == 0:
		case g.waitsForMutex():
			blocked = append(blocked, g)
		case g.durable():
			waiting = append(waiting, g)
		default:
			return "" // The goroutine waits for something outside of the bubble.
		}
	}
	if len(blocked) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("The virtual clock is stuck, because these goroutines wait for a mutex:\n\n")
	writeDistinct(&b, blocked)
	b.WriteString("The owner of the mutex is probably one of these, and waits for the clock:\n\n")
	// The owner most often sleeps in a simulated disk, so sleeping goroutines come first.
	awake := func(g goroutine) bool { return !strings.HasPrefix(g.state, "sleep") }
	writeDistinct(&b, slices.DeleteFunc(slices.Clone(waiting), awake))
	writeDistinct(&b, slices.DeleteFunc(waiting, func(g goroutine) bool { return !awake(g) }))
	return b.String()
}

// writeDistinct writes the stack of each goroutine, but only one of those that are at the same lines of code.
func writeDistinct(b *strings.Builder, all []goroutine) {
	seen := map[string]bool{}
	for _, g := range all {
		var place string
		for line := range strings.Lines(g.frames) {
			if strings.HasPrefix(line, "\t") {
				place += line
			}
		}
		if !seen[place] {
			seen[place] = true
			fmt.Fprintf(b, "%v\n\n", g)
		}
	}
}
