package restore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// When a majority of the nodes has lost its data, nobody can know what was acknowledged: the nodes that are left may
// lack some of it. So no node goes on by itself. The operator compares how far the nodes that are left are, and tells
// one of them to go on alone. All others copy a snapshot from it.
//
// That node must hold every group, because it shuts all other nodes out. Their copy of a group that it lacks would be
// lost, or would continue as a second history of the group. [RecoverGroups] shuts out only the lost nodes.

// GroupEnd describes the end of a group's log on a stopped node.
type GroupEnd struct {
	Group       uint16
	Index, Term uint64
	Written     time.Time // timestamp of the last entry with commands; zero if there is none
	Absent      bool      // the node does not hold the group, and the fields above say nothing about its log
	// RecoverOn is set by [RecoverGroups] for a group without a quorum. It names the survivor with the latest entries.
	RecoverOn string
}

// Inspect returns the end of each group's log on a stopped node.
func Inspect(o Options) ([]GroupEnd, error) { return inspectOrRecoverLogs(&o, false) }

// Recover reconfigures a stopped node so that it runs without the other nodes after its next start. It returns the end
// of each group's log. If the node does not hold every group, Recover changes nothing and returns a
// [nodeerr.DataError].
func Recover(o Options) ([]GroupEnd, error) { return inspectOrRecoverLogs(&o, true) }

// inspectOrRecoverLogs returns the end of each group's log on a stopped node. If alone is true, it also reconfigures
// every group to run without the other nodes.
func inspectOrRecoverLogs(o *Options, alone bool) (ends []GroupEnd, err error) {
	d, err := datadir.Open(&o.Config)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	var members []raftlog.Member // all that may come back with old data
	for _, n := range d.Layout.Nodes {
		m := raftlog.Member{Node: n.Name, Address: n.Peer}
		if slices.ContainsFunc(members, func(other raftlog.Member) bool { return other.Address == m.Address }) {
			m.Address = m.Node // Raft refuses an address twice, and the roster has the real one
		}
		if n.State != storage.NodeAdded && n.State != storage.NodeRemoved {
			members = append(members, m)
		}
	}
	if len(members) == 1 {
		return nil, &nodeerr.ConfigError{Option: "cluster.members",
			Reason: "lists only this node, so there is no quorum to recover"}
	}
	if d.Staging().Pending() {
		return nil, snapshotPendingError(d)
	}
	absent, err := absentGroups(d, o)
	if err != nil {
		return nil, datadir.StoresError(d.Path, err, false)
	} else if alone && len(absent) > 0 {
		return nil, absentGroupsError(d, absent)
	}
	var failed error
	logs, err := d.OpenJournal(func(err error) { failed = cmp.Or(failed, datadir.ExplainFatal(d.Path, err)) })
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, logs.Close(), failed) }()
	if alone && d.Layout.Version > 0 {
		d.MarkRecovered()
		if err := d.WriteLayout(d.Layout); err != nil {
			return nil, datadir.UnusableError(d.Path, err, true)
		}
	}
	for id := range uint16(o.Groups + 1) {
		if slices.Contains(absent, id) {
			ends = append(ends, GroupEnd{Group: id, Absent: true})
			continue
		}
		log := logs.Group(id)
		end, err := readGroupEnd(log, id)
		if err == nil && alone {
			err = raftlog.Recover(log, d.Replica(), members, recoveryEntries(o, end)...)
		}
		if err != nil {
			return nil, datadir.UnusableError(d.Path, fmt.Errorf("the log of group %d: %w", id, err), alone)
		}
		ends = append(ends, end)
	}
	return ends, nil
}

// snapshotPendingError returns the error for an offline operation on a node that is waiting for a snapshot.
func snapshotPendingError(d *datadir.Dir) error {
	return &nodeerr.DataError{Path: d.Path,
		Reason: "has incomplete state: the node was waiting for a snapshot from another node"}
}

// absentGroups returns the groups that a stopped node does not hold: its stores lack them, the layout has taken them
// from it, or it is a learner that is still copying their bodies.
func absentGroups(d *datadir.Dir, o *Options) (absent []uint16, err error) {
	held := map[uint16]bool{}
	_, err = storage.InspectRows(d.StoreOptions(nil), o.Groups+1, func(rows storage.Reader) error {
		p := d.Layout.Groups[rows.GroupID()]
		missing, err := rows.Missing()
		copying := rows.GroupID() != controlGroup && missing.From < missing.To
		held[rows.GroupID()] = slices.Contains(p.Voters, o.Node) || p.Has(o.Node) && !copying
		return cmp.Or(machine.CheckLevel(rows), err)
	})
	for id := range uint16(o.Groups + 1) {
		if !held[id] {
			absent = append(absent, id)
		}
	}
	return absent, err
}

// absentGroupsError returns the refusal for a node that lacks groups. It names the nodes that should have them.
func absentGroupsError(d *datadir.Dir, absent []uint16) error {
	var groups []string
	for _, id := range absent {
		voters := strings.Join(d.Layout.Groups[id].Voters, ", ")
		groups = append(groups, "group "+strconv.Itoa(int(id))+" (voters: "+voters+")")
	}
	return &nodeerr.DataError{Path: d.Path, Reason: "lacks " + strings.Join(groups, " and ") +
		", and only a node that holds every group can continue alone. To recover only the groups without a " +
		"quorum, start the other surviving nodes and add: --lost NODES"}
}

// recoveryEntries returns what a group applies first after a recover: the control group notes it in the audit log. No
// other clock has vouched for this one, so replicated time stays what it was.
func recoveryEntries(o *Options, end GroupEnd) [][]byte {
	if end.Group != controlGroup {
		return nil
	}
	command := offlineCommand(o, audit.Recover, "at="+time.Now().UTC().Format(time.RFC3339))
	return [][]byte{command.Append(machine.AppendEntryHeader(nil, 0, 0))}
}

// readGroupEnd returns the index and term of a log's last entry, and the time of its last entry that has one.
func readGroupEnd(log raftlog.Log, id uint16) (end GroupEnd, err error) {
	end = GroupEnd{Group: id, Index: log.LastIndex()}
	end.Term, err = log.TermOf(end.Index)
	if err != nil {
		return end, err
	}
	for index := end.Index; index >= log.FirstIndex(); index-- {
		e, err := log.Entry(index)
		if err != nil {
			return end, err
		}
		if at := machine.EntryTimeMillis(e.Data); at > 0 {
			end.Written = time.UnixMilli(at)
			break
		}
	}
	return end, nil
}
