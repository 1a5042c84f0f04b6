package sim

import (
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/months"
	"github.com/sealmq/sealmq/test/sim/stalls"
	"github.com/sealmq/sealmq/test/sim/topics"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	seedFlag    = flag.Int64("seed", -1, "run the schedule with this seed")
	profileFlag = flag.String("profile", "", "use this profile instead of the one that follows from the seed")
	traceFlag   = flag.String("trace", "", "write the trace to this file, or to the standard output if it is -")
	resultFlag  = flag.String("result", "", "write the result to this file, as JSON")
	hashFlag    = flag.Bool("hash", false, "print a hash of all writes to the network")
)

// TestMain rejects numbers with which a run would test nothing, or would never end.
func TestMain(m *testing.M) {
	flag.CommandLine.Usage = func() { fmt.Fprintln(os.Stderr, "docs/internals/simulator.md describes the options.") }
	flag.Parse()
	valid := map[string]bool{
		"seed": *seedFlag >= 0, "hops": *hopsFlag >= 0,
		"seeds": *seedsFlag > 0, "for": *forFlag > 0, "cuts": *cutsFlag > 0, "jobs": *jobsFlag > 0,
	}
	flag.Visit(func(f *flag.Flag) {
		if ok, checked := valid[f.Name]; checked && !ok {
			fmt.Fprintf(os.Stderr, "%s=%s is too small.\n", strings.ToUpper(f.Name), f.Value)
			os.Exit(2)
		}
	})
	os.Exit(m.Run())
}

// TestSchedule runs the schedule that -seed names. Without that flag it runs a short one.
func TestSchedule(t *testing.T) {
	seed, name := uint64(*seedFlag), *profileFlag
	if *seedFlag < 0 {
		seed, name = 1, smokeProfile.name
	}
	p, err := profileOf(name, seed)
	if err != nil {
		t.Fatal(err)
	}
	if flag.Lookup("test.memprofile").Value.String() == "" {
		runtime.MemProfileRate = 0
	}
	if os.Getenv("GOGC") == "" {
		defer debug.SetGCPercent(debug.SetGCPercent(400))
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // as in a batch, whose failure this run may repeat
	c := world.Config{Seed: seed, Nodes: p.nodes, Groups: p.groups, Zones: p.zones, Trace: openTrace(t)}
	c.Changing, c.Credentials = p.load.Membership, world.DrawCredentials(seed)
	switch p.name {
	case monthsProfile.name:
		months.Configure(&c)
	case topicsProfile.name:
		topics.Configure(&c)
	}
	hash := sha256.New()
	if *hashFlag {
		c.OnWrite = func(from, to netip.AddrPort, data []byte) {
			fmt.Fprintln(hash, time.Now().UnixNano(), from, to, len(data))
			hash.Write(data)
		}
	}
	var res result
	bubble.Run(t, func(t *testing.T) {
		w := world.New(t, c)
		res = runToEnd(w, p)
		if *hashFlag {
			res.Hash = fmt.Sprintf("%x", hash.Sum(nil))
			fmt.Println("network hash", res.Hash)
		}
		writeResult(t, res)
		if res.Failure == "" {
			return
		}
		report := fmt.Sprintf("%s\n\nThe trace before the failure:\n%s\nTo repeat this schedule, run: %s",
			res.Failure, world.Tail(w.TraceText()), repeatCommand(seed, p.name))
		if *seedFlag >= 0 {
			fmt.Println("FAILED:", report)
			os.Exit(1) // A broken cluster may be impossible to close.
		}
		t.Error(report)
	})
	if *traceFlag == "-" && !t.Failed() {
		res.print(os.Stdout)
	}
}

// An ownRun replaces the faults and the workload in a profile.
type ownRun struct {
	run         func(*world.World)
	eventPrefix string // of the events that only this profile reaches
	seeds       int    // the default number of schedules, which must reach those events
}

var ownRuns = map[string]ownRun{
	monthsProfile.name: {months.Run, months.EventPrefix, defaultSeeds},
	stallsProfile.name: {stalls.Run, stalls.EventPrefix, 2},
	topicsProfile.name: {topics.Run, topics.EventPrefix, 4},
}

// runToEnd returns when a schedule has ended, or as soon as it has failed.
func runToEnd(w *world.World, p profile) result {
	res, ended := result{Seed: w.Seed, Profile: p.name}, make(chan time.Duration, 1)
	w.Go(func() {
		if own, ok := ownRuns[p.name]; ok {
			own.run(w)
			ended <- 0
			return
		}
		r, err := newRun(w, p)
		if err != nil {
			w.Failf("cannot create the probe: %v", err)
			return
		}
		r.play(deal(w.Seed, p), p.load)
		ended <- r.slowestProgress
	})
	select {
	case res.SlowestProgress = <-ended:
	case <-w.Context().Done():
	}
	res.Simulated, res.Events = time.Since(bubble.Start), w.Counts()
	if err := w.Err(); err != nil {
		res.Failure = err.Error()
	}
	return res
}

func openTrace(t *testing.T) io.Writer {
	switch *traceFlag {
	case "":
		return nil
	case "-":
		return os.Stdout
	}
	file, err := os.Create(*traceFlag)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return file
}

func writeResult(t *testing.T, result any) {
	if *resultFlag == "" {
		return
	}
	text, _ := json.Marshal(result)
	if err := os.WriteFile(*resultFlag, text, 0o666); err != nil {
		t.Error(err)
	}
}

func TestEveryTurnHasEveryFault(t *testing.T) {
	for turn := range 20 {
		seen := map[string]bool{}
		for place, p := range rotation {
			p.drawn = 0
			for _, s := range deal(uint64(turn*len(rotation)+place), p) {
				seen[s.name] = true
			}
		}
		for _, f := range faults {
			if !seen[f.name] {
				t.Errorf("turn %d lacks the fault %q; deal more faults to a profile", turn, f.name)
			}
		}
	}
}

func TestScheduleFollowsFromItsSeed(t *testing.T) {
	same := func(a, b step) bool { return a.name == b.name && a.gap == b.gap && a.overlaps == b.overlaps }
	p := rotation[0]
	if !slices.EqualFunc(deal(7, p), deal(7, p), same) {
		t.Error("one seed has two schedules")
	}
	if slices.EqualFunc(deal(7, p), deal(8, p), same) {
		t.Error("two seeds have the same schedule")
	}
}
