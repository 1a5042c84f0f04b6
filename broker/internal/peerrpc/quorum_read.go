package peerrpc

import (
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
)

// QuorumRead asks a node where its replicas of mail groups stand.
type QuorumRead struct {
	Reply []Witness
}

// Witness is what the replica of one mail group contributes to a [QuorumRead].
type Witness struct {
	raftlog.Witness
	Group          uint16
	MailboxesIndex uint64 // see machine.Mail.MailboxesIndex
}

func (*QuorumRead) Op() Op { return 36 }

func (*QuorumRead) RequestFields(f *Fields) { f.Unused(2) }

func (c *QuorumRead) ReplyFields(f *Fields) {
	f.Version()
	List(f, &c.Reply, journal.MaxGroups, func(w *Witness) {
		U16(f, &w.Group)
		f.Text8(&w.Replica)
		Uvarint(f, &w.Term)
		Uvarint(f, &w.MailboxesIndex)
		f.names(&w.Voters)
	})
}
