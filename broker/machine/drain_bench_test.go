//go:build unix

package machine

import (
	"context"
	"fmt"
	"runtime/pprof"
	"slices"
	"syscall"
	"testing"
	"time"
)

// BenchmarkDrain reports the CPU time that one replica spends on each message of a backlog, including flushes and
// compactions. Run it with -benchtime 1x. Profiles have the label "phase".
func BenchmarkDrain(b *testing.B) {
	for _, kind := range backlogKinds {
		for _, size := range []int{50_000, 500_000} {
			b.Run(fmt.Sprintf("%s/%d", kind, size), func(b *testing.B) {
				for range b.N {
					m := newMail(b)
					load := backlog{kind: kind, size: size}
					load.apply = func(e Entry) Outcome { return apply(b, m, e)[0][0] }
					measure := func(phase string, run func(testing.TB)) {
						before := cpuNanos(b)
						pprof.Do(b.Context(), pprof.Labels("phase", phase+"-"+kind), func(ctx context.Context) {
							run(b)
							written(b, m)
							if err := m.stores.Flush(ctx); err != nil {
								b.Fatal(err)
							}
						})
						b.ReportMetric(float64(cpuNanos(b)-before)/float64(size), phase+"-cpu-ns/msg")
					}
					measure("fill", load.fill)
					measure("drain", load.drain)
				}
			})
		}
	}
}

func cpuNanos(b *testing.B) int64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return usage.Utime.Nano() + usage.Stime.Nano()
}

// BenchmarkLookahead drains scattered keys on a replica that has no packed queues, because it has just started or
// because they do not fit. It reports the CPU time for each message, with and without the lookahead, and the longest
// step of that. Run it with -benchtime 1x.
func BenchmarkLookahead(b *testing.B) {
	for _, cacheBytes := range []int64{8 << 20, 2 << 20} {
		for _, credit := range []int{0, maxStepCredit} {
			b.Run(fmt.Sprintf("cache=%dMiB/credit=%d", cacheBytes>>20, credit), func(b *testing.B) {
				defer func(usual int) { maxStepCredit = usual }(maxStepCredit)
				maxStepCredit = credit
				for range b.N {
					drainAfterRestart(b, cacheBytes)
				}
			})
		}
	}
}

func drainAfterRestart(b *testing.B, cacheBytes int64) {
	m := newMail(b)
	load := backlog{kind: "scattered", size: 1_000_000}
	load.apply = func(e Entry) Outcome { return apply(b, m, e)[0][0] }
	load.fill(b)
	written(b, m)
	m, err := OpenMail(m.stores, 1, cacheBytes)
	if err != nil {
		b.Fatal(err)
	}
	var steps []time.Duration
	load.apply = func(e Entry) Outcome {
		o := apply(b, m, e)[0][0]
		if mb := m.cache.byID[boxID(0)]; mb != nil && mb.order != nil { // It takes one of the steps that are paid for.
			began := time.Now()
			mb.stepLookahead(m.rowsOf(mb.number))
			steps = append(steps, time.Since(began))
			m.parkedRows.Release()
		}
		return o
	}
	before := cpuNanos(b)
	load.drain(b)
	b.ReportMetric(float64(cpuNanos(b)-before)/float64(load.size), "cpu-ns/msg")
	slices.Sort(steps)
	b.ReportMetric(float64(steps[len(steps)*99/100].Microseconds()), "p99-step-µs")
	b.ReportMetric(float64(slices.Max(steps).Microseconds()), "longest-step-µs")
}
