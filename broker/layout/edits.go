package layout

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/storage"
)

// Refusal explains why an operator's change is not allowed, and what to do instead.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// refuse returns a formatted [Refusal] as the result of an edit.
func refuse(format string, args ...any) (*Layout, error) {
	return nil, Refusal(fmt.Sprintf(format, args...))
}

// Add adds a node. Repeating it changes nothing. The zone counts until the node announces its own.
func Add(l *Layout, name, peer, client, zone string) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	switch {
	case n != nil && isStaying(n) && n.Peer == peer && n.Client == client:
		return l, nil
	case n != nil && n.State == storage.NodeAdded:
		return refuse("%s was added with the address %s. To correct that, first remove it: sealmq node rm %[1]s",
			name, n.Client)
	case n != nil && isStaying(n):
		return refuse("the node at %s already has the name %s: choose another name", n.Client, name)
	case n != nil && isPresent(n):
		return refuse("%s is being removed. To keep it, run: sealmq node cancel %[1]s", name)
	case n != nil && !n.Destroyed:
		return refuse("the disk of the former node %s may still be readable. Choose another name, or destroy the "+
			"disk and run: sealmq node rm %[1]s --destroyed", name)
	case countNodes(l, isPresent) >= MaxNodes:
		return refuse("the cluster has the maximum of %d nodes: remove one first", MaxNodes)
	case n == nil && len(l.Nodes) >= storage.MaxLayoutNodes:
		return refuse("the cluster has had %d node names: use the name of a removed node", len(l.Nodes))
	}
	if err := checkAddresses(l, name, peer, client); err != nil {
		return nil, err
	}
	// Replica 0 belongs to "sealmq init". It would write a first configuration, and so found a cluster of its own.
	added := Node{Name: name, Peer: peer, Client: client, Zone: zone, State: storage.NodeAdded, Floor: 1}
	if n != nil {
		added.Floor, added.FormerKey = n.Floor, n.FormerKey
		*n = added
		return l, nil
	}
	l.Nodes = append(l.Nodes, added)
	sortNodes(l)
	return l, nil
}

// checkAddresses returns a refusal if a node's two addresses are equal, or if another node uses one of them.
func checkAddresses(l *Layout, name, peer, client string) error {
	if peer == client {
		return Refusal("a node needs different addresses for clients and for other nodes")
	}
	for _, other := range l.Nodes {
		for _, address := range []string{peer, client} {
			if other.Name != name && isPresent(&other) && (other.Peer == address || other.Client == address) {
				return Refusal(fmt.Sprintf("%s already uses the address %s: choose another one", other.Name, address))
			}
		}
	}
	return nil
}

// refuseUnknownNode returns the refusal for a name that is not a node of the cluster.
func refuseUnknownNode(name string) (*Layout, error) {
	return refuse("the cluster has no node %s. To list its nodes, run: sealmq node ls", name)
}

// Move changes the addresses and the zone of a node. Another node may still be listed with these addresses, as when two
// nodes swap theirs.
func Move(l *Layout, name, peer, client, zone string) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	if n == nil || !isPresent(n) {
		return refuseUnknownNode(name)
	}
	n.Peer, n.Client, n.Zone = peer, client, zone
	return l, nil
}

// Remove makes a node leave. It refuses if the remaining nodes cannot take the node's groups.
func Remove(l *Layout, v *View, name string) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	switch {
	case n == nil:
		return refuseUnknownNode(name)
	case !isStaying(n):
		return l, nil
	case n.State == storage.NodeAdded: // nobody has given it any data
		n.State, n.Destroyed = storage.NodeRemoved, true
		return l, nil
	}
	recordWantedVoters(l, name)
	n.State = storage.NodeLeaving
	needed, left := 0, countNodes(l, isStaying)
	for id, g := range l.Groups {
		if !slices.Contains(g.Voters, name) {
			continue
		}
		needed = max(needed, min(len(g.Voters), int(l.Copies)))
		if v.lacksQuorum(l, id) {
			return refuse("%s cannot leave while group %d has no leader: %s", name, id, v.whyNoQuorum(l, id))
		}
	}
	if left < needed {
		cure := "Add a node first: " + addNodeCommand
		if needed > minCopies && left >= minCopies {
			cure += fmt.Sprintf(". Or keep fewer copies: sealmq cluster set copies=%d", minCopies)
		}
		return refuse("each group has %d voters, but only %d nodes would remain without %s. %s", needed, left, name,
			cure)
	}
	end := forecast(l, v.assumeRestarts(l))
	for id, g := range end.Groups {
		if slices.Contains(g.Voters, name) {
			return refuse("%s cannot pass on group %d: %s", name, id, end.explainObstacle(id, name))
		}
	}
	return l, nil
}

