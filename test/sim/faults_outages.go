package sim

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	majorityCut   = world.Declare("power cut of a majority at once")
	allCut        = world.Declare("power cut of all nodes at once")
	cutInElection = world.Declare("power cut during an election")
)

// crash kills processes. Sometimes the power fails afterwards, which loses what they had not synced.
func crash(in *injection) {
	nodes := in.some()
	each(nodes, (*world.Node).Kill)
	if in.oneIn(4) {
		each(nodes, (*world.Node).Start)
		in.pause(time.Millisecond, time.Second)
		world.CutPower(nodes...)
	}
	in.startLater(nodes...)
}

func restart(in *injection) {
	nodes := in.some()
	each(nodes, (*world.Node).Stop)
	in.startLater(nodes...)
}

func cutOne(in *injection) { in.cutInTraffic(in.shuffled()[:1]) }

func cutMajority(in *injection) { in.cutInTraffic(in.majority()) }

func cutAll(in *injection) { in.cutInTraffic(in.shuffled()) }

// cutBehindLeader cuts the power of all nodes just after a confirmation, while only a leader has a fast disk. That
// leader returns last, so the others must have everything that was confirmed.
func cutBehindLeader(in *injection) {
	leader := in.anyLeader()
	others := in.others(leader)
	var restores []func()
	for _, n := range others {
		restores = append(restores, n.SlowDisk(in.between(20*time.Millisecond, 200*time.Millisecond)))
	}
	confirmed, stop := in.probe.burst()
	<-confirmed
	world.CutPower(in.nodes...)
	stop()
	for _, restore := range restores {
		restore()
	}
	each(others, (*world.Node).Start)
	in.awaitLog(world.LogLeaderChanged, 5*time.Second)
	in.startLater(leader)
}

// cutInTraffic cuts the power of nodes at one instant, while they write a burst of messages or just after they have
// confirmed one.
func (in *injection) cutInTraffic(nodes []*world.Node) {
	serving := 0
	each(nodes, func(n *world.Node) {
		if n.Broker() != nil {
			serving++
		}
	})
	skip, afterConfirmation := in.rng.IntN(12*len(nodes)), in.oneIn(3)
	confirmed, stop := in.probe.burst()
	defer stop()
	if afterConfirmation {
		<-confirmed
		world.CutPower(nodes...)
	} else {
		in.world.Arm(world.Ambush{Watch: nodes, Skip: skip, With: nodes}).Wait(in.ctx, time.Second)
	}
	stop()
	switch all := len(in.nodes); {
	case serving == all:
		in.world.Count(allCut)
	case serving > all/2:
		in.world.Count(majorityCut)
	}
	in.startLater(nodes...)
}

// cutRecoveries cuts the power of nodes again and again while they start.
func cutRecoveries(in *injection) {
	nodes := in.some()
	world.CutPower(nodes...)
	for _, n := range nodes {
		for range 1 + in.rng.IntN(3) {
			a := world.Ambush{Starting: true, Skip: in.rng.IntN(60)}
			if parts := []*world.Part{world.Journal, world.Mark, world.State, world.Bodies, world.Keys}; in.oneIn(2) {
				a.Parts, a.Skip = []*world.Part{parts[in.rng.IntN(len(parts))]}, in.rng.IntN(8)
			}
			in.cutAtStart(a, n, 200*time.Millisecond)
		}
	}
	in.startLater(nodes...)
}

// cutAtStart starts a node that is held down into an ambush, after which it is held down again.
func (in *injection) cutAtStart(a world.Ambush, n *world.Node, limit time.Duration) {
	a.Watch = []*world.Node{n}
	armed := in.world.Arm(a)
	n.Start()
	armed.Wait(in.ctx, limit)
}

// cutElection kills a leader, and cuts the power of another node while it records a term or a vote. That node returns
// at once, so that it could vote again in the same term.
func cutElection(in *injection) {
	leader := in.anyLeader()
	if len(in.others(leader)) == 0 {
		return
	}
	elected, stop := in.world.UntilLogged(in.ctx, world.LogLeaderChanged, 1)
	defer stop()
	leader.Kill()
	victims := in.world.Arm(world.Ambush{
		Watch: in.others(leader), Parts: []*world.Part{world.Journal, world.Mark}, Skip: in.rng.IntN(16),
	}).Wait(in.ctx, 3*time.Second)
	if elected.Err() == nil {
		in.world.Count(cutInElection)
	}
	each(victims, (*world.Node).Start)
	in.startLater(leader)
}

