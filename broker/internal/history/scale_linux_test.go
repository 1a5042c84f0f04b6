package history

import (
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

func readCPUTime() time.Duration {
	var usage syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func readLiveHeap() float64 {
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

// BenchmarkScale runs the history for two minutes, on top of a full day. The node leads 100,000 mailboxes, all of which
// have a backlog, and traffic in every step. docs/reference/cluster.md has the command.
func BenchmarkScale(b *testing.B) {
	const groups, mailboxes, steps = 4, 25_000, 12
	n := newTestNode(b, groups, mailboxes)
	must(b, n.stores.Flush(b.Context()))
	var mb storage.Mailbox
	reportTraffic := func() {
		for _, g := range n.groups {
			for mb.Number = 1; mb.Number <= mailboxes; mb.Number++ {
				g.report(&mb, machine.Traffic{Sent: 1000, Acked: 1000, Failed: 100})
			}
		}
	}
	reportTraffic()
	n.sampleMinute(b, 0)
	now := n.NowMillis() / minuteMillis * minuteMillis
	for _, r := range n.store.selectRecords(func(recordKey) bool { return true }) {
		for r.millis += now - wire.HistoryMillis; r.millis < now; r.millis += minuteMillis {
			n.store.putSample(r)
		}
	}
	n.store.save()
	n.Service = Open(n.o)
	runtime.GC()

	began, before := time.Now(), readCPUTime()
	stop := n.start()
	for range steps {
		reportTraffic()
		time.Sleep(stepMillis * time.Millisecond)
	}
	stop()
	b.ReportMetric(100*float64(readCPUTime()-before)/float64(time.Since(began)), "%core")

	day := &wire.HistoryGet{FromMillis: now - wire.HistoryMillis, UntilMillis: now, StepMillis: 12 * minuteMillis}
	before = readCPUTime()
	n.ReadCluster(day)
	n.ReadMailbox(day, 1, mailboxOf(mailboxes/2))
	b.ReportMetric((readCPUTime()-before).Seconds()*1000, "read-ms")

	reportTraffic()
	full, empty := readLiveHeap(), n.o
	empty.Files = new(memoryFiles)
	n.Service = Open(empty)
	b.ReportMetric((full-readLiveHeap())/1e6, "heap-MB")
	b.ReportMetric(0, "ns/op")
	runtime.KeepAlive(n)
}
