// Package bench implements the commands that run benchmarks and compare their results.
package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/provision"
)

const (
	benchHelp = `Measures the throughput and latency of a cluster. Each subcommand runs one workload.

Without --context, a benchmark starts its own nodes in a temporary directory and deletes
them afterwards. With --context, it uses that cluster and leaves the mailboxes bench.* in
it. The identity then needs these permissions:

  sealmq grant add NAME manage,send 'bench.>'

No protection is disabled. Messages are sealed, and are acknowledged when a majority of
the nodes have stored them on disk, encrypted. If there are fewer CPUs than processes and
the processes divide evenly among the CPUs, each process is pinned to one CPU, and the
result shows which. The result also shows the speed of the machine itself.

Besides the rate and the latencies in milliseconds, a run has these columns:

  CPU S/M      CPU seconds per million messages, which equals microseconds per message
  WIRE B/MSG   bytes per message on the loopback interface, including all other traffic
  DISK B/B     bytes that all nodes together write per byte of message bodies
  RSS          resident memory of the largest node
  ALLOCS       the client's heap allocations per message
  OTHERS' CPU  share of the machine's CPU time that other processes used`
	ownHelp = "This benchmark always starts its own nodes.\n\n"
	// MoreHelp is the last paragraph of the help of every benchmark.
	MoreHelp = `See "sealmq bench --help" for how benchmarks are run.`
)

// startFlags are the flags that describe the nodes that a benchmark starts.
var startFlags = []string{"nodes", "groups", "journal", "round-trip", "fsync-delay"}

// NewCommand returns the command "sealmq bench".
func NewCommand(a *cli.App) *cobra.Command {
	var all []*cobra.Command
	for _, w := range bench.Workloads() {
		all = append(all, newWorkload(a, w))
	}
	return cli.Group("bench", "Measure the throughput and latency of a cluster", benchHelp,
		append(all, newLayers(a), newFeatures(a), newGrowth(a), newBacklog(a), newScale(a), newSidecar(a),
			newCompare(a), newNode(a), newProfiledSidecar(a), newDelay())...)
}

func newWorkload(a *cli.App, w bench.Workload) *cobra.Command {
	b := &benchRun{App: a, workload: w, settings: w.Settings}
	b.o.Rate, b.o.Mailboxes = w.Rate, w.Mailboxes
	where := ""
	if w.Own {
		where = ownHelp
	}
	c := &cobra.Command{
		Use: w.Name, Short: w.Short, Args: cobra.NoArgs, Long: w.Long + "\n\n" + where + MoreHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := rejectUnused(cmd, w.Unused); err != nil {
				return err
			}
			for _, name := range []string{"runs", "duration", "profile"} {
				if b.o.HasFailovers() && cmd.Flags().Changed(name) {
					return fail.Usage("--%s cannot be combined with --kills, --hangs or a disk fault", name)
				}
			}
			for _, name := range startFlags {
				if b.ContextPath != "" && cmd.Flags().Changed(name) {
					return fail.Usage(
						"--%s applies only to nodes that bench starts: omit either this flag or --context", name)
				}
			}
			return b.run(cmd.Context())
		},
	}
	b.flags(c)
	c.Flags().Lookup("out").Usage += " for bench compare"
	if w.Mailboxes > 0 { // its default is a number
		c.Flags().Lookup("mailboxes").Usage = "number of mailboxes"
	}
	b.delays.Helper = []string{"bench", "delay"}
	if !w.Own {
		b.delays.Define(c.Flags())
	}
	if w.Define != nil {
		w.Define(&b.o, c.Flags())
	}
	for _, name := range w.Unused {
		c.Flags().Lookup(name).Hidden = true
	}
	if w.Fills {
		c.Flags().StringVar(&b.backlog, "backlog", w.Backlog,
			"total `SIZE` of the messages that are stored before a run")
	}
	return c
}

