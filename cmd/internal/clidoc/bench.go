package clidoc

import (
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/api"
)

// Bench is the result of a benchmark.
type Bench struct{ *bench.Report }

func (d Bench) Render(p *api.Page) {
	s, m := d.Settings, d.Machine
	load := fmt.Sprintf("%d B bodies, %d senders with %d in flight each, %s mailboxes, %s ids", s.Size, s.Senders,
		s.InFlight, count(s.Mailboxes), s.IDs)
	if d.Connections != nil {
		load = fmt.Sprintf("%d B bodies, %s services", s.Size, count(s.Mailboxes))
	}
	if s.Rate > 0 {
		load += fmt.Sprintf(", %s a second", count(s.Rate))
	}
	p.Line("%s, %s: %s", d.Workload, d.Target, load)
	cluster := fmt.Sprintf("%d nodes as separate processes", s.Nodes)
	if s.Cluster != "own" {
		cluster = "the cluster of context " + s.Cluster
	}
	if s.Placement != nil {
		cluster += ", each pinned to one CPU (" + bench.Placement(s.Placement).String() + "),"
	}
	if s.Groups > 1 {
		cluster += fmt.Sprintf(" in %d mail groups,", s.Groups)
	}
	if s.JournalBytes > 0 {
		cluster += " with " + human.Bytes(s.JournalBytes) + " for the journal"
	}
	if s.RoundTripUS > 0 {
		cluster += fmt.Sprintf(" with a measured round trip of %.0f us", m.RoundTripP50US)
	}
	if s.FsyncDelayUS > 0 {
		cluster += fmt.Sprintf(" with each fsync delayed by %d us", s.FsyncDelayUS)
	}
	p.Line("%s on %s", cluster, strings.TrimSpace(fmt.Sprintf("%d cores  %s", m.Cores, m.CPU)))
	what := "msg/s"
	if d.Workload == "mailboxes" {
		what = "mailboxes/s"
	}
	switch {
	case d.Failovers != nil:
		p.Table(d.failoverTable())
	case d.Idle != nil:
		p.Table(d.idleTable())
	default:
		p.Table(d.table(what))
		p.Line("median %s %s (%s to %s)", count(d.PerSecMedian), what, count(d.PerSecMin), count(d.PerSecMax))
	}
	if s := d.MemorySlope; s != nil {
		p.Line("from %s to %s mailboxes, %s of them without keys, the largest node grew by %.0f B for each",
			count(s.From), count(s.To), count(s.Bare), s.BytesPerMailbox)
	}
	if c := d.Connections; c != nil {
		p.Line("each connection takes %s of the leader's memory", human.Bytes(int64(c.BytesEach)))
		p.Line("all were back %.1f s after the leader was killed, and the highest term rose by %d", c.BackS, c.Terms)
		p.Line("that took %.1f s of CPU time on the nodes and %.1f s in the services, at most %d handshakes at a time",
			c.NodesCPUS, c.ClientCPUS, c.Handshakes)
	}
	p.Line("%s", machineLine(&m))
}

