// Planted measures how well the simulator finds bugs: `make sim-planted`.
//
// It builds the simulator with one known bug at a time, and runs the seeds from 0 on until a schedule fails. The bugs
// are build overlays, so neither the product nor the simulator knows about them. A failure counts only if it is one
// that the bug can cause, and the same seed passes without the bug.
//
// Usage, in the root of the module:
//
//	go run ./test/sim/planted [-cpu DURATION] [FAULT...]
//
// It prints a table, and fails if the simulator has missed a bug. The traces of failed schedules stay in bin/planted.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

func main() {
	limit := flag.Duration("cpu", 3*time.Minute, "give up on a fault after this much CPU time")
	flag.Parse()
	if err := run(flag.Args(), *limit); err != nil {
		fmt.Fprintln(os.Stderr, "planted:", err)
		os.Exit(1)
	}
}

func run(names []string, limit time.Duration) error {
	chosen, err := choose(names)
	if err != nil {
		return err
	}
	control, err := build(fault{name: "control"})
	if err != nil {
		return err
	}
	defer control.remove()
	var outcomes []outcome
	var missed []string
	for _, f := range chosen {
		planted, err := build(f)
		if err != nil {
			return err
		}
		o, err := search(f, planted.runnerFor(f.profile), control.runnerFor(f.profile), limit, os.Stdout)
		if planted.remove(); err != nil {
			return err
		}
		if outcomes = append(outcomes, o); o.finding == "" {
			missed = append(missed, f.name)
		}
	}
	printTable(os.Stdout, outcomes)
	if len(missed) > 0 {
		return fmt.Errorf("the simulator missed %s", strings.Join(missed, ", "))
	}
	return nil
}

// choose returns the faults with the given names. Without names, it returns all faults but the elusive ones, which it
// lists.
func choose(names []string) (chosen []fault, err error) {
	if len(names) == 0 {
		for _, f := range faults {
			if f.elusive == "" {
				chosen = append(chosen, f)
			} else {
				fmt.Printf("%s: not run, because the simulator is known to miss it: %s\n", f.name, f.elusive)
			}
		}
		return chosen, nil
	}
	var known []string
	for _, f := range faults {
		known = append(known, f.name)
	}
	for _, name := range names {
		at := slices.Index(known, name)
		if at < 0 {
			return nil, fmt.Errorf("there is no fault %q; the faults are %s", name, strings.Join(known, ", "))
		}
		chosen = append(chosen, faults[at])
	}
	return chosen, nil
}

func printTable(out io.Writer, outcomes []outcome) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nFAULT\tFIXED IN\tSEEDS\tCPU\tFINDING")
	for _, o := range outcomes {
		fmt.Fprintf(table, "%s\t%s\t%d\t%.0f s\t%.140s\n",
			o.name, cmp.Or(o.fixedIn, "synthetic"), o.seeds, o.cpu.Seconds(), cmp.Or(o.finding, "MISSED"))
	}
	table.Flush()
}