// flags adds the flags that all benchmarks have.
func (b *benchRun) flags(c *cobra.Command) {
	f := c.Flags()
	b.o.Define(f)
	f.IntVar(&b.nodes, "nodes", 3, "number of nodes to start")
	f.IntVar(&b.groups, "groups", local.GroupsHere, "number of mail groups in the cluster that is started")
	f.StringVar(&b.journal, "journal", "", "journal `SIZE` of each node that is started (default 10% of the disk)")
	f.StringVar(&b.dir, "dir", "",
		"create the temporary directory in `DIR` (default: the system's temporary directory)")
	f.StringVar(&b.outFile, "out", "", "`FILE` to append the result to, as JSON")
	f.StringVar(&b.profiles, "profile", "", "`DIR` for profiles of the last run, for go tool pprof and go tool trace")
}

// appendResult adds a result to those in a file.
func appendResult(path string, d api.Document) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fail.Usage("--out %s: %s", path, fail.FileReason(err))
	}
	_, err = f.Write(api.Marshal(d))
	if closed := f.Close(); err == nil {
		err = closed
	}
	return err
}

// benchRun is one benchmark with its cluster.
type benchRun struct {
	*cli.App
	workload bench.Workload
	o        bench.Options
	nodes    int
	groups   int
	delays   bench.Delays
	layer    *layer            // the layer that is changed; nil if none is
	settings map[string]string // for the configuration of the nodes, as TOML literals

	dir, outFile, profiles string
	journal, backlog       string
	journalBytes           int64
	sockets                []string // of the processes to profile besides the client and the nodes
	allocations            bool     // whether the nodes report what they allocate; none may be stopped then
}

// benchHeapBytes is how much heap is kept on huge pages: as much as a load on 10,000 mailboxes takes.
const benchHeapBytes = 2 << 30

func (b *benchRun) run(ctx context.Context) error {
	return b.prepared(ctx, func(ctx context.Context, disk string, limits bench.Limits) (api.Document, error) {
		report, err := b.measure(ctx, disk)
		if err != nil {
			return nil, err
		}
		report.Machine.Limits = limits
		b.delays.Note(report)
		return clidoc.Bench{Report: report}, nil
	})
}

