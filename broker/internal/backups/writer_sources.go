package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/exactness"
)

// One node writes the whole backup. It reads each group from one replica: its own if it has one, and otherwise that of
// another node (see [loanReader]). If that replica stops, the run fails, and the next run builds on what was written.

// groupReader reads one group for a backup. Each method gives a complete result or an error. Only one method may run at
// a time.
type groupReader interface {
	// eachRow, hasPoint and weighEntries read the rows at the run's point. They may be called until releaseRows.
	eachRow(fn func(key, row []byte) error) error
	hasPoint(point [16]byte) (bool, error)
	// weighEntries returns the live bytes between each two of the ascending log indexes, and the number of messages in
	// all.
	weighEntries(bounds []uint64) (liveBytes []int64, messages int64, err error)
	releaseRows() error

	// eachBody calls fn with the bodies of the entries in [from, to) that were live at the point.
	eachBody(from, to uint64, fn func(backup.Body) error) error
	// eachSecret calls fn with the secrets and keyrings at the point, except for the mailboxes that the first entries
	// of the ledger erase. It comes after releaseRows and the last eachBody.
	eachSecret(ledgerEntries uint64, fn func(backup.Secret) error) error
	// reportExactness says whether eachBody and eachSecret have kept to the point. Otherwise they have left out what
	// was acknowledged or deleted since.
	reportExactness() (exactness.Code, error)

	// checkReplica returns an error if the replica has stopped.
	checkReplica() error
	close()
}

// source is the replica from which a run reads a group.
type source struct {
	groupReader
	node  string
	index uint64 // of the entry with the run's point
}

// holderShare divides pointTimeout for another node, so that a run has time left to try the next holder.
const holderShare = 3

var errLagging = errors.New("the node is lagging, or a group has no leader")

// openSources finds a source for every group. Even if it fails, the caller has to call closeSources.
func (w *writer) openSources(ctx context.Context) error {
	w.sources = make([]source, w.o.Groups+1)
	var all sync.WaitGroup
	for group := range w.sources {
		if w.row.Run.Lost.Has(uint16(group)) {
			continue
		}
		all.Go(func() {
			if err := w.openSource(ctx, uint16(group)); err != nil {
				w.cancel(err)
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

// closeSources closes the readers of all groups. It can be called again.
func (w *writer) closeSources() {
	for _, s := range w.sources {
		if s.groupReader != nil {
			s.close()
		}
	}
	w.sources = nil
}

// openSource opens a reader for a group on the best holder that works, and stores it in w.sources.
func (w *writer) openSource(ctx context.Context, group uint16) error {
	var first error
	for _, node := range w.rankHolders(group) {
		var err error
		s := source{node: node}
		if node != w.o.Self {
			s.groupReader, s.index, err = w.openLoan(ctx, node, group, w.row.Run.Point)
		} else {
			s.groupReader, s.index, err = w.openLocalReplica(ctx, group)
			if errors.Is(err, errLagging) {
				return err // the other holders have not kept their rows for this long
			}
		}
		if err == nil {
			w.sources[group] = s
			return nil
		}
		first = cmp.Or(first, err)
	}
	return cmp.Or(first, fmt.Errorf("no node holds group %d", group))
}

// openLocalReplica waits until this node's replica of a group has reached the run's point, and returns a reader and the
// point's index.
func (w *writer) openLocalReplica(ctx context.Context, group uint16) (groupReader, uint64, error) {
	return w.runner.openReplica(ctx, w.cancel, group, w.row.Run.Point, w.o.PointTimeout)
}

// rankHolders returns the nodes from which the run may read a group, the best first. The order is the same for each
// backup, because replicas store keyed IDs differently, so that another source means more to upload. It changes with
// each failure of the run, so that a faulty replica does not fail all attempts.
func (w *writer) rankHolders(group uint16) []string {
	placement := w.node.Layout().Groups[group]
	if w.node.Layout().Version == 0 || group == controlGroup {
		return []string{w.o.Self} // without a layout, the other nodes may run a version that lends no groups
	}
	nodes := slices.Sorted(slices.Values(slices.Concat(placement.Voters, placement.Learners)))
	if len(nodes) > 0 {
		first := (int(group) + int(w.row.Run.Failures)) % len(nodes)
		nodes = slices.Concat(nodes[first:], nodes[:first])
	}
	drawbacks := map[string]int{}
	for _, node := range nodes {
		all := w.node.Holdings(node)
		i := slices.IndexFunc(all, func(h peerrpc.Holding) bool { return h.Group == group })
		switch {
		case node != w.o.Self && !w.o.Peers.Reachable(node), isStalled(w.node, node):
			drawbacks[node] = 5
		case i < 0:
			drawbacks[node] = 4
		case all[i].LacksBodies:
			drawbacks[node] = 3
		case slices.Contains(placement.Leaving, node):
			drawbacks[node] = 2
		case node != w.o.Self:
			drawbacks[node] = 1
		}
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return drawbacks[a] - drawbacks[b] })
	return nodes
}
