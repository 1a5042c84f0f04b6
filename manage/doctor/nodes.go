package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/release"
)

// describeMissingLeaders names the groups that have no leader, or one that has not answered.
func (d *diagnosis) describeMissingLeaders() string {
	var all []string
	for _, g := range d.Status.Groups {
		if g.Leader == "" {
			all = append(all, fmt.Sprintf("group %d has no leader", g.Group))
		} else if !d.hasAnswered(g.Leader) {
			all = append(all, fmt.Sprintf("group %d is led by %s", g.Group, g.Leader))
		}
	}
	if all == nil {
		return "the nodes report different leaders"
	}
	return joinList(all)
}

// hasAnswered reports whether a node has answered the status request.
func (d *diagnosis) hasAnswered(node string) bool {
	return slices.ContainsFunc(d.Status.Nodes, func(n admin.NodeStatus) bool { return n.Node == node && n.Err == nil })
}

// reportSilentNode adds a finding for a node that has not answered. The other nodes' connections show whether it is
// down, or only this client cannot reach it.
func (d *diagnosis) reportSilentNode(n admin.NodeStatus) {
	var connected []string
	heard := int64(0)
	for _, other := range d.nodesWithInfo() {
		for _, p := range other.Info.Peers {
			if p.Node != n.Node {
				continue
			}
			heard = max(heard, p.HeardMillis)
			if p.Connected {
				connected = append(connected, other.Node)
			}
		}
	}
	kind, others := nodeDown, "the other nodes have had no contact with it since they started"
	if connected != nil {
		kind, others = nodeHidden, "the node is connected to "+joinList(connected)
	} else if heard != 0 {
		others = "the other nodes last had contact with it at " + formatTime(heard)
	}
	d.add(kind, n.Node, "%s\n%s", others, errorWithoutHint(n.Err)).advise("on the node's host: %s", onItsHost)
}

// checkReplicationLag reports the first group in whose log a node lags far behind, if there is one.
func (d *diagnosis) checkReplicationLag(node string) {
	for _, g := range d.Status.Groups {
		if g.Behind(node) {
			d.add(nodeBehind, node, "the node has applied %d of %d entries of group %d",
				g.Applied[node], g.Commit, g.Group).
				advise("do not stop another node until this one has caught up. To check: sealmq status")
			return
		}
	}
}

// checkPeerLinks reports each node that has no connection to a peer, although both have answered this client.
func (d *diagnosis) checkPeerLinks() {
	for _, n := range d.nodesWithInfo() {
		for _, p := range n.Info.Peers {
			if !p.Connected && d.hasAnswered(p.Node) {
				d.add(linkDown, n.Node, "the node has no connection to %s, although this client can reach both",
					p.Node).
					advise("check cluster.members and the peer port. The log on %s shows the reason: journalctl -e -u "+
						"sealmq", n.Node)
			}
		}
	}
}

// variants maps each value of a setting or version to the nodes that have it.
type variants map[string][]string

// String lists the values, the rarest first. From comma-separated values it omits the items that all nodes share.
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
		all = append(all, strings.Join(own, ",")+" on "+joinList(v[value]))
	}
	return strings.Join(all, "; ")
}

// checkSettings reports each setting whose value differs between nodes.
func (d *diagnosis) checkSettings() {
	byKey := map[string]variants{}
	for _, n := range d.nodesWithInfo() {
		for _, s := range n.Info.Settings {
			if byKey[s.Key] == nil {
				byKey[s.Key] = variants{}
			}
			byKey[s.Key][s.Value] = append(byKey[s.Key][s.Value], n.Node)
		}
	}
	for key, v := range byKey {
		if len(v) > 1 {
			d.add(settingsDiffer, key, "%v", v).
				advise("correct the setting on the nodes where it is wrong, then: sealmq node restart-all")
		}
	}
}

// checkVersions reports nodes with different versions, an unfinished upgrade, and nodes that have answered without
// their details.
func (d *diagnosis) checkVersions() {
	versions, oldest := variants{}, 255
	for _, n := range d.Status.Nodes {
		oldest = min(oldest, n.Level)
		if n.Err != nil {
			continue
		}
		version := fmt.Sprintf("%s (level %d)", n.Version, n.Level)
		versions[version] = append(versions[version], n.Node)
		if n.Info == nil {
			d.add(notChecked, n.Node, "the node did not report its disk, settings and certificates").
				advise("run sealmq doctor again when the node and its disk respond in time")
		}
	}
	// No node knows the level of a group whose voters are all down.
	isBehind := func(g admin.GroupStatus) bool {
		return g.Level < oldest && (len(g.Voters) == 0 || slices.ContainsFunc(g.Voters, d.hasAnswered))
	}
	outdated := d.Status.NodesToUpgrade()
	if d.Status.Health == admin.HealthOutdated || slices.ContainsFunc(outdated, d.hasAnswered) {
		d.reportOutdated(outdated, oldest)
	} else if len(versions) > 1 {
		d.add(versionsDiffer, "", "%v", versions).
			advise("upgrade the remaining nodes, or roll back: sealmq upgrade status")
	} else if slices.ContainsFunc(d.Status.Groups, isBehind) {
		d.add(upgradeUnfinished, "", "all nodes support feature level %d, but it is not active yet, so each node can "+
			"still be rolled back", oldest).
			advise("once you no longer need a rollback, and before the next upgrade: sealmq upgrade finish --yes")
	}
}