// cutShutdown cuts the power of a node that is flushing its stores in order to stop.
func cutShutdown(in *injection) {
	n := in.anyNode()
	stores := [][]*world.Part{{world.State}, {world.Keys}, {world.State, world.Keys, world.Bodies, world.Mark}}
	armed := in.world.Arm(world.Ambush{Watch: []*world.Node{n}, Parts: stores[in.rng.IntN(3)], Skip: in.rng.IntN(6)})
	n.Stop()
	armed.Wait(in.ctx, 0)
	n.Start()
	in.startLater(n)
}

// cutRelocation fills the journal until live bodies move to bodies/, and cuts the power of one or all nodes meanwhile.
func cutRelocation(in *injection) {
	a := world.Ambush{Watch: in.nodes, Parts: []*world.Part{world.Bodies}, Skip: in.rng.IntN(10)}
	if in.oneIn(2) {
		a.With = in.nodes
	}
	in.cutProvoked(a, 8*time.Second, func(ctx context.Context) { in.probe.churn(ctx, world.JournalBytes*3/2) })
}

// cutKeyRotation cuts the power of a node while it writes new data keys or encrypts its files with them.
func cutKeyRotation(in *injection) {
	n := in.anyNode()
	a := world.Ambush{Watch: []*world.Node{n}, Parts: []*world.Part{world.Rings}, Skip: in.rng.IntN(6)}
	if in.oneIn(3) {
		a.Parts, a.Skip = []*world.Part{world.Rings, world.State, world.Keys, world.Bodies}, in.rng.IntN(80)
	}
	in.cutProvoked(a, 5*time.Second, func(ctx context.Context) {
		admin.New(in.world.Admin()).RotateDataKeys(ctx, n.Name)
	})
}

// cutErasure cuts the power of a node while it records that an erased mailbox is gone from its disk.
func cutErasure(in *injection) {
	a := world.Ambush{Watch: in.nodes, Parts: []*world.Part{world.Erased}, Skip: in.rng.IntN(6)}
	in.cutProvoked(a, 20*time.Second, in.probe.erase)
}

// cutProvoked sets an ambush for writes that provoke is meant to cause. Other faults may keep provoke from succeeding.
func (in *injection) cutProvoked(a world.Ambush, limit time.Duration, provoke func(context.Context)) {
	armed := in.world.Arm(a)
	stop := in.background(provoke)
	victims := armed.Wait(in.ctx, limit)
	stop()
	in.startLater(victims...)
}

// longOutage keeps a node down until it needs a snapshot transfer.
func longOutage(in *injection) {
	n := in.anyNode()
	in.leaveBehind(n)
	n.Start()
	if in.oneIn(3) && len(in.nodes) > 1 { // The source of the snapshot may fail too.
		in.awaitLog(world.LogSnapshotBegun, 10*time.Second)
		donor := in.others(n)[0]
		donor.Kill()
		in.startLater(donor)
	}
	in.awaitLog(world.LogSnapshotInstalled, 10*time.Second)
}

// cutTransfer cuts the power of a node again and again while it copies and installs a snapshot.
func cutTransfer(in *injection) {
	n := in.anyNode()
	in.leaveBehind(n)
	in.cutAtStart(world.Ambush{Parts: []*world.Part{world.Seed}, Skip: in.rng.IntN(60)}, n, 10*time.Second)
	for range 1 + in.rng.IntN(4) {
		in.cutAtStart(world.Ambush{Skip: in.rng.IntN(250)}, n, 3*time.Second)
	}
	in.startLater(n)
}

// leaveBehind holds a node down until the others have dropped log entries that it lacks.
func (in *injection) leaveBehind(n *world.Node) {
	n.CutPower()
	ctx, cancel := context.WithTimeout(in.ctx, 20*time.Second)
	defer cancel()
	in.probe.churn(ctx, 2*world.JournalBytes)
	world.Sleep(in.ctx, world.JournalGrace+2*time.Second)
	// The entry cache still serves entries that the log has dropped, until its node restarts.
	for _, other := range in.others(n) {
		other.Kill()
		other.Start()
	}
}

// awaitLog waits until any node logs a message, but no longer than limit.
func (in *injection) awaitLog(message string, limit time.Duration) {
	logged, stop := in.world.UntilLogged(in.ctx, message, 1)
	defer stop()
	world.Sleep(logged, limit)
}

// bareMajority takes a minority of each group away, however far behind the other nodes are, and demands progress from
// the rest.
func bareMajority(in *injection) {
	away := in.world.Dispensable(in.ctx, in.shuffled())
	if in.oneIn(3) {
		defer in.world.Cut(both(world.Hosts(away...), world.Hosts(in.others(away...)...)))(true)
	} else {
		world.CutPower(away...)
		defer each(away, (*world.Node).Start)
	}
	in.world.Logf("%v are away", away)
	if in.checkProgress() && len(away) > 0 {
		in.world.Count(majorityServed)
	}
}

var majorityServed = world.Declare("progress with a bare majority")
