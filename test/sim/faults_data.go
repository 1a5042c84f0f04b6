package sim

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/test/sim/world"
)

// These faults take a copy of the data away. Each starts in a healthy cluster and lasts until the cluster is healthy
// again, because the loss of a second copy during a repair is not promised to be survived.

var (
	diskReplaced    = world.Declare("lost disk replaced")
	promotionMissed = world.Declare("promotion of a replica missed by a member")
	damageRepaired  = world.Declare("damage: node repaired")
	bodiesSalvaged  = world.Declare("reseed kept the node's own bodies")
)

func lostDisk(in *injection) {
	n := in.anyStaying()
	n.CutPower()
	in.repair(n, broker.CureReplace)
	for range in.rng.IntN(3) {
		in.cutAtStart(world.Ambush{Skip: in.rng.IntN(300)}, n, 3*time.Second)
	}
	in.startLater(n)
	if in.awaitRepair() {
		in.world.Count(diskReplaced)
	}
}

// lostDiskUnseen replaces a disk while a minority misses that the new replica becomes a voter. Then the nodes that know
// it fail, and the new replica must form a quorum with that minority.
func lostDiskUnseen(in *injection) {
	if slices.ContainsFunc(in.nodes, func(n *world.Node) bool { return !n.Votes() }) {
		lostDisk(in) // The groups have different quorums.
		return
	}
	nodes := in.shuffled()
	half := len(nodes) / 2
	n, unaware, rest := nodes[0], slices.Clone(nodes[1:half]), nodes[half:]
	n.CutPower()
	in.repair(n, broker.CureReplace)
	each(unaware, (*world.Node).Kill) // The rest is needed for a quorum until the old replica is removed.
	replaced, stop := in.world.UntilLogged(in.ctx, world.LogReplacing, in.world.Groups()+1)
	defer stop()
	installed, stop := in.world.UntilLogged(in.ctx, world.LogSnapshotInstalled, 1)
	defer stop()
	n.Start()
	world.Sleep(replaced, 30*time.Second)
	world.Sleep(installed, 30*time.Second)
	in.pause(15*time.Millisecond, 50*time.Millisecond) // The replacement is committed, and the promotion is not.
	// Only a leader that stays can promote the replica now, because too few voters remain for an election.
	slices.SortStableFunc(rest, func(a, b *world.Node) int { return in.groupsLedBy(a) - in.groupsLedBy(b) })
	rest[0].Kill()
	unaware, aware := append(unaware, rest[0]), rest[1:]
	if missed := !n.Votes(); world.Poll(in.ctx, 10*time.Second, n.Votes) && in.checkProgress() {
		world.CutPower(aware...)
		each(unaware, (*world.Node).Start)
		if in.checkProgress() && missed {
			in.world.Count(promotionMissed)
		}
		unaware = aware
	}
	each(unaware, (*world.Node).Start)
	in.awaitRepair()
}

func (in *injection) groupsLedBy(n *world.Node) (groups int) {
	for group := range in.world.Groups() + 1 {
		if in.world.Leader(group) == n {
			groups++
		}
	}
	return groups
}

// reseedAlone reseeds a node whose stores are intact, and takes all other nodes away as soon as it has their snapshot.
// It must still have every body that it had before.
func reseedAlone(in *injection) {
	ctx, cancel := context.WithTimeout(in.ctx, 20*time.Second)
	defer cancel()
	in.probe.churn(ctx, world.JournalBytes*3/2)
	world.Sleep(in.ctx, 3*time.Second) // The nodes relocate bodies meanwhile.
	n := in.anyNode()
	had := n.Applied()
	n.Stop()
	in.repair(n, broker.CureReseed)
	n.Start()
	in.awaitLog(world.LogSnapshotInstalled, 30*time.Second)
	others := in.others(n)
	world.CutPower(others...)
	world.Sleep(in.ctx, time.Second)
	if n.CheckBodiesUpTo(had) > 0 {
		in.world.Count(bodiesSalvaged)
	}
	in.startLater(others...)
	in.awaitRepair()
}

