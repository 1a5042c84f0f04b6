package server

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/node"
)

// quorum describes the voters of a group as this node sees them.
type quorum struct {
	voters []string // in ascending order
	margin int      // the working voters beyond a majority; negative if there are too few
	// unsure counts the voters that may be part of a leader's quorum all the same: those that respond, but whose
	// present replicas have no vote yet, and those that were forced out, and so send no reports.
	unsure int
	// members counts the voters that were not forced out, and lost is how many more a healthy group would have.
	members, lost int
}

// describeQuorums returns the voters and the margin of each group, given which nodes are working. During a move it goes
// by the nodes that really vote, and not by the layout.
func (s *Server) describeQuorums(members []node.MemberStatus, working map[string]bool) map[uint16]quorum {
	newest := map[uint16]node.Holding{}
	votes := map[string]map[uint16]bool{}
	for _, m := range members {
		if s.node.LayoutVersion() == 0 {
			break
		}
		for _, h := range s.node.Holdings(m.Node) {
			if votes[m.Node] == nil {
				votes[m.Node] = map[uint16]bool{}
			}
			votes[m.Node][h.Group] = h.Vote
			if h.Applied >= newest[h.Group].Applied {
				newest[h.Group] = h
			}
		}
	}
	all, wanted := map[uint16]quorum{}, 0
	if s.node.LayoutVersion() > 0 {
		wanted = s.o.Layouts.WantedVoters()
	}
	for _, g := range s.groups() {
		voters := newest[g.ID()].Voters
		if len(voters) == 0 {
			voters = s.node.Placement(g.ID()).Voters
		}
		q := quorum{voters: slices.Sorted(slices.Values(voters)), margin: -(len(voters)/2 + 1)}
		for _, voter := range voters {
			if !slices.ContainsFunc(members, func(m node.MemberStatus) bool { return m.Node == voter }) {
				q.unsure++
			}
		}
		q.members = len(voters) - q.unsure
		q.lost = max(wanted-q.members, 0)
		for _, m := range members {
			switch hasVote := !m.NoVote || votes[m.Node][g.ID()]; {
			case !slices.Contains(voters, m.Node):
			case working[m.Node] && hasVote:
				q.margin++
			case m.Reachable && !m.Stalled && !hasVote:
				q.unsure++
			}
		}
		all[g.ID()] = q
	}
	return all
}

var (
	votersMetric = prometheus.NewDesc("sealmq_group_voters",
		"Voters of the group, whether they are running or not.", []string{"group"}, nil)
	lostVotersMetric = prometheus.NewDesc("sealmq_group_voters_lost",
		"Voters that the group has lost and not got back, unless an operator has accepted that.",
		[]string{"group"}, nil)
)

// voterMetrics reports the size of every group.
type voterMetrics struct{ server *Server }

func (voterMetrics) Describe(to chan<- *prometheus.Desc) {
	to <- votersMetric
	to <- lostVotersMetric
}

func (v voterMetrics) Collect(to chan<- prometheus.Metric) {
	for id, q := range v.server.describeQuorums(v.server.node.MemberStatuses(), nil) {
		group := strconv.Itoa(int(id))
		to <- prometheus.MustNewConstMetric(votersMetric, prometheus.GaugeValue, float64(q.members), group)
		to <- prometheus.MustNewConstMetric(lostVotersMetric, prometheus.GaugeValue, float64(q.lost), group)
	}
}
