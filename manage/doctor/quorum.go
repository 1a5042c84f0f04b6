package doctor

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/wire"
)

// voterSet is a set of nodes and the groups in which exactly these nodes vote.
type voterSet struct {
	voters []string
	groups []admin.GroupStatus
	only   bool // all groups of the cluster have these voters
}

// voterSets returns the distinct sets of voters, in the order of their first groups.
func voterSets(s *admin.Status) (all []voterSet) {
	for _, g := range s.Groups {
		i := slices.IndexFunc(all, func(v voterSet) bool { return slices.Equal(v.voters, g.Voters) })
		if i < 0 {
			i, all = len(all), append(all, voterSet{voters: g.Voters})
		}
		all[i].groups = append(all[i].groups, g)
	}
	if len(all) == 1 {
		all[0].only = true
	}
	return all
}

func (v voterSet) majority() int { return len(v.voters)/2 + 1 }

// filterVoters returns those of the given nodes that are voters.
func (v voterSet) filterVoters(nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return !slices.Contains(v.voters, node) })
}

// survivesLossOf reports whether a majority of the voters remains without the given nodes.
func (v voterSet) survivesLossOf(nodes []string) bool {
	return len(v.voters)-len(v.filterVoters(nodes)) >= v.majority()
}

// formatGroups returns, for example, "group 1" or "groups 1, 4".
func (v voterSet) formatGroups() string {
	var numbers []string
	for _, g := range v.groups {
		numbers = append(numbers, strconv.Itoa(int(g.Group)))
	}
	if len(numbers) == 1 {
		return "group " + numbers[0]
	}
	return "groups " + joinList(numbers)
}

// describeQuorum returns, for example, "group 1 needs 2 of 3 nodes".
func (v voterSet) describeQuorum() string {
	who := v.formatGroups() + " needs"
	if v.only {
		who = "a quorum needs"
	} else if len(v.groups) > 1 {
		who = v.formatGroups() + " need"
	}
	return fmt.Sprintf("%s %d of %d nodes", who, v.majority(), len(v.voters))
}

// isAtRisk reports whether a group has no voter to spare.
func isAtRisk(g admin.GroupStatus) bool { return g.CanLose == 0 }

// outage lists the voters that do not work, by cause.
type outage struct{ missing, empty, stalled []string }

func (o outage) isMissing(node string) bool { return slices.Contains(o.missing, node) }

// checkQuorum reports the nodes that do not work, and the groups that have no quorum, no leader or no voter to spare.
// It also reports a cluster that is split, closed after a restore, or has an even number of nodes.
func (d *diagnosis) checkQuorum() {
	s, sets := d.Status, voterSets(d.Status)
	out := d.checkNodeStates()
	if len(s.Disagreeing) > 0 {
		d.add(clusterSplit, "", "%s disagree on the members and their leader", joinList(s.Disagreeing)).
			advise("if this persists, keep the disks, and on the nodes that began anew, run: systemctl stop sealmq")
	}
	switch {
	case s.Health == admin.HealthOutdated: // checkVersions reports it.
	case s.Health == admin.HealthNoQuorum:
		for _, v := range d.selectSetsWithoutQuorum(sets, out) {
			d.reportLostQuorum(v, outage{
				v.filterVoters(out.missing), v.filterVoters(out.empty), v.filterVoters(out.stalled),
			})
		}
	case s.Health == admin.HealthNoLeader:
		d.add(noLeader, "", "%s", d.describeMissingLeaders()).
			advise("an election takes a few seconds; wait, then check again: sealmq status")
	case s.Health == admin.HealthClosed:
		d.add(clusterClosed, "", "the cluster was restored at %s", formatTime(s.Backups.Restored.UnixMilli())).
			advise("check the permissions that sealmq backup open lists, and then: sealmq backup open --yes")
	case s.CanLose == 0:
		for _, v := range sets {
			v.groups = slices.DeleteFunc(v.groups, func(g admin.GroupStatus) bool { return !isAtRisk(g) })
			if len(v.voters) > 2 && len(v.groups) > 0 {
				which := "any node"
				if !v.only {
					which = "any of " + joinList(slices.DeleteFunc(slices.Clone(v.voters), out.isMissing))
				}
				d.add(noNodeToSpare, "", "%s, and only that many are working", v.describeQuorum()).
					advise("do not restart %s until the cluster is OK in: sealmq status", which)
			}
		}
	}
	// Once groups are placed on some of the nodes, a group has an even number of voters only while it moves.
	if nodes := len(s.Nodes); nodes%2 == 0 && len(sets) == 1 && len(sets[0].voters) == nodes {
		d.add(evenNodes, "", "a cluster of %d nodes tolerates no more node failures (%d) than a cluster of %d",
			nodes, nodes-sets[0].majority(), nodes-1).
			advise("run sealmq node add NAME=HOST:PORT, and then: sealmq cluster set copies=%d", min(nodes+1, 5))
	}
}

