package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
)

// One node writes the whole backup. It reads each group from one replica: its own if it has one, and otherwise that of
// another node (backup_loan.go). If that replica stops, the run fails, and the next run builds on what was written.

// groupReader reads one group for a backup. Each method gives a complete result or an error. Only one method may run at
// a time.
type groupReader interface {
	// rows, hasPoint and weigh read the rows at the run's point. They may be called until releaseRows.
	rows(fn func(key, row []byte) error) error
	hasPoint(point [16]byte) (bool, error)
	// weigh returns the live bytes between each two of the ascending log indexes, and the number of messages in all.
	weigh(bounds []uint64) (liveBytes []int64, messages int64, err error)
	releaseRows() error

	// bodies calls fn with the bodies of the entries in [from, to) that are live now.
	bodies(from, to uint64, fn func(backup.Body) error) error
	// secrets calls fn with the secrets of the mailboxes that exist now, after the erasures among the first entries of
	// the ledger have taken effect.
	secrets(ledgerEntries uint64, fn func(backup.Secret) error) error

	// check returns an error if the replica has stopped.
	check() error
	close()
}

// source is the replica from which a run reads a group.
type source struct {
	groupReader
	node  string
	index uint64 // of the entry with the run's point
}

// holderShare is the part of pointPatience after which a run gives up on another node, and tries the next holder.
const holderShare = 3

var errLagging = errors.New("the node is lagging, or a group has no leader")

func (n *Node) pointPatience() time.Duration { return cmp.Or(n.o.Testing.PointPatience, pointPatience) }

// openSources finds a source for every group. Even if it fails, the caller has to call closeSources.
func (m *making) openSources(ctx context.Context) error {
	m.sources = make([]source, m.node.o.Groups+1)
	var all sync.WaitGroup
	for group := range m.sources {
		all.Go(func() {
			if err := m.openSource(ctx, uint16(group)); err != nil {
				m.cancel(err)
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

func (m *making) closeSources() {
	for _, s := range m.sources {
		if s.groupReader != nil {
			s.close()
		}
	}
	m.sources = nil
}

func (m *making) openSource(ctx context.Context, group uint16) error {
	var first error
	for _, node := range m.holders(group) {
		var err error
		s := source{node: node}
		if node != m.node.o.Node {
			s.groupReader, s.index, err = m.node.borrow(ctx, node, group, m.row.Run.Point)
		} else if s.groupReader, s.index, err = m.readHere(ctx, group); errors.Is(err, errLagging) {
			return err // the other holders have not kept their rows for this long
		}
		if err == nil {
			m.sources[group] = s
			return nil
		}
		first = cmp.Or(first, err)
	}
	return cmp.Or(first, fmt.Errorf("no node holds group %d", group))
}

func (m *making) readHere(ctx context.Context, group uint16) (groupReader, uint64, error) {
	return m.node.backups.runner.read(ctx, m.cancel, group, m.row.Run.Point, m.node.pointPatience())
}

// holders returns the nodes from which the run may read a group, the best first. The order is the same for each backup,
// because replicas store keyed IDs differently, so that another source means more to upload. It changes with each
// failure of the run, so that a faulty replica does not fail all attempts.
func (m *making) holders(group uint16) []string {
	n, placement := m.node, m.node.Placement(group)
	if n.LayoutVersion() == 0 || group == controlGroup {
		return []string{n.o.Node} // without a layout, the other nodes may run a version that lends no groups
	}
	nodes := slices.Sorted(slices.Values(slices.Concat(placement.Voters, placement.Learners)))
	if len(nodes) > 0 {
		turn := (int(group) + int(m.row.Run.Failures)) % len(nodes)
		nodes = slices.Concat(nodes[turn:], nodes[:turn])
	}
	drawbacks := map[string]int{}
	for _, node := range nodes {
		all := n.Holdings(node)
		i := slices.IndexFunc(all, func(h Holding) bool { return h.Group == group })
		switch {
		case node != n.o.Node && !n.host.Reachable(node):
			drawbacks[node] = 5
		case i < 0:
			drawbacks[node] = 4
		case all[i].LacksBodies:
			drawbacks[node] = 3
		case slices.Contains(placement.Leaving, node):
			drawbacks[node] = 2
		case node != n.o.Node:
			drawbacks[node] = 1
		}
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return drawbacks[a] - drawbacks[b] })
	return nodes
}
