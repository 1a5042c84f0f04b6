package bench

import (
	"runtime"
	"slices"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Report is the result of one workload on one target. Its JSON form is read by scripts and by `bench compare`. A figure
// that was not measured is absent.
type Report struct {
	Kind     string   `json:"kind"` // BenchRun
	Workload string   `json:"workload"`
	Target   string   `json:"target"`
	Version  string   `json:"version"`
	Settings Settings `json:"settings"`
	Machine  Machine  `json:"machine"`
	Runs     []Run    `json:"runs"`

	PerSecMedian float64 `json:"per_s_median"`
	PerSecMin    float64 `json:"per_s_min"`
	PerSecMax    float64 `json:"per_s_max"`

	Failovers []Failovers `json:"failovers,omitempty"` // only for recover with a series of faults
	Idle      []IdleNode  `json:"idle,omitempty"`      // only for idle

	MemorySlope *MemorySlope    `json:"memory_slope,omitempty"` // only for mailboxes with several runs
	Connections *ConnectionsRun `json:"connections,omitempty"`  // only for connections

	// Only workloads with sidecars set these. They are the mean number of messages in a request, with the warm-up.
	PerSend    float64 `json:"messages_per_send,omitempty"`
	PerReceive float64 `json:"messages_per_receive,omitempty"`
}

// Settings describe the load.
type Settings struct {
	Size      int     `json:"size"`
	Senders   int     `json:"senders"`
	InFlight  int     `json:"inflight"`
	Mailboxes int     `json:"mailboxes"`
	Rate      int     `json:"rate,omitempty"`          // messages per second; absent if there was no limit
	Backlog   int64   `json:"backlog_bytes,omitempty"` // bytes of bodies queued before a run
	IDs       string  `json:"ids"`                     // counted or keyed
	WarmupS   float64 `json:"warmup_s"`
	DurationS float64 `json:"duration_s"`
	EveryS    float64 `json:"every_s,omitempty"`
	RestS     float64 `json:"rest_s,omitempty"`
	Runs      int     `json:"runs"`
	Seed      uint64  `json:"seed"`
	Nodes     int     `json:"nodes,omitempty"`
	Groups    int     `json:"groups,omitempty"` // mail groups; absent for an existing cluster
	// JournalBytes is the size limit of each node's journal. It is absent if the limit is a tenth of the disk.
	JournalBytes int64 `json:"journal_bytes,omitempty"`
	// RoundTripUS and FsyncDelayUS are the [Delays] that were asked for. [Limits] has the measured ones.
	RoundTripUS  int64  `json:"round_trip_us,omitempty"`
	FsyncDelayUS int64  `json:"fsync_delay_us,omitempty"`
	Cluster      string `json:"cluster"` // "own" if the benchmark started it, otherwise the context's name
	// Placement maps "client" and the nodes' names to the CPUs that they were pinned to. It is absent without pinning.
	Placement map[string]int `json:"placement,omitempty"`
}

// Machine describes the machine that ran a benchmark.
type Machine struct {
	CPU   string `json:"cpu,omitempty"`
	Cores int    `json:"cores"`
	OS    string `json:"os"`
	Limits
}

// Limits are the speed of the machine itself, measured in the same minute as the load. MB are 1,000,000 bytes.
type Limits struct {
	FdatasyncP50US  float64 `json:"fdatasync_p50_us,omitempty"`  // 4 KiB into preallocated space
	DiskWriteMBps   float64 `json:"disk_write_mbps,omitempty"`   // sequential writes, synced at the end
	AESGCMMBps      float64 `json:"aes_gcm_mbps,omitempty"`      // AES-256-GCM on one CPU, 16 KiB at a time
	LoopbackTLSMBps float64 `json:"loopback_tls_mbps,omitempty"` // one connection, with one CPU at each end
	MemoryReadNS    float64 `json:"memory_read_ns,omitempty"`    // one word, when 8 MiB are read in random order
	RoundTripP50US  float64 `json:"round_trip_p50_us,omitempty"` // between two servers, if a delay was added
}

// Run is the result of one run.
type Run struct {
	Messages  int64   `json:"messages"`
	Seconds   float64 `json:"seconds"`
	PerSec    float64 `json:"per_s"`
	LatencyUS Latency `json:"latency_us"`
	Errors    int64   `json:"errors"`
	PerSecond []int64 `json:"per_second,omitempty"` // messages in each full second

	DiskBytesPerPayloadByte float64 `json:"disk_bytes_per_payload_byte,omitempty"` // written by all nodes together
	// WireBytesPerMessage counts all traffic on the loopback interface, between client and nodes and among nodes.
	WireBytesPerMessage  float64 `json:"wire_bytes_per_message,omitempty"`
	CPUPerMillion        float64 `json:"cpu_s_per_million,omitempty"` // client, sidecars and nodes together
	ClientCPUPerMillion  float64 `json:"client_cpu_s_per_million,omitempty"`
	NodesCPUPerMillion   float64 `json:"nodes_cpu_s_per_million,omitempty"`
	SidecarCPUPerMillion float64 `json:"sidecar_cpu_s_per_million,omitempty"`
	RSSBytes             int64   `json:"rss_bytes,omitempty"` // of the largest node at the end of the run
	AllocsPerMessage     float64 `json:"allocs_per_message"`  // of the client
	// NodesAllocatedBytesPerMessage is the heap memory that all nodes together allocated, if they report it.
	NodesAllocatedBytesPerMessage float64 `json:"nodes_allocated_bytes_per_message,omitempty"`
	// OthersCPUShare is the fraction of the machine's CPU time that processes outside the benchmark used.
	OthersCPUShare float64 `json:"others_cpu_share,omitempty"`

	// Only workloads that stop nodes set these. Failover and restart are the longest time that a message had to wait,
	// counted from when it was due or, in the mailboxes workload, from the kill.
	FailoverS float64 `json:"failover_s,omitempty"`
	CatchUpS  float64 `json:"catch_up_s,omitempty"` // until a killed node had caught up
	RestartS  float64 `json:"restart_s,omitempty"`

	// Only the mailboxes workload sets these. Its per_s and CPU times are per mailbox.
	Mailboxes             int64   `json:"mailboxes,omitempty"`
	MemoryBytesPerMailbox float64 `json:"memory_bytes_per_mailbox,omitempty"` // of the largest node
	DiskBytesPerMailbox   float64 `json:"disk_bytes_per_mailbox,omitempty"`   // of a node, with its journal
	RecordsRead           int64   `json:"records_read,omitempty"`             // of a sample, after the restart
	FirstLeaseS           float64 `json:"first_lease_s,omitempty"`            // from the kill of a leader

	Backup   *BackupRun   `json:"backup,omitempty"`
	Schedule *ScheduleRun `json:"schedule,omitempty"`
	Backlog  *BacklogRun  `json:"backlog,omitempty"`
}

// Latency is the latency of messages, as defined by their workload. See [Workload.Long].
type Latency struct {
	P50  int64 `json:"p50"`
	P99  int64 `json:"p99"`
	P999 int64 `json:"p999"`
	Max  int64 `json:"max"`
}

func newReport(workload string, o Options) *Report {
	ids := "counted"
	if o.Keyed {
		ids = "keyed"
	}
	return &Report{
		Kind: "BenchRun", Workload: workload,
		Settings: Settings{
			Size: o.Size, Senders: o.Senders, InFlight: o.InFlight, Mailboxes: o.Mailboxes, Rate: o.Rate,
			Backlog: o.Backlog,
			IDs:     ids,
			WarmupS: o.Warmup.Seconds(), DurationS: o.Duration.Seconds(), Runs: o.Runs, Seed: o.Seed,
		},
		Machine: DescribeMachine(),
	}
}

// DescribeMachine returns this machine, without its limits.
func DescribeMachine() Machine {
	return Machine{CPU: cpuName(), Cores: runtime.NumCPU(), OS: runtime.GOOS}
}

// summarize fills the figures over all runs.
func (r *Report) summarize() {
	rates := make([]float64, len(r.Runs))
	for i, run := range r.Runs {
		rates[i] = run.PerSec
	}
	r.PerSecMedian, r.PerSecMin, r.PerSecMax = Spread(rates)
}

// Spread returns the median, minimum and maximum of values, or zeros if there are none.
func Spread(values []float64) (median, least, most float64) {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	if n == 0 {
		return 0, 0, 0
	}
	return (sorted[(n-1)/2] + sorted[n/2]) / 2, sorted[0], sorted[n-1]
}

// newHistogram returns a histogram for 1 us to 10 minutes with three significant digits.
func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, 600_000_000, 3) }

func latency(h *hdrhistogram.Histogram) Latency {
	return Latency{
		P50: h.ValueAtPercentile(50), P99: h.ValueAtPercentile(99), P999: h.ValueAtPercentile(99.9), Max: h.Max(),
	}
}
