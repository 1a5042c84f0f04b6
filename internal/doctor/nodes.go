package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/wire"
)

// quorum finds the nodes that are not at work, and what that means for the cluster.
func (d *diagnosis) quorum() {
	s := d.Status
	var missing, empty, stalled []string
	for _, n := range s.Nodes {
		switch {
		case n.Info != nil && !n.Info.Votes, n.Err != nil && n.State == wire.NodeSeeding.String():
			empty = append(empty, n.Node)
			d.add(nodeSeeding, n.Node, "it has no vote until it has the state of all groups").
				next("stop no other node until it is ok in: sealmq status")
		case n.Err != nil:
			missing = append(missing, n.Node)
			d.silent(n)
		case n.State == wire.NodeStalled.String():
			stalled = append(stalled, n.Node)
			d.add(diskStalled, n.Node, "a write to its journal has not returned for seconds, so it stores nothing").
				next("on its host, look for errors of the disk: journalctl -k -p warning")
		case n.State == wire.NodeSeeding.String():
			d.add(nodeSeeding, n.Node, "it fetches the bodies of messages from the others").
				next("stop no other node until it is ok in: sealmq status")
		case n.State == wire.NodeStarting.String() && s.Stores():
			d.add(nodeStarting, n.Node, "it answers, and does not know every leader or the newest grants yet").
				next("if that lasts, on its host: journalctl -e -u sealmq")
		default:
			d.lag(n.Node)
		}
	}
	nodes, majority := len(s.Nodes), len(s.Nodes)/2+1
	switch {
	case s.Health == client.HealthNoQuorum && nodes-len(empty) < majority:
		d.add(majorityLost, "", "%s began anew, and only %d nodes with their data could admit them", list(empty),
			majority).next("stop all nodes; on each that has kept its data: sealmq recover --config FILE")
	case s.Health == client.HealthNoQuorum && len(missing) > 0:
		d.add(noQuorum, "", "it takes %d of %d nodes; missing: %s", majority, nodes, list(append(missing, empty...))).
			next("on their hosts: systemctl start sealmq. Only if their data is lost: sealmq recover")
	case s.Health == client.HealthNoQuorum && len(stalled) > 0:
		d.add(noQuorum, "", "it takes %d of %d nodes; stalled: %s", majority, nodes, list(stalled)).
			next("bring their disks back, then: sealmq status")
	case s.Health == client.HealthNoQuorum:
		d.add(noQuorum, "", "all nodes run, and none reaches enough others to be %d", majority).
			next("open the peer ports between them, then: sealmq status")
	case s.Health == client.HealthNoLeader:
		d.add(noLeader, "", "%s", d.leaders()).next("an election takes seconds; then again: sealmq status")
	case s.Health == client.HealthClosed:
		d.add(clusterClosed, "", "it was restored at %s", moment(s.Backups.Restored.UnixMilli())).
			next("sealmq backup open")
	case s.CanLose == 0 && nodes > 2:
		d.add(noNodeToSpare, "", "it takes %d of %d nodes, and no more are at work", majority, nodes).
			next("restart nothing until the cluster is OK in: sealmq status")
	}
	if nodes%2 == 0 {
		d.add(evenNodes, "", "%d nodes survive the loss of %d, just as %d would", nodes, nodes-majority, nodes-1).
			next("to move to %d nodes: sealmq backup restore", nodes+1)
	}
}

func (d *diagnosis) leaders() string {
	var all []string
	for _, g := range d.Status.Groups {
		if g.Leader == "" {
			all = append(all, fmt.Sprintf("group %d has none", g.Group))
		} else if !d.answers(g.Leader) {
			all = append(all, fmt.Sprintf("group %d is led by %s", g.Group, g.Leader))
		}
	}
	if all == nil {
		return "the nodes disagree on who leads"
	}
	return list(all)
}

