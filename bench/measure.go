package bench

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

// meter has what one sender or several receivers measured, with a row for each run.
type meter struct {
	mu         sync.Mutex // answers of several nodes may come at once
	histograms []*hdrhistogram.Histogram
	messages   []int64
	errors     []int64
}

func newMeter(rows int) *meter {
	m := &meter{messages: make([]int64, rows), errors: make([]int64, rows)}
	for range rows {
		m.histograms = append(m.histograms, newHistogram())
	}
	return m
}

func (m *meter) note(run int, took time.Duration, err error) {
	if run < 0 || run >= len(m.messages) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.errors[run]++
		return
	}
	m.messages[run]++
	m.histograms[run].RecordValue(max(1, took.Microseconds()))
}

func (m *meter) count(run int) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.messages[run]
}

func (m *meter) addTo(s *stretch, run int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s.Messages += m.messages[run]
	s.Errors += m.errors[run]
	s.histogram.Merge(m.histograms[run])
}

// stretch is one run whose result is not complete yet.
type stretch struct {
	Run
	histogram *hdrhistogram.Histogram
	before    sample
	after     sample
}

// report starts the senders, measures all runs, ends the load and returns its report.
func (l *load) report(ctx context.Context, workload string, senders []Sender) (*Report, error) {
	l.start(ctx, senders)
	runs, err := l.measure(ctx)
	if ended := l.end(ctx); err == nil {
		err = ended
	}
	if err != nil {
		return nil, err
	}
	return l.finish(newReport(workload, l.o), runs), nil
}

// measure waits for the warm-up and then for each run, and takes a sample before and after every run.
func (l *load) measure(ctx context.Context) (runs []stretch, err error) {
	l.o.Progress("warming up for %v", l.o.Warmup)
	if err := beat.Sleep(ctx, l.o.Warmup); err != nil {
		return nil, err
	}
	stop, err := l.o.measuring()
	if err != nil {
		return nil, err
	}
	runs = make([]stretch, l.o.Runs)
	before, err := takeSample(&l.o)
	for i := range runs {
		if err != nil {
			return nil, err
		}
		l.o.Progress("run %d of %d", i+1, l.o.Runs)
		l.run.Store(int32(i))
		if runs[i].PerSecond, err = l.watch(ctx, i, l.o.Duration, nil); err != nil {
			return nil, err
		}
		runs[i].before = before
		runs[i].after, err = takeSample(&l.o)
		before = runs[i].after
	}
	l.over.Store(int64(time.Since(l.begun)))
	l.run.Store(outside)
	if err == nil {
		err = stop()
	}
	return runs, err
}

// measuring calls o.Measuring, if it is set.
func (o *Options) measuring() (stop func() error, err error) {
	if o.Measuring == nil {
		return func() error { return nil }, nil
	}
	return o.Measuring()
}

// watch returns after d, or when done is closed. A run in which no message has counted yet has no latency to report,
// so it continues until one does, for at most patience. perSecond is how many messages counted in each whole second of
// the run.
func (l *load) watch(
	ctx context.Context, run int, d time.Duration, done <-chan struct{},
) (perSecond []int64, err error) {
	begun, before := time.Now(), int64(0)
	counted := func() (count int64) {
		for _, m := range l.meters {
			count += m.count(run)
		}
		return count
	}
	note := func() {
		count := counted()
		perSecond = append(perSecond, count-before)
		before = count
	}
	end := time.NewTimer(d)
	defer end.Stop()
	second := time.NewTicker(time.Second)
	defer second.Stop()
	for {
		select {
		case <-second.C:
			note()
		case <-end.C:
			if counted() == 0 && time.Since(begun)-d < patience {
				end.Reset(10 * time.Millisecond)
				continue
			}
			if len(perSecond) < int(time.Since(begun)/time.Second) { // the last second ended together with the run
				note()
			}
			return perSecond, nil
		case <-done:
			return perSecond, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// finish adds the results of the runs to the report.
func (l *load) finish(report *Report, runs []stretch) *Report {
	for i := range runs {
		runs[i].histogram = newHistogram()
		for _, m := range l.meters {
			m.addTo(&runs[i], i)
		}
		report.Runs = append(report.Runs, runs[i].row(&l.o))
	}
	report.summarize()
	return report
}

// sample is what had been used up to a moment.
type sample struct {
	at     time.Time
	allocs uint64
	client time.Duration
	busy   time.Duration // of all processors together, by all processes
	wire   int64         // bytes over the loopback interface
	usage  Usage
}

func takeSample(o *Options) (s sample, err error) {
	if o.Usage != nil {
		if s.usage, err = o.Usage(); err != nil {
			return s, err
		}
	}
	s.client, s.busy, s.wire = ownCPU(), machineCPU(), loopbackBytes()
	var mem runtime.MemStats
	runtime.ReadMemStats(&mem)
	s.allocs = mem.Mallocs
	s.at = time.Now()
	return s, nil
}

// row returns the stretch as a row of the report.
func (s *stretch) row(o *Options) Run {
	r := s.Run
	wall := s.after.at.Sub(s.before.at)
	r.Seconds = wall.Seconds()
	r.PerSec = float64(r.Messages) / r.Seconds
	r.LatencyUS = latency(s.histogram)
	if n := float64(r.Messages); n > 0 {
		client := s.after.client - s.before.client
		r.AllocsPerMessage = float64(s.after.allocs-s.before.allocs) / n
		r.ClientCPUPerMillion = client.Seconds() / n * 1e6
		if o.Usage != nil {
			nodes := s.after.usage.CPU - s.before.usage.CPU
			r.NodesCPUPerMillion = nodes.Seconds() / n * 1e6
			sidecars := s.after.usage.SidecarCPU - s.before.usage.SidecarCPU
			r.SidecarCPUPerMillion = sidecars.Seconds() / n * 1e6
			r.CPUPerMillion = r.ClientCPUPerMillion + r.SidecarCPUPerMillion + r.NodesCPUPerMillion
			r.OthersCPUShare = othersShare(s.after.busy-s.before.busy-client-sidecars-nodes, wall)
			r.NodesAllocatedBytesPerMessage = float64(s.after.usage.AllocatedBytes-s.before.usage.AllocatedBytes) / n
			written := s.after.usage.WrittenBytes - s.before.usage.WrittenBytes
			r.DiskBytesPerPayloadByte = float64(written) / (n * float64(o.Size))
			r.WireBytesPerMessage = float64(s.after.wire-s.before.wire) / n
		}
	}
	r.RSSBytes = s.after.usage.RSSBytes
	return r
}

// othersShare returns the share that others had in the time of all processors, 0 if it was not measured.
func othersShare(others, wall time.Duration) float64 {
	return max(0, others.Seconds()/(wall.Seconds()*float64(runtime.NumCPU())))
}