// table has a row for each run, and the columns that its workload measures.
func (d Bench) table(what string) (header []string, rows [][]string) {
	us := func(v int64) string { return fmt.Sprintf("%.1f", float64(v)/1000) }
	columns := []column{
		{strings.ToUpper(what), func(r *bench.Run) string { return count(r.PerSec) }},
		{"P50 MS", func(r *bench.Run) string { return us(r.LatencyUS.P50) }},
		{"P99", func(r *bench.Run) string { return us(r.LatencyUS.P99) }},
		{"P99.9", func(r *bench.Run) string { return us(r.LatencyUS.P999) }},
		{"MAX", func(r *bench.Run) string { return us(r.LatencyUS.Max) }},
		{"ERRORS", func(r *bench.Run) string { return fmt.Sprint(r.Errors) }},
		{"CLIENT CPU S/M", func(r *bench.Run) string { return measured("%.1f", r.ClientCPUPerMillion) }},
		{"NODES CPU S/M", func(r *bench.Run) string { return measured("%.1f", r.NodesCPUPerMillion) }},
		{"WIRE B/MSG", func(r *bench.Run) string { return measured("%.0f", r.WireBytesPerMessage) }},
		{"DISK B/B", func(r *bench.Run) string { return measured("%.2f", r.DiskBytesPerPayloadByte) }},
		{"RSS", func(r *bench.Run) string { return human.Bytes(r.RSSBytes) }},
		{"ALLOCS", func(r *bench.Run) string { return fmt.Sprintf("%.1f", r.AllocsPerMessage) }},
		{"OTHERS' CPU", func(r *bench.Run) string { return measured("%.0f %%", 100*r.OthersCPUShare) }},
	}
	ms := func(s float64) string { return fmt.Sprintf("%.0f", 1000*s) }
	switch d.Workload {
	case "mailboxes":
		columns = append(columns[:1],
			column{"CLIENT US", func(r *bench.Run) string { return fmt.Sprintf("%.0f", r.ClientCPUPerMillion) }},
			column{"NODES US", func(r *bench.Run) string { return fmt.Sprintf("%.0f", r.NodesCPUPerMillion) }},
			column{"MEMORY B EACH", func(r *bench.Run) string { return fmt.Sprintf("%.0f", r.MemoryBytesPerMailbox) }},
			column{"DISK B EACH", func(r *bench.Run) string { return fmt.Sprintf("%.0f", r.DiskBytesPerMailbox) }},
			column{"RESTART MS", func(r *bench.Run) string { return ms(r.RestartS) }},
			column{"KEYS READ", func(r *bench.Run) string { return human.Count(r.RecordsRead) }},
			column{"LEASE MS", func(r *bench.Run) string {
				if r.FirstLeaseS == 0 { // too few nodes
					return "-"
				}
				return ms(r.FirstLeaseS)
			}},
			column{"RSS", func(r *bench.Run) string { return human.Bytes(r.RSSBytes) }})
	case "backup":
		s := func(seconds float64) string { return fmt.Sprintf("%.1f", seconds) }
		if d.Settings.EveryS > 0 {
			columns = append(columns[:5],
				column{"P99 WITHOUT", func(r *bench.Run) string { return us(r.Schedule.QuietP99US) }},
				column{"BACKUPS", func(r *bench.Run) string { return fmt.Sprint(r.Schedule.Backups) }},
				column{"EXACT", func(r *bench.Run) string { return fmt.Sprint(r.Schedule.Exact) }},
				column{"OLDEST S", func(r *bench.Run) string { return s(r.Schedule.OldestS) }},
				column{"SHIPPED", func(r *bench.Run) string { return human.Bytes(r.Schedule.Shipped) }},
				column{"MOST FILES", func(r *bench.Run) string { return fmt.Sprint(r.Schedule.MostFiles) }})
			break
		}
		columns = []column{
			{"COPY S", func(r *bench.Run) string { return s(r.Backup.CopyS) }},
			{"BACKUP S", func(r *bench.Run) string { return s(r.Backup.FirstS) }},
			{"SHIPPED", func(r *bench.Run) string { return human.Bytes(r.Backup.FirstBytes) }},
			{"P99 MS BESIDE", func(r *bench.Run) string { return us(r.LatencyUS.P99) }},
			{"WITHOUT", func(r *bench.Run) string { return us(r.Backup.QuietP99US) }},
			{"NEXT S", func(r *bench.Run) string { return s(r.Backup.IncrementS) }},
			{"SHIPPED", func(r *bench.Run) string { return human.Bytes(r.Backup.IncrementBytes) }},
			{"FOR NEW", func(r *bench.Run) string { return human.Bytes(r.Backup.NewBytes) }},
			{"RESTORE ONE S", func(r *bench.Run) string { return s(r.Backup.RestoreOneS) }},
			{"ALL S", func(r *bench.Run) string { return s(r.Backup.RestoreAllS) }},
		}
	case "recover":
		columns = append(columns[:6],
			column{"FAILOVER MS", func(r *bench.Run) string { return ms(r.FailoverS) }},
			column{"CATCH-UP MS", func(r *bench.Run) string { return ms(r.CatchUpS) }},
			column{"RESTART MS", func(r *bench.Run) string { return ms(r.RestartS) }})
	}
	header = []string{"RUN"}
	for _, c := range columns {
		header = append(header, c.name)
	}
	for i := range d.Runs {
		row := []string{fmt.Sprint(i + 1)}
		for _, c := range columns {
			row = append(row, c.of(&d.Runs[i]))
		}
		rows = append(rows, row)
	}
	return header, rows
}

