package node

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/disks"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// reportInterval is how often a node looks at its disk and at the reports of the others. fastPoll is how often it
	// looks at reports until it has compared clocks.
	reportInterval = time.Second
	fastPoll       = 20 * time.Millisecond
	// silentAfter is how old the last report of a node may be before it no longer counts.
	silentAfter = membership.SilentAfter

	// Reports of reportOldest end behind the level, and those of reportWithFlags behind the settings.
	reportOldest, reportWithFlags, reportVersion = 3, 4, 5

	flagNoVote, flagStalled, flagDeclinesToLead, flagSlowDisk = 1, 2, 4, 8
)

// report is what every node tells every other one each second: what its wall clock says, how much room it has, what it
// lacks, which commands it knows, and how it is configured.
type report struct {
	wallMillis int64
	disk       disks.Usage
	lacks      Lack
	level      uint8 // highest level that it knows
	noVote     bool
	stalled    bool
	settings   settingDigests
	// declinesToLead is set if the node admits no clients. A stalled or slow disk implies it.
	declinesToLead bool
	slowDisk       bool
	writeTime      time.Duration // see [disks.Speed.WriteTime]; 0 if unknown
}

// aboutDisk returns what the report says about the node's disk.
func (r *report) aboutDisk() disks.Report {
	return disks.Report{Usage: r.disk, WriteTime: r.writeTime, Stalled: r.stalled}
}

// append appends the report in the encoding that [parseReport] reads.
func (r *report) append(dst []byte) []byte {
	dst = codec.AppendU64(append(dst, reportVersion), uint64(r.wallMillis))
	dst = codec.AppendU64(codec.AppendU64(dst, uint64(r.disk.Total)), uint64(r.disk.Free))
	flags := byte(0)
	if r.noVote {
		flags |= flagNoVote
	}
	if r.stalled {
		flags |= flagStalled
	}
	if r.slowDisk {
		flags |= flagSlowDisk
	}
	if r.declinesToLead || r.stalled || r.slowDisk {
		flags |= flagDeclinesToLead
	}
	dst = append(dst, byte(r.lacks), r.level, flags)
	for _, d := range r.settings {
		dst = codec.AppendU32(dst, d)
	}
	return codec.AppendU16(dst, uint16(r.writeTime.Milliseconds()))
}

// parseReport reads a report of reportOldest or a later version, which may only have more at its end. It returns false
// for anything else.
func parseReport(b []byte) (report, bool) {
	r := codec.NewReader(b)
	version := r.U8()
	said := report{
		wallMillis: int64(r.U64()), disk: disks.Usage{Total: int64(r.U64()), Free: int64(r.U64())},
		lacks: Lack(r.U8()), level: r.U8(),
	}
	if version >= reportWithFlags {
		flags := r.U8()
		said.noVote, said.stalled = flags&flagNoVote != 0, flags&flagStalled != 0
		said.declinesToLead, said.slowDisk = flags&flagDeclinesToLead != 0, flags&flagSlowDisk != 0
		for i := range said.settings {
			said.settings[i] = r.U32()
		}
	}
	if version >= reportVersion {
		said.writeTime = time.Duration(r.U16()) * time.Millisecond
	}
	return said, version >= reportOldest && r.Err() == nil
}

// encodeOwnReport returns the encoded report that this node sends to the others every second.
func (n *Node) encodeOwnReport() []byte {
	r := report{
		n.clock.wall().UnixMilli(), n.disks.Space.Usage(), n.Lacks(), n.ownLevel(), n.lacksVote(), n.Stalled(),
		n.alike.ownDigests(n.LayoutVersion() > 0),
		n.noClients.Load(), n.disks.Speed.IsSlow(), n.disks.Speed.WriteTime(),
	}
	return r.append(nil)
}

// lacksVote reports whether this node should vote, but a group has not given it a vote yet.
func (n *Node) lacksVote() bool {
	if n.joined.Load() == nil {
		return false
	}
	for id := range uint16(n.o.Groups + 1) {
		g, unpin := n.pinGroup(id)
		lacks := n.votesIn(id) && (g == nil || !g.HasVote())
		unpin()
		if lacks {
			return true
		}
	}
	return false
}

// votesIn reports whether the layout wants this node to vote in a group.
func (n *Node) votesIn(group uint16) bool {
	return slices.Contains(n.Placement(group).Voters, n.o.Node)
}

// Lacks returns the data that this node still has to copy. After a snapshot transfer it returns LacksState until the
// groups have started, because only then can the node determine whether it is a voter and which bodies are missing.
// A group that is still moving to this node does not count.
func (n *Node) Lacks() Lack {
	if n.joined.Load() == nil {
		if n.fromSnapshot.Load() || n.Seeding() {
			return LacksState
		}
		return LacksNothing
	}
	for g := range n.heldReplicas() {
		if g.bodies.MayLackBodies() && !g.isMovingHere() {
			return LacksBodies
		}
	}
	return LacksNothing
}

// recentReports returns the recent reports of the other nodes. It moves the clock in each report on by the time since
// the report came.
func (n *Node) recentReports() map[string]report {
	reports := map[string]report{}
	for _, m := range n.Members() {
		said, at := n.host.Report(m.Node)
		if r, ok := parseReport(said); ok && time.Since(at) < silentAfter {
			r.wallMillis += time.Since(at).Milliseconds()
			reports[m.Node] = r
		}
	}
	return reports
}

// MemberStatuses returns the state of all members, including this node.
func (n *Node) MemberStatuses() []MemberStatus {
	reports := n.recentReports()
	reports[n.o.Node] = report{
		lacks: n.Lacks(), level: n.ownLevel(), noVote: n.lacksVote(), stalled: n.Stalled(),
		slowDisk: n.disks.Speed.IsSlow(),
	}
	all := make([]MemberStatus, 0, len(n.Members()))
	for _, m := range n.Members() {
		heard := int64(0)
		if _, at := n.host.Report(m.Node); !at.IsZero() {
			heard = n.NowMillis() - time.Since(at).Milliseconds()
		}
		all = append(all, MemberStatus{
			Member: m, Reachable: m.Node == n.o.Node || n.host.Reachable(m.Node), Full: n.disks.Space.IsFull(m.Node),
			Lacks: reports[m.Node].lacks, Level: reports[m.Node].level, NoVote: reports[m.Node].noVote,
			Stalled: reports[m.Node].stalled, SlowDisk: reports[m.Node].slowDisk,
			HeardMillis: heard, Zone: n.zoneOf(m.Node),
		})
	}
	return all
}

// watchNodes runs the periodic checks until ctx ends. It compares clocks and settings with the other nodes, raises
// groups to the floor, watches disk space and the quota of idempotency keys, and proposes checksums.
func (n *Node) watchNodes(ctx context.Context) {
	began, eachSecond := time.Now(), beat.Once{Period: reportInterval}
	for {
		reports := n.recentReports()
		n.compareClocks(reports)
		n.followClocks()
		every := reportInterval
		raising := n.raiseGroups(reports, time.Since(began))
		if !n.clock.compared.Load() || raising && time.Since(began) < silentAfter {
			every = fastPoll
		}
		if eachSecond.Due() {
			n.disks.Space.Check(ctx)
			n.alike.compareSettings(reports, n.LayoutVersion() > 0)
			n.keyedQuota.recountIDs(n.heldReplicas())
			n.checksums.proposeIfDue()
		}
		if background.NextBeat(ctx, every) != nil {
			return
		}
	}
}
