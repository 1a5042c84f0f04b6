package clidoc

import (
	"fmt"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/manage/api"
)

// BenchScale is the result of "sealmq bench scale". A part that was not run is absent.
type BenchScale struct {
	Kind     string            `json:"kind"`
	Version  string            `json:"version"`
	Settings bench.Settings    `json:"settings"`
	Machine  bench.Machine     `json:"machine"`
	Shares   []bench.Shares    `json:"shares,omitempty"`
	Moves    []bench.MoveRound `json:"moves,omitempty"`
	// P99Ratio is the median over all runs of the p99 while replicas move, divided by the p99 before.
	P99Ratio    float64 `json:"p99_ratio,omitempty"`
	P99RatioMin float64 `json:"p99_ratio_min,omitempty"`
	P99RatioMax float64 `json:"p99_ratio_max,omitempty"`
}

func (d BenchScale) Render(p *api.Page) {
	p.Line("%d B bodies, %s mailboxes, %s messages per second", d.Settings.Size, count(d.Settings.Mailboxes),
		count(d.Settings.Rate))
	var rows [][]string
	for _, s := range d.Shares {
		share := func(is float64) string {
			if is == 0 {
				return "-"
			}
			return fmt.Sprintf("%.3f (%+.0f%%)", is, 100*(is/s.IdealShare-1))
		}
		rows = append(rows, []string{count(s.Nodes), count(d.Settings.Groups), fmt.Sprintf("%.3f", s.IdealShare),
			share(s.WrittenShare), share(s.StoredShare), measured("%.0f", s.CPUPerMessageUS)})
	}
	if len(rows) > 0 {
		p.Table([]string{"NODES", "GROUPS", "IDEAL", "MOST WRITTEN", "MOST STORED", "MOST CPU US/MSG"}, rows)
	}
	rows = nil
	milliseconds := func(us int64) string { return fmt.Sprintf("%.1f", float64(us)/1000) }
	for _, m := range d.Moves {
		rows = append(rows, []string{m.Change, fmt.Sprintf("%.1f", m.Seconds), milliseconds(m.Before.P99),
			milliseconds(m.During.P99), milliseconds(m.During.Max)})
	}
	if len(rows) > 0 {
		p.Table([]string{"CHANGE", "MOVING S", "P99 MS BEFORE", "P99 MS MOVING", "MAX MS MOVING"}, rows)
		p.Line("p99 while replicas move: %.2f times the p99 before (%.2f to %.2f)", d.P99Ratio, d.P99RatioMin,
			d.P99RatioMax)
	}
	p.Line("%s", machineLine(&d.Machine))
}
