package peerrpc

// Digest asks for the digest of a group's rows after an entry. A node refuses while it has not computed it.
type Digest struct {
	Group uint16
	Index uint64

	Reply [32]byte
}

func (*Digest) Op() Op { return 4 }

func (c *Digest) RequestFields(f *Fields) {
	U16(f, &c.Group)
	U64(f, &c.Index)
	f.End()
}

func (c *Digest) ReplyFields(f *Fields) {
	f.Version()
	f.Fixed(c.Reply[:])
	f.End()
}

// GroupQuestion carries a question to a node that holds a mail group; see package question. The questions are declared
// beside their users, because some contain messages of the client protocol.
type GroupQuestion struct {
	Group    uint16
	Question []byte // see [AppendRequest]

	Reply []byte
}

func (*GroupQuestion) Op() Op { return 17 }

func (c *GroupQuestion) RequestFields(f *Fields) {
	U16(f, &c.Group)
	Rest(f, &c.Question)
}

func (c *GroupQuestion) ReplyFields(f *Fields) { Rest(f, &c.Reply) }

// The limits of [EntryParts]. They keep the burst of work on both nodes short.
const (
	MaxParts      = 128
	MaxPartsBytes = 256 << 10
)

// EntryPart is a range of bytes in a log entry. It is not empty.
type EntryPart struct {
	Index, Term  uint64
	Offset, Size uint32
}

// EntryParts asks for the message bodies in several log entries of a group.
type EntryParts struct {
	Group uint16
	Parts []EntryPart

	Reply []byte // the parts in that order; it can end after any part
}

func (*EntryParts) Op() Op { return 31 }

func (c *EntryParts) RequestFields(f *Fields) {
	U16(f, &c.Group)
	restList(f, 24, &c.Parts, MaxParts, func(p *EntryPart) {
		U64(f, &p.Index)
		U64(f, &p.Term)
		U32(f, &p.Offset)
		U32(f, &p.Size)
	})
}

func (c *EntryParts) ReplyFields(f *Fields) {
	f.Version()
	Rest(f, &c.Reply)
}
