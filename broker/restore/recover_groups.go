package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// A recovery of single groups runs on one stopped survivor, and needs an answer from every other one. So it cannot
// overlook a quorum or a longer log, and two recoveries cannot run at once.
//
//  1. It asks all survivors where their logs end. It goes on only if this node has the latest entries of a group that
//     cannot elect a leader.
//  2. It has all survivors durably refuse the lost replicas, and asks again. The logs of such a group are now final.
//  3. It makes this replica the group's only voter. The other survivors follow it like any new leader.
//
// It can be repeated after a crash at any point, because a recovered group can elect a leader and is left alone.

// RecoveryError means that the state of the other nodes does not allow a recovery. No log entry was changed.
type RecoveryError struct{ Reason, Advice string }

func (e *RecoveryError) Error() string { return e.Reason }

// RecoverGroups finds the groups that have no quorum without the lost nodes. If write is true, it recovers those of
// which this node has the latest entries. This node must be stopped, and all others that are not lost must be running.
// The connections of o.Dial must have deadlines. Only the mail groups in lostGroups may lack a surviving copy.
func RecoverGroups(ctx context.Context, o *Options, lost []string, write bool, lostGroups ...int,
) (ends []GroupEnd, err error) {
	d, err := datadir.Open(&o.Config)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	if d.Staging().Pending() {
		return nil, snapshotPendingError(d)
	}
	r := recovery{o: o, dir: d, lost: lost, lostGroups: lostGroups, layout: d.Layout}
	var failed error
	fatal := func(err error) { failed = cmp.Or(failed, datadir.ExplainFatal(d.Path, err)) }
	r.logs, err = d.OpenJournal(fatal)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.logs.Close(), failed) }()
	if err := r.surveySelf(); err != nil {
		return nil, datadir.UnusableError(d.Path, err, false)
	}
	if err := r.planRecovery(ctx, nil); err != nil {
		return nil, err
	}
	if !write || !slices.ContainsFunc(r.ends, r.recoversHere) {
		return r.ends, nil
	}
	if err := r.fenceLostReplicas(ctx); err != nil {
		return nil, err
	}
	for _, end := range r.ends {
		if !r.recoversHere(end) {
			continue
		}
		if err := r.becomeSoleVoter(end); err != nil {
			return nil, datadir.UnusableError(d.Path, fmt.Errorf("the log of group %d: %w", end.Group, err), true)
		}
	}
	return r.ends, nil
}

// recovery is the state of a recovery of single groups.
type recovery struct {
	o          *Options
	dir        *datadir.Dir
	logs       *journal.Journal
	lost       []string
	lostGroups []int

	layout    *storage.Layout       // the newest that any survivor has
	survivors []*peerrpc.NodeSurvey // this node comes first
	ends      []GroupEnd
}

// recoversHere reports whether this node was chosen to continue a group.
func (r *recovery) recoversHere(end GroupEnd) bool { return end.RecoverOn == r.o.Node }

// surveySelf reads the end and the configuration of each of this node's logs, and makes this node the first survivor.
func (r *recovery) surveySelf() error {
	own := &peerrpc.NodeSurvey{
		Replica: r.dir.Replica(), Logs: make([]peerrpc.LogSurvey, r.o.Groups+1), Layout: r.layout,
	}
	applied, err := storage.InspectRows(r.dir.StoreOptions(nil), len(own.Logs), func(rows storage.Reader) error {
		missing, err := rows.Missing()
		l := &own.Logs[rows.GroupID()]
		l.Held, l.LacksBodies = true, rows.GroupID() != controlGroup && missing.From < missing.To
		return err
	})
	if err != nil {
		return err
	}
	for id := range uint16(len(own.Logs)) {
		l, log := &own.Logs[id], r.logs.Group(id)
		l.Term, l.Last.Index = log.Term(), log.LastIndex()
		if !l.Held {
			r.ends = append(r.ends, GroupEnd{Group: id, Absent: true})
			continue
		}
		end, err := readGroupEnd(log, id)
		if err != nil {
			return err
		}
		config, err := raftlog.LatestConfiguration(log, raftlog.Applied(applied[id]))
		if err != nil {
			return err
		}
		l.Voters, _ = raftlog.Replicas(config)
		l.Last.Term = end.Term
		r.ends = append(r.ends, end)
	}
	r.survivors = []*peerrpc.NodeSurvey{own}
	return nil
}