// corruptBodies corrupts the relocated bodies of a node, and waits until that node leads a mailbox whose messages are
// among them. It must deliver those messages with bodies from other nodes. A check of its bodies must then repair the
// rest.
func corruptBodies(in *injection) {
	ctx, cancel := context.WithTimeout(in.ctx, 30*time.Second)
	defer cancel()
	mailbox, bodies, err := in.probe.fill(ctx, 3)
	if err != nil {
		return // An operator procedure can interrupt the probe.
	}
	in.probe.churn(ctx, world.JournalBytes*3/2)
	world.Sleep(in.ctx, 3*time.Second) // The nodes relocate bodies meanwhile.
	// The preferred leader gets its group back half a minute after a restart.
	group := in.probe.groupOf(mailbox)
	n := in.world.PreferredLeader(group)
	n.Stop()
	n.CorruptBodies()
	n.Start()
	in.world.AwaitHealthy(in.ctx)
	world.Poll(in.ctx, time.Minute, func() bool { return in.world.Leader(group) == n })

	ctx, cancel = context.WithTimeout(in.ctx, time.Minute)
	defer cancel()
	if err := in.probe.consume(ctx, mailbox, bodies); err != nil && in.ctx.Err() == nil {
		in.world.Failf("after the bodies of %s were corrupted: %v", n, err)
	}
	in.world.Await(in.ctx, time.Minute, "the repair of the bodies of "+n.Name, func() bool {
		found := n.CheckBodies(in.ctx)
		world.Sleep(in.ctx, time.Second) // The node fetches what the check has found missing.
		return found != nil && found.Missing == 0
	})
	in.awaitRepair()
}

// damageable are the files of a node, as patterns below its data directory.
var damageable = []string{
	"journal/*.seg", "journal/*.seg", "journal/mark", "RINGS", "NODE",
	"state/*.sst", "state/MANIFEST-*", "keys/*.sst", "keys/MANIFEST-*", "bodies/*.sst", "bodies/MANIFEST-*",
}

// damages change the contents of a file from an offset on. They return nil to delete the file.
var damages = []func(content []byte, at int) []byte{
	func(content []byte, at int) []byte { content[at] ^= 1; return content },
	func(content []byte, at int) []byte { clear(content[at:min(at+4096, len(content))]); return content },
	func(content []byte, at int) []byte { return content[:at] },
	func([]byte, int) []byte { return nil },
}

// damagedFile damages one file of a stopped node and starts the node, which may refuse its data at once or later. The
// node is then repaired as its error prescribes. If it has not noticed the damage, it is repaired all the same.
func damagedFile(in *injection) {
	n := in.anyStaying()
	pattern, damage := damageable[in.rng.IntN(len(damageable))], damages[in.rng.IntN(len(damages))]
	where := in.rng.Float64() * in.rng.Float64() // The end of a segment is often unused.
	n.CutPower()
	found, err := n.Damage(pattern, in.rng.IntN(100), func(b []byte) []byte {
		return damage(b, int(where*float64(len(b))))
	})
	n.Start()
	if err != nil {
		in.world.Failf("cannot damage %s of %s: %v", pattern, n, err)
	}
	if !found {
		return
	}
	world.Poll(in.ctx, 8*time.Second, func() bool { return n.Refusal() != nil })
	n.Kill()
	cure := broker.CureReplace
	if data, ok := errors.AsType[*broker.DataError](n.Refusal()); ok && data.Cure != broker.CureNone {
		cure = data.Cure
	} else if store, _, _ := strings.Cut(pattern, "/"); slices.Contains([]string{"state", "keys", "bodies"}, store) {
		cure = broker.CureReseed
	}
	in.repair(n, cure)
	n.Start()
	if in.awaitRepair() {
		in.world.Count(damageRepaired)
	}
}

func (in *injection) repair(n *world.Node, cure broker.Cure) {
	if err := n.Repair(cure); err != nil {
		in.world.Failf("%v", err)
	}
}

// awaitRepair waits until every node has all data again.
func (in *injection) awaitRepair() bool {
	return in.world.AwaitHealthy(in.ctx) && in.world.CheckBodies(in.ctx)
}