// checkNodeStates adds a finding for each node that does not work fully, and returns the voters that cannot vote.
func (d *diagnosis) checkNodeStates() (out outage) {
	s := d.Status
	for _, n := range s.Nodes {
		switch {
		case !s.Votes(n.Node) && n.Err != nil && n.State != wire.NodeSeeding.String():
			d.reportSilentNode(n)
		case !s.Votes(n.Node) && n.State == wire.NodeSeeding.String():
			d.add(nodeSeeding, n.Node, "the node is copying the cluster's data").advise("to watch it: sealmq node ls")
		case n.Info != nil && !n.Info.Votes && s.Votes(n.Node), n.Err != nil && n.State == wire.NodeSeeding.String():
			out.empty = append(out.empty, n.Node)
			d.add(nodeSeeding, n.Node, "the node cannot vote until it has copied the state of all groups").
				advise("do not stop another node until this one is ok in: sealmq status")
		case n.Err != nil && n.State != wire.NodeStalled.String(): // A stalled node refuses services.
			out.missing = append(out.missing, n.Node)
			d.reportSilentNode(n)
		case n.State == wire.NodeStalled.String():
			out.stalled = append(out.stalled, n.Node)
			d.add(diskStalled, n.Node,
				"a write to the node's journal has been blocked for seconds, so the node cannot store anything").
				advise("on the node's host, check for disk errors: journalctl -k -p warning")
		case n.State == wire.NodeSeeding.String():
			d.add(nodeSeeding, n.Node, "the node is copying message bodies from the other nodes").
				advise("do not stop another node until this one is ok in: sealmq status")
		case n.State == wire.NodeStarting.String() && s.Stores():
			d.add(nodeStarting, n.Node,
				"the node responds, but has not yet found all leaders or loaded the latest grants").
				advise("if this persists, check the log on the node's host: journalctl -e -u sealmq")
		default:
			d.checkReplicationLag(n.Node)
		}
	}
	return out
}

// selectSetsWithoutQuorum selects the sets that explain why the cluster has no quorum. These are the sets with too few
// working voters. If there are none, as in a network partition, it selects those without a leader, or else those at
// risk.
func (d *diagnosis) selectSetsWithoutQuorum(sets []voterSet, out outage) []voterSet {
	failed := slices.Concat(out.missing, out.empty, out.stalled)
	leaderless := func(g admin.GroupStatus) bool { return isAtRisk(g) && !d.hasAnswered(g.Leader) }
	for _, affected := range []func(voterSet) bool{
		// A node that waits for its vote in one group counts as failed, although it works in its other groups.
		func(v voterSet) bool { return !v.survivesLossOf(failed) && slices.ContainsFunc(v.groups, leaderless) },
		func(v voterSet) bool { return !v.survivesLossOf(failed) },
		func(v voterSet) bool { return slices.ContainsFunc(v.groups, leaderless) },
		func(v voterSet) bool { return slices.ContainsFunc(v.groups, isAtRisk) },
	} {
		found := slices.DeleteFunc(slices.Clone(sets), func(v voterSet) bool { return !affected(v) })
		if len(found) > 0 {
			return found
		}
	}
	return sets
}

