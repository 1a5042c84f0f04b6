package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	simFlag       = flag.Bool("sim", false, "run many schedules, each in a process of its own")
	fromFlag      = flag.Uint64("from", 0, "the first seed")
	seedsFlag     = flag.Int("seeds", 0, "stop after this many schedules")
	forFlag       = flag.Duration("for", 0, "start no further schedule after this time")
	cutsFlag      = flag.Int("cuts", 0, "stop after this many power cuts")
	jobsFlag      = flag.Int("jobs", runtime.NumCPU(), "the number of schedules that run at once")
	keepGoingFlag = flag.Bool("keep-going", false, "go on after a schedule has failed")
	failuresFlag  = flag.String("failures", os.TempDir(), "keep the traces of failed schedules in this directory")
)

const (
	// defaultSeeds take about a minute of CPU time.
	defaultSeeds = 12
	// Some events depend on the order of goroutines, so the default run goes on to spareSeeds while one is missing.
	spareSeeds = 56
	// A run of this many schedules must also reach the rare events.
	longSeeds = 200
	// Only failed schedules make no progress towards -cuts, so -keep-going gives up after this many.
	mostFailures = 100
	// processWithin is the real time after which a schedule counts as hung.
	processWithin = 10 * time.Minute
)

// TestSchedules is "make sim". Each schedule gets a process, so that a panic or a stall ends only that schedule.
func TestSchedules(t *testing.T) {
	if !*simFlag {
		t.Skip("make sim runs this test")
	}
	if _, err := profileOf(*profileFlag, 0); err != nil {
		t.Fatal(err)
	}
	b := &batch{began: time.Now(), dir: t.TempDir()}
	var jobs sync.WaitGroup
	for range *jobsFlag {
		jobs.Go(func() {
			for seed, ok := b.nextSeed(); ok; seed, ok = b.nextSeed() {
				b.runSchedule(seed)
			}
		})
	}
	jobs.Wait()
	b.print(os.Stdout)
	writeResult(t, b.summary)
	// One profile, or fewer seeds than usual, cannot be expected to reach everything. But many schedules of the
	// membership profile must reach its own events.
	complete := requiresEvents() && b.Schedules >= usualSeeds() ||
		*profileFlag == membershipProfile.name && b.Schedules >= longSeeds
	if b.Schedules == 0 {
		t.Error("no schedule was run")
	} else if len(b.Failures) > 0 {
		f := b.Failures[0]
		t.Errorf("first failure: seed %d after %d schedules and %.0f s of CPU", f.Seed, f.Schedules, f.CPU.Seconds())
	} else if missing := b.missing(); complete && len(missing) > 0 {
		t.Errorf("these events never happened: %s", strings.Join(missing, "; "))
	}
}

// requiresEvents reports whether the default number of schedules must reach all events of their kind.
func requiresEvents() bool { return *profileFlag == "" || ownRuns[*profileFlag].run != nil }

// usualSeeds returns the default number of schedules.
func usualSeeds() int { return cmp.Or(ownRuns[*profileFlag].seeds, defaultSeeds) }

// findOwnPrefix returns the prefix of an event that belongs to one of ownRuns, and otherwise "".
func findOwnPrefix(e world.Event) string {
	for _, own := range ownRuns {
		if strings.HasPrefix(e.Name, own.eventPrefix) {
			return own.eventPrefix
		}
	}
	return ""
}

// batch is a run of many schedules.
type batch struct {
	began time.Time
	dir   string

	mu      sync.Mutex
	started int
	summary
}

// nextSeed returns false when any limit of the batch is reached.
func (b *batch) nextSeed() (seed uint64, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	seeds := *seedsFlag
	if seeds == 0 && *forFlag == 0 && *cutsFlag == 0 {
		if seeds = usualSeeds(); requiresEvents() && len(b.missing()) > 0 {
			seeds = spareSeeds
		}
	}
	if seeds > 0 && b.started >= seeds || *forFlag > 0 && time.Since(b.began) >= *forFlag ||
		*cutsFlag > 0 && b.Events[world.PowerCuts.Name] >= *cutsFlag || len(b.Failures) > 0 && !*keepGoingFlag ||
		len(b.Failures) >= mostFailures {
		return 0, false
	}
	b.started++
	return *fromFlag + uint64(b.started-1), true
}

