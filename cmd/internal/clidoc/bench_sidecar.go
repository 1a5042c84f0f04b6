package clidoc

import (
	"fmt"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/api"
)

// BenchSidecar is the result of "bench sidecar".
type BenchSidecar struct {
	Kind      string                `json:"kind"`
	Version   string                `json:"version"`
	Settings  bench.Settings        `json:"settings"` // its rate is that of Latencies
	Batch     int                   `json:"batch"`
	Receivers int                   `json:"receivers"`
	Machine   bench.Machine         `json:"machine"`
	Rates     []SidecarRate         `json:"rates,omitempty"`
	Latencies []SidecarLatency      `json:"latencies,omitempty"`
	Memory    []bench.SidecarMemory `json:"memory,omitempty"`
}

// SidecarRate is the throughput of one workload. Each figure is the median of all rounds.
type SidecarRate struct {
	Workload             string  `json:"workload"`
	PerSecMedian         float64 `json:"per_s_median"`
	ClientCPUPerMillion  float64 `json:"client_cpu_s_per_million,omitempty"` // of the load generator
	SidecarCPUPerMillion float64 `json:"sidecar_cpu_s_per_million,omitempty"`
	NodesCPUPerMillion   float64 `json:"nodes_cpu_s_per_million,omitempty"`
	OthersCPUShare       float64 `json:"others_cpu_share,omitempty"`
	PerSend              float64 `json:"messages_per_send,omitempty"` // the mean of its requests
	PerReceive           float64 `json:"messages_per_receive,omitempty"`
	Base                 string  `json:"base,omitempty"`
	Ratio                float64 `json:"ratio,omitempty"` // the rate, divided by that of Base in the same round
	RatioMin             float64 `json:"ratio_min,omitempty"`
	RatioMax             float64 `json:"ratio_max,omitempty"`
}

// SidecarLatency is the latency of one workload at a fixed rate. Each figure is the median of all rounds.
type SidecarLatency struct {
	Workload string   `json:"workload"`
	P50US    float64  `json:"p50_us"`
	P99US    float64  `json:"p99_us"`
	Added    *AddedUS `json:"added_p50_us,omitempty"`
}

// AddedUS is the difference between a latency and that of Base in the same round, in microseconds.
type AddedUS struct {
	Base   string  `json:"base"`
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
}

func (d BenchSidecar) Render(p *api.Page) {
	p.Line("%d B bodies, %s mailboxes, %d rounds", d.Settings.Size, count(d.Settings.Mailboxes), d.Settings.Runs)
	heading := "THROUGHPUT, MSG/S, PER SEND, PER RECEIVE, GENERATOR US, SIDECARS US, NODES US, RATIO"
	api.Tabulate(p, d.Rates, heading, func(r SidecarRate) []string {
		ratio := "-"
		if r.Base != "" {
			ratio = fmt.Sprintf("%.2f of %s (%.2f to %.2f)", r.Ratio, r.Base, r.RatioMin, r.RatioMax)
		}
		return []string{r.Workload, count(r.PerSecMedian), measured("%.1f", r.PerSend),
			measured("%.1f", r.PerReceive), measured("%.1f", r.ClientCPUPerMillion),
			measured("%.1f", r.SidecarCPUPerMillion), measured("%.1f", r.NodesCPUPerMillion), ratio}
	})
	heading = fmt.Sprintf("AT %d MSG/S, P50 MS, P99 MS, ADDED TO P50", d.Settings.Rate)
	api.Tabulate(p, d.Latencies, heading, func(l SidecarLatency) []string {
		added := "-"
		if a := l.Added; a != nil {
			added = fmt.Sprintf("%.2f ms (%.2f to %.2f)", a.Median/1000, a.Min/1000, a.Max/1000)
		}
		return []string{l.Workload, fmt.Sprintf("%.2f", l.P50US/1000), fmt.Sprintf("%.1f", l.P99US/1000), added}
	})
	api.Tabulate(p, d.Memory, "MEMORY OF A SIDECAR, PEAK, SECONDS", func(m bench.SidecarMemory) []string {
		load, peak := m.Load, "-"
		if m.Polls > 0 {
			load = count(m.Polls) + " long polls"
		} else if m.Mailboxes > 0 {
			load = count(m.Mailboxes) + " mailboxes"
		} else if m.BodyBytes > 0 {
			load += " of " + human.Bytes(m.BodyBytes)
		}
		if m.PeakBytes > 0 {
			peak = human.Bytes(m.PeakBytes)
		}
		return []string{load, peak, fmt.Sprintf("%.1f", m.Seconds)}
	})
	p.Line("%s", machineLine(&d.Machine))
}
