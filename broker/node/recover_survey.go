package node

import (
	"cmp"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// survey is what a recovery needs to know about a node. It is the answer to seedSurvey.
//
//	survey  u8 version 1, bytes8 replica, names of the connected nodes, u8 groups, and for each: u8 flags, as uvarints
//	        the current term, the term and index of the last entry and those of the last applied one, names of the
//	        voters; then the layout
//	names   uvarint count, bytes8 name...
type survey struct {
	replica   string
	connected []string
	logs      []logSurvey // indexed by group
	layout    *storage.Layout
}

type logSurvey struct {
	held, lacksBodies, leads bool
	term                     uint64
	last, applied            entryID
	voters                   []string // the replicas that vote in the latest configuration
}

type entryID struct{ term, index uint64 }

func (e entryID) after(other entryID) bool {
	return cmp.Or(cmp.Compare(e.term, other.term), cmp.Compare(e.index, other.index)) > 0
}

const surveyHeld, surveyLacksBodies, surveyLeads = 1, 2, 4

func (s *survey) node() string {
	node, _ := raftlog.SplitReplica(s.replica)
	return node
}

func (s *survey) append(dst []byte) []byte {
	dst = appendNames(codec.AppendBytes8(append(dst, seedVersion), []byte(s.replica)), s.connected)
	dst = append(dst, byte(len(s.logs)))
	for _, l := range s.logs {
		flags := flagIf(l.held, surveyHeld) | flagIf(l.lacksBodies, surveyLacksBodies) | flagIf(l.leads, surveyLeads)
		dst = append(dst, flags)
		for _, v := range [...]uint64{l.term, l.last.term, l.last.index, l.applied.term, l.applied.index} {
			dst = codec.AppendUvarint(dst, v)
		}
		dst = appendNames(dst, l.voters)
	}
	return s.layout.Append(dst)
}

// parseSurvey reads the survey of a cluster with this many groups, including the control group.
func parseSurvey(b []byte, groups int) (*survey, error) {
	r := codec.NewReader(b)
	version := r.U8()
	s := &survey{replica: string(r.Bytes8()), connected: readNames(&r), layout: new(storage.Layout)}
	for range r.U8() {
		flags := r.U8()
		s.logs = append(s.logs, logSurvey{
			flags&surveyHeld != 0, flags&surveyLacksBodies != 0, flags&surveyLeads != 0, r.Uvarint(),
			entryID{r.Uvarint(), r.Uvarint()}, entryID{r.Uvarint(), r.Uvarint()}, readNames(&r),
		})
	}
	if version != seedVersion || r.Err() != nil || s.layout.Decode(r.Rest()) != nil ||
		len(s.logs) != groups || len(s.layout.Groups) != groups {
		return nil, errSeedMessage
	}
	return s, nil
}

// answerSurvey answers seedSurvey.
func (n *Node) answerSurvey(floors []byte) ([]byte, error) {
	if n.joined.Load() == nil || n.wiped.Load() {
		return nil, raftlog.ErrNotFound
	}
	if len(floors) > 0 {
		l := new(storage.Layout)
		if l.Decode(floors) != nil || len(l.Groups) != n.o.Groups+1 {
			return nil, errSeedMessage
		}
		if err := n.roster.shutOut(l); err != nil {
			n.repeated.Warn("cannot save the list of nodes", "err", err)
			return nil, err
		}
	}
	s := survey{replica: n.dir.node.replica, layout: n.roster.current.Load().Layout}
	for _, node := range n.roster.Nodes() {
		if n.host.Reachable(node) {
			s.connected = append(s.connected, node)
		}
	}
	for id := range uint16(n.o.Groups + 1) {
		// A replica that is replacing its rows does not run, but has kept its log and will vote again.
		log := n.journal.Group(id)
		s.logs = append(s.logs, logSurvey{term: log.Term(), last: entryID{index: log.LastIndex()}})
	}
	for g := range n.groups() {
		index, term, config, ok := g.log.End()
		if !ok {
			return nil, raftlog.ErrNotFound
		}
		l, at := &s.logs[g.id], g.rules.Applied()
		l.held, l.leads = true, g.log.State().Leading
		l.last, l.applied = entryID{term, index}, entryID{at.Term, at.Index}
		l.lacksBodies = g.id != controlGroup && n.mail[g.id-1].lacksBodies()
		l.voters, _ = raftlog.Replicas(config)
	}
	return s.append(nil), nil
}
