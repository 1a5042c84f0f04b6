package sim

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sealmq/sealmq/test/sim/world"
)

// fault is a kind of fault. It stays within what the documentation promises to survive.
type fault struct {
	name  string
	class world.Class
	// dense is the fault's weight in schedules that are dense in power cuts.
	dense int
	// inject causes the fault, and returns when it has undone its causes. It does not wait for the cluster to recover.
	inject func(*injection)
}

// takesCopy reports whether the fault destroys data on a node, so that all other nodes must be complete before.
func (f fault) takesCopy() bool {
	return f.class&world.DataLoss != 0 && f.name != bareMajorityFault.name
}

// conflicts reports whether the fault has to wait for active faults of the given classes. Outages and faults of the
// network overlap freely. A fault of all classes overlaps with nothing, because it checks for progress.
func (f fault) conflicts(active world.Class) bool {
	return f.class&world.DataLoss != 0 || active == world.AllFaults ||
		f.class&active&(world.Disks|world.Clocks) != 0 || f.class&world.Disks != 0 && active&world.DataLoss != 0
}

// faults is the table of all faults.
var faults = append([]fault{
	{"crash", world.Outages, 2, crash},
	{"graceful restart", world.Outages, 1, restart},
	{"power cut of one node", world.Outages, 4, cutOne},
	{"power cut of a majority", world.Outages, 8, cutMajority},
	{"power cut of all nodes", world.Outages, 20, cutAll},
	{"power cut with slow followers", world.Outages, 6, cutBehindLeader},
	{"power cuts during recovery", world.Outages, 10, cutRecoveries},
	{"power cut during an election", world.Outages, 6, cutElection},
	{"power cut during a shutdown", world.Outages, 2, cutShutdown},
	{"power cut during relocation", world.Outages, 2, cutRelocation},
	{"power cut during a key rotation", world.Outages, 2, cutKeyRotation},
	{"power cut during an erasure", world.Outages, 1, cutErasure},
	{"power cuts during a snapshot transfer", world.Outages, 1, cutTransfer},
	{"long outage", world.Outages, 0, longOutage},

	{"partition", world.Network, 2, partition},
	{"one-way loss between nodes", world.Network, 1, oneWayLoss},
	{"loss between clients and nodes", world.Network, 1, clientLoss},
	{"slow network", world.Network, 0, slowNetwork},

	{"slow disk", world.Disks, 2, slowDisk},
	{"nearly full disk", world.Disks, 0, nearlyFullDisk},
	{"full disk", world.Disks, 0, fullDisk},
	{"failing write", world.Disks, 1, failingWrite},

	{"one wrong clock", world.Clocks, 0, oneWrongClock},
	{"clocks far ahead", world.Clocks | world.Outages, 0, clocksFarAhead},
	{"clocks far behind", world.Clocks | world.Outages, 0, clocksFarBehind},
	{"clocks slightly wrong", world.Clocks | world.Outages, 0, clocksSlightlyWrong},

	{"lost disk", world.DataLoss | world.Outages, 0, lostDisk},
	{"damaged file", world.DataLoss | world.Outages, 0, damagedFile},
	{"corrupt bodies on a leader", world.AllFaults, 0, corruptBodies},
	{"reseed without other copies", world.AllFaults, 0, reseedAlone},
	{"lost disk while a member is away", world.AllFaults, 0, lostDiskUnseen},
	bareMajorityFault,
}, lastingFaults...)

// lastingFaults continue while the service is judged.
var lastingFaults = []fault{
	{"hanging disk", world.AllFaults, 0, hangingDisk},
	{"disk that stays slow", world.AllFaults, 0, lastingSlowDisk},
	{"frozen worker", world.AllFaults, 0, frozenWorker},
	{"broken worker", world.AllFaults, 0, brokenWorker},
}

var bareMajorityFault = fault{"bare majority", world.AllFaults, 1, bareMajority}

// injection is one occurrence of a fault. Its generator is its own, so what it draws does not depend on other faults.
type injection struct {
	*run
	ctx context.Context
	rng *rand.Rand
	// nodes are those that the cluster had when the fault began.
	nodes []*world.Node
}

// between draws a duration whose logarithm is uniform, so that each order of magnitude is equally likely.
func (in *injection) between(least, most time.Duration) time.Duration {
	return between(in.rng, least, most)
}

func between(rng *rand.Rand, least, most time.Duration) time.Duration {
	return time.Duration(float64(least) * math.Pow(float64(most)/float64(least), rng.Float64()))
}

// pause waits for a duration from [injection.between].
func (in *injection) pause(least, most time.Duration) { world.Sleep(in.ctx, in.between(least, most)) }

func (in *injection) oneIn(n int) bool { return in.rng.IntN(n) == 0 }

// shuffled returns all nodes in random order. Half of the time, the first one is the leader of some group.
func (in *injection) shuffled() []*world.Node {
	nodes := slices.Clone(in.nodes)
	in.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	if at := slices.Index(nodes, in.anyLeader()); in.oneIn(2) && at >= 0 {
		nodes[0], nodes[at] = nodes[at], nodes[0]
	}
	return nodes
}

// anyLeader returns the leader of a random group. Mail groups are twice as likely as the control group.
func (in *injection) anyLeader() *world.Node {
	return in.world.Leader((in.rng.IntN(2*in.world.Groups()+1) + 1) / 2)
}

func (in *injection) anyNode() *world.Node { return in.shuffled()[0] }

// anyStaying returns a node that is not being removed.
func (in *injection) anyStaying() *world.Node {
	return slices.DeleteFunc(in.shuffled(), (*world.Node).Dismissed)[0]
}

// some returns from one to all nodes.
func (in *injection) some() []*world.Node { return in.shuffled()[:1+in.rng.IntN(len(in.nodes))] }

// minority returns at most half of the nodes.
func (in *injection) minority() []*world.Node { return in.shuffled()[:len(in.nodes)/2] }

// majority returns just enough nodes for a quorum.
func (in *injection) majority() []*world.Node { return in.shuffled()[:len(in.nodes)/2+1] }

// others returns all nodes except the given ones.
func (in *injection) others(except ...*world.Node) []*world.Node {
	return slices.DeleteFunc(in.shuffled(), func(n *world.Node) bool { return slices.Contains(except, n) })
}

// startLater starts nodes one after another in random order, some at once and some after seconds.
func (in *injection) startLater(nodes ...*world.Node) {
	for _, i := range in.rng.Perm(len(nodes)) {
		in.pause(time.Millisecond, in.longestDowntime/time.Duration(len(nodes)))
		nodes[i].Start()
	}
}

func each(nodes []*world.Node, do func(*world.Node)) {
	for _, n := range nodes {
		do(n)
	}
}
