package bench

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Versus compares SealMQ with its peers. Each pair ran the same load, one right after the other.
type Versus struct {
	Kind    string      `json:"kind"` // BenchCompare
	Version string      `json:"version"`
	Machine Machine     `json:"machine"` // with the median of its limits over all rounds
	Rows    []VersusRow `json:"rows"`
	Missing []Missing   `json:"missing,omitempty"`
	// Setup describes SealMQ's cluster and services. Without it, they were those of `sealmq bench`.
	Setup string `json:"setup,omitempty"`
	// Unpinned is true if no process was pinned to a CPU. Without it, those of SealMQ and of some peers were.
	Unpinned bool `json:"unpinned,omitempty"`
	// Within compares workloads on SealMQ with each other. The peer of such a row is the other workload.
	Within []VersusRow `json:"within,omitempty"`
	// RoundTripUS and FsyncDelayUS are the [Delays] that were added.
	RoundTripUS  int64 `json:"round_trip_us,omitempty"`
	FsyncDelayUS int64 `json:"fsync_delay_us,omitempty"`
}

// VersusRow is one load on SealMQ and on one peer. A ratio above 1 means that SealMQ was better.
type VersusRow struct {
	// Interface is how SealMQ was used. Without it, that was the Go client.
	Interface    string  `json:"interface,omitempty"`
	Workload     string  `json:"workload"` // in microseconds if it ends in _p50 or _p99, otherwise per second
	Size         int     `json:"size"`
	Mailboxes    int     `json:"mailboxes"`
	Peer         string  `json:"peer"`
	PeerSettings string  `json:"peer_settings"`
	OursMedian   float64 `json:"ours_median"`
	PeerMedian   float64 `json:"peer_median"`
	RatioMedian  float64 `json:"ratio_median"` // of the ratios of all rounds
	RatioMin     float64 `json:"ratio_min"`
	RatioMax     float64 `json:"ratio_max"`
	Rounds       int     `json:"rounds"`
	// DurationS is the length of each measurement, unless that ends with its backlog.
	DurationS float64 `json:"duration_s,omitempty"`
	// ByRound has the figures of each round, in the order in which the rounds ran.
	ByRound []RoundFigures `json:"by_round,omitempty"`
}

// RoundFigures are the figures of one round of a [VersusRow].
type RoundFigures struct {
	Ours          float64 `json:"ours"`
	Peer          float64 `json:"peer"`
	Ratio         float64 `json:"ratio"`
	OursLatencyUS Latency `json:"ours_latency_us"`
	PeerLatencyUS Latency `json:"peer_latency_us"`
	// OursCPUUS and PeerCPUUS are the CPU time of all servers for a message, without that of a database.
	OursCPUUS float64 `json:"ours_cpu_us,omitempty"`
	PeerCPUUS float64 `json:"peer_cpu_us,omitempty"`
}

// medianRound returns the round with the median ratio, whose figures therefore match that ratio. Of two such rounds, it
// is the one that is worse for SealMQ. A row without the figures of its rounds yields its three medians instead.
func (r *VersusRow) medianRound() RoundFigures {
	if len(r.ByRound) == 0 {
		return RoundFigures{Ours: r.OursMedian, Peer: r.PeerMedian, Ratio: r.RatioMedian}
	}
	byRatio := func(a, b RoundFigures) int { return cmp.Compare(a.Ratio, b.Ratio) }
	return slices.SortedFunc(slices.Values(r.ByRound), byRatio)[(len(r.ByRound)-1)/2]
}

// isLatency reports whether the row's figures are latencies, of which less is better.
func (r *VersusRow) isLatency() bool {
	return strings.HasSuffix(r.Workload, "_p99") || strings.HasSuffix(r.Workload, "_p50")
}

// format returns one of the row's figures for people. Latencies are in milliseconds.
func (r *VersusRow) format(figure float64) string {
	if r.isLatency() {
		return fmt.Sprintf("%.1f", figure/1000)
	}
	return thousands(figure)
}

// Missing is a load that could not be measured.
type Missing struct {
	Peer      string `json:"peer"`
	Workload  string `json:"workload,omitempty"`
	Size      int    `json:"size,omitempty"`
	Mailboxes int    `json:"mailboxes,omitempty"`
	Why       string `json:"why"`
}

// Round has the results of one load on SealMQ and on a peer.
type Round struct{ Ours, Peer *Report }

