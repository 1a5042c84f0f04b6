package sim

import (
	"time"

	"github.com/sealmq/sealmq/test/sim/world"
)

// Jumps stay clear of the size at which a clock hold starts, so that the model knows whether one was held.
const (
	slightMost        = world.HoldAbove - 2*time.Minute
	farLeast, farMost = world.HoldAbove + 2*time.Minute, 30 * 24 * time.Hour
)

var (
	clockForward  = world.Declare("clock: node ran with a clock that was ahead")
	clockBackward = world.Declare("clock: node ran with a clock that was behind")
	clockAtStart  = world.Declare("clock: node started with a wrong clock")
)

func oneWrongClock(in *injection) {
	in.setClocks(in.sign()*in.between(10*time.Second, farMost), in.shuffled()[:1], false)
}

func clocksFarAhead(in *injection) {
	in.setClocks(in.between(farLeast, farMost), in.majorityOrAll(), in.oneIn(2))
}

func clocksFarBehind(in *injection) {
	in.setClocks(-in.between(farLeast, farMost), in.majorityOrAll(), in.oneIn(2))
}

func clocksSlightlyWrong(in *injection) {
	in.setClocks(in.sign()*in.between(2*time.Second, slightMost), in.some(), in.oneIn(2))
}

func (in *injection) sign() time.Duration { return time.Duration(2*in.rng.IntN(2) - 1) }

func (in *injection) majorityOrAll() []*world.Node {
	if in.oneIn(2) {
		return in.majority()
	}
	return in.shuffled()
}

// setClocks makes the clocks of nodes wrong, and corrects them before a hold could end. If acrossStart is true, the
// clocks jump while the whole cluster is down.
func (in *injection) setClocks(ahead time.Duration, nodes []*world.Node, acrossStart bool) {
	var down []*world.Node
	if acrossStart {
		down = in.nodes
	}
	world.CutPower(down...)
	defer in.world.SetClocks(ahead, nodes...)()
	in.startLater(down...)
	in.pause(5*time.Second, 30*time.Second)
	for _, n := range nodes {
		switch {
		case n.Broker() == nil:
			continue
		case ahead > 0:
			in.world.Count(clockForward)
		default:
			in.world.Count(clockBackward)
		}
		if acrossStart {
			in.world.Count(clockAtStart)
		}
	}
}
