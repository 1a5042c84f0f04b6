package sim

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/test/sim/world"
)

// stepFault is not in the table, because only a cluster whose nodes change takes these steps.
var stepFault = fault{name: "fault at a step of a change", class: world.Outages | world.Network, inject: hitStep}

// hitStep waits until a replica moves or a node leaves, and strikes at one of the steps. Random timing would rarely
// find them, because most last only milliseconds.
func hitStep(in *injection) {
	var steps []*world.Step
	for _, i := range in.rng.Perm(len(world.Steps))[:2] {
		steps = append(steps, world.Steps[i])
	}
	step, n := in.world.AwaitStep(in.ctx, 8*time.Second, steps...)
	if step == nil {
		return
	}
	if in.nodes = in.world.Nodes(); !slices.Contains(in.nodes, n) {
		return
	}
	in.world.Logf("striking after %s has reported: %s", n, step.Name)
	in.world.Count(step.Hit)
	ambush := world.Ambush{Watch: []*world.Node{n}, Skip: in.rng.IntN(8)}
	switch others := in.others(n); in.rng.IntN(6) {
	case 0:
		in.cut(both(world.Hosts(n), world.Hosts(others...)), partitioned)
	case 1: // The node goes on, and those with which it was working do not.
		others = others[:min(len(others), 1+in.rng.IntN(2))]
		world.CutPower(others...)
		in.startLater(others...)
	case 2:
		ambush.With = in.some()
		fallthrough
	default:
		in.startLater(in.world.Arm(ambush).Wait(in.ctx, in.between(time.Millisecond, 200*time.Millisecond))...)
	}
}