// reportLostQuorum adds a finding that says why the groups of v have no quorum, and how to recover. out has the voters
// of v that do not work.
func (d *diagnosis) reportLostQuorum(v voterSet, out outage) {
	const openPorts = "open the peer ports between the nodes, then: sealmq status"
	switch {
	case !v.survivesLossOf(out.empty) && v.only:
		d.add(majorityLost, "", "%s started without data, and can only rejoin if %d nodes still have theirs",
			joinList(out.empty), v.majority()).
			advise("a recovery can lose the latest messages. Stop all nodes, " +
				"then run on each node that still has its " +
				"data: sealmq recover --config FILE")
	case v.groups[0].Group != 0 && len(v.voters) > 0 && len(out.missing)+len(out.empty) == len(v.voters):
		kind := noQuorum
		if !v.survivesLossOf(out.empty) {
			kind = majorityLost
		}
		d.add(kind, "", "%s; missing: %s", v.describeQuorum(), joinList(append(out.missing, out.empty...))).
			advise("on their hosts: systemctl start sealmq. If all of their data is lost, save the other groups with " +
				"sealmq backup create --lost-groups: see docs/operating/disaster-recovery.md#a-lost-group")
	case !v.survivesLossOf(out.empty):
		d.add(majorityLost, "", "%s; started without data: %s", v.describeQuorum(), joinList(out.empty)).
			advise("a recovery can lose the latest messages. Stop these nodes and one that still has the group, and "+
				"run there: sealmq recover --config FILE --lost %s", strings.Join(out.empty, ","))
	case len(out.missing) > 0:
		d.add(noQuorum, "", "%s; missing: %s", v.describeQuorum(), joinList(append(out.missing, out.empty...))).
			advise("on their hosts: systemctl start sealmq. A recovery can lose the latest messages. Only if their " +
				"data is lost, stop a surviving node and run there: sealmq recover --config FILE --lost NODES")
	case len(out.stalled) > 0:
		d.add(noQuorum, "", "%s; stalled: %s", v.describeQuorum(), joinList(out.stalled)).
			advise("repair the disks of these nodes, then: sealmq status")
	case v.only:
		d.add(noQuorum, "", "all nodes are running, but too few can reach each other to form a quorum of %d",
			v.majority()).advise(openPorts)
	default:
		d.add(noQuorum, "", "%s; %s are running, but too few can reach each other", v.describeQuorum(),
			joinList(v.voters)).
			advise(openPorts)
	}
}

// checkZones finds the zones whose loss would leave a group without a quorum, and the nodes that have no zone.
func (d *diagnosis) checkZones() {
	zones, sets := d.Status.Zones(), voterSets(d.Status)
	for _, z := range zones {
		if len(sets) > 1 {
			d.reportCrowdedZone(z.Name)
		} else if len(sets) == 1 && len(sets[0].voters) > 1 && !sets[0].survivesLossOf(z.Nodes) {
			d.add(zoneHoldsQuorum, z.Name, "the zone contains %s; the remaining nodes are not a majority of %d",
				joinList(sets[0].filterVoters(z.Nodes)), len(sets[0].voters)).
				advise("add nodes until there are three zones: sealmq node add NAME=HOST:PORT --zone ZONE")
		}
	}
	for _, n := range d.nodesWithInfo() {
		if len(zones) > 0 && n.Info.Zone == "" {
			d.add(zoneMissing, n.Node, "the node has no zone, so it may share one with any other node").
				advise("set zone in the node's configuration, then: systemctl restart sealmq")
		}
	}
}

// reportCrowdedZone adds a finding if a zone has at least half of the voters of any group. It is for clusters whose
// groups have different voters.
func (d *diagnosis) reportCrowdedZone(zone string) {
	var v voterSet
	for _, group := range d.Status.Crowded(zone) {
		v.groups = append(v.groups, admin.GroupStatus{Group: group})
	}
	if len(v.groups) > 0 {
		d.add(zoneHoldsQuorum, zone, "the zone contains at least half of the voters of %s", v.formatGroups()).
			advise("if groups are moving, wait; otherwise add nodes in other zones. To see the groups: sealmq node ls")
	}
}
