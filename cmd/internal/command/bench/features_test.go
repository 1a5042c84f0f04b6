package bench

import (
	"testing"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
)

// TestFeatureRate: each figure is the median of its own rounds, and the ratio compares the same rounds.
func TestFeatureRate(t *testing.T) {
	round := func(rate, cpu, allocated, others float64) *bench.Report {
		return &bench.Report{PerSecMedian: rate, Runs: []bench.Run{
			{CPUPerMillion: cpu, NodesAllocatedBytesPerMessage: allocated, OthersCPUShare: others},
		}}
	}
	rounds := []*bench.Report{round(100, 30, 2000, 0.5), round(200, 10, 9000, 0.25), round(300, 20, 1000, 0)}
	base := []*bench.Report{{PerSecMedian: 400}, {PerSecMedian: 100}, {PerSecMedian: 300}}
	got, err := newFeatureRate(bench.Feature{Name: "keys", Base: "e2e"}, rounds, base)
	want := clidoc.FeatureRate{Feature: "keys", PerSecMedian: 200, CPUPerMillion: 20, AllocatedBytes: 2000,
		OthersCPUShare: 0.25, Base: "e2e", Ratio: 1, RatioMin: 0.25, RatioMax: 2}
	if err != nil || got != want {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
}
