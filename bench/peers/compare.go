package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/bench"
)

// comparison measures SealMQ and its peers by turns, each in processes of its own.
type comparison struct {
	sealmq    string // path of the binary
	self      string // path of this program
	peers     []string
	workloads []string
	sizes     []int
	mailboxes []int
	rounds    int
	out       string
	duration  time.Duration
	warmup    time.Duration
	backlog   int64
	delays    bench.Delays

	latencyDuration time.Duration // 0 for duration

	rows    map[row][]bench.Round
	order   []row
	missing []bench.Missing
	ours    []*bench.Report
}

// baselines has, for some workloads, other workloads on SealMQ that it is compared with.
var baselines = map[string][]string{
	"topic-10": {"topic-10-senders"}, "topic-10-fanout": {"topic-10-senders"},
	"topic-1": {"topic-1-senders", "send-16"}, "topic-1-fanout": {"topic-1-senders"},
	"topic-10-sidecar": {"topic-10-senders"}, "request-shared": {"request-separate"},
	"e2e-keys": {"e2e"}, "drain-keys": {"drain"},
}

// row identifies one row of the result. Its peer is a broker, or one of the workload's baselines.
type row struct {
	peer, workload  string
	size, mailboxes int
}

func compare(ctx context.Context, args []string) error {
	c := comparison{rows: map[row][]bench.Round{}}
	var all, brokers []string
	for _, p := range peers {
		all = append(all, p.name)
		if !p.ifNamed {
			brokers = append(brokers, p.name)
		}
	}
	f := flag.NewFlagSet("compare", flag.ContinueOnError)
	f.StringVar(&c.sealmq, "sealmq", defaultSealMQ, "path of the sealmq `binary`")
	names := f.String("peers", strings.Join(brokers, ","),
		"`names` of the peers, which may include no-broker, river and sealmq-one-group")
	workloads := f.String("workloads", "e2e,latency,send",
		"`names` of the workloads, run in this order; sends leave a backlog; calls, topics and jobs stand for several")
	sizes := f.String("sizes", "1024", "body sizes in `bytes`")
	mailboxes := f.String("mailboxes", "4", "`numbers` of mailboxes")
	f.IntVar(&c.rounds, "rounds", 5, "number of `times` to repeat each measurement")
	f.DurationVar(&c.duration, "duration", 3*time.Second, "`time` of each measurement")
	f.DurationVar(&c.latencyDuration, latencyFlag, 0, latencyUsage)
	f.DurationVar(&c.warmup, "warmup", time.Second, "`time` under load before each measurement")
	f.Int64Var(&c.backlog, "backlog", defaultBacklog, "total `bytes` of the messages that are stored before a run")
	c.delays.Define(f)
	f.StringVar(&c.out, "out", "", "`file` for the BenchCompare document (default: standard output)")
	if err := cmp.Or(f.Parse(args), noArguments(f)); err != nil {
		return err
	}
	c.peers, c.workloads = strings.Split(*names, ","), splitWorkloads(*workloads)
	var err, failed error
	c.sizes, err = numbers(*sizes)
	c.mailboxes, failed = numbers(*mailboxes)
	if err := errors.Join(err, failed); err != nil {
		return err
	}
	for _, name := range c.peers {
		if !slices.Contains(all, name) {
			return fmt.Errorf("unknown peer %q; the peers are %s", name, strings.Join(all, ", "))
		}
	}
	flags := c.loadFlags(c.workloads, c.sizes[0], 1)
	if c.latencyDuration != 0 && !slices.Contains(flags, "--"+latencyFlag) {
		return fmt.Errorf("--%s does not apply to %s", latencyFlag, strings.Join(c.workloads, " or "))
	}
	if _, err := newSession(&sealmqPeer, c.workloads, flags); err != nil {
		return err
	}
	c.sealmq, err = findSealMQ(c.sealmq)
	c.self, failed = os.Executable()
	if err := errors.Join(err, failed); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(c.out), 0o755); err != nil { // fail before anything is measured
		return err
	}
	return c.run(ctx)
}

func numbers(text string) (all []int, err error) {
	for part := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(part)
		if err != nil || n <= 0 {
			return nil, fmt.Errorf("%q is not a number above zero", part)
		}
		all = append(all, n)
	}
	return all, nil
}

// run measures everything, round by round. If it is stopped, it still reports what it has measured.
func (c *comparison) run(ctx context.Context) error {
	err := c.measureAll(ctx)
	if len(c.ours) == 0 {
		return errors.Join(err, errors.New("nothing was measured"))
	}
	if len(c.rows) == 0 {
		err = errors.Join(err, errors.New("no peer was measured"))
	}
	for _, m := range c.missing {
		if m.Peer == ours {
			err = errors.Join(err, fmt.Errorf("%s failed on SealMQ: %s", m.Workload, m.Why))
		}
	}
	return errors.Join(err, c.report())
}

