package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/bench"
)

// interfaceComparison times interfaces beside their peers. Unlike a [comparison], it starts the servers and the drivers
// of a suite only once, and they idle between their turns.
type interfaceComparison struct {
	sealmq, drivers, venv, against, out string // absolute paths

	interfaces, workloads []string
	sizes                 []int
	rounds                int
	duration              time.Duration

	limits bench.Limits
	rows   []bench.VersusRow
}

func compareInterfaces(ctx context.Context, args []string) error {
	c, err := parseInterfaceFlags(args)
	if err != nil {
		return err
	}
	if c.limits, err = bench.MeasureLimits(os.TempDir()); err != nil {
		return err
	}
	for _, s := range suites {
		if pairs := c.choosePairs(s); len(pairs) > 0 && ctx.Err() == nil {
			err = errors.Join(err, c.runSuite(ctx, s, pairs))
		}
	}
	if len(c.rows) > 0 {
		fmt.Printf("%s\nRatios are the median and range of the rounds (%d). Above 1, the interface is better.\n%s\n",
			bench.FormatInterfaces(c.rows), c.rounds, bench.InterfaceCaveat)
	}
	return err
}

func parseInterfaceFlags(args []string) (*interfaceComparison, error) {
	c := new(interfaceComparison)
	var known []string
	for _, s := range suites {
		known = append(known, s.interfaces...)
	}
	f := flag.NewFlagSet("interfaces", flag.ContinueOnError)
	f.StringVar(&c.sealmq, "sealmq", "bin/sealmq", "path of the sealmq `binary`")
	f.StringVar(&c.drivers, "drivers", "bench/interfaces", "`directory` of the drivers")
	f.StringVar(&c.venv, "venv", "bin/interfaces-venv", "`directory` of the environment with the package and its peers")
	f.StringVar(&c.against, "against", "", "path of a `python` with another build of the package, as a further peer")
	f.StringVar(&c.out, "out", "bin/results", "`directory` of the BenchCompare documents that the rows are merged into")
	interfaces := f.String("interfaces", strings.Join(known, ","), "`names` of the interfaces")
	workloads := f.String("workloads", strings.Join(interfaceWorkloads, ","), "`names` of the workloads")
	sizes := f.String("sizes", "1024,262144", "body sizes in `bytes`")
	f.IntVar(&c.rounds, "rounds", 7, "number of `times` to repeat each measurement")
	f.DurationVar(&c.duration, "duration", time.Second, "approximate `time` of each measurement")
	if err := cmp.Or(f.Parse(args), noArguments(f)); err != nil {
		return nil, err
	}
	var errs [3]error
	c.interfaces, errs[0] = chooseNames("interface", *interfaces, known)
	c.workloads, errs[1] = chooseNames("workload", *workloads, interfaceWorkloads)
	c.sizes, errs[2] = numbers(*sizes)
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	for _, path := range []*string{&c.sealmq, &c.drivers, &c.venv, &c.against, &c.out} {
		if *path == "" {
			continue
		}
		var err error
		if *path, err = filepath.Abs(*path); err != nil {
			return nil, err
		}
	}
	return c, c.check()
}

// chooseNames returns the names in a list, in the order of known.
func chooseNames(kind, list string, known []string) ([]string, error) {
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown %s %q; there are %s", kind, name, strings.Join(known, ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(known), func(name string) bool { return !slices.Contains(names, name) }), nil
}

func (c *interfaceComparison) check() error {
	switch {
	case c.rounds < 1 || c.duration <= 0:
		return errors.New("--rounds and --duration must be above zero")
	case slices.Min(c.sizes) < leastBody || slices.Max(c.sizes) > mostBody:
		return fmt.Errorf("a size must be from %d to %d", leastBody, mostBody)
	case c.against != "" && !slices.ContainsFunc(c.interfaces, usesPython):
		return errors.New("--against applies only to python, asyncio and django")
	case !slices.ContainsFunc(suites, func(s suite) bool { return len(c.choosePairs(s)) > 0 }):
		return errors.New("none of these interfaces has any of these workloads")
	}
	return nil
}

// pair names the two systems of a row.
type pair struct{ ours, peer string }

// otherBuild ends the name of an interface that runs with the Python of --against.
const otherBuild = ", other build"