func (d *diagnosis) answers(node string) bool {
	return slices.ContainsFunc(d.Status.Nodes, func(n client.NodeStatus) bool { return n.Node == node && n.Err == nil })
}

// silent tells a node that is down from one that only this client cannot use.
func (d *diagnosis) silent(n client.NodeStatus) {
	var connected []string
	heard := int64(0)
	for _, other := range d.described() {
		for _, p := range other.Info.Peers {
			if p.Node != n.Node {
				continue
			}
			if heard = max(heard, p.HeardMillis); p.Connected {
				connected = append(connected, other.Node)
			}
		}
	}
	kind, others := nodeDown, "the others have not heard from it since they started"
	if connected != nil {
		kind, others = nodeHidden, "it is connected to "+list(connected)
	} else if heard != 0 {
		others = "the others last heard from it at " + moment(heard)
	}
	d.add(kind, n.Node, "%s\n%s", others, reason(n.Err)).next("on its host: %s", onItsHost)
}

func (d *diagnosis) lag(node string) {
	for _, g := range d.Status.Groups {
		if g.Behind(node) {
			d.add(nodeBehind, node, "it has applied %d of %d entries of group %d", g.Applied[node], g.Commit, g.Group).
				next("stop no other node until it has caught up in: sealmq status")
			return
		}
	}
}

func (d *diagnosis) links() {
	for _, n := range d.described() {
		for _, p := range n.Info.Peers {
			if !p.Connected && d.answers(p.Node) {
				d.add(linkDown, n.Node, "it has no connection to %s, which answers this client", p.Node).
					next("check cluster.members and the peer port; the reason is on %s in: journalctl -e -u sealmq",
						n.Node)
			}
		}
	}
}

func (d *diagnosis) zones() {
	zones, nodes := d.Status.Zones(), len(d.Status.Nodes)
	for _, z := range zones {
		if nodes > 1 && nodes-len(z.Nodes) <= nodes/2 {
			d.add(zoneHoldsQuorum, z.Name, "it has %s; the others are no majority of %d", list(z.Nodes), nodes).
				next("move a node to another zone, with its data or by: sealmq reseed --config FILE")
		}
	}
	for _, n := range d.described() {
		if len(zones) > 0 && n.Info.Zone == "" {
			d.add(zoneMissing, n.Node, "it may be in the zone of any other node").
				next("set zone in its configuration, then: systemctl restart sealmq")
		}
	}
}

// variants are nodes by the value that they have.
type variants map[string][]string

// String names the rarest value first. Of lists, it leaves out what all have.
func (v variants) String() string {
	values := slices.Sorted(maps.Keys(v))
	slices.SortStableFunc(values, func(a, b string) int { return len(v[a]) - len(v[b]) })
	shared := map[string]int{}
	for part := range strings.SplitSeq(strings.Join(values, ","), ",") {
		shared[part]++
	}
	var all []string
	for _, value := range values {
		own := slices.DeleteFunc(strings.Split(value, ","), func(part string) bool { return shared[part] == len(v) })
		all = append(all, strings.Join(own, ",")+" on "+list(v[value]))
	}
	return strings.Join(all, "; ")
}

func (d *diagnosis) settings() {
	byKey := map[string]variants{}
	for _, n := range d.described() {
		for _, s := range n.Info.Settings {
			if byKey[s.Key] == nil {
				byKey[s.Key] = variants{}
			}
			byKey[s.Key][s.Value] = append(byKey[s.Key][s.Value], n.Node)
		}
	}
	for key, v := range byKey {
		if len(v) > 1 {
			d.add(settingsDiffer, key, "%v", v).next("correct it where it is wrong, then: sealmq node restart-all")
		}
	}
}