// reportOutdated reports a cluster below the floor. supported is the highest feature level that all nodes support.
func (d *diagnosis) reportOutdated(nodes []string, supported int) {
	f := d.add(nodesOutdated, "", "the cluster stays below feature level %d because of %s", release.FloorLevel,
		joinList(nodes))
	switch {
	case d.Status.Health == admin.HealthOutdated:
		f.advise("on each of these hosts, install this version, and run: systemctl restart sealmq")
	case supported >= release.FloorLevel:
		f.advise("give up the rollback of the last upgrade: sealmq upgrade finish")
	default:
		f.advise("create a backup, stop all nodes, install this version, and on each host run: systemctl start sealmq")
	}
}

// checkNextStarts reports the running nodes that would fail to restart, and those whose key rotation is stuck.
func (d *diagnosis) checkNextStarts() {
	for node, why := range d.Starts {
		d.add(wouldNotStart, node, "%s", why).
			advise("do not stop the node. Fix the error on its host, then: sealmq node restart-all --dry-run")
	}
	for _, k := range d.Keys {
		switch {
		case k.OldRoot:
			d.add(keyRotationStuck, k.Node, "only old_root_key can decrypt the node's data").
				advise("keep that key until you have run: sealmq key rotate --root %s", k.Node)
		case k.Obstacle != "":
			d.add(keyRotationStuck, k.Node, "old data keys are still in use: %s", k.Obstacle).
				advise("sealmq key status")
		}
	}
}

// hostClockTolerance is how far a client's clock may be from the cluster's.
const hostClockTolerance = 2 * time.Minute

// checkClocks reports wrong clocks on the nodes and on this host, and a cluster time that is ahead or on hold.
func (d *diagnosis) checkClocks() {
	wrong := func(subject string, aheadMillis int64) {
		by := formatSpan(aheadMillis) + " ahead of"
		if aheadMillis < 0 {
			by = formatSpan(-aheadMillis) + " behind"
		}
		d.add(clockWrong, subject, "the clock is %s the cluster's time", by).
			advise("on %s: timedatectl set-ntp true", subject)
	}
	if s := d.Status; s.ClockAhead < -hostClockTolerance && (s.ClockAhead+s.TimeHeld).Abs() < s.TimeHeld/2 {
		d.checkMajorityClocks()
		return
	}
	for _, n := range d.nodesWithInfo() {
		if n.Info.AheadMillis != 0 {
			wrong(n.Node, n.Info.AheadMillis)
		}
	}
	const confirm = "correct any wrong clocks, then confirm the time, which deletes the messages that have expired " +
		"by it: sealmq clock confirm"
	switch s := d.Status; {
	case s.TimeAhead > 0:
		d.add(timeAhead, "", "the cluster's time is %s ahead", formatSpan(s.TimeAhead.Milliseconds())).advise(confirm)
		return // what this host is compared with may be that time
	case s.TimeHeld > 0:
		d.add(timeHeld, "", "the clocks jumped forward by %s, and have not yet all agreed for 5 minutes",
			formatSpan(s.TimeHeld.Milliseconds())).advise(confirm)
	}
	if d.Status.ClockAhead.Abs() > hostClockTolerance {
		wrong("this host", d.Status.ClockAhead.Milliseconds())
	}
}

// checkMajorityClocks reports the nodes whose clocks have jumped forward although this host's has not. They are the
// majority and set the cluster's time, so the cluster itself blames the correct clocks.
func (d *diagnosis) checkMajorityClocks() {
	for _, n := range d.nodesWithInfo() {
		if n.Info.AheadMillis == 0 {
			d.add(clockWrong, n.Node, "the node's clock is %s ahead of this host's clock",
				formatSpan(-d.Status.ClockAhead.Milliseconds())).
				advise("on %s: timedatectl set-ntp true", n.Node)
		}
	}
	d.add(timeHeld, "", "the clocks of most nodes jumped forward by %s, but this host's clock did not",
		formatSpan(d.Status.TimeHeld.Milliseconds())).
		advise("correct the wrong clocks. If it is this host's clock that is wrong, confirm the nodes' time, which " +
			"deletes the messages that have expired by it: sealmq clock confirm")
}