func (d Bench) failoverTable() (header []string, rows [][]string) {
	for _, f := range d.Failovers {
		row := []string{f.Fault, fmt.Sprint(len(f.Seconds))}
		for _, s := range []float64{f.Seconds[0], f.P50S, f.P90S, f.P99S, f.MaxS} {
			row = append(row, fmt.Sprintf("%.0f", 1000*s))
		}
		rows = append(rows, row)
	}
	return []string{"FAULT", "TIMES", "MIN MS", "P50", "P90", "P99", "MAX"}, rows
}

func (d Bench) idleTable() (header []string, rows [][]string) {
	for _, n := range d.Idle {
		rows = append(rows, []string{
			n.Node, human.Bytes(n.Rested.ReserveBytes), human.Bytes(n.Drained.DiskBytes),
			human.Bytes(n.Rested.DiskBytes),
			human.Bytes(n.Fresh.RSSBytes), human.Bytes(n.Drained.RSSBytes), human.Bytes(n.Rested.RSSBytes),
			fmt.Sprintf("%.2f %%", 100*n.CoreShare),
		})
	}
	return []string{"NODE", "RESERVE", "DISK DRAINED", "RESTED", "RSS FRESH", "DRAINED", "RESTED", "OF A CORE"}, rows
}

// BenchDelta is the result of "bench compare".
type BenchDelta struct {
	Kind   string        `json:"kind"`
	Deltas []bench.Delta `json:"deltas"`
}

func (d BenchDelta) Render(p *api.Page) {
	load, rows := "", [][]string(nil)
	flush := func() {
		p.Table([]string{"FIGURE", "A", "B", "B/A", "P", "VERDICT"}, rows)
		rows = nil
	}
	for _, delta := range d.Deltas {
		if next := delta.Workload + ", " + delta.Settings; next != load {
			flush()
			load = next
			p.Line("%s; %d and %d runs", load, delta.RunsA, delta.RunsB)
		}
		verdict := delta.Verdict
		if verdict == bench.VerdictTooFew {
			verdict = "too few runs to tell"
		}
		rows = append(rows, []string{
			delta.Figure, humanFigure(delta.A), humanFigure(delta.B), fmt.Sprintf("%.2f", delta.Ratio),
			fmt.Sprintf("%.3f", delta.P), verdict,
		})
	}
	flush()
}

// BenchLayers is the result of "bench layers".
type BenchLayers struct {
	Kind     string         `json:"kind"`
	Version  string         `json:"version"`
	Settings bench.Settings `json:"settings"`
	Machine  bench.Machine  `json:"machine"`
	Layers   []LayerCost    `json:"layers"`
}

func (d BenchLayers) Render(p *api.Page) {
	p.Line("sends, %d B bodies, %s mailboxes, %d rounds", d.Settings.Size, count(d.Settings.Mailboxes), d.Settings.Runs)
	rows := make([][]string, len(d.Layers))
	for i, l := range d.Layers {
		cost := "-"
		if i > 0 {
			cost = fmt.Sprintf("%.0f %% (%.0f to %.0f)", 100*l.Cost, 100*l.CostMin, 100*l.CostMax)
		}
		rows[i] = []string{l.Layer, l.How, count(l.PerSecMedian), measured("%.1f", l.CPUPerMillion), cost}
	}
	p.Table([]string{"LAYER", "HOW", "MSG/S", "CPU S/M", "COST"}, rows)
	p.Line("%s", machineLine(&d.Machine))
}

