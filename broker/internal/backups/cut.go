package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
)

// An exact backup that reflects a command reflects every command, of any group, that was committed before the first one
// was proposed. That covers whatever a handler or a node waits for before it acknowledges: sends, replies, the pieces
// of a large message, receipts, new mailboxes, keys and grants.
//
// The writer achieves this with a cut. It has the leader of every group pause, which reserves the next entry and holds
// later commands back. Let T be a moment after the last leader has answered. Only then does the writer have each leader
// put the point, alone, into its reserved entry.
//
//   - Every command before a point was proposed before T. The leader took it in before its pause, or had it in its log
//     when it was elected. No other leader came between, because the point has the term in which the pause began.
//   - Every command that was committed before T is before its group's point, because that was appended after T.
//
// No clock enters the argument. A pause that has timed out takes no point, and a lost answer counts as a failure. Only
// the first point with an ID has an effect, so the writer also checks that it reads each group at the reserved entry.
//
// The bodies, secrets and keyrings must be those of the points, too. Each source reports whether it has supplied them
// all (replica_reader.go), so exactness does not rest on what the nodes meant to retain. Erased mailboxes are the one
// exception: no restore brings them back.

const (
	// pauseLimit is how long a leader holds commands back if the writer does not end the pause.
	pauseLimit = 500 * time.Millisecond
	// pauseRest is how long mail flows after a pause that was in vain, before the next one.
	pauseRest = 3 * pauseLimit
	// cutShare divides pointTimeout into the time for a cut. After that, the leaders propose points on their own.
	cutShare = 6
)

// cutTimeout returns how long the leaders leave the points of a run to its writer.
func (e *env) cutTimeout() time.Duration { return e.o.PointTimeout / cutShare }

// openAtCut opens the sources, at a cut if that is possible. Only the first attempt fails for lack of a cut, because an
// inexact backup is better than none.
func (w *writer) openAtCut(ctx context.Context) error {
	insists := w.row.Run.Failures == 0
	indexes, failure := w.cutGroups(ctx)
	if failure == nil || !insists {
		if err := w.openSources(ctx); err != nil {
			return err
		}
	}
	for group, s := range w.sources {
		if failure == nil && s.index != indexes[group] {
			failure = fmt.Errorf("group %d had reached its point before", group)
		}
	}
	switch {
	case failure == nil:
		w.exactness = exactness.Exact
	case insists:
		return fmt.Errorf("capturing all groups at one instant: %w", failure)
	default:
		w.warnHourly(failure.Error(), "backup cannot capture all groups at one instant", "err", failure)
		w.exactness = exactness.Leaders
	}
	return nil
}

// cutGroups makes a cut, and returns the index of each group's point. Until the first point is proposed, it can start
// over with another round.
func (w *writer) cutGroups(ctx context.Context) (indexes []uint64, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, w.cutTimeout(), errLagging)
	defer cancel()
	for number := uint64(1); ; number++ {
		round := cutRound{writer: w, number: number, leaders: w.findLeaders(), indexes: make([]uint64, w.o.Groups+1)}
		rest := fastPoll
		// The first step keeps a leader that is dead, slow or not informed yet from making the others pause.
		err = round.askLeaders(ctx, peerrpc.CutCheck)
		if err == nil {
			err = round.askLeaders(ctx, peerrpc.CutPause)
			if err == nil {
				return round.indexes, round.askLeaders(ctx, peerrpc.CutMark)
			}
			round.askLeaders(ctx, peerrpc.CutResume) // After an error, the pause times out.
			rest = pauseRest
		}
		if beat.Sleep(ctx, rest) != nil {
			return nil, err
		}
	}
}

// findLeaders returns the groups of the run by their leaders. Those without a leader are under the empty name.
func (w *writer) findLeaders() map[string]storage.GroupSet {
	leaders := map[string]storage.GroupSet{}
	for group := range uint16(w.o.Groups + 1) {
		if !w.row.Run.Lost.Has(group) {
			leaders[w.node.Leader(group)] |= 1 << group
		}
	}
	return leaders
}

// cutRound is one try at a cut.
type cutRound struct {
	*writer
	number  uint64
	leaders map[string]storage.GroupSet
	indexes []uint64 // of the points, by group
}

// askLeaders has all leaders take a step at once, and waits for their answers.
func (r *cutRound) askLeaders(ctx context.Context, step peerrpc.CutStep) (first error) {
	if groups := r.leaders[""]; groups != 0 {
		return fmt.Errorf("group %v has no leader", groups)
	}
	if step != peerrpc.CutMark { // A later answer would leave no time for the next step.
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, pauseLimit*3/4)
		defer cancel()
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	for node, groups := range r.leaders {
		all.Go(func() {
			if err := r.askLeader(ctx, node, step); err != nil {
				mu.Lock()
				defer mu.Unlock()
				first = cmp.Or(first, fmt.Errorf("node %s as the leader of group %v: %w", node, groups, err))
			}
		})
	}
	all.Wait()
	return first
}

// askLeader has one node take a step of the cut in the groups that it leads. For the step that commits the points, it
// records their indexes.
func (r *cutRound) askLeader(ctx context.Context, node string, step peerrpc.CutStep) (err error) {
	call := &peerrpc.BackupCut{Point: r.row.Run.Point, Round: r.number, Step: step, Groups: r.leaders[node]}
	if node == r.o.Self {
		err = r.runner.pauser.takeStep(ctx, node, call)
	} else {
		err = r.o.Peers.Remote.Call(ctx, node, call)
	}
	switch groups := call.Groups.List(); {
	case errors.Is(err, peerrpc.ErrRefused):
		return errors.New("it no longer leads, or is lagging")
	case err != nil || step != peerrpc.CutMark:
		return err
	case len(call.Indexes) != len(groups):
		return peerrpc.ErrMalformed
	default:
		for i, group := range groups {
			r.indexes[group] = call.Indexes[i]
		}
		return nil
	}
}