// measureAll runs every peer right before or right after SealMQ. Two peers share one run of SealMQ, between them. Every
// other round runs in the opposite order.
func (c *comparison) measureAll(ctx context.Context) error {
	for round := range c.rounds {
		for _, size := range c.sizes {
			for _, mailboxes := range c.mailboxes {
				for pair := range slices.Chunk(c.peers, 2) {
					names := slices.Insert(slices.Clone(pair), len(pair)/2, ours)
					if round%2 > 0 {
						slices.Reverse(names)
					}
					if err := c.measure(ctx, round, names, size, mailboxes); err != nil {
						return err
					}
				}
			}
		}
		reverseTopics(c.workloads)
	}
	return nil
}

// reverseTopics reverses each series of topic workloads. They are compared with each other on one cluster, so none may
// always have the newer nodes. They leave no backlog, which makes any order valid.
func reverseTopics(workloads []string) {
	start := 0
	for i, name := range workloads {
		if !strings.HasPrefix(name, "topic-") {
			slices.Reverse(workloads[start:i])
			start = i + 1
		}
	}
	slices.Reverse(workloads[start:])
}

// workloadsOf returns the workloads in which a system is compared with others. SealMQ leaves out a workload if none
// of these peers supports it, but another peer of the comparison does.
func (c *comparison) workloadsOf(name string, turns []string) []string {
	return slices.DeleteFunc(slices.Clone(c.workloads), func(workload string) bool {
		supports := func(name string) bool {
			return name != ours && findPeer(name).supports(bench.PeerWorkload(workload))
		}
		if name != ours {
			return !supports(name)
		}
		return !slices.ContainsFunc(turns, supports) && slices.ContainsFunc(c.peers, supports)
	})
}

// measure runs the workloads on a new cluster of one system after another, and adds a round to the rows.
func (c *comparison) measure(ctx context.Context, round int, names []string, size, mailboxes int) error {
	reports, failures := map[row]*bench.Report{}, map[string]error{}
	for _, name := range names {
		workloads := c.workloadsOf(name, names)
		if len(workloads) == 0 {
			continue
		}
		all, err := reportsOf(ctx, c.command(name, workloads, size, mailboxes))
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "round %d: %s: %v\n", round+1, name, err)
			failures[name] = err
		}
		for i := range all {
			reports[row{name, all[i].Workload, size, mailboxes}] = &all[i]
		}
	}
	reportOf := func(name, workload string) *bench.Report {
		return reports[row{name, workloadOn(name, workload), size, mailboxes}]
	}
	for _, name := range names {
		for _, workload := range c.workloadsOf(name, names) {
			r, own := row{name, workload, size, mailboxes}, reportOf(ours, workload)
			switch {
			case reportOf(name, workload) == nil:
				c.miss(r, failures[name])
			case name == ours:
				c.ours = append(c.ours, own)
				for _, r.peer = range baselines[workload] {
					if baseline := reportOf(ours, r.peer); baseline != nil {
						c.add(r, bench.Round{Ours: own, Peer: baseline}, round)
					}
				}
			case own != nil:
				c.add(r, bench.Round{Ours: own, Peer: reportOf(name, workload)}, round)
			}
		}
	}
	if len(c.ours) == 0 && failures[ours] != nil {
		return fmt.Errorf("the SealMQ run failed: %w", failures[ours])
	}
	return nil
}

func (c *comparison) add(r row, pair bench.Round, round int) {
	if c.rows[r] == nil {
		c.order = append(c.order, r)
	}
	c.rows[r] = append(c.rows[r], pair)
	v := bench.NewVersusRow(r.workload, r.peer, "", []bench.Round{pair})
	fmt.Fprintf(os.Stderr, "round %d of %d: %s, %d B, %d mailboxes: %.0f, %s %.0f, ratio %.2f\n", round+1, c.rounds,
		v.Workload, r.size, pair.Ours.Settings.Mailboxes, v.OursMedian, r.peer, v.PeerMedian, v.RatioMedian)
}

// A sender has at most maxInFlight messages and maxInFlightBytes in flight. With more bytes, four senders would exceed
// the 64 MiB that a NATS server buffers for a connection.
const maxInFlight, maxInFlightBytes = 500, 8 << 20

