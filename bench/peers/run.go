package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/internal/sys/process"
)

// heapBytes is how much heap the load generator has on huge pages, as in `sealmq bench`.
const heapBytes = 2 << 30

// session is one start of a peer, with the workloads that run on it one after another.
type session struct {
	peer   *peer
	loads  []load
	delays bench.Delays

	measureMachine, text bool
	sealmq, profiles     string
	latencyDuration      time.Duration
}

// load is a workload with its settings.
type load struct {
	workload bench.Workload
	options  bench.Options
}

// runPeer starts a peer and runs one workload after another on it. If a workload fails, the others still run, and the
// error says why it failed.
func runPeer(ctx context.Context, name, workloads string, args []string) error {
	p := findPeer(name)
	if p == nil {
		return fmt.Errorf("there is no peer %q", name)
	}
	r, err := newSession(p, splitWorkloads(workloads), args)
	if err != nil {
		return err
	}
	for _, err := range []error{process.ScheduleAsBatch(), process.HeapOnHugePages(heapBytes)} {
		if err != nil {
			fmt.Fprintln(os.Stderr, "peers: cannot apply the system settings of sealmq bench:", err)
		}
	}
	defer r.delays.Close()
	if err := r.delays.SlowFsync(); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "peers-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var limits bench.Limits
	if r.measureMachine {
		if limits, err = bench.MeasureLimits(dir); err != nil {
			return err
		}
	}
	s := &servers{dir: dir, delays: &r.delays, sealmq: r.sealmq}
	defer s.stop()
	if r.profiles != "" {
		if s.profiles, err = filepath.Abs(filepath.Join(r.profiles, "unfinished")); err != nil {
			return err
		}
	}
	target, err := p.start(ctx, s)
	if err != nil {
		return err
	}
	var failed []error
	for _, l := range r.loads {
		report, err := l.measure(ctx, s, target)
		if err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", l.workload.Name, err))
			continue
		}
		report.Target, report.Version, report.Machine.Limits = name, s.version, limits
		report.Settings.Cluster, report.Settings.Nodes = "own", len(s.dirs)
		r.delays.Note(report)
		if err := r.printReport(report); err != nil {
			return err
		}
	}
	return errors.Join(failed...)
}

// measure runs the workload. Its profiles end up in a directory with its name.
func (l load) measure(ctx context.Context, s *servers, target bench.Target) (*bench.Report, error) {
	rest(ctx, l.workload)
	l.options.Usage, l.options.Dirs = s.usage, s.dirs
	if s.profiles == "" {
		return l.workload.Run(ctx, target, l.options)
	}
	finished := filepath.Join(filepath.Dir(s.profiles), l.workload.Name)
	for _, dir := range []string{s.profiles, finished} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, err
		}
	}
	l.options.Measuring = bench.Profile(s.profiles, s.sockets)
	report, err := l.workload.Run(ctx, target, l.options)
	if err != nil {
		return nil, err
	}
	return report, moveFiles(s.profiles, finished)
}

// moveFiles moves all files of a directory into another one, and removes the first.
func moveFiles(from, to string) error {
	files, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := os.Rename(filepath.Join(from, f.Name()), filepath.Join(to, f.Name())); err != nil {
			return err
		}
	}
	return os.Remove(from)
}

func (r *session) printReport(report *bench.Report) error {
	if !r.text {
		return json.NewEncoder(os.Stdout).Encode(report)
	}
	for _, run := range report.Runs {
		fmt.Printf("%-16s %7.0f/s  p50 %6.1f ms  p99 %6.1f ms  CPU us: client %4.0f, servers %4.0f  others %.0f%%\n",
			report.Workload, run.PerSec, float64(run.LatencyUS.P50)/1000, float64(run.LatencyUS.P99)/1000,
			run.ClientCPUPerMillion, run.NodesCPUPerMillion, 100*run.OthersCPUShare)
	}
	return nil
}

// restTime is how long a disk that several machines share takes to recover from a full load. Without a rest, the
// latencies that are measured next are several times as long.
const restTime = 3 * time.Second

// shortRestTime precedes a measurement of throughput, whose own warm-up loads the disk fully anyway.
const shortRestTime = time.Second

// rest waits before a measurement, so that the load before it does not affect the result.
func rest(ctx context.Context, w bench.Workload) {
	pause := shortRestTime
	if w.Rate > 0 || w.Name == "single" {
		pause = restTime
	}
	syscall.Sync()
	select {
	case <-time.After(pause):
	case <-ctx.Done():
	}
}

// defaultBacklog is the size of the bodies that are drained. The slowest peer needs about 20 s to fill and drain it.
const defaultBacklog = 64 << 20

// workloadSets are the names that stand for several workloads.
var workloadSets = map[string][]bench.Workload{
	"calls": bench.CallWorkloads(), "topics": bench.TopicWorkloads(), "jobs": bench.JobWorkloads(),
}

// splitWorkloads returns the names in a list, with the members of each of the [workloadSets] in its place.
func splitWorkloads(list string) (names []string) {
	for name := range strings.SplitSeq(list, ",") {
		if workloadSets[name] == nil {
			names = append(names, name)
			continue
		}
		for _, w := range workloadSets[name] {
			names = append(names, w.Name)
		}
	}
	return names
}

