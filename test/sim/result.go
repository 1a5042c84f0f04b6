package sim

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/test/sim/world"
)

// result is the outcome of one schedule.
type result struct {
	Seed            uint64
	Profile         string
	Failure         string
	Simulated       time.Duration
	SlowestProgress time.Duration
	Events          map[string]int
	Hash            string // of all writes to the network, if it was asked for
}

// print lists the events of a schedule that has passed.
func (r result) print(out io.Writer) {
	fmt.Fprintln(out)
	for _, name := range slices.Sorted(maps.Keys(r.Events)) {
		fmt.Fprintf(out, "%9d  %s\n", r.Events[name], name)
	}
	fmt.Fprintf(out, "\nSeed %d (%s) passed after %v of simulated time.\n",
		r.Seed, r.Profile, r.Simulated.Round(time.Second))
}

// summary adds up the results of many schedules.
type summary struct {
	Schedules       int
	CPU             time.Duration
	Simulated       time.Duration
	SlowestProgress time.Duration
	Events          map[string]int
	Failures        []failure
}

// failure is a schedule that failed, with the effort that it took to get there.
type failure struct {
	Seed      uint64
	Profile   string
	Failure   string
	Schedules int
	CPU       time.Duration
}

func (s *summary) add(r result, cpu time.Duration) {
	s.Schedules++
	s.CPU += cpu
	s.Simulated += r.Simulated
	if s.Events == nil {
		s.Events = map[string]int{}
	}
	if r.Failure != "" {
		s.Failures = append(s.Failures, failure{r.Seed, r.Profile, r.Failure, s.Schedules, s.CPU})
		return // What a failed schedule has counted proves nothing.
	}
	s.SlowestProgress = max(s.SlowestProgress, r.SlowestProgress)
	for name, n := range r.Events {
		s.Events[name] += n
	}
}

func (s *summary) print(out io.Writer) {
	fmt.Fprintln(out)
	for _, e := range world.Declared() {
		if n := s.Events[e.Name]; n == 0 && e.Rare {
			fmt.Fprintf(out, "%9s  %s\n", "(rare)", e.Name)
		} else {
			fmt.Fprintf(out, "%9d  %s\n", n, e.Name)
		}
	}
	minutes := max(s.CPU.Minutes(), 1e-9)
	fmt.Fprintf(out, "\n%d schedules, of which %d failed, simulated %v in %v of CPU time.\n",
		s.Schedules, len(s.Failures), s.Simulated.Round(time.Second), s.CPU.Round(time.Second))
	fmt.Fprintf(out, "Those that passed injected %d faults with %d power cuts, and checked %d messages.\n",
		s.Events[faultInjected.Name], s.Events[world.PowerCuts.Name], s.Events[world.MessagesChecked.Name])
	fmt.Fprintf(out, "Each CPU minute covered %.0f simulated minutes, %.0f faults and %.0f power cuts.\n",
		s.Simulated.Minutes()/minutes, float64(s.Events[faultInjected.Name])/minutes,
		float64(s.Events[world.PowerCuts.Name])/minutes)
	fmt.Fprintf(out, "After faults, clients were served within %v. The bound is %v.\n",
		s.SlowestProgress.Round(100*time.Millisecond), progressWithin)
	for _, f := range s.Failures {
		headline, _, _ := strings.Cut(f.Failure, "\n")
		fmt.Fprintf(out, "FAILED: %s: %.200s\n", repeatCommand(f.Seed, f.Profile), headline)
	}
}

// exact is true if the simulator was built with the overlay of package exact.
var exact bool

// repeatCommand returns the command that repeats a schedule.
func repeatCommand(seed uint64, profile string) string {
	command := fmt.Sprint("make sim SEED=", seed)
	if own, _ := profileOf("", seed); own.name != profile {
		command += " PROFILE=" + profile
	}
	if exact {
		command += " EXACT=1"
	}
	return command
}
