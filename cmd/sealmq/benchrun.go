package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/local"
	"github.com/sealmq/sealmq/internal/process"
)

// benchRun is one benchmark with its cluster.
type benchRun struct {
	*app
	workload bench.Workload
	o        bench.Options
	nodes    int
	groups   int
	layer    *layer // the layer that is changed; nil if none is

	dir, outFile, profiles string
	journal, backlog       string
	journalBytes           int64
}

// benchHeapBytes is how much heap is kept on huge pages: as much as a load on 10,000 mailboxes takes.
const benchHeapBytes = 2 << 30

func (b *benchRun) run(ctx context.Context) error {
	return b.prepared(ctx, func(ctx context.Context, disk string, limits bench.Limits) (document, error) {
		report, err := b.measure(ctx, disk)
		if err != nil {
			return nil, err
		}
		report.Machine.Limits = limits
		return benchDoc{report}, nil
	})
}

// prepared checks the settings, prepares this process and a directory for benchmarks, runs do, and prints its result.
func (b *benchRun) prepared(
	ctx context.Context, do func(context.Context, string, bench.Limits) (document, error),
) (err error) {
	if err := b.check(); err != nil {
		return err
	}
	ctx, stop := untilSignal(ctx)
	defer stop()
	if err := process.ScheduleAsBatch(); err != nil { // child processes inherit this, so that all are treated alike
		b.out.say("cannot be scheduled as a batch process, which may cost speed: %v", err)
	}
	if err := process.HeapOnHugePages(benchHeapBytes); err != nil { // as every node does
		b.out.say("cannot use huge pages, which may cost speed: %v", err)
	}
	disk, err := os.MkdirTemp(b.dir, "sealmq-bench-*")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(disk)) }()
	b.out.step("measuring the machine")
	limits, err := bench.MeasureLimits(disk)
	if err != nil {
		return err
	}
	d, err := do(ctx, disk, limits)
	if err != nil {
		return err
	}
	if b.outFile != "" {
		if err := appendResult(b.outFile, d); err != nil {
			return err
		}
	}
	return b.out.document(d)
}

// check reads and checks the settings before anything is started.
func (b *benchRun) check() (err error) {
	if b.workload.Own && b.context != "" {
		return usage("bench %s stops or changes nodes, and so starts its own: leave --context out", b.workload.Name)
	}
	if b.groups < 1 { // package local takes 0 for the default
		return fewGroups(b.groups)
	}
	if b.journal != "" {
		if b.journalBytes, err = parseSize(b.journal); err != nil {
			return usage("--journal: %v", err)
		}
	}
	if b.backlog != "" {
		if b.o.Backlog, err = parseSize(b.backlog); err != nil {
			return usage("--backlog: %v", err)
		}
	}
	if b.profiles != "" {
		if b.profiles, err = profileDir(b.profiles); err != nil {
			return err
		}
	}
	b.o.Progress = b.out.step
	if err := errors.Join(b.workload.Check(&b.o), b.o.CheckFailovers(b.nodes)); err != nil {
		return usage("%v", err)
	}
	return nil
}

// profileDir makes the directory for profiles.
func profileDir(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		return "", usage("--profile %s: %s", dir, plainFileError(err))
	}
	return dir, nil
}

// measure runs the workload on the context's cluster, or on a new one whose files are below disk.
func (b *benchRun) measure(ctx context.Context, disk string) (report *bench.Report, err error) {
	memory, err := memoryDir()
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(memory)
	target := &bench.SealMQ{Keys: filepath.Join(memory, "keys"), SealAgain: b.layer != nil && b.layer.seal}
	if b.context != "" {
		report, err = b.measureContext(ctx, target)
	} else {
		report, err = b.measureOwn(ctx, target, filepath.Join(disk, "cluster"), memory)
	}
	if err == nil {
		report.Target, report.Version = "sealmq", buildVersion().Version
	}
	return report, err
}

