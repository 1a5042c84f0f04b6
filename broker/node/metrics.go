package node

import (
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// metrics are the metrics about what a node holds.
type metrics struct {
	registerer prometheus.Registerer
	checksums  *prometheus.CounterVec
	commit     prometheus.Histogram
}

// checksumCounts has the counters of comparisons by data directory, for as long as the process runs. A node whose state
// differs is opened anew at once, and a new counter would forget that before anybody has read it.
var checksumCounts sync.Map

// newMetrics registers the metrics that exist before the node has started: checksum results and commit latency.
func newMetrics(to prometheus.Registerer, dataDir string) *metrics {
	counts, _ := checksumCounts.LoadOrStore(dataDir, prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "sealmq_checksums_total",
		Help: "Number of comparisons of this node's state with the other nodes, by result.",
	}, []string{"result"}))
	m := &metrics{registerer: to, checksums: counts.(*prometheus.CounterVec)}
	for result := differsUnknown; result <= differsDisputed; result++ {
		m.checksums.WithLabelValues(result.String())
	}
	m.commit = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "sealmq_commit_seconds", Help: "Time from proposing a log entry to its result, measured on the leader.",
		Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14),
	})
	to.MustRegister(m.checksums, m.commit)
	return m
}

// registerGauge registers a metric whose value is read when somebody asks for it.
func (m *metrics) registerGauge(labels prometheus.Labels, name, help string, value func() float64) {
	o := prometheus.GaugeOpts{Name: "sealmq_" + name, Help: help, ConstLabels: labels}
	m.registerer.MustRegister(prometheus.NewGaugeFunc(o, value))
}

// registerFlag registers a gauge that is 1 while a condition holds.
func (m *metrics) registerFlag(name, help string, holds func() bool) {
	m.registerGauge(nil, name, help, func() float64 {
		if holds() {
			return 1
		}
		return 0
	})
}

// registerMetrics registers the metrics that can be read once the node has started.
func (n *Node) registerMetrics() {
	m := n.metrics
	m.registerGauge(nil, "journal_bytes", "Total size of the journal segments.",
		func() float64 { return float64(n.journal.Stats().Bytes) })
	m.registerGauge(nil, "disk_free_bytes", "Free space on the disk of the data directory.",
		func() float64 { return float64(n.disks.Space.Usage().Free) })
	m.registerGauge(nil, "disk_size_bytes", "Size of the disk of the data directory.",
		func() float64 { return float64(n.disks.Space.Usage().Total) })
	m.registerGauge(nil, "disk_room_bytes", "Disk space available for new messages before the cluster refuses sends.",
		func() float64 { return float64(n.Disk().Room) })
	m.registerGauge(nil, "disk_reserve_bytes",
		"Disk space that the node reserves for use when the disk is full. 0 after the reserve is released.",
		func() float64 { return float64(n.Disk().Reserve) })
	m.registerFlag("disk_stalled", "1 while a write to the journal has been pending for 5 seconds, otherwise 0.",
		n.Stalled)
	m.registerFlag("disk_slow", "1 while this node's disk is far slower than those of the other nodes, otherwise 0.",
		n.disks.Speed.IsSlow)
	m.registerGauge(nil, "peers_differing",
		"Number of other nodes that differ from this node in a setting that must be identical.",
		func() float64 { return float64(n.alike.count.Load()) })
	m.registerGauge(nil, "peers_missing",
		"Number of other nodes that are disconnected from this node, are missing data, or are not voters.",
		func() (missing float64) {
			for _, p := range n.MemberStatuses() {
				if p.Node != n.o.Node && (!p.Reachable || p.Lacks != LacksNothing || p.NoVote) {
					missing++
				}
			}
			return missing
		})
	m.registerGauge(nil, "clock_offset_seconds",
		"How far this node's clock is ahead of the median of all nodes. 0 while within the tolerance.",
		func() float64 { return -n.clock.offset().Seconds() })
	m.registerGauge(nil, "time_held_seconds", "Size of an unconfirmed forward jump of the cluster's time.",
		func() float64 { return n.TimeState().Held.Seconds() })
	m.registerGauge(nil, "time_ahead_seconds",
		"How far the cluster's time is ahead of the nodes' clocks. 0 if the difference is small.",
		func() float64 { return n.TimeState().Ahead.Seconds() })
	m.registerFlag("cluster_closed", "1 while a restored cluster is waiting for sealmq backup open, otherwise 0.",
		n.backups.Closed)
	m.registerGauge(nil, "data_key_age_seconds", "Age of the oldest data key that is not retired.",
		func() float64 { return time.Since(n.keys.Status().Oldest).Seconds() })
	m.registerGauge(nil, "erasures_pending", "Number of erased mailboxes whose keys are still on this node's disk.",
		func() float64 { return float64(n.erasures.CountPending()) })
	m.registerGauge(nil, "backup_oldest_secrets_age_seconds",
		"Age of the oldest mailbox secrets that the last backup found at the destination. 0 if there are none, "+
			"several decades if unknown.",
		n.erasures.OldestSecretsAge)
	m.registerGauge(nil, "live_bytes",
		"Total size of the messages that have not been acknowledged, expired or deleted.",
		func() float64 { return float64(n.bodies.LiveBytes()) })
	dead := func(count func(storage.DeadCounts) uint64) func() float64 {
		return func() float64 {
			sum := uint64(0)
			for g := range n.heldReplicas() {
				if counts := g.dead.Load(); counts != nil {
					sum += count(*counts)
				}
			}
			return float64(sum)
		}
	}
	m.registerGauge(nil, "dead_messages",
		"Number of dead letters, counted hourly, in the groups that this node holds.",
		dead(func(c storage.DeadCounts) uint64 { return c.All }))
	m.registerGauge(nil, "dead_messages_ending", "Number of dead letters that will expire within a day.",
		dead(func(c storage.DeadCounts) uint64 { return c.Soon }))
	m.registerEndedCounter("expired", "because their TTL expired", func(e storage.Ended) uint64 { return e.Expired }, n)
	m.registerEndedCounter("dropped", "to make space for newer messages",
		func(e storage.Ended) uint64 { return e.Dropped }, n)
	for _, kind := range storage.Kinds() {
		m.registerGauge(nil, kind.String()+"_bytes", "Disk space used by the store "+kind.String()+".",
			func() float64 { return float64(n.storeBytes(kind)) })
	}
	m.registerGauge(nil, "memory_entries_bytes", "Memory used by cached log entries.",
		func() float64 { return float64(n.host.CachedBytes()) })
	m.registerGauge(nil, "memory_proposals_bytes", "Memory used by commands that are proposed but not yet applied.",
		func() float64 {
			sum := 0
			for g := range n.heldGroups() {
				sum += g.proposer.pendingBytes()
			}
			return float64(sum)
		})
	m.registerer.MustRegister(&fsyncCollector{n.journal,
		prometheus.NewDesc("sealmq_fsync_seconds", "Duration of the journal's fdatasync calls.", nil, nil)})
	m.registerer.MustRegister(newGroupMetrics(n))
}

