package sim

import (
	"time"

	"github.com/sealmq/sealmq/test/sim/simnet"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	partitioned  = world.Declare("network: partition held traffic back")
	lostOneWay   = world.Declare("network: one-way loss held traffic back")
	repliesLost  = world.Declare("network: replies to clients held back")
	requestsLost = world.DeclareRare("network: requests of clients held back")
)

// partition separates a minority from the other nodes, or only from some of them. Clients still reach every node.
func partition(in *injection) {
	few := in.minority()
	rest := in.others(few...)
	if in.oneIn(3) {
		rest = rest[1:]
	}
	in.world.Logf("%v and %v are separated", few, rest)
	in.cut(both(world.Hosts(few...), world.Hosts(rest...)), partitioned)
}

// oneWayLoss makes a node deaf or mute towards some of the others.
func oneWayLoss(in *injection) {
	nodes := in.shuffled()
	from, to := nodes[:1], nodes[1:2+in.rng.IntN(len(nodes)-1)]
	if in.oneIn(2) {
		from, to = to, from
	}
	in.world.Logf("nothing gets from %v to %v", from, to)
	in.cut(world.Links(world.Hosts(from...), world.Hosts(to...)), lostOneWay)
}

// clientLoss loses the replies of nodes, so that clients repeat requests that were executed. Sometimes it loses
// requests afterwards.
func clientLoss(in *injection) {
	nodes, clients := in.majorityOrAll(), in.world.ClientHosts()
	_, stop := in.probe.burst()
	defer stop()
	in.pause(time.Millisecond, 20*time.Millisecond)
	in.world.Logf("nothing gets from %v to the clients", nodes)
	in.cut(world.Links(world.Hosts(nodes...), clients), repliesLost)
	if in.oneIn(3) {
		in.world.Logf("nothing gets from the clients to %v", nodes)
		in.cut(world.Links(clients, world.Hosts(nodes...)), requestsLost)
	}
}

func slowNetwork(in *injection) {
	defer in.world.SlowNetwork(in.between(20*time.Millisecond, time.Second))()
	in.pause(2*time.Second, 15*time.Second)
}

// cut holds the traffic on links back for a while. Afterwards, that traffic either arrives late or is lost.
func (in *injection) cut(links []world.Link, held world.Event) {
	heal := in.world.Cut(links)
	in.pause(time.Second, 2*in.longestDowntime)
	if heal(in.oneIn(2)) {
		in.world.Count(held)
	}
}

// both returns the links between two sets of hosts, in both directions.
func both(a, b []*simnet.Host) []world.Link { return append(world.Links(a, b), world.Links(b, a)...) }
