package bench

import (
	"errors"
	"math"
	"strings"
	"testing"
)

// TestRankTest: of all ways to divide the values, only 2 give groups that do not overlap. The value of the last case
// but one is 0.6857 in every table of the test.
func TestRankTest(t *testing.T) {
	for _, c := range []struct {
		a, b []float64
		p    float64
	}{
		{[]float64{1, 2, 3}, []float64{4, 5, 6}, 0.1},
		{[]float64{1, 2, 3, 4}, []float64{5, 6, 7, 8}, 2.0 / 70},
		{[]float64{1, 2, 3, 4, 5}, []float64{6, 7, 8, 9, 10}, 2.0 / 252},
		{[]float64{1, 3, 5, 7}, []float64{2, 4, 6, 8}, 48.0 / 70},
		{[]float64{5, 5}, []float64{5, 5}, 1},
	} {
		if p, _ := rankTest(c.a, c.b); math.Abs(p-c.p) > 1e-9 {
			t.Errorf("%v against %v: %v, not %v", c.a, c.b, p, c.p)
		}
		if p, _ := rankTest(c.b, c.a); math.Abs(p-c.p) > 1e-9 {
			t.Errorf("%v against %v: %v, not %v", c.b, c.a, p, c.p)
		}
	}
}

func reportOf(workload string, rates ...float64) Report {
	r := Report{Kind: "BenchRun", Workload: workload, Settings: Settings{Size: 1024}}
	for _, rate := range rates {
		r.Runs = append(r.Runs, Run{PerSec: rate, CPUPerMillion: 1e6 / rate})
	}
	r.summarize()
	return r
}

func TestCompare(t *testing.T) {
	verdicts := func(a, b []Report) map[string]string {
		t.Helper()
		deltas, err := Compare(a, b)
		if err != nil {
			t.Fatal(err)
		}
		all := map[string]string{}
		for _, d := range deltas {
			all[d.Figure] = d.Verdict
		}
		return all
	}
	slow, fast := reportOf("send", 100, 101, 102, 103), reportOf("send", 200, 201, 202, 203)
	if v := verdicts([]Report{slow}, []Report{fast}); v["per_s"] != VerdictBetter ||
		v["cpu_s_per_million"] != VerdictBetter || len(v) != 2 {
		t.Error(v)
	}
	if v := verdicts([]Report{fast}, []Report{slow}); v["per_s"] != VerdictWorse ||
		v["cpu_s_per_million"] != VerdictWorse {
		t.Error(v)
	}
	if v := verdicts([]Report{slow}, []Report{slow}); v["per_s"] != VerdictNoise {
		t.Error(v)
	}
	stalled := Report{Workload: "send", Settings: slow.Settings, Runs: make([]Run, 4)}
	if v := verdicts([]Report{slow}, []Report{stalled}); len(v) != 1 || v["per_s"] != VerdictWorse {
		t.Errorf("runs without any message: %v", v)
	}
	// Two results with two runs each must count as much as one with four.
	a, b := reportOf("send", 100, 101), reportOf("send", 200, 201)
	if v := verdicts([]Report{a}, []Report{b}); v["per_s"] != VerdictTooFew {
		t.Error(v)
	}
	if v := verdicts([]Report{a, a}, []Report{b, b}); v["per_s"] != VerdictBetter {
		t.Error(v)
	}
	other := slow
	other.Settings.Size = 128
	for _, b := range []Report{reportOf("e2e", 1), other} {
		if _, err := Compare([]Report{slow}, []Report{b}); !errors.Is(err, ErrNothingAlike) {
			t.Error(err)
		}
	}
}

func TestReadReports(t *testing.T) {
	for _, text := range []string{"", "x", `{"kind":"Status"}`, `{"kind":"BenchRun"} x`} {
		if _, err := ReadReports(strings.NewReader(text)); err == nil {
			t.Errorf("%q was read", text)
		}
	}
	if _, err := ReadReports(strings.NewReader(`{"kind":"BenchFeatures"}`)); err == nil ||
		!strings.Contains(err.Error(), "only medians") {
		t.Error(err)
	}
	all, err := ReadReports(strings.NewReader(`{"kind":"BenchRun","workload":"a"}` + "\n" +
		`{"kind":"BenchRun","workload":"b"}`))
	if err != nil || len(all) != 2 || all[1].Workload != "b" {
		t.Error(all, err)
	}
}

func TestVersus(t *testing.T) {
	slow, fast, middle := reportOf("send", 100), reportOf("send", 300), reportOf("send", 200)
	row := NewVersusRow("send", "peer", "settings", []Round{{&fast, &slow}, {&middle, &slow}, {&middle, &middle}})
	if row.RatioMedian != 2 || row.RatioMin != 1 || row.RatioMax != 3 || row.OursMedian != 200 ||
		row.PeerMedian != 100 {
		t.Errorf("%+v", row)
	}
	// Lower latency is better, so the ratio is the other way round.
	quick, late := Report{Runs: []Run{{LatencyUS: Latency{P99: 1000}}}},
		Report{Runs: []Run{{LatencyUS: Latency{P99: 5000}}}}
	row = NewVersusRow("latency", "peer", "settings", []Round{{&quick, &late}})
	if row.Workload != "latency_p99" || row.RatioMedian != 5 || row.OursMedian != 1000 {
		t.Errorf("%+v", row)
	}
	text := (&Versus{Rows: []VersusRow{row}}).Markdown()
	if !strings.Contains(text, "| peer: settings | 1.0 | 5.0 | **5.00** (5.00 to 5.00) | 1 |") {
		t.Error(text)
	}
}