func (d *diagnosis) versions() {
	versions, oldest := variants{}, 255
	for _, n := range d.Status.Nodes {
		if oldest = min(oldest, n.Level); n.Err != nil {
			continue
		}
		version := fmt.Sprintf("%s (level %d)", human.Version(n.Version), n.Level)
		if versions[version] = append(versions[version], n.Node); n.Info == nil {
			d.add(notChecked, n.Node, "it says nothing of its disk, settings and certificates").
				next("see whether it runs an older version: sealmq upgrade status")
		}
	}
	if len(versions) > 1 {
		d.add(versionsDiffer, "", "%v", versions).next("upgrade the others, or go back: sealmq upgrade status")
	} else if slices.ContainsFunc(d.Status.Groups, func(g client.GroupStatus) bool { return g.Level < oldest }) {
		d.add(upgradeUnfinished, "", "all nodes know level %d, which is not in use: each can still go back", oldest).
			next("when you do not want to go back, and before the next upgrade: sealmq upgrade finish")
	}
}

// starts finds the nodes that run, and would not come back as they are.
func (d *diagnosis) starts() {
	for node, why := range d.Starts {
		d.add(wouldNotStart, node, "%s", why).
			next("do not stop it; correct that on its host, then: sealmq node restart-all --dry-run")
	}
	for _, k := range d.Keys {
		switch {
		case k.OldRoot:
			d.add(keyRotationStuck, k.Node, "only its old_root_key opens its data").
				next("keep that key until: sealmq key rotate --root %s", k.Node)
		case k.Obstacle != "":
			d.add(keyRotationStuck, k.Node, "old data keys are in use: %s", k.Obstacle).next("sealmq key status")
		}
	}
}

// hostClockTolerance is how far a client's clock may be from the cluster's.
const hostClockTolerance = 2 * time.Minute

func (d *diagnosis) clocks() {
	wrong := func(subject string, aheadMillis int64) {
		by := span(aheadMillis) + " ahead of"
		if aheadMillis < 0 {
			by = span(-aheadMillis) + " behind"
		}
		d.add(clockWrong, subject, "it is %s the cluster's", by).next("on %s: timedatectl set-ntp true", subject)
	}
	if s := d.Status; s.ClockAhead < -hostClockTolerance && (s.ClockAhead+s.TimeHeld).Abs() < s.TimeHeld/2 {
		d.wrongMajority()
		return
	}
	for _, n := range d.described() {
		if n.Info.AheadMillis != 0 {
			wrong(n.Node, n.Info.AheadMillis)
		}
	}
	const confirm = "set clocks that are wrong; once they are right: sealmq clock confirm"
	switch s := d.Status; {
	case s.TimeAhead > 0 && !s.Upgraded():
		d.add(timeAhead, "", "it is %s ahead", span(s.TimeAhead.Milliseconds())).
			next("sealmq upgrade finish --yes; then %s", confirm)
		return
	case s.TimeAhead > 0:
		d.add(timeAhead, "", "it is %s ahead", span(s.TimeAhead.Milliseconds())).next(confirm)
		return // what this host is compared with may be that time
	case s.TimeHeld > 0:
		d.add(timeHeld, "", "the clocks have stepped forward by %s, and have not all agreed for 5 minutes since",
			span(s.TimeHeld.Milliseconds())).next(confirm)
	}
	if d.Status.ClockAhead.Abs() > hostClockTolerance {
		wrong("this host", d.Status.ClockAhead.Milliseconds())
	}
}

// wrongMajority blames the nodes that have stepped forward when this host has not. The cluster goes by their clocks, so
// it takes the right ones for wrong.
func (d *diagnosis) wrongMajority() {
	for _, n := range d.described() {
		if n.Info.AheadMillis == 0 {
			d.add(clockWrong, n.Node, "it is %s ahead of this host's", span(-d.Status.ClockAhead.Milliseconds())).
				next("on %s: timedatectl set-ntp true", n.Node)
		}
	}
	d.add(timeHeld, "", "the clocks of most nodes have stepped forward by %s, and that of this host has not",
		span(d.Status.TimeHeld.Milliseconds())).
		next("set the clocks that are wrong. If that is this host's, then: sealmq clock confirm")
}