// loadFlags returns the flags of some workloads, which are the same for SealMQ and its peers.
func (c *comparison) loadFlags(workloads []string, size, mailboxes int) (flags []string) {
	add := func(name string, value any) {
		if slices.ContainsFunc(workloads, func(workload string) bool {
			w, _ := findWorkload(workload) // newSession reports an unknown one.
			return usesFlag(w, name)
		}) {
			flags = append(flags, "--"+name, fmt.Sprint(value))
		}
	}
	add("runs", 1)
	add("size", size)
	add("mailboxes", mailboxes)
	add("inflight", max(min(maxInFlight, maxInFlightBytes/size), 1))
	add("duration", c.duration)
	if c.latencyDuration != 0 {
		add(latencyFlag, c.latencyDuration)
	}
	add("warmup", c.warmup)
	add("backlog", c.backlog)
	if c.delays.RoundTrip != 0 || c.delays.Fsync != 0 {
		add("round-trip", c.delays.RoundTrip)
		add("fsync-delay", c.delays.Fsync)
	}
	return flags
}

// workloadOn returns what a system runs for a workload of the comparison.
func workloadOn(name, workload string) string {
	if name == ours {
		return workload
	}
	return bench.PeerWorkload(workload)
}

// command returns the command that runs workloads on a system. The machine is measured only before SealMQ's.
func (c *comparison) command(name string, workloads []string, size, mailboxes int) []string {
	var own []string
	if name != ours {
		own = append(own, "--machine=false")
	}
	if findPeer(name).sealmq {
		own = append(own, "--sealmq="+c.sealmq)
	}
	var runs []string
	for _, workload := range workloads {
		if run := workloadOn(name, workload); !slices.Contains(runs, run) {
			runs = append(runs, run)
		}
	}
	command := []string{c.self, "run", name, strings.Join(runs, ",")}
	return slices.Concat(command, own, c.loadFlags(workloads, size, mailboxes))
}

// miss notes that a row could not be measured. The reason is the line of err that is about its workload, or else all of
// err.
func (c *comparison) miss(r row, err error) {
	why := fmt.Sprint(err)
	for line := range strings.Lines(why) {
		if rest, ok := strings.CutPrefix(strings.TrimPrefix(line, "peers: "), workloadOn(r.peer, r.workload)+": "); ok {
			why = strings.TrimSpace(rest)
			break
		}
	}
	m := bench.Missing{Peer: r.peer, Workload: r.workload, Size: r.size, Mailboxes: r.mailboxes, Why: why}
	if !slices.Contains(c.missing, m) {
		c.missing = append(c.missing, m)
	}
}

// reportsOf runs a command that prints BenchRun documents. It may return reports together with an error.
func reportsOf(ctx context.Context, command []string) ([]bench.Report, error) {
	var stderr bytes.Buffer
	c := exec.CommandContext(ctx, command[0], command[1:]...)
	c.Cancel = func() error { return c.Process.Signal(os.Interrupt) } // then it ends its servers
	c.WaitDelay = 10 * time.Second
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		err = errors.New(cmp.Or(strings.TrimSpace(strings.TrimPrefix(stderr.String(), "peers: ")), err.Error()))
	}
	if err != nil && len(out) == 0 {
		return nil, err
	}
	reports, failed := bench.ReadReports(bytes.NewReader(out))
	reports = slices.DeleteFunc(reports, func(r bench.Report) bool {
		if r.PerSecMin == 0 {
			failed = errors.Join(failed, fmt.Errorf("%s: a run completed no messages", r.Workload))
		}
		return r.PerSecMin == 0
	})
	return reports, errors.Join(err, failed)
}

// report writes the result of all rounds.
func (c *comparison) report() error {
	v := bench.Versus{Kind: "BenchCompare", Version: c.ours[0].Version, Machine: c.ours[0].Machine, Missing: c.missing}
	v.Setup, v.Unpinned = sealmqPeer.settings, true
	v.Machine.Limits = bench.MedianLimits(c.ours)
	v.RoundTripUS, v.FsyncDelayUS = c.ours[0].Settings.RoundTripUS, c.ours[0].Settings.FsyncDelayUS
	for _, l := range c.order {
		rounds := c.rows[l]
		if findPeer(l.peer) == nil {
			v.Within = append(v.Within, bench.NewWithinRows(rounds)...)
			continue
		}
		settings := rounds[0].Peer.Version + ", " + findPeer(l.peer).settings
		v.Rows = append(v.Rows, bench.NewVersusRow(l.workload, l.peer, settings, rounds))
	}
	b, err := json.MarshalIndent(&v, "", " ")
	if err != nil {
		return err
	}
	if c.out == "" {
		fmt.Println(string(b))
	} else if err := os.WriteFile(c.out, append(b, '\n'), 0o644); err != nil {
		return err
	}
	fmt.Println(v.Markdown())
	return nil
}
