package doctor

import (
	"fmt"
	"slices"
)

// checkLeaderZone finds the groups for which the setting leader-zone has no effect.
func (d *diagnosis) checkLeaderZone() {
	l := d.Layout
	if l == nil || l.LeaderZone == "" {
		return
	}
	inZone := map[string]bool{}
	for _, n := range l.Nodes {
		inZone[n.Name] = n.Zone == l.LeaderZone
	}
	var outside []string
	for _, g := range l.Groups {
		if !slices.ContainsFunc(g.Voters, func(name string) bool { return inZone[name] }) {
			outside = append(outside, fmt.Sprint(g.Group))
		}
	}
	if len(outside) > 0 {
		d.add(leaderZoneUnused, l.LeaderZone, "other zones must lead the group(s) %s", joinList(outside)).
			advise("spread the nodes over exactly three zones, including this one, or: " +
				"sealmq cluster set leader-zone=ZONE|off")
	}
}