// NewVersusRow makes a row of all rounds of one load.
func NewVersusRow(workload, peer, settings string, rounds []Round) VersusRow {
	switch workload {
	case "latency", lowRate:
		workload += "_p99"
	case "single", "job-latency", "job-latency-5ms":
		workload += "_p50"
	}
	row := VersusRow{Workload: workload, Peer: peer, PeerSettings: settings, Rounds: len(rounds)}
	figure := func(r *Report) float64 {
		if !row.isLatency() {
			return r.PerSecMedian
		}
		var all []float64
		for _, run := range r.Runs {
			if strings.HasSuffix(workload, "_p50") {
				all = append(all, float64(run.LatencyUS.P50))
			} else {
				all = append(all, float64(run.LatencyUS.P99))
			}
		}
		return median(all)
	}
	var ours, theirs, ratios []float64
	for _, r := range rounds {
		row.Size, row.Mailboxes = r.Ours.Settings.Size, r.Ours.Settings.Mailboxes
		f := RoundFigures{Ours: figure(r.Ours), Peer: figure(r.Peer)}
		own, other := r.Ours.lastRun(), r.Peer.lastRun()
		f.OursLatencyUS, f.PeerLatencyUS = own.LatencyUS, other.LatencyUS
		f.OursCPUUS, f.PeerCPUUS = own.NodesCPUPerMillion, other.NodesCPUPerMillion
		if !strings.HasPrefix(workload, "drain") {
			row.DurationS = r.Ours.Settings.DurationS
		}
		f.Ratio = f.Ours / f.Peer
		if row.isLatency() {
			f.Ratio = f.Peer / f.Ours
		}
		ours, theirs, ratios = append(ours, f.Ours), append(theirs, f.Peer), append(ratios, f.Ratio)
		row.ByRound = append(row.ByRound, f)
	}
	row.OursMedian, row.PeerMedian = median(ours), median(theirs)
	row.RatioMedian, row.RatioMin, row.RatioMax = Spread(ratios)
	return row
}

// lastRun returns the last run, which is the only one in a comparison.
func (r *Report) lastRun() Run {
	if len(r.Runs) == 0 {
		return Run{}
	}
	return r.Runs[len(r.Runs)-1]
}

// NewWithinRows makes a row for the rates of two workloads on SealMQ, and one for their p99.
func NewWithinRows(rounds []Round) []VersusRow {
	workload, baseline := rounds[0].Ours.Workload, rounds[0].Peer.Workload
	return []VersusRow{
		NewVersusRow(workload, baseline, "on SealMQ", rounds),
		NewVersusRow(workload+"_p99", baseline, "on SealMQ", rounds),
	}
}

// Figure returns a broker's median for a workload. SealMQ runs once for every two peers, so its figure is the median
// of its figures in all rows.
func (v *Versus) Figure(broker, workload string) (float64, error) {
	var all []float64
	for _, r := range v.Rows {
		if r.Workload == workload && r.Peer == broker {
			all = append(all, r.PeerMedian)
		} else if r.Workload == workload && broker == "sealmq" {
			all = append(all, r.OursMedian)
		}
	}
	if len(all) == 0 {
		return 0, fmt.Errorf("the comparison has no %s for %s", workload, broker)
	}
	return median(all), nil
}

// MedianLimits returns the median speed of the machine over several results.
func MedianLimits(all []*Report) (l Limits) {
	of := func(get func(*Limits) float64) float64 {
		var values []float64
		for _, r := range all {
			values = append(values, get(&r.Machine.Limits))
		}
		return median(values)
	}
	return Limits{
		FdatasyncP50US:  of(func(l *Limits) float64 { return l.FdatasyncP50US }),
		DiskWriteMBps:   of(func(l *Limits) float64 { return l.DiskWriteMBps }),
		AESGCMMBps:      of(func(l *Limits) float64 { return l.AESGCMMBps }),
		LoopbackTLSMBps: of(func(l *Limits) float64 { return l.LoopbackTLSMBps }),
		MemoryReadNS:    of(func(l *Limits) float64 { return l.MemoryReadNS }),
		RoundTripP50US:  of(func(l *Limits) float64 { return l.RoundTripP50US }),
	}
}