// findWorkload returns a workload that peers can run.
func findWorkload(name string) (bench.Workload, error) {
	all := slices.Concat(bench.Workloads(), bench.VariantWorkloads(), bench.CallWorkloads(), bench.JobWorkloads())
	for _, w := range all {
		if w.Name == name && !w.Own || w.Name == "drain" && (name == w.Name || name == bench.DrainPriorities) {
			w.Name = name
			return w, nil
		}
	}
	return bench.Workload{}, fmt.Errorf("there is no workload %q for peers", name)
}

// usesFlag reports whether a flag has an effect on a workload.
func usesFlag(w bench.Workload, name string) bool {
	return !slices.Contains(w.Unused, name) && (w.Fills || name != "backlog") && (w.Rate > 0 || name != latencyFlag)
}

// latencyFlag lengthens the workloads with a fixed rate. In a short run, a single stall decides their p99.
const latencyFlag, latencyUsage = "latency-duration", "`time` of each measurement at a fixed rate (default: --duration)"

// defineFlags returns the flags of a load, with those that all loads of the session share.
func (r *session) defineFlags(o *bench.Options) *flag.FlagSet {
	f := flag.NewFlagSet("run", flag.ContinueOnError)
	f.BoolVar(&r.measureMachine, "machine", true, "also measure the speed of the machine")
	f.BoolVar(&r.text, "text", false, "print a line for each run instead of JSON")
	f.DurationVar(&r.latencyDuration, latencyFlag, 0, latencyUsage)
	if r.peer.sealmq {
		f.StringVar(&r.sealmq, "sealmq", defaultSealMQ, "path of the sealmq `binary`")
		f.StringVar(&r.profiles, "profile", "", "`directory` for profiles of the client and the nodes")
	}
	f.Int64Var(&o.Backlog, "backlog", defaultBacklog, "total `bytes` of the messages that are stored before a run")
	o.Define(f)
	r.delays.Define(f)
	return f
}

// newSession checks the workloads and the flags. A flag must have an effect on at least one of the workloads.
func newSession(p *peer, workloads, args []string) (*session, error) {
	r := &session{peer: p, delays: bench.Delays{Helper: []string{"delay"}}}
	f := r.defineFlags(new(bench.Options))
	if err := cmp.Or(f.Parse(args), noArguments(f)); err != nil {
		return nil, err
	}
	given := map[string]string{}
	f.Visit(func(f *flag.Flag) { given[f.Name] = f.Value.String() })
	for _, name := range workloads {
		l, err := newLoad(p, name, given)
		if err != nil {
			return nil, err
		}
		r.loads = append(r.loads, l)
	}
	if err := checkOrder(r.loads); err != nil {
		return nil, err
	}
	for name := range given {
		if !slices.ContainsFunc(r.loads, func(l load) bool { return usesFlag(l.workload, name) }) {
			return nil, fmt.Errorf("--%s does not apply to %s", name, strings.Join(workloads, " or "))
		}
	}
	if r.delays.RoundTrip > 0 && !p.sealmq && !strings.HasPrefix(p.name, "nats") {
		return nil, fmt.Errorf("a round trip can be added only to SealMQ and NATS, not to %s", p.name)
	}
	return r, r.delays.Check()
}

// checkOrder refuses a workload that would receive the backlog of an earlier one. Calls and jobs have mailboxes of
// their own, and so do not use --mailboxes.
func checkOrder(loads []load) error {
	sent := ""
	for _, l := range loads {
		if !l.workload.Receives {
			sent = l.workload.Name
		} else if sent != "" && usesFlag(l.workload, "mailboxes") {
			return fmt.Errorf("%s must come before %s, which leaves a backlog", l.workload.Name, sent)
		}
	}
	return nil
}

// newLoad returns a workload with those of the given flags that it uses.
func newLoad(p *peer, name string, given map[string]string) (l load, err error) {
	if l.workload, err = findWorkload(name); err != nil {
		return l, err
	}
	if !p.supports(name) {
		return l, fmt.Errorf("%s does not support %s", p.name, name)
	}
	l.options = bench.Options{Rate: l.workload.Rate, Priorities: name == bench.DrainPriorities}
	shared := &session{peer: p}
	f := shared.defineFlags(&l.options)
	for name, value := range given {
		if usesFlag(l.workload, name) {
			err = errors.Join(err, f.Set(name, value))
		}
	}
	l.options.Duration = cmp.Or(shared.latencyDuration, l.options.Duration)
	if !l.workload.Fills {
		l.options.Backlog = 0
	} else if l.options.Backlog == 0 {
		return l, errors.New("backlog must be above zero")
	}
	if l.options.Keyed && !p.sealmq && !strings.HasPrefix(p.name, "nats") {
		return l, fmt.Errorf("%s does not support idempotency keys", p.name)
	}
	return l, errors.Join(err, l.workload.Check(&l.options))
}

// noArguments refuses a word among the flags, after which package flag ignores all further flags.
func noArguments(f *flag.FlagSet) error {
	if f.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	return nil
}