// registerEndedCounter registers a count of messages that were removed unread since the node started, in the groups
// that it has held. The sums that the groups keep would not do: after a crash they are a little lower for a moment,
// which looks as if the count had begun anew.
func (m *metrics) registerEndedCounter(name, why string, count func(storage.Ended) uint64, n *Node) {
	m.registerer.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "sealmq_messages_" + name + "_total",
		Help: "Number of unacknowledged messages that were removed " + why + ", in the groups that this node holds.",
	}, func() (sum float64) {
		for _, g := range n.mail {
			sum += float64(count(g.totalEnded()))
		}
		return sum
	}))
}

// groupMetrics are the gauges of each group that the node holds.
type groupMetrics struct {
	node                           *Node
	leading, term, commit, applied *prometheus.Desc
}

// newGroupMetrics returns the collector of each held group's leadership, term and indexes.
func newGroupMetrics(n *Node) *groupMetrics {
	describe := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("sealmq_"+name, help, []string{"group"}, nil)
	}
	return &groupMetrics{
		n, describe("group_leading", "1 if this node leads the group, otherwise 0."),
		describe("group_term", "Raft term."), describe("group_commit_index", "Raft commit index."),
		describe("group_applied_index", "Index of the last log entry that this node has applied."),
	}
}

func (m *groupMetrics) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(m, to) }

func (m *groupMetrics) Collect(to chan<- prometheus.Metric) {
	for g := range m.node.heldGroups() {
		gauge := func(desc *prometheus.Desc, value uint64) {
			to <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(value), fmt.Sprint(g.id))
		}
		at, leading := g.log.Status(), uint64(0)
		if at.Leading {
			leading = 1
		}
		gauge(m.leading, leading)
		gauge(m.term, at.Term)
		gauge(m.commit, at.Commit)
		gauge(m.applied, at.Applied)
	}
}

// fsyncCollector is the journal's histogram of fsyncs, in the form that the registry needs.
type fsyncCollector struct {
	journal *journal.Journal
	desc    *prometheus.Desc
}

func (f *fsyncCollector) Describe(to chan<- *prometheus.Desc) { to <- f.desc }

func (f *fsyncCollector) Collect(to chan<- prometheus.Metric) {
	stats := f.journal.Stats().Fsync
	bounds := journal.FsyncBounds()
	buckets := make(map[float64]uint64, len(bounds))
	count := uint64(0)
	for i, n := range stats.Counts {
		count += n
		if i < len(bounds) {
			buckets[bounds[i].Seconds()] = count
		}
	}
	to <- prometheus.MustNewConstHistogram(f.desc, count, stats.Sum.Seconds(), buckets)
}
