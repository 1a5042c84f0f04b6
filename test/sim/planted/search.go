package main

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
)

// result is the result of one schedule. failure is empty if the schedule passed.
type result struct {
	failure string
	cpu     time.Duration
}

// A runner runs the schedule of a seed.
type runner func(seed int) (result, error)

// outcome is the result of the search for a fault.
type outcome struct {
	fault
	seeds   int           // the schedules that ran with the fault
	cpu     time.Duration // the CPU time of these schedules
	finding string        // the first line of the failure; empty if the fault was missed
}

// search runs schedules with a fault until one finds it, or until they have used limit of CPU time. control runs a
// schedule without the fault.
func search(f fault, planted, control runner, limit time.Duration, log io.Writer) (outcome, error) {
	o, symptom := outcome{fault: f}, regexp.MustCompile(f.symptom)
	for seed := 0; o.cpu < limit; seed++ {
		with, err := planted(seed)
		if err != nil {
			return o, err
		}
		o.seeds++
		if o.cpu += with.cpu; with.failure == "" {
			continue
		}
		headline, _, _ := strings.Cut(with.failure, "\n")
		if !symptom.MatchString(with.failure) {
			fmt.Fprintf(log, "%s: seed %d fails for another reason: %s\n", f.name, seed, headline)
			continue
		}
		without, err := control(seed)
		if err != nil {
			return o, err
		}
		if without.failure != "" {
			fmt.Fprintf(log, "%s: seed %d also fails without the fault: %.200s\n", f.name, seed, without.failure)
			continue
		}
		fmt.Fprintf(log, "%s: found by seed %d after %.0f s of CPU: %s\n", f.name, seed, o.cpu.Seconds(), headline)
		o.finding = headline
		return o, nil
	}
	fmt.Fprintf(log, "%s: missed by %d seeds\n", f.name, o.seeds)
	return o, nil
}
