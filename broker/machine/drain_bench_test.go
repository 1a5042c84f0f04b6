//go:build unix

package machine

import (
	"context"
	"fmt"
	"runtime/pprof"
	"syscall"
	"testing"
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