// LayerCost is the measured cost of one layer of protection.
type LayerCost struct {
	Layer         string  `json:"layer"`
	How           string  `json:"how"`
	PerSecMedian  float64 `json:"per_s_median"`
	PerSecMin     float64 `json:"per_s_min"`
	PerSecMax     float64 `json:"per_s_max"`
	CPUPerMillion float64 `json:"cpu_s_per_million"`
	Cost          float64 `json:"cost"` // share of the time that a message takes; the median of all rounds
	CostMin       float64 `json:"cost_min"`
	CostMax       float64 `json:"cost_max"`
}

// BenchFeatures is the result of "bench features".
type BenchFeatures struct {
	Kind      string         `json:"kind"`
	Version   string         `json:"version"`
	Settings  bench.Settings `json:"settings"`
	OrderKeys int            `json:"order_keys"`
	Blocked   int            `json:"blocked"`
	Machine   bench.Machine  `json:"machine"`
	Features  []FeatureRate  `json:"features"`
}

func (d BenchFeatures) Render(p *api.Page) {
	p.Line("%d B bodies, %s mailboxes, %d rounds", d.Settings.Size, count(d.Settings.Mailboxes), d.Settings.Runs)
	rows := make([][]string, len(d.Features))
	for i, f := range d.Features {
		ratio := "-"
		if f.Base != "" {
			ratio = fmt.Sprintf("%.2f of %s (%.2f to %.2f)", f.Ratio, f.Base, f.RatioMin, f.RatioMax)
		}
		rows[i] = []string{f.Feature, count(f.PerSecMedian), measured("%.1f", f.CPUPerMillion),
			fmt.Sprintf("%.1f", f.LatencyP99US/1000), ratio, human.Bytes(int64(f.RSSBytes)),
			measured("%.0f", f.AllocatedBytes), measured("%.0f %%", 100*f.OthersCPUShare)}
	}
	p.Table([]string{"FEATURE", "MSG/S", "CPU S/M", "P99 MS", "RATIO", "RSS", "ALLOC B/MSG", "OTHERS' CPU"}, rows)
	p.Line("%s", machineLine(&d.Machine))
}

// FeatureRate is the measured speed of one feature. Each figure is the median of all rounds.
type FeatureRate struct {
	Feature       string  `json:"feature"`
	PerSecMedian  float64 `json:"per_s_median"`
	CPUPerMillion float64 `json:"cpu_s_per_million"`
	LatencyP99US  float64 `json:"latency_p99_us"`
	RSSBytes      float64 `json:"rss_bytes,omitempty"` // of the largest node
	Base          string  `json:"base,omitempty"`      // the workload that the feature is compared with
	Ratio         float64 `json:"ratio,omitempty"`     // the feature's rate, divided by that of Base in the same round
	RatioMin      float64 `json:"ratio_min,omitempty"`
	RatioMax      float64 `json:"ratio_max,omitempty"`
	// AllocatedBytes is the heap memory that all nodes together allocate per message.
	AllocatedBytes float64 `json:"nodes_allocated_bytes_per_message,omitempty"`
	OthersCPUShare float64 `json:"others_cpu_share,omitempty"` // see [bench.Run]
}

func machineLine(m *bench.Machine) string {
	return fmt.Sprintf("this machine: fdatasync %.0f us, disk %.0f MB/s, AES-256-GCM %.0f MB/s, "+
		"TLS over loopback %.0f MB/s, uncached memory read %.0f ns",
		m.FdatasyncP50US, m.DiskWriteMBps, m.AESGCMMBps, m.LoopbackTLSMBps, m.MemoryReadNS)
}

// column is one figure of every run.
type column struct {
	name string
	of   func(r *bench.Run) string
}

// measured formats a figure, or returns a dash for one that was not measured.
func measured(format string, v float64) string {
	if v == 0 {
		return "-"
	}
	return fmt.Sprintf(format, v)
}

// humanFigure writes a number with three significant digits, or a large one as a whole number.
func humanFigure(v float64) string {
	if v >= 1000 {
		return human.Count(int64(v + 0.5))
	}
	return fmt.Sprintf("%.3g", v)
}
