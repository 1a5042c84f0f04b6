package peerrpc

import (
	"cmp"
	"math"

	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// Survey asks where a node's logs end, for the recovery of groups that have lost their quorum.
type Survey struct {
	Floors *storage.Layout // if it is set, the node first adopts its floors durably

	Reply NodeSurvey
}

func (*Survey) Op() Op { return 30 }

func (c *Survey) RequestFields(f *Fields) {
	f.Unused(2)
	if f.Trailing(c.Floors != nil) {
		f.layoutRow(&c.Floors)
	}
}

func (c *Survey) ReplyFields(f *Fields) {
	s := &c.Reply
	f.Version()
	f.Text8(&s.Replica)
	f.names(&s.Connected)
	countedList(f, U8[int], &s.Logs, math.MaxUint8, func(l *LogSurvey) {
		f.Flags(&l.Held, &l.LacksBodies, &l.Leads)
		Uvarint(f, &l.Term)
		Uvarint(f, &l.Last.Term)
		Uvarint(f, &l.Last.Index)
		Uvarint(f, &l.Applied.Term)
		Uvarint(f, &l.Applied.Index)
		f.names(&l.Voters)
	})
	f.layoutRow(&s.Layout)
	f.Require(len(s.Logs) == len(s.Layout.Groups))
}

// layoutRow visits a layout that fills the rest of the message.
func (f *Fields) layoutRow(l **storage.Layout) {
	if f.Decoding() {
		*l = new(storage.Layout)
		f.Fail((*l).Decode(f.in.Rest()))
	} else {
		f.out = (*l).Append(f.out)
	}
}

// NodeSurvey is what a recovery needs to know about a node.
type NodeSurvey struct {
	Replica   string
	Connected []string    // the nodes that it can reach
	Logs      []LogSurvey // indexed by group
	Layout    *storage.Layout
}

// Node returns the name of the surveyed node.
func (s *NodeSurvey) Node() string {
	node, _ := raftlog.SplitReplica(s.Replica)
	return node
}

// LogSurvey describes a node's log of one group.
type LogSurvey struct {
	Held, LacksBodies, Leads bool
	Term                     uint64
	Last, Applied            EntryID
	Voters                   []string // the replicas that vote in the latest configuration
}

// EntryID identifies a log entry.
type EntryID struct{ Term, Index uint64 }

// After reports whether a log that ends with e is more recent, in Raft's order, than one that ends with other.
func (e EntryID) After(other EntryID) bool {
	return cmp.Or(cmp.Compare(e.Term, other.Term), cmp.Compare(e.Index, other.Index)) > 0
}