// workloadNames are the headings for people.
var workloadNames = map[string]string{
	"send": "durable sends a second", "e2e": "sent, received and acknowledged a second",
	"patterns":      "sent, received by pattern and acknowledged a second",
	"drain":         "drained from a backlog a second",
	DrainPriorities: "drained from a backlog with priorities a second",
	"latency_p99":   "99th percentile of latency at a fixed rate, ms",
	"single_p50":    "median latency of one sender that waits, ms",

	"e2e-keys":            "sent, received and acknowledged a second, with ordering keys",
	"e2e-keys_p99":        "p99 from end to end with ordering keys, ms",
	"drain-keys":          "drained from a backlog with ordering keys a second",
	"drain-keys_p99":      "p99 from a request to the ack in a backlog with ordering keys, ms",
	lowRate + "_p99":      "99th percentile of latency at 200 sends a second, ms",
	"job-rate":            "jobs that take effect a second",
	"job-rate-5ms":        "jobs that take effect a second, with a poll of 5 ms",
	"job-latency_p50":     "median time until a job takes effect, ms",
	"job-latency-5ms_p50": "median time until a job takes effect, with a poll of 5 ms, ms",

	"send-16":              "`Send` from 16 goroutines",
	"send-128":             "`Send` from 128 goroutines",
	"receive-16":           "`Receive` of one and `Ack`, from 16 goroutines",
	"topic-10":             "Copies of `Publish` to ten subscribers",
	"topic-10-shared":      "Copies of `Publish` to ten with `opens=shared`",
	"topic-10_p99":         "p99 of `Publish` to ten subscribers, ms",
	"topic-10-fanout":      "Copies of `Fanout` to ten subscribers",
	"topic-10-fanout_p99":  "p99 of `Fanout` to ten subscribers, ms",
	"topic-10-senders":     "Copies of a `Sender` for each of ten subscribers",
	"topic-10-sidecar":     "Copies of publishes to ten through a sidecar",
	"topic-10-sidecar_p99": "p99 of publishes to ten through a sidecar, ms",
	"topic-1-fanout":       "`Fanout` to one subscriber",
	"topic-1-fanout_p99":   "p99 of `Fanout` to one subscriber, ms",
	"topic-1-senders":      "A `Sender` to one subscriber",
	"topic-1":              "`Publish` to one subscriber",
	"topic-1_p99":          "p99 of `Publish` to one subscriber, ms",
	"request-shared":       "`Request` from 32 replicas that share a reply mailbox",
	"request-shared_p99":   "p99 of `Request` with a shared reply mailbox, ms",
	"request-separate":     "`Request` with a reply mailbox for each replica",
}

// Markdown returns a table for each workload.
func (v *Versus) Markdown() string {
	var b strings.Builder
	rows := slices.Concat(v.Rows, v.Within)
	order := []string{"send", "e2e", "patterns", "drain", DrainPriorities, "latency_p99", "single_p50"}
	for _, w := range slices.Concat(VariantWorkloads(), CallWorkloads(), JobWorkloads()) {
		order = append(order, w.Name, w.Name+"_p50", w.Name+"_p99")
	}
	slices.SortStableFunc(rows, func(a, b VersusRow) int {
		return cmp.Or(cmp.Compare(slices.Index(order, a.Workload), slices.Index(order, b.Workload)),
			cmp.Compare(a.Size, b.Size), cmp.Compare(a.Mailboxes, b.Mailboxes))
	})
	for i, r := range rows {
		if i == 0 || rows[i-1].Workload != r.Workload || rows[i-1].Size != r.Size ||
			rows[i-1].Mailboxes != r.Mailboxes {
			if i > 0 {
				b.WriteString("\n")
			}
			fmt.Fprintf(&b, "| %s; %s bodies, %s mailboxes | SealMQ | peer | times better (range) | rounds |\n"+
				"|---|---|---|---|---|\n",
				workloadNames[r.Workload], size(r.Size), thousands(float64(r.Mailboxes)))
		}
		round := r.medianRound()
		ours, theirs := r.format(round.Ours), r.format(round.Peer)
		fmt.Fprintf(&b, "| %s: %s | %s | %s | **%.2f** (%.2f to %.2f) | %d |\n", r.Peer, r.PeerSettings, ours, theirs,
			round.Ratio, r.RatioMin, r.RatioMax, r.Rounds)
	}
	if v.RoundTripUS+v.FsyncDelayUS > 0 {
		fmt.Fprintf(&b, "\nAdded delays: %d us per round trip, %d us per fsync.\n", v.RoundTripUS, v.FsyncDelayUS)
	}
	for _, m := range v.Missing {
		fmt.Fprintf(&b, "\n%s was not measured: %s\n", strings.TrimSpace(m.Peer+" "+m.Workload), m.Why)
	}
	return b.String()
}

func size(n int) string {
	if n >= 1<<10 && n%(1<<10) == 0 {
		return fmt.Sprintf("%d KiB", n>>10)
	}
	return fmt.Sprintf("%d B", n)
}

// thousands writes a whole number with commas between its thousands.
func thousands(v float64) string {
	digits := fmt.Sprintf("%.0f", v)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

func ratioOf(r VersusRow) string {
	digits := 1
	if r.RatioMin < 0.1 {
		digits = 2
	}
	ratio := r.medianRound().Ratio
	if ratio < 0.05 {
		return fmt.Sprintf("%.3f x (%.3f to %.3f)", ratio, r.RatioMin, r.RatioMax)
	}
	if ratio < 2 { // Near 1, a rounded ratio could hide which side is better.
		return fmt.Sprintf("%.2f x (%.2f to %.2f)", ratio, r.RatioMin, r.RatioMax)
	}
	return fmt.Sprintf("%.1f x (%.*f to %.1f)", ratio, digits, r.RatioMin, r.RatioMax)
}

func writeCells(b *strings.Builder, cells ...string) {
	fmt.Fprintf(b, "| %s |\n", strings.Join(cells, " | "))
}

func writeHeader(b *strings.Builder, titles ...string) {
	writeCells(b, titles...)
	b.WriteString(strings.Repeat("|---", len(titles)) + "|\n")
}
