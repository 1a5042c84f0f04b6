package node

import (
	"context"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// followLedgerRetry is how soon a node asks the leader of a mail group again to follow the ledger.
const followLedgerRetry = 500 * time.Millisecond

// RepeatEntries applies those entries of a ledger that the control group lacks, and waits for their effects on the mail
// groups. It can be repeated after a failure.
func (n backupNode) RepeatEntries(ctx context.Context, ledger [][]byte) error {
	missed, err := restore.MissedEntries(n.control.rows, ledger)
	if err != nil {
		return err
	}
	var refused error
	for _, e := range missed {
		code, err := n.control.Commit(ctx, restore.CommandToRepeat(&e, n.control.Grants(), n.stores))
		if err != nil {
			return err
		}
		if neverGranted := e.Kind == storage.LedgerGrant; code != machine.CodeOK && !neverGranted {
			refused = fmt.Errorf("the control group has refused entry %d: %v", e.Number, code)
		}
	}
	for group := uint16(1); int(group) <= n.o.Groups; group++ {
		for n.rpc.Call(ctx, n.Leader(group), &peerrpc.FollowLedger{Group: group}) != nil {
			if beat.Sleep(ctx, followLedgerRetry) != nil {
				return fmt.Errorf("no leader of group %d has confirmed the entries", group)
			}
		}
	}
	return refused
}

// handleFollowLedger brings a mail group that this node leads in line with the ledger.
func (n *Node) handleFollowLedger(_ string, call *peerrpc.FollowLedger) error {
	if n.joined.Load() == nil {
		return peerrpc.ErrRefused
	}
	g, unpin := n.pinMail(call.Group)
	defer unpin()
	if g == nil || g.MustLead() != nil {
		return peerrpc.ErrRefused
	}
	ctx, cancel := context.WithTimeout(g.life, 2*n.o.RaftTimeout)
	defer cancel()
	if err := n.control.CatchUp(ctx); err != nil {
		return err
	}
	if err := n.erasures.AwaitDeletions(ctx, erasureReplica{g}); err != nil {
		return err
	}
	return restore.ResumeRecordings(n.control.rows, g.rows, func(command restore.Command) error {
		_, err := g.Commit(ctx, command)
		return err
	})
}

// handleSurvey tells a node that is recovering groups where this node's logs end.
func (n *Node) handleSurvey(_ string, call *peerrpc.Survey) error {
	if n.joined.Load() == nil || n.wiped.Load() {
		return peerrpc.ErrRefused
	}
	if l := call.Floors; l != nil {
		if len(l.Groups) != n.o.Groups+1 {
			return peerrpc.ErrMalformed
		}
		n.dir.MarkRecovered()
		n.membership.Roster.AdoptFloors(l)
		n.host.RosterChanged()
		if err := n.membership.Roster.SaveLayout(); err != nil {
			n.repeated.Warn("cannot save the list of nodes", "err", err)
			return err
		}
	}
	s := peerrpc.NodeSurvey{Replica: n.dir.Replica(), Layout: n.membership.Roster.Layout()}
	for _, node := range n.membership.Roster.Nodes() {
		if n.host.Reachable(node) {
			s.Connected = append(s.Connected, node)
		}
	}
	for id := range uint16(n.o.Groups + 1) {
		// A replica that is replacing its rows does not run, but has kept its log and will vote again.
		log := n.journal.Group(id)
		s.Logs = append(s.Logs, peerrpc.LogSurvey{Term: log.Term(), Last: peerrpc.EntryID{Index: log.LastIndex()}})
	}
	for g := range n.heldGroups() {
		index, term, config, ok := g.log.End()
		if !ok {
			return peerrpc.ErrRefused
		}
		l, at := &s.Logs[g.id], g.rules.Applied()
		l.Held = true
		l.Leads = g.log.State().Leading
		l.Last = peerrpc.EntryID{Term: term, Index: index}
		l.Applied = peerrpc.EntryID{Term: at.Term, Index: at.Index}
		l.LacksBodies = g.id != controlGroup && n.mail[g.id-1].lacksBodies()
		l.Voters, _ = raftlog.Replicas(config)
	}
	call.Reply = s
	return nil
}
