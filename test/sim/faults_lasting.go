package sim

import (
	"time"

	"github.com/sealmq/sealmq/test/sim/world"
)

// The faults of this file leave a part half alive, and last until the service has been judged.

var (
	servedBesideHungDisk = world.Declare("good service while a disk hung")
	servedBesideSlowDisk = world.Declare("good service while a disk stayed slow")
)

// hangingDisk makes the disk of a leader hang under busy clients.
func hangingDisk(in *injection) {
	const electedWithin, followedWithin = 20 * time.Second, 15 * time.Second
	in.sickenLeader(func(n *world.Node, s *service) {
		in.world.Logf("the disk of %s hangs", n)
		defer n.HangDisk()()
		if in.awaitSuccessors(n, electedWithin) && world.Sleep(in.ctx, followedWithin-jobWithin) &&
			s.checkJobs(5*time.Second) {
			in.world.Count(servedBesideHungDisk)
		}
	})
}

// lastingSlowDisk keeps the disk of a leader slow for longer than a healthy node needs to get its groups back.
func lastingSlowDisk(in *injection) {
	in.sickenLeader(func(n *world.Node, s *service) {
		by := in.between(usualJobWithin, 2*time.Second)
		in.world.Logf("each fsync of %s takes %v from now on", n, by)
		defer n.SlowDisk(by)()
		if !in.awaitSuccessors(n, time.Minute) || !world.Sleep(in.ctx, 10*time.Second) || !s.checkJobs(20*time.Second) {
			return
		}
		if in.leadsAny(n) {
			in.world.Failf("%s leads again, although its disk is still slow", n)
		}
		in.world.Count(servedBesideSlowDisk)
	})
}

// sickenLeader calls sicken with the leader of some group, once clients are busy.
func (in *injection) sickenLeader(sicken func(*world.Node, *service)) {
	if !in.checkProgress() {
		return
	}
	s := in.startService()
	defer s.stop()
	in.pause(jobEvery, 3*jobEvery)
	sicken(in.anyLeader(), s)
}

// awaitSuccessors fails the run unless other nodes take over all groups of a node in time.
func (in *injection) awaitSuccessors(n *world.Node, within time.Duration) bool {
	began := time.Now()
	if !world.Poll(in.ctx, within, func() bool { return !in.leadsAny(n) }) {
		in.world.Failf("%s still leads after %v with a sick disk", n, within)
		return false
	}
	in.world.Logf("%s was replaced after %v", n, time.Since(began))
	return true
}

func (in *injection) leadsAny(n *world.Node) bool {
	for group := range in.world.Groups() + 1 {
		if in.world.Leader(group) == n {
			return true
		}
	}
	return false
}
