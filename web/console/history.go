package console

import (
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

const (
	sampleEvery = 5 * time.Second
	sampleLeast = 2 * time.Second  // between two samples, however many consoles are open
	sampleMost  = 30 * time.Second // a longer interval is a gap in the charts
	historyLife = 24 * time.Hour
)

// A measure is one of the values that the charts show.
type measure int

const (
	sent measure = iota // messages per second, like the next two
	delivered
	acknowledged
	backlog  // bytes of stored messages, counted once
	diskUsed // percent, on the fullest node
	measures
)

// A sample has the measures of one moment. Its rates are means since the previous sample.
type sample struct {
	at       time.Time
	hasRates bool
	values   [measures]float64
}

// counters are what a node has counted since one start.
type counters struct {
	started int64
	wire.Activity
}

// history keeps the samples of a day.
type history struct {
	mu       sync.Mutex
	samples  []sample
	counters map[string]counters // by node, at the last sample
}

func (h *history) add(status *client.Status, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	elapsed := historyLife
	if len(h.samples) > 0 {
		elapsed = now.Sub(h.samples[len(h.samples)-1].at)
	}
	if elapsed < sampleLeast {
		return
	}
	s, next, answered := sample{at: now}, map[string]counters{}, 0
	for _, n := range status.Nodes {
		if n.Info == nil {
			continue
		}
		answered++
		s.values[backlog] += float64(n.Info.Disk.Live)
		s.values[diskUsed] = max(s.values[diskUsed], usedPercent(n.Info.Disk))
		is, ok := n.Info.Activity()
		if !ok {
			continue
		}
		next[n.Node] = counters{n.Info.StartedMillis, is}
		// A node that was silent or has restarted has nothing to compare with. Two answers can overtake each other.
		if was, ok := h.counters[n.Node]; ok && was.started == n.Info.StartedMillis && elapsed <= sampleMost {
			rate := func(is, was uint64) float64 { return float64(is-min(was, is)) / elapsed.Seconds() }
			s.hasRates = true
			s.values[sent] += rate(is.Sent, was.Sent)
			s.values[delivered] += rate(is.Delivered, was.Delivered)
			s.values[acknowledged] += rate(is.Acknowledged, was.Acknowledged)
		}
	}
	if answered == 0 {
		return
	}
	// Each message is on all voters of its group. A silent node is taken to have as much as the others.
	copies := 1
	if len(status.Groups) > 0 {
		copies = max(len(status.Groups[len(status.Groups)-1].Voters), 1)
	}
	s.values[backlog] *= float64(len(status.Nodes)) / float64(answered*copies)
	h.samples, h.counters = append(h.samples[h.find(now.Add(-historyLife)):], s), next
}

// find returns the index of the first sample that is not older than t.
func (h *history) find(t time.Time) int {
	i, _ := slices.BinarySearchFunc(h.samples, t, func(s sample, t time.Time) int { return s.at.Compare(t) })
	return i
}

// since returns the samples from t on. They never change.
func (h *history) since(t time.Time) []sample {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clip(h.samples[h.find(t):])
}

func usedPercent(d wire.DiskInfo) float64 {
	if d.Total == 0 {
		return 0
	}
	return 100 * float64(d.Total-d.Free) / float64(d.Total)
}