func (b *benchRun) measureContext(ctx context.Context, target *bench.SealMQ) (*bench.Report, error) {
	file, err := b.loadContext()
	if err != nil {
		return nil, err
	}
	target.Connect = client.FromContext(b.context).As(b.as)
	b.out.say("using the cluster of %s; the mailboxes bench.* stay there", b.context)
	if b.profiles != "" {
		b.o.Measuring = bench.Profile(b.profiles, nil)
	}
	report, err := b.workload.Run(ctx, target, b.o)
	if err == nil {
		report.Settings.Cluster, report.Settings.Nodes = file.Name, len(file.Nodes)
	}
	return report, err
}

func (b *benchRun) measureOwn(
	ctx context.Context, target *bench.SealMQ, tree, sockets string,
) (report *bench.Report, err error) {
	bench.Release() // an earlier measurement may have kept this process on one processor
	home, err := b.start(ctx, tree, sockets)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, home.Remove()) }() // its files take gigabytes, and another cluster may follow
	target.Connect = client.FromContext(home.context)
	if b.profiles != "" {
		var all []string
		for _, n := range home.Nodes {
			all = append(all, profileSocket(sockets, n))
		}
		b.o.Measuring = bench.Profile(b.profiles, all)
	}
	b.o.Nodes = bench.NewNodes(home.Cluster, target.Connect.As(admin.name))
	b.o.Usage, b.o.Nodes.AddOperator = b.o.Nodes.Usage, addAdmin
	if _, err := b.o.Usage(); errors.Is(err, errors.ErrUnsupported) {
		b.o.Usage = nil
	}
	report, err = b.workload.Run(ctx, target, b.o)
	if err == nil {
		s := &report.Settings
		s.Cluster, s.Nodes, s.Groups, s.JournalBytes = "own", b.nodes, b.groups, b.journalBytes
		s.Placement = b.o.Nodes.Placement
	}
	return report, err
}

// memoryDir makes a temporary directory, in memory if the system has a place for that.
func memoryDir() (string, error) {
	dir, err := os.MkdirTemp("/dev/shm", "sealmq-bench-*")
	if err != nil {
		dir, err = os.MkdirTemp("", "sealmq-bench-*")
	}
	return dir, err
}

// start starts a cluster whose nodes are processes, with one service that owns the mailboxes that it sends to.
func (b *benchRun) start(ctx context.Context, tree, sockets string) (*inhabited, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	b.out.step("starting %d nodes", b.nodes)
	changed := b.layer != nil && b.layer.node != ""
	// The timeout is that of clusters on several hosts, so that failovers take as long as they do there.
	cluster, err := provision(local.Options{
		Dir: tree, Nodes: b.nodes, Groups: b.groups, RaftTimeout: local.TimeoutAcross, JournalBytes: b.journalBytes,
		Unformatted: changed,
	}, "dir")
	if err != nil {
		return nil, err
	}
	cluster.Binary = binary
	if changed || b.profiles != "" {
		cluster.Arguments = func(n *local.Node) []string { return b.nodeArguments(n, sockets) }
	}
	home, err := inhabit(ctx, cluster, "bench", []service{
		{name: "bench", role: local.Service, grants: []right{{"manage", "bench"}, {"manage", "bench.>"}}},
	})
	if err != nil {
		cluster.Close()
	}
	return home, err
}

// nodeArguments returns the arguments that start a node that can be profiled, or that has a changed layer.
func (b *benchRun) nodeArguments(n *local.Node, sockets string) []string {
	arguments := []string{"bench", "node", "--config", n.ConfigFile()}
	if b.layer != nil && b.layer.node != "" {
		arguments = append(arguments, "--layers", b.layer.node)
	}
	if b.profiles != "" {
		arguments = append(arguments, "--profile", b.profiles, "--socket", profileSocket(sockets, n))
	}
	return slices.Clip(arguments)
}

func profileSocket(dir string, n *local.Node) string { return filepath.Join(dir, n.Name+".sock") }