// missing returns the events that should have happened. Excuses are never required, and the years have their own list.
func (b *batch) missing() (names []string) {
	for _, e := range world.Declared() {
		exempt := b.Schedules < longSeeds || strings.HasPrefix(e.Name, "excused") ||
			slices.Contains(yearsMustReach, e.Name)
		ofOthers := *profileFlag == membershipProfile.name && !strings.HasPrefix(e.Name, world.NodesPrefix) ||
			findOwnPrefix(e) != ownRuns[*profileFlag].eventPrefix
		if b.Events[e.Name] == 0 && !(e.Rare && exempt) && !ofOthers {
			names = append(names, e.Name)
		}
	}
	return names
}

func (b *batch) runSchedule(seed uint64) {
	p, _ := profileOf(*profileFlag, seed)
	dir := filepath.Join(b.dir, fmt.Sprint(seed))
	defer os.RemoveAll(dir)
	res, output, cpu := runProcess(dir, seed, p.name)

	b.mu.Lock()
	defer b.mu.Unlock()
	b.add(res, cpu)
	if res.Failure == "" {
		fmt.Printf("ok    seed %-5d %-10s %4.0f s simulated, %4.1f s of CPU, %3d power cuts, progress in %4.1f s\n",
			seed, p.name, res.Simulated.Seconds(), cpu.Seconds(), res.Events[world.PowerCuts.Name],
			res.SlowestProgress.Seconds())
		return
	}
	trace, _ := os.ReadFile(filepath.Join(dir, "trace"))
	kept := filepath.Join(*failuresFlag, fmt.Sprintf("sim-%d-%s.log", seed, p.name))
	if os.MkdirAll(*failuresFlag, 0o777) != nil || os.WriteFile(kept, slices.Concat(trace, output), 0o666) != nil {
		kept = "no file, because " + kept + " cannot be written"
	}
	fmt.Printf("FAIL  seed %-5d %s: %s\n\n%s\n", seed, p.name, res.Failure, world.Tail(string(trace)))
	fmt.Printf("The whole trace is in %s\nTo repeat this schedule, run: %s\n\n", kept, repeatCommand(seed, p.name))
}

// runProcess runs one schedule in a child process, which keeps its files in dir.
func runProcess(dir string, seed uint64, profile string) (res result, output []byte, cpu time.Duration) {
	res = result{Seed: seed, Profile: profile}
	home := filepath.Join(dir, "home")
	self, err := os.Executable()
	if err = cmp.Or(err, os.MkdirAll(home, 0o700)); err != nil {
		res.Failure = err.Error()
		return res, nil, 0
	}
	ctx, cancel := context.WithTimeout(context.Background(), processWithin)
	defer cancel()
	cmd := exec.CommandContext(ctx, self, "-test.run=^TestSchedule$", fmt.Sprint("-seed=", seed), "-profile="+profile,
		"-trace="+filepath.Join(dir, "trace"), "-result="+filepath.Join(dir, "result"))
	cmd.Args = append(cmd.Args, fmt.Sprint("-exact=", exact), fmt.Sprint("-hash=", *hashFlag))
	// With one thread, a schedule needs the least CPU time.
	cmd.Dir, cmd.Env = home, append(os.Environ(), "GOMAXPROCS=1", "HOME="+home, "TMPDIR="+home)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // It prints all goroutines.
	cmd.WaitDelay = time.Minute
	output, err = cmd.CombinedOutput()
	if cmd.ProcessState != nil {
		cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	text, _ := os.ReadFile(filepath.Join(dir, "result"))
	unread := json.Unmarshal(text, &res)
	stray, _ := os.ReadDir(home)
	switch {
	case res.Failure != "":
	case ctx.Err() != nil:
		res.Failure = fmt.Sprint("the process has not ended after ", processWithin)
	case err != nil || unread != nil:
		lines := slices.Collect(strings.Lines(string(output)))
		res.Failure = fmt.Sprintf("the process failed (%v):\n%s", cmp.Or(err, unread),
			strings.Join(lines[:min(len(lines), 40)], ""))
	case len(stray) > 0:
		res.Failure = "the schedule has left a file on the real disk: " + stray[0].Name()
	}
	return res, output, cpu
}
