package doctor

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/wire"
)

// placed is a healthy cluster that a test case changes.
type placed struct{ *admin.Status }

// place returns a cluster of the nodes n1, n2, and so on. Each string has the digits of the voters of one group.
func place(nodes int, groups ...string) placed {
	s := &admin.Status{Health: admin.HealthOK, CanLose: nodes}
	for i := range nodes {
		s.Nodes = append(s.Nodes,
			admin.NodeStatus{Node: fmt.Sprint("n", i+1), State: "ok", Info: &wire.NodeInfo{Votes: true}})
	}
	for id, digits := range groups {
		g := admin.GroupStatus{Group: uint16(id), Commit: 1e6, CanLose: (len(digits) - 1) / 2}
		g.Applied = map[string]uint64{}
		for _, digit := range digits {
			g.Voters = append(g.Voters, "n"+string(digit))
		}
		g.Leader, s.CanLose = g.Voters[0], min(s.CanLose, g.CanLose)
		s.Groups = append(s.Groups, g)
	}
	return placed{s}
}

func spread() placed { return place(6, "12345", "123", "456", "123") }

// fail gives nodes a state in which they do not vote, and adjusts the health as a server would.
func (p placed) fail(state string, numbers ...int) placed {
	for _, number := range numbers {
		n := &p.Nodes[number-1]
		if n.State = state; state != "stalled" {
			n.Info, n.Err = nil, errors.New("no answer")
		}
		if p.Health == admin.HealthOK {
			p.Health = admin.HealthDegraded
		}
		for i := range p.Groups {
			if g := &p.Groups[i]; slices.Contains(g.Voters, n.Node) && g.CanLose == 0 {
				p.Health = admin.HealthNoQuorum
			} else if slices.Contains(g.Voters, n.Node) {
				g.CanLose--
				p.CanLose = min(p.CanLose, g.CanLose)
			}
		}
	}
	return p
}

func (p placed) down(numbers ...int) placed { return p.fail("unreachable", numbers...) }

// waits makes a node say that it lacks a vote in some group.
func (p placed) waits(number int) placed {
	p.Nodes[number-1].State, p.Nodes[number-1].Info.Votes = "seeding", false
	return p
}

// split leaves a group without a leader although its nodes run.
func (p placed) split(group int) placed {
	p.Health, p.CanLose, p.Groups[group].CanLose, p.Groups[group].Leader = admin.HealthNoQuorum, 0, 0, ""
	return p
}

// in puts each node into the zone with the letter at its position.
func (p placed) in(zones string) placed {
	for i, zone := range zones {
		p.Nodes[i].Zone, p.Nodes[i].Info.Zone = string(zone), string(zone)
	}
	return p
}

func (p placed) behind(node string, group int) placed {
	p.Groups[group].Applied[node] = 1
	return p
}

func TestQuorumsAreThoseOfTheGroups(t *testing.T) {
	const (
		spare = " 2 of 3 nodes, and only that many are working"
		zone  = "zone_holds_quorum: the zone contains "
	)
	for i, test := range []struct {
		placed
		want string
	}{
		{spread(), ""},
		{spread().down(6), "no_node_to_spare: group 2 needs" + spare},
		{spread().down(1, 6),
			"no_node_to_spare: groups 1, 3 need" + spare + "|no_node_to_spare: group 2 needs" + spare},
		{spread().down(1, 5, 6), "no_quorum: group 2 needs 2 of 3 nodes; missing: n5, n6"},
		{spread().down(1, 2, 3), "no_quorum: group 0 needs 3 of 5 nodes; missing: n1, n2, n3|" +
			"no_quorum: groups 1, 3 need 2 of 3 nodes; missing: n1, n2, n3"},
		{spread().down(1).fail("stalled", 5, 6), "no_quorum: group 2 needs 2 of 3 nodes; stalled: n5, n6"},
		{spread().fail("seeding", 5, 6), "majority_lost: group 2 needs 2 of 3 nodes; started without data: n5, n6"},
		{spread().fail("seeding", 1, 5).down(6), "no_quorum: group 2 needs 2 of 3 nodes; missing: n6, n5"},
		// n2 waits for its vote in another group, and leads this one.
		{place(5, "12345", "213", "345").down(3, 4).waits(2).split(2),
			"no_quorum: group 2 needs 2 of 3 nodes; missing: n3, n4"},
		{spread().down(2).split(2),
			"no_quorum: group 2 needs 2 of 3 nodes; n4, n5, n6 are running, but too few can reach each other"},
		{spread().behind("n1", 2), ""},
		{spread().behind("n4", 2), "node_behind: the node has applied 1 of 1000000 entries of group 2"},
		{spread().in("abcabc"), ""},
		{spread().in("aabbcd"), zone + "at least half of the voters of groups 1, 3"},
		{place(4, "123", "123").in("abca"), ""},
		{place(4, "123", "1234"), ""},
		{place(2, "1", "1"), ""},

		// Every node votes in every group.
		{place(3, "123", "123").down(3), "no_node_to_spare: a quorum needs" + spare},
		{place(3, "123", "123").down(2, 3), "no_quorum: a quorum needs 2 of 3 nodes; missing: n2, n3"},
		{place(3, "123", "123").fail("seeding", 2, 3),
			"majority_lost: n2, n3 started without data, and can only rejoin if 2 nodes still have theirs"},
		{place(3, "123", "123").split(1),
			"no_quorum: all nodes are running, but too few can reach each other to form a quorum of 2"},
		{place(3, "123", "123").in("aab"), zone + "n1, n2; the remaining nodes are not a majority of 3"},
		{place(4, "1234", "1234"),
			"even_nodes: a cluster of 4 nodes tolerates no more node failures (1) than a cluster of 3"},
	} {
		d := &diagnosis{Facts: &Facts{Status: test.Status}}
		d.checkQuorum()
		d.checkZones()
		var got []string
		for _, f := range d.findings {
			online := strings.Contains(f.Next, "sealmq node add") || strings.Contains(f.Next, "sealmq node ls")
			if (f.Kind == evenNodes || f.Kind == zoneHoldsQuorum) && !online {
				t.Errorf("%d: the advice is %q", i, f.Next)
			}
			for _, n := range test.Nodes {
				if f.Kind == noNodeToSpare && n.Err != nil && strings.Contains(f.Next, n.Node) {
					t.Errorf("%d: %s is down, and the advice is %q", i, n.Node, f.Next)
				}
			}
			if f.Kind != nodeDown && f.Kind != nodeSeeding && f.Kind != diskStalled {
				got = append(got, f.ID+": "+f.Evidence)
			}
		}
		if strings.Join(got, "|") != test.want {
			t.Errorf("%d: found %q, not %q", i, got, test.want)
		}
	}
}

// No recovery brings back a group without copies. Its level is unknown, which must not look like an old cluster.
func TestLostGroupLeadsToItsRunbook(t *testing.T) {
	p := spread().down(4, 5, 6)
	for i := range p.Nodes {
		p.Nodes[i].Level = 7
	}
	for i, level := range []int{7, 7, 1, 7} {
		p.Groups[i].Level = level
	}
	d := &diagnosis{Facts: &Facts{Status: p.Status}}
	d.checkQuorum()
	d.checkVersions()
	found := slices.DeleteFunc(d.findings, func(f Finding) bool { return f.Kind == nodeDown })
	if len(found) != 1 || found[0].Kind != noQuorum || !strings.Contains(found[0].Next, "--lost-groups") {
		t.Errorf("the findings are %+v", found)
	}
}
