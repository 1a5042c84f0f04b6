package peerrpc

import (
	"math"
	"time"

	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// Complete succeeds only on a node that has all its bodies and votes, and is not about to stop.
type Complete struct{}

func (*Complete) Op() Op { return 6 }

func (*Complete) RequestFields(f *Fields) {
	f.Unused(16)
	f.End()
}

func (*Complete) ReplyFields(f *Fields) { f.Version() }

// ReplicaStatus asks a node how far it is in joining or leaving. Unlike a [Holding], the status of each replica is
// confirmed by the group's quorum.
type ReplicaStatus struct {
	Reply NodeStatus
}

func (*ReplicaStatus) Op() Op { return 13 }

func (*ReplicaStatus) RequestFields(f *Fields) {
	f.Unused(16)
	f.End()
}

func (c *ReplicaStatus) ReplyFields(f *Fields) {
	s := &c.Reply
	f.Version()
	f.Flags(&s.Wiped, &s.NoRoom)
	f.Text8(&s.Zone)
	U64(f, &s.DoneBytes)
	U64(f, &s.TotalBytes)
	countedList(f, U8[int], &s.Groups, math.MaxUint8, func(g *GroupStatus) {
		U16(f, &g.Group)
		f.Flags(&g.Complete, &g.Votes)
		Uvarint(f, &g.ConfigIndex)
		f.names(&g.Voters)
		f.names(&g.Learners)
	})
}

// names visits a list of nodes or replicas.
func (f *Fields) names(v *[]string) { List(f, v, storage.MaxLayoutNodes, f.Text8) }

// NodeStatus is the reply to [ReplicaStatus].
type NodeStatus struct {
	Wiped                 bool // the node has destroyed its keys
	NoRoom                bool // a snapshot does not fit on its disk
	Zone                  string
	DoneBytes, TotalBytes uint64 // of the snapshot or the bodies that it is copying
	// Groups are those in which the node has applied all that was committed when it was asked.
	Groups []GroupStatus
}

// GroupStatus describes a node's replica of a group.
type GroupStatus struct {
	layout.Replica
	Group uint16
	// The committed configuration, as names of replicas. That of the control group is long, so only its leader sends
	// it.
	ConfigIndex      uint64
	Voters, Learners []string
}

// Announce has the caller's addresses and zone. Any node dials the caller there from then on. The leader of the control
// group stores them in the layout, and all other nodes return an error.
type Announce struct {
	Peer, Client, Zone string

	Refusal string // the reply: why the layout cannot have them, or empty
}

func (*Announce) Op() Op { return 14 }

func (c *Announce) RequestFields(f *Fields) {
	f.Text8(&c.Peer)
	f.Text8(&c.Client)
	f.Text8(&c.Zone)
	f.End()
}

func (c *Announce) ReplyFields(f *Fields) {
	f.Version()
	Rest(f, &c.Refusal)
}

// ExchangeHoldings tells a node which groups the caller holds, and asks which ones that node holds.
type ExchangeHoldings struct {
	Holdings []Holding

	Reply []Holding
}

func (*ExchangeHoldings) Op() Op { return 15 }

func (c *ExchangeHoldings) RequestFields(f *Fields) {
	f.Unused(2)
	f.holdings(&c.Holdings)
}

func (c *ExchangeHoldings) ReplyFields(f *Fields) { f.holdings(&c.Reply) }

// holdings visits a version byte and a list of the groups that a node holds.
func (f *Fields) holdings(all *[]Holding) {
	f.Version()
	countedList(f, U8[int], all, journal.MaxGroups, func(h *Holding) {
		U16(f, &h.Group)
		f.Flags(&h.Vote, &h.LacksBodies)
		U8(f, &h.Level)
		f.Text8(&h.Leader)
		countedList(f, U8[int], &h.Voters, math.MaxUint8, f.Text8)
		Uvarint(f, &h.Term)
		Uvarint(f, &h.Commit)
		Uvarint(f, &h.Applied)
		Uvarint(f, &h.Mailboxes)
		Uvarint(f, &h.LiveBytes)
		f.Millis(&h.Time.Held)
		f.Millis(&h.Time.Ahead)
	})
}

// Holding is what a node reports about a group that it holds.
type Holding struct {
	Group                 uint16
	Term, Commit, Applied uint64
	Leader                string // empty if the node knows no leader
	Level                 uint8
	Vote                  bool // the node is a voter
	LacksBodies           bool
	Voters                []string // the nodes that vote in the configuration that the node has applied
	Mailboxes             int
	LiveBytes             uint64
	Time                  TimeState
}

// TimeState describes anomalies in the replicated time of a group. It is zero in normal operation.
type TimeState struct {
	Held  time.Duration // size of an unconfirmed forward jump
	Ahead time.Duration // how far the replicated time is ahead of this node's clock, or 0 if the gap is small
}

// MaxErased is the maximum number of erased mailboxes in a [ConfirmReplica].
const MaxErased = 4096

// ConfirmReplica asks the leader of a mail group whether the caller is in its configuration. The leader first confirms
// its leadership with a quorum, and applies all that is committed.
type ConfirmReplica struct {
	Group  uint16
	Erased [][16]byte // the leader refuses while it has one of these mailboxes

	Reply Confirmation
}

func (*ConfirmReplica) Op() Op { return 16 }

func (c *ConfirmReplica) RequestFields(f *Fields) {
	U16(f, &c.Group)
	restList(f, 16, &c.Erased, MaxErased, f.ID)
}

func (c *ConfirmReplica) ReplyFields(f *Fields) {
	f.Version()
	f.Flags(&c.Reply.Added, &c.Reply.Listed)
	U64(f, &c.Reply.Applied)
}

// Confirmation is the reply to [ConfirmReplica].
type Confirmation struct {
	Applied uint64 // the leader's applied index
	Added   bool   // the caller is in the committed configuration
	Listed  bool   // it is in that configuration, or in a later one that may still be committed
}
