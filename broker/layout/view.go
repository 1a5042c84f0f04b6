package layout

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/storage"
)

// View is what the leader of the control group knows about the cluster.
type View struct {
	Nodes  map[string]Seen
	Groups []GroupSeen // indexed like the groups of the layout
}

// Seen is what is known about a node.
type Seen struct {
	Answers bool // it has responded just now
	// SilentFor is how long it has not responded, by the monotonic clock of the present leader of the control group.
	SilentFor            time.Duration
	Outdated             bool // it does not support the cluster's feature level
	Seeding              bool // it is copying the control group, and so does not follow the layout
	Full                 bool // its disk is nearly full
	Wiped                bool // it has destroyed its keys
	DiskBytes, FreeBytes int64
	Replica              uint64   // its highest replica number in the committed configurations
	Key                  [32]byte // the hash of its peer key; zero if that is unknown
}

// GroupSeen is what is known about a group.
type GroupSeen struct {
	// Confirmed is true if a quorum has just confirmed that Voters and Learners are the committed configuration.
	Confirmed        bool
	Voters, Learners []string
	Bytes            int64              // the disk space that one copy takes
	Replicas         map[string]Replica // by node
}

// Replica is what a node says about its copy of a group.
type Replica struct {
	// Complete means that it has all committed entries, and all bodies that any node of the group has.
	Complete bool
	Votes    bool
}

// lacksQuorum reports whether a group cannot have a leader, as opposed to being in an election.
func (v *View) lacksQuorum(l *Layout, id int) bool {
	voters := l.Groups[id].Voters
	return !v.Groups[id].Confirmed && len(voters)-len(v.silentAmong(voters)) <= len(voters)/2
}

// silentAmong returns those of the named nodes that do not respond.
func (v *View) silentAmong(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return v.Nodes[name].Answers })
}

// whyNoQuorum explains to an operator which voters of a group are missing for a quorum, and what to do.
func (v *View) whyNoQuorum(l *Layout, id int) string {
	voters := l.Groups[id].Voters
	silent := v.silentAmong(voters)
	return fmt.Sprintf("it needs %d of its %d voters, but only %d respond. Start %s. If their data is lost, see "+
		"--lost in: sealmq recover --help",
		len(voters)/2+1, len(voters), len(voters)-len(silent), strings.Join(silent, " or "))
}

// assumeResponding returns a view in which the chosen nodes respond.
func (v *View) assumeResponding(l *Layout, which func(*Node) bool) *View {
	hoped := &View{maps.Clone(v.Nodes), v.Groups}
	for _, n := range l.Nodes {
		if s := v.Nodes[n.Name]; which(&n) {
			s.Answers, s.SilentFor, s.Outdated, s.Seeding = true, 0, false, false
			hoped.Nodes[n.Name] = s
		}
	}
	return hoped
}

// assumeRestarts returns the view by which an operator's change is judged. It counts on the nodes that have not started
// yet or are restarting, but not on those that have been silent for repair-after.
func (v *View) assumeRestarts(l *Layout) *View {
	p := newPlanner(l, v)
	return v.assumeResponding(l, func(n *Node) bool {
		return n.State == storage.NodeAdded || n.State == storage.NodeLeaving || isStaying(n) && !p.isLost(n.Name)
	})
}

// predictAfter returns the view that will follow once the nodes that respond have gone from one layout to another.
func (v *View) predictAfter(from, to *Layout) *View {
	next := &View{maps.Clone(v.Nodes), make([]GroupSeen, len(to.Groups))}
	free := func(name string, bytes int64) {
		s := next.Nodes[name]
		s.FreeBytes += bytes
		next.Nodes[name] = s
	}
	for id, g := range to.Groups {
		seen := GroupSeen{
			Confirmed: !v.lacksQuorum(from, id), Voters: g.Voters, Learners: g.Learners, Bytes: v.Groups[id].Bytes,
			Replicas: map[string]Replica{},
		}
		for i, name := range slices.Concat(g.Voters, g.Learners) {
			seen.Replicas[name] = Replica{Complete: v.Nodes[name].Answers, Votes: i < len(g.Voters)}
			free(name, -seen.Bytes)
		}
		for _, name := range slices.Concat(from.Groups[id].Voters, from.Groups[id].Learners) {
			if v.Groups[id].Replicas[name].Complete || !slices.Contains(Targets(from.Groups[id]), name) {
				free(name, seen.Bytes)
			}
		}
		next.Groups[id] = seen
	}
	for _, n := range to.Nodes {
		if s := next.Nodes[n.Name]; n.State == storage.NodeWiping && s.Answers {
			s.Wiped = true
			next.Nodes[n.Name] = s
		}
	}
	return next
}