// choosePairs returns the pairs of a suite that the flags ask for.
func (c *interfaceComparison) choosePairs(s suite) (pairs []pair) {
	for _, name := range s.interfaces {
		runs := func(workload string) bool { return hasWorkload(name, workload) }
		if !slices.Contains(c.interfaces, name) || !slices.ContainsFunc(c.workloads, runs) {
			continue
		}
		for _, peer := range s.peers {
			pairs = append(pairs, pair{name, peer})
		}
		if c.against != "" && usesPython(name) {
			pairs = append(pairs, pair{name, name + otherBuild})
			for _, peer := range s.peers {
				pairs = append(pairs, pair{name + otherBuild, peer})
			}
		}
	}
	return pairs
}

// listSystems returns the names in pairs, each once.
func listSystems(pairs []pair) (names []string) {
	for _, p := range pairs {
		for _, name := range []string{p.ours, p.peer} {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// runSuite measures the pairs on new servers. It stores each row at once, so that a run that is stopped keeps them.
func (c *interfaceComparison) runSuite(ctx context.Context, s suite, pairs []pair) error {
	dir, err := os.MkdirTemp("", "peers-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	st := &stage{interfaceComparison: c, servers: &servers{dir: dir, delays: new(bench.Delays), sealmq: c.sealmq}}
	defer st.stop()
	if err := st.startCluster(ctx); err != nil {
		return err
	}
	systems := map[string]*system{}
	for _, name := range listSystems(pairs) {
		if systems[name], err = s.start(st, ctx, name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	for _, workload := range c.workloads {
		pairs := slices.DeleteFunc(slices.Clone(pairs), func(p pair) bool { return !hasWorkload(p.ours, workload) })
		for _, size := range c.sizes {
			rows, err := c.measureRows(ctx, systems, pairs, newOrder(workload, size))
			if err != nil {
				return fmt.Errorf("%s with %d B: %w", workload, size, err)
			}
			c.rows = append(c.rows, rows...)
			if err := c.storeRows(s.name, st.version, rows); err != nil {
				return err
			}
		}
	}
	return nil
}

// measureRows gives each system a turn in each round. Every other round runs in the opposite order.
func (c *interfaceComparison) measureRows(ctx context.Context, systems map[string]*system, pairs []pair, o order,
) (rows []bench.VersusRow, err error) {
	names, counts, reports := listSystems(pairs), map[string]int{}, map[string][]*bench.Report{}
	for _, name := range names {
		if counts[name], err = systems[name].warmUp(ctx, o, c.duration); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	for range c.rounds {
		for _, name := range names {
			o.Count = counts[name]
			result, err := systems[name].measure(ctx, o)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			reports[name] = append(reports[name], result.makeReport(o, c.duration))
			counts[name] = o.fitCount(result, c.duration)
		}
		slices.Reverse(names)
	}
	for _, p := range pairs {
		var rounds []bench.Round
		for i := range c.rounds {
			rounds = append(rounds, bench.Round{Ours: reports[p.ours][i], Peer: reports[p.peer][i]})
		}
		r := bench.NewVersusRow(rounds[0].Ours.Workload, p.peer, systems[p.peer].settings, rounds)
		r.Interface = p.ours
		fmt.Fprintf(os.Stderr, "%s, %d B: %s %.0f, %s %.0f, ratio %.2f (%.2f to %.2f)\n", r.Workload, o.Size,
			p.ours, r.OursMedian, p.peer, r.PeerMedian, r.RatioMedian, r.RatioMin, r.RatioMax)
		rows = append(rows, r)
	}
	return rows, nil
}

// storeRows merges rows into the document of a suite. A document has one version, so it drops the rows of another one.
// It takes no row with the other build, whose version it could not name.
func (c *interfaceComparison) storeRows(suite, version string, rows []bench.VersusRow) error {
	path := filepath.Join(c.out, "interfaces-"+suite+".json")
	var v bench.Versus
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &v)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w", path, err)
	}
	if v.Version != version {
		v = bench.Versus{Kind: "BenchCompare", Version: version, Setup: sealmqPeer.settings, Unpinned: true}
	}
	v.Machine = bench.DescribeMachine()
	v.Machine.Limits = c.limits
	for _, r := range rows {
		i := slices.IndexFunc(v.Rows, func(old bench.VersusRow) bool {
			return old.Interface == r.Interface && old.Peer == r.Peer &&
				old.Workload == r.Workload && old.Size == r.Size
		})
		switch {
		case strings.HasSuffix(r.Interface, otherBuild) || strings.HasSuffix(r.Peer, otherBuild):
		case i >= 0:
			v.Rows[i] = r
		default:
			v.Rows = append(v.Rows, r)
		}
	}
	if b, err = json.MarshalIndent(&v, "", " "); err != nil {
		return err
	}
	if err := os.MkdirAll(c.out, 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}