// planRecovery surveys the other nodes, and sets RecoverOn for each group that cannot elect a leader. If floors is not
// nil, those nodes first adopt its lowest admitted replica numbers.
func (r *recovery) planRecovery(ctx context.Context, floors *storage.Layout) error {
	unanswered := r.surveyOthers(ctx, floors)
	// A mistyped name is reported first, because it explains why some other node is silent.
	if err := cmp.Or(context.Cause(ctx), r.checkLostNames(), unanswered); err != nil {
		return err
	}
	for id := range r.ends {
		end := &r.ends[id]
		end.RecoverOn = ""
		if canElect(r.survivors, id) {
			continue
		}
		best := findMostRecent(r.survivors, id, r.layout.Groups[id].Voters)
		if best == nil && id != controlGroup && slices.Contains(r.lostGroups, id) {
			continue
		} else if best == nil {
			return &RecoveryError{fmt.Sprintf("no surviving node has a complete copy of group %d", id),
				"bring back one of its nodes with its data, or restore a backup: sealmq backup restore\n" +
					"to save the other groups first, see \"A lost group\" in docs/operating/disaster-recovery.md"}
		}
		end.RecoverOn = best.Node()
		if r.recoversHere(*end) {
			if err := r.checkLogHasApplied(end.Group); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkLostNames returns an error if the cluster has no layout yet, or if the lost nodes include this one or an unknown
// name.
func (r *recovery) checkLostNames() error {
	if r.layout.Version == 0 {
		return &RecoveryError{"--lost needs a cluster whose upgrade is finished",
			"every node holds every group, so recover without --lost: see sealmq recover --help"}
	}
	for _, name := range r.lost {
		if name == r.o.Node {
			return &nodeerr.ConfigError{Option: "--lost",
				Reason: "names this node, " + name + ". Run the command on a surviving node"}
		} else if layout.Find(r.layout, name) == nil {
			return &nodeerr.ConfigError{Option: "--lost", Reason: fmt.Sprintf("the cluster has no node %q", name)}
		}
	}
	return nil
}

// surveyOthers surveys all other nodes. It fails unless exactly the lost ones are down.
func (r *recovery) surveyOthers(ctx context.Context, floors *storage.Layout) error {
	asked := r.layout
	answers, errs := make([]*peerrpc.NodeSurvey, len(asked.Nodes)), make([]error, len(asked.Nodes))
	var asking sync.WaitGroup
	for i, n := range asked.Nodes {
		if n.Name != r.o.Node && membership.MayHoldGroups(&n) && asked.Version > 0 {
			asking.Go(func() { answers[i], errs[i] = r.surveyNode(ctx, n.Name, floors) })
		}
	}
	asking.Wait()
	answers = slices.DeleteFunc(answers, func(s *peerrpc.NodeSurvey) bool { return s == nil })
	r.survivors = append(r.survivors[:1], answers...)
	for _, s := range r.survivors {
		if s.Layout.Version > r.layout.Version {
			r.layout = layout.RaiseFloors(s.Layout, r.layout.Nodes)
		}
		r.layout = layout.RaiseFloors(r.layout, s.Layout.Nodes)
		for _, name := range r.lost {
			if slices.Contains(s.Connected, name) {
				errs = append(errs, notLostError(name))
			}
		}
	}
	if r.layout.Version > asked.Version { // it may have other nodes
		return r.surveyOthers(ctx, floors)
	}
	return cmp.Or(errs...)
}

// notLostError returns the error for a node that was named as lost, but is running.
func notLostError(name string) error {
	return &RecoveryError{name + " is named as lost, but is running",
		"if it has its data, leave it out of --lost; otherwise stop it"}
}

// surveyNode surveys one node. It returns neither a survey nor an error for a lost node that is down.
func (r *recovery) surveyNode(ctx context.Context, name string, floors *storage.Layout) (*peerrpc.NodeSurvey, error) {
	lost := slices.Contains(r.lost, name)
	var why error
	for _, address := range membership.PeerAddresses(r.o.Members, r.layout, name) {
		c, err := r.o.Dial(ctx, name, address)
		why = err
		if err != nil {
			continue
		} else if lost {
			c.Close()
			return nil, notLostError(name)
		}
		call := &peerrpc.Survey{Floors: floors}
		request := peerrpc.EncodeRequest(call)
		answer, err := raftlog.AskOnce(c, r.dir.PeerCluster(), r.dir.Replica(), name, request)
		c.Close()
		why = err
		switch {
		case err == nil:
			if peerrpc.Decode(answer, call.ReplyFields) != nil || len(call.Reply.Logs) != r.o.Groups+1 {
				return nil, peerrpc.ErrMalformed
			}
			return &call.Reply, nil
		case errors.Is(err, raftlog.ErrReplaced), errors.Is(err, raftlog.ErrRemoved):
			return nil, datadir.ExplainFatal(r.dir.Path, err)
		case errors.Is(err, raftlog.ErrNotFound):
			return nil, &RecoveryError{name + " is starting, waiting for a snapshot, or cannot write to its disk",
				"check its log and try again. If it has lost its data, stop it and add it to --lost"}
		}
	}
	if lost {
		return nil, nil
	}
	return nil, &RecoveryError{fmt.Sprintf("%s does not respond, and may have later entries: %v", name, why),
		"start it and try again. Only if its data is permanently lost, add it to --lost"}
}

// canElect reports whether one of the survivors leads a group, or would win an election among them.
func canElect(survivors []*peerrpc.NodeSurvey, group int) bool {
	return slices.ContainsFunc(survivors, func(candidate *peerrpc.NodeSurvey) bool {
		own, votes := candidate.Logs[group], 0
		for _, s := range survivors {
			last := s.Logs[group].Last
			if slices.Contains(own.Voters, s.Replica) && last.Index > 0 && !last.After(own.Last) {
				votes++
			}
		}
		return own.Leads || slices.Contains(own.Voters, candidate.Replica) && votes > len(own.Voters)/2
	})
}

// findMostRecent returns the first of the survivors that have the latest entries of a group. That may be the target of
// a move, which then fetches its remaining bodies from the others. It returns nil if only such unfinished copies
// survive.
func findMostRecent(survivors []*peerrpc.NodeSurvey, group int, voters []string) (best *peerrpc.NodeSurvey) {
	complete := false
	for _, s := range survivors {
		if l := s.Logs[group]; l.Held {
			complete = complete || !l.LacksBodies || slices.Contains(voters, s.Node())
			if best == nil || l.Last.After(best.Logs[group].Last) {
				best = s
			}
		}
	}
	if !complete {
		return nil
	}
	return best
}

// checkLogHasApplied refuses a log that lacks an entry which another survivor has applied. Without a majority, even the
// most recent log can, if it ends with uncommitted entries of a deposed leader.
func (r *recovery) checkLogHasApplied(group uint16) error {
	log := r.logs.Group(group)
	for _, s := range r.survivors[1:] {
		at := s.Logs[group].Applied
		if at.Index < log.FirstIndex() {
			continue
		}
		if term, err := log.TermOf(at.Index); err != nil || term != at.Term {
			return &RecoveryError{
				fmt.Sprintf("%s has applied entries of group %d that conflict with this node's log", s.Node(), group),
				fmt.Sprintf("run the command on %s, and add %s to --lost", s.Node(), r.o.Node),
			}
		}
	}
	return nil
}

// fenceLostReplicas makes all survivors durably refuse the lost replicas, and then chooses again on which node each
// group is recovered.
func (r *recovery) fenceLostReplicas(ctx context.Context) error {
	var floors []layout.Node
	for _, s := range r.survivors { // a group without a quorum may still count on the replica before a reseed
		name, number := raftlog.SplitReplica(s.Replica)
		floors = append(floors, layout.Node{Name: name, Floor: number})
	}
	for _, name := range r.lost {
		if n := layout.Find(r.layout, name); membership.MayHoldGroups(n) {
			// A replica's number is the time of its creation, so this also covers those that no survivor has seen.
			floor := max(uint64(time.Now().UnixMilli()), n.Floor+1, r.highestVoter(name)+1)
			floors = append(floors, layout.Node{Name: name, Floor: floor, Lost: true})
		}
	}
	r.layout = layout.RaiseFloors(r.layout, floors)
	r.dir.MarkRecovered()
	if err := r.dir.WriteLayout(r.layout); err != nil {
		return datadir.UnusableError(r.dir.Path, err, true)
	}
	return r.planRecovery(ctx, r.layout)
}

// highestVoter returns the highest number among a node's replicas that vote in any known configuration.
func (r *recovery) highestVoter(node string) (highest uint64) {
	for _, s := range r.survivors {
		for _, l := range s.Logs {
			for _, voter := range l.Voters {
				if name, number := raftlog.SplitReplica(voter); name == node {
					highest = max(highest, number)
				}
			}
		}
	}
	return highest
}

// becomeSoleVoter makes this replica the only voter of a group.
func (r *recovery) becomeSoleVoter(end GroupEnd) error {
	var learners []string
	var term uint64
	for i, s := range r.survivors {
		l := s.Logs[end.Group]
		term = max(term, l.Term, l.Last.Term)
		if i > 0 && l.Held {
			learners = append(learners, s.Replica)
		}
	}
	return raftlog.RecoverWith(r.logs.Group(end.Group), r.dir.Replica(), learners, term+1,
		recoveryEntries(r.o, end)...)
}
