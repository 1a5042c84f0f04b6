package machine

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// BenchmarkLookahead drains scattered keys on a replica that has no packed queues, because it has just started or
// because they do not fit. It does so with and without the lookahead. Run it with -benchtime 1x.
//
// It reports the CPU time for each message, and the thread's CPU time for the lookahead's steps and for whole commands
// with their steps. The clock's time also has the waits for a core, which compactions and the garbage collector use.
func BenchmarkLookahead(b *testing.B) {
	for _, cacheBytes := range []int64{8 << 20, 2 << 20} {
		for _, credit := range []int{0, maxStepCredit} {
			b.Run(fmt.Sprintf("cache=%dMiB/credit=%d", cacheBytes>>20, credit), func(b *testing.B) {
				defer func(usual int) { maxStepCredit = usual }(maxStepCredit)
				for range b.N {
					drainAfterRestart(b, cacheBytes, credit)
				}
			})
		}
	}
}

func drainAfterRestart(b *testing.B, cacheBytes int64, credit int) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	m, load := restartWithBacklog(b, 1_000_000, cacheBytes)
	var steps, stepsByClock, commands []time.Duration
	var saved int
	load.apply = func(e Entry) Outcome {
		began := threadTime(b)
		maxStepCredit = 0 // The command leaves its step to this function, which times it.
		o := apply(b, m, e)[0][0]
		maxStepCredit = credit
		if a := lookaheadOfBacklog(m); a != nil {
			a.credit = saved
			a.noteLease(a.position, len(o.Deliveries))
			next, keys := a.next, len(a.keys)
			mb := m.cache.byID[boxID(0)]
			clock, thread := time.Now(), threadTime(b)
			mb.stepLookahead(m.rowsOf(mb.number))
			if len(a.keys) != keys || a.next != next && a.next < a.end {
				steps = append(steps, threadTime(b)-thread)
				stepsByClock = append(stepsByClock, time.Since(clock))
			}
			m.parkedRows.Release()
			saved = a.credit
		}
		commands = append(commands, threadTime(b)-began)
		return o
	}
	before := cpuNanos(b)
	load.drain(b)
	b.ReportMetric(float64(cpuNanos(b)-before)/float64(load.size), "cpu-ns/msg")
	reportDurations(b, "step-cpu", steps)
	reportDurations(b, "step-clock", stepsByClock)
	reportDurations(b, "command-cpu", commands)
}

func threadTime(b *testing.B) time.Duration {
	var used unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Nano())
}

func reportDurations(b *testing.B, name string, all []time.Duration) {
	if len(all) == 0 {
		return
	}
	slices.Sort(all)
	for _, percent := range []int{50, 99, 100} {
		b.ReportMetric(float64(all[(len(all)-1)*percent/100].Microseconds()), fmt.Sprintf("%s-p%d-µs", name, percent))
	}
}