// Force removes a dead node without a successor. answers says whether the node has responded recently.
func Force(l *Layout, name string, answers bool) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	switch {
	case n == nil:
		return refuseUnknownNode(name)
	case n.State == storage.NodeAdded:
		return Remove(l, nil, name)
	case !Serves(n):
		return l, nil
	case answers:
		return refuse("%s is responding, and --force is for dead nodes. Omit --force, or stop the node first", name)
	}
	recordWantedVoters(l, name)
	n.State = storage.NodeForced
	return l, nil
}

// RaiseFloors returns l with the floors of those given nodes that have a higher one than in l, and with their marks as
// lost. Floors never fall, so the nodes may come from any version of the layout.
func RaiseFloors(l *Layout, nodes []Node) *Layout {
	l = clone(l)
	for _, from := range nodes {
		if n := Find(l, from.Name); n != nil && from.Floor > n.Floor {
			n.Floor, n.Lost = from.Floor, from.Lost && isPresent(n)
		}
	}
	return l
}

// Destroy records an operator's word that the disk of a removed node cannot be read.
func Destroy(l *Layout, name string) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	switch {
	case n == nil:
		return refuseUnknownNode(name)
	case isPresent(n) && n.State != storage.NodeForced:
		return refuse("%s is still a node of the cluster. If it is dead, add --force", name)
	}
	n.Destroyed = true
	return l, nil
}

// Cancel takes back a removal that is not finished.
func Cancel(l *Layout, name string) (*Layout, error) {
	l = clone(l)
	n := Find(l, name)
	switch {
	case n == nil:
		return refuseUnknownNode(name)
	case n.State == storage.NodeAdded:
		return refuse("%s is not being removed. To take back its addition, remove it: sealmq node rm %[1]s", name)
	case isStaying(n):
		return l, nil
	case !isPresent(n):
		return refuse("it is too late: %s is already removed. To add it again, run: sealmq node add %[1]s=%s",
			name, n.Client)
	case n.State == storage.NodeWiping || n.Destroyed:
		return refuse("it is too late to keep %s. When it is removed, add it again: sealmq node add %[1]s=%s",
			name, n.Client)
	}
	n.State = storage.NodeJoining // it may have been joining before
	return l, nil
}

// SetCopies sets the number of voters of each mail group. It refuses more copies than the nodes can take, and fewer
// copies if a group would give up a voter that responds and keep one that does not.
func SetCopies(l *Layout, v *View, copies int) (*Layout, error) {
	more := copies > int(l.Copies)
	switch nodes := countNodes(l, isStaying); {
	case copies != minCopies && copies != maxCopies:
		return refuse("copies must be %d or %d", minCopies, maxCopies)
	case more && nodes < copies:
		return refuse("%d copies need %[1]d nodes, but the cluster has %d. Add nodes first: %s", copies, nodes,
			addNodeCommand)
	}
	l = clone(l)
	l.WantedVoters = uint8(min(WantedVoters(l), copies))
	l.Copies = uint8(copies)
	if more {
		end := forecast(l, v.assumeRestarts(l))
		for id, g := range end.Groups {
			if id > 0 && len(g.Voters) < copies && end.view.Groups[id].Confirmed {
				return refuse("group %d cannot get %d copies: %s", id, copies, end.explainObstacle(id, ""))
			}
		}
		return l, nil
	}
	for id, g := range Plan(l, v).Groups {
		former := l.Groups[id].Voters
		dismissed, silent := except(former, g.Voters), v.silentAmong(g.Voters)
		if len(g.Voters) < len(former) && len(silent) > 0 && len(v.silentAmong(dismissed)) < len(dismissed) {
			return refuse("group %d would keep %s, so only %d of its %d voters would respond, and it needs %d. Start "+
				"these nodes first, or remove the dead ones: sealmq node rm NAME --force", id,
				strings.Join(silent, " and "), len(g.Voters)-len(silent), len(g.Voters), len(g.Voters)/2+1)
		}
	}
	return l, nil
}

// SetRepairAfter sets how long a node may be silent before other nodes get its groups. With 0, they never do.
func SetRepairAfter(l *Layout, after time.Duration) (*Layout, error) {
	if after != 0 && after < minRepairAfter {
		return refuse("repair-after must be off or at least %v. It should be longer than a restart of a machine takes",
			minRepairAfter)
	}
	l = clone(l)
	l.RepairAfter = after
	return l, nil
}

// SetMoveRate sets the bytes per second at which a node copies a group. With 0, there is no limit.
func SetMoveRate(l *Layout, rate int64) (*Layout, error) {
	if rate != 0 && rate < minMoveRate {
		return refuse("move-rate must be off or at least %d KiB per second", minMoveRate>>10)
	}
	l = clone(l)
	l.MoveRate = rate
	return l, nil
}

// Describe returns the addresses and the zone of a node, for the audit log.
func Describe(client, peer, zone string) string {
	if zone != "" {
		zone = " zone=" + zone
	}
	return fmt.Sprintf("client=%s peer=%s%s", client, peer, zone)
}
