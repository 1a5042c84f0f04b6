package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/test/sim/workload"
	"github.com/sealmq/sealmq/test/sim/world"
)

// profile is the shape of a schedule.
type profile struct {
	name          string
	nodes, groups int
	load          workload.Config
	// dealt is the number of faults that come from the shuffled table. drawn is the number of further faults, which are
	// drawn by their weights for dense schedules.
	dealt, drawn int
	// aimed is the number of faults that wait for a step of a change of the nodes.
	aimed    int
	fixed    []fault // further faults that every schedule has
	zones    []string
	hasty    bool // faults are short and follow each other quickly
	backlog  bool // the schedule begins with so many bodies that a slow move of their group takes seconds
	blackout bool // the schedule ends with an outage of several minutes
	thinning bool // the schedule ends with a relocated backlog of which only a few messages stay
}

// rotation has the profiles that seeds take in turn. Together they are dealt at least the whole table of faults.
var rotation = []profile{
	{name: "mixed", nodes: 3, groups: 1, dealt: 10, drawn: 2, thinning: true,
		load: workload.Config{Operator: true, Large: true}},
	{name: "groups", nodes: 3, groups: 3, dealt: 8, drawn: 3, blackout: true, load: workload.Config{Operator: true}},
	{name: "five", nodes: 5, groups: 1, dealt: 9, drawn: 2, load: workload.Config{Large: true}},
	{name: "restore", nodes: 3, groups: 2, dealt: 7, drawn: 3,
		load: workload.Config{Operator: true, Restore: true, Large: true}},
	{name: "cuts", nodes: 3, groups: 1, drawn: 50, hasty: true, load: workload.Config{Pace: 3 * time.Second}},
	membershipProfile,
	membershipProfile,
}

// membershipProfile changes the nodes all the time. It is short, because its cases are many. See [profile.vary].
var membershipProfile = profile{name: "membership", dealt: 1, drawn: 1, aimed: 3, hasty: true,
	load: workload.Config{Pace: 2 * time.Second, Membership: true}}

// vary draws the first cluster and the costly parts of the workload, if the profile leaves them open.
func (p profile) vary(seed uint64) profile {
	if p.nodes > 0 {
		return p
	}
	rng := world.NewRand(seed, "profile")
	p.nodes, p.groups = []int{1, 3, 3, 3, 4, 4, 5, 6}[rng.IntN(8)], 1+rng.IntN(3)
	p.load.Large, p.load.Restore = rng.IntN(4) == 0, rng.IntN(4) == 0
	if p.load.Restore && p.groups < 3 {
		p.load.RestoredGroups = 2 * p.groups
	}
	p.load.Operator = p.load.Restore || rng.IntN(2) == 0
	if rng.IntN(3) == 0 {
		p.zones = []string{"a", "b", "c"}
	}
	p.backlog = rng.IntN(2) == 0
	return p
}

// smokeProfile is short enough for "make test-full".
var smokeProfile = profile{
	name: "smoke", nodes: 3, groups: 1, drawn: 4, hasty: true, load: workload.Config{Pace: 3 * time.Second},
}

// serviceProfile has only the faults under which the service is judged.
var serviceProfile = profile{name: "service", nodes: 3, groups: 3, fixed: lastingFaults, hasty: true,
	load: workload.Config{Pace: 3 * time.Second, Operator: true}}

// monthsProfile injects no faults, and runs package months instead of the workload.
var monthsProfile = profile{name: "months", nodes: 1, groups: 2}

// stallsProfile runs package stalls instead of the faults and the workload.
var stallsProfile = profile{name: "stalls", nodes: 3, groups: 2}

// topicsProfile runs package topics instead of the faults and the workload.
var topicsProfile = profile{name: "topics", nodes: 3, groups: 2}

// longestPause bounds the pause before a fault, and the time for which a node stays down.
func (p profile) longestPause() time.Duration {
	if p.hasty {
		return 2 * time.Second
	}
	return 8 * time.Second
}

// profileOf returns the profile with a name or, if name is empty, the profile of a seed.
func profileOf(name string, seed uint64) (profile, error) {
	if name == "" {
		return rotation[seed%uint64(len(rotation))].vary(seed), nil
	}
	var names []string
	others := []profile{monthsProfile, stallsProfile, topicsProfile, serviceProfile, smokeProfile}
	for _, p := range slices.Concat(rotation, others) {
		if p.name == name {
			return p.vary(seed), nil
		}
		names = append(names, p.name)
	}
	return profile{}, fmt.Errorf("there is no profile %q; the profiles are %v", name, slices.Compact(names))
}

// step is one fault of a schedule.
type step struct {
	fault
	gap      time.Duration // the pause before it
	overlaps bool          // it does not wait for earlier faults to end
	stream   string        // names its generator
}

// deal returns the faults of a schedule. The seeds of one turn of the rotation share one shuffled table, and each takes
// the next faults from it, so every turn has every kind of fault.
func deal(seed uint64, p profile) (steps []step) {
	turn, place := seed/uint64(len(rotation)), int(seed%uint64(len(rotation)))
	deck, first := world.NewRand(turn, "deck").Perm(len(faults)), 0
	for _, earlier := range rotation[:place] {
		first += earlier.dealt
	}
	var hand, weighted []fault
	for i := range p.dealt {
		hand = append(hand, faults[deck[(first+i)%len(deck)]])
	}
	for _, f := range faults {
		weighted = append(weighted, slices.Repeat([]fault{f}, f.dense)...)
	}
	rng := world.NewRand(seed, "schedule")
	for range p.drawn {
		hand = append(hand, weighted[rng.IntN(len(weighted))])
	}
	hand = append(hand, slices.Repeat([]fault{stepFault}, p.aimed)...)
	hand = append(hand, p.fixed...)
	for i, at := range rng.Perm(len(hand)) {
		s := step{fault: hand[at], overlaps: rng.IntN(3) == 0, stream: fmt.Sprint("fault ", seed, " ", i)}
		if s.gap = between(rng, p.longestPause()/8, p.longestPause()); s.overlaps {
			s.gap /= 4
		}
		steps = append(steps, s)
	}
	// When the faults stop, a bare majority must get by at once.
	return append(steps, step{fault: bareMajorityFault, stream: fmt.Sprint("last fault ", seed)})
}