// prepared checks the settings, prepares this process and a directory for benchmarks, runs do, and prints its result.
func (b *benchRun) prepared(
	ctx context.Context, do func(context.Context, string, bench.Limits) (api.Document, error),
) (err error) {
	if err := b.check(); err != nil {
		return err
	}
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	if err := process.ScheduleAsBatch(); err != nil { // child processes inherit this, so that all are treated alike
		b.Out.Say("cannot enable batch scheduling, which may reduce throughput: %v", err)
	}
	if err := process.HeapOnHugePages(benchHeapBytes); err != nil { // as every node does
		b.Out.Say("cannot use huge pages, which may reduce throughput: %v", err)
	}
	defer b.delays.Close()
	if err := b.delays.SlowFsync(); err != nil {
		return err
	}
	if b.o.HasDiskFaults() {
		if b.o.DelayDisk, err = b.delays.ControlDisks(); err != nil {
			return err
		}
	}
	disk, err := os.MkdirTemp(b.dir, "sealmq-bench-*")
	if err != nil {
		return fmt.Errorf("cannot create the nodes' directory; name a writable one with --dir: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(disk)) }()
	b.Out.Step("measuring the machine")
	limits, err := bench.MeasureLimits(disk)
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return err
	}
	d, err := do(ctx, disk, limits)
	if err != nil {
		return cmp.Or(ctx.Err(), nameFlag(err))
	}
	if b.outFile != "" {
		if err := appendResult(b.outFile, d); err != nil {
			return err
		}
	}
	return b.Out.Document(d)
}

// nameFlag says which flag to change if the cluster has rejected the value of one.
func nameFlag(err error) error {
	var option *broker.ConfigError
	var rejected *client.Error
	switch {
	case errors.As(err, &option) && option.Option == "journal.max":
		return fail.Advise(err, "use a larger --journal, such as 1GiB")
	case errors.As(err, &rejected) && rejected.Code == client.CodeTooLarge:
		return fail.Advise(err, "use a smaller --size")
	}
	return err
}

// rejectUnused returns a usage error if one of the named flags was given.
func rejectUnused(cmd *cobra.Command, flags []string) error {
	for _, name := range flags {
		if cmd.Flags().Changed(name) {
			return fail.Usage("--%s does not apply to bench %s", name, cmd.Name())
		}
	}
	return nil
}

// unknownWorkload returns the error for a name in --only that a command does not have.
func unknownWorkload(command, name string) error {
	return fail.Usage("--only: there is no workload %q; sealmq bench %s --help lists them", name, command)
}

// aboveZero returns a usage error for the first of the named integer flags that is zero or negative.
func aboveZero(cmd *cobra.Command, flags ...string) error {
	for _, name := range flags {
		if n, err := cmd.Flags().GetInt(name); err != nil {
			return err
		} else if n < 1 {
			return fail.Usage("--%s must be above zero", name)
		}
	}
	return nil
}

// check reads and checks the settings before anything is started.
func (b *benchRun) check() (err error) {
	if b.workload.Own && b.ContextPath != "" {
		return fail.Usage("bench %s stops or modifies nodes, so it starts its own: omit --context",
			b.workload.Name)
	}
	if b.groups < 1 { // package local takes 0 for the default
		return cli.FewGroups(b.groups)
	}
	if b.workload.Mailboxes > 0 && b.o.Mailboxes == 0 { // for other workloads, 0 stands for the number of senders
		return fail.Usage("mailboxes must be above zero")
	}
	if b.journal != "" {
		if b.journalBytes, err = parse.Size(b.journal); err != nil {
			return fail.Usage("--journal: %v", err)
		}
	}
	if b.backlog != "" {
		if b.o.Backlog, err = parse.Size(b.backlog); err != nil {
			return fail.Usage("--backlog: %v", err)
		}
	}
	if b.delays.RoundTrip > 0 && b.nodes == 1 {
		return fail.Usage("--round-trip delays the traffic between nodes, so it needs more than one")
	}
	if _, err := os.Stat(filepath.Dir(b.outFile)); errors.Is(err, fs.ErrNotExist) {
		return fail.Usage("--out %s: the directory %s does not exist", b.outFile, filepath.Dir(b.outFile))
	} else if err != nil {
		return fail.Usage("--out %s: %s", b.outFile, fail.FileReason(err))
	}
	if b.profiles != "" {
		if b.profiles, err = profileDir(b.profiles); err != nil {
			return err
		}
	}
	b.o.Progress = b.Out.Step
	err = errors.Join(b.workload.Check(&b.o), b.delays.Check())
	if b.workload.CheckOwn != nil {
		err = errors.Join(err, b.workload.CheckOwn(&b.o, b.nodes))
	}
	if err != nil {
		return fail.Usage("%v", err)
	}
	return provision.FlagError(cmp.Or(local.CheckNodes(b.nodes), local.CheckGroups(b.groups)), "dir")
}

// profileDir makes the directory for profiles.
func profileDir(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		return "", fail.Usage("--profile %s: %s", dir, fail.FileReason(err))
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
	if b.ContextPath != "" {
		report, err = b.measureContext(ctx, target)
	} else {
		report, err = b.measureOwn(ctx, target, filepath.Join(disk, "cluster"), memory)
	}
	if err == nil {
		report.Target, report.Version = "sealmq", api.BuildVersion().Version
	}
	return report, err
}

func (b *benchRun) measureContext(ctx context.Context, target *bench.SealMQ) (*bench.Report, error) {
	file, err := b.LoadContext()
	if err != nil {
		return nil, err
	}
	target.Connect = client.FromContext(b.ContextPath).As(b.As)
	b.Out.Say("using the cluster of %s; the mailboxes bench.* are not deleted afterwards", b.ContextPath)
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
	defer func() { // its files take gigabytes, and another cluster may follow
		b.Out.Step("removing the nodes")
		err = errors.Join(err, home.Remove())
	}()
	target.Connect = client.FromContext(home.Context)
	var ofNodes []string
	for _, n := range home.Nodes {
		ofNodes = append(ofNodes, profileSocket(sockets, n))
	}
	if b.profiles != "" {
		b.o.Measuring = bench.Profile(b.profiles, slices.Concat(b.sockets, ofNodes))
	}
	b.o.Nodes = bench.NewNodes(home.Cluster, target.Connect.As(provision.Admin.Name))
	if b.allocations {
		b.o.Nodes.Sockets = ofNodes
	}
	b.o.Usage, b.o.Nodes.AddOperator = b.o.Nodes.Usage, provision.AddAdmin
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
func (b *benchRun) start(ctx context.Context, tree, sockets string) (*provision.RunningCluster, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	b.Out.Step("starting %d nodes", b.nodes)
	changed := b.layer != nil && b.layer.node != ""
	members := make([]broker.Member, b.nodes)
	listen, serve := make([]string, b.nodes), make([]string, b.nodes)
	for i := range members {
		if members[i], err = local.FreeMember(fmt.Sprint("n", i+1)); err != nil {
			return nil, err
		}
		listen[i], serve[i] = members[i].Peer, members[i].Client
	}
	dial, err := b.delays.Forward(listen, serve)
	if err != nil {
		return nil, err
	}
	for i := range members {
		members[i].Peer = dial[i]
	}
	// The timeout is that of clusters on several hosts, so that failovers take as long as they do there.
	cluster, err := provision.NewCluster(local.Options{
		Dir: tree, Members: members, Groups: b.groups, RaftTimeout: local.TimeoutAcross, JournalBytes: b.journalBytes,
		Unformatted: changed,
	}, "dir")
	if err != nil {
		return nil, err
	}
	for i, n := range cluster.Nodes {
		n.Options.Peer.Address = listen[i]
	}
	if err := cluster.Configure(b.settings); err != nil {
		return nil, err
	}
	cluster.Binary = binary
	if changed || b.profiles != "" || b.allocations {
		cluster.Arguments = func(n *local.Node) []string { return b.nodeArguments(n, sockets) }
	}
	home, err := provision.StartCluster(ctx, cluster, "bench", []provision.Service{
		{Name: "bench", Role: pki.Service,
			Grants: []provision.Permission{{Actions: "manage", Resource: "bench"},
				{Actions: "manage", Resource: "bench.>"}}},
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
		arguments = append(arguments, "--profile", b.profiles)
	}
	if b.profiles != "" || b.allocations {
		arguments = append(arguments, "--socket", profileSocket(sockets, n))
	}
	return slices.Clip(arguments)
}

func profileSocket(dir string, n *local.Node) string { return filepath.Join(dir, n.Name+".sock") }

// newDelay returns the hidden command that adds the delays of --round-trip and --fsync-delay.
func newDelay() *cobra.Command {
	return &cobra.Command{
		Use: "delay KIND TIME [ADDRESS...]", Short: "Delay the nodes of a benchmark", Hidden: true,
		Args: cobra.MinimumNArgs(2), Long: "Benchmarks start this command for --round-trip and --fsync-delay.",
		RunE: func(_ *cobra.Command, args []string) error { return bench.ServeDelay(args) },
	}
}

const compareHelp = `Compares two result files that were written with --out. For each metric, it prints the
median of the runs in each file, the ratio of the medians, and whether the difference is
statistically significant (exact Mann-Whitney test at the 5% level). The test needs at
least four runs in each file.

Runs within one process are correlated, so compare several processes and alternate between
them. --out appends to its file, so you can run A, B, A, B.`

func newCompare(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "compare A B", Short: "Compare two results", Long: compareHelp, Args: cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			var results [2][]bench.Report
			for i, path := range args {
				f, err := os.Open(path)
				if err != nil {
					return fail.Usage("%s: %s", path, fail.FileReason(err))
				}
				results[i], err = bench.ReadReports(f)
				f.Close()
				if err != nil {
					return fail.Usage("%s: %v", path, err)
				}
			}
			deltas, err := bench.Compare(results[0], results[1])
			if err != nil {
				return fail.Usage("%v: run both with the same flags", err)
			}
			return a.Out.Document(clidoc.BenchDelta{Kind: "BenchDelta", Deltas: deltas})
		},
	}
}
