package node

import (
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/raftlog"
)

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
