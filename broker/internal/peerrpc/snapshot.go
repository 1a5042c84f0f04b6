package peerrpc

import (
	"crypto/sha256"
	"errors"

	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// SnapshotBegin asks a node to take a snapshot of its rows. It replaces the caller's previous snapshot there.
type SnapshotBegin struct {
	ID [16]byte // chosen at random by the caller

	Reply SnapshotOffer
}

func (*SnapshotBegin) Op() Op { return 1 }

func (c *SnapshotBegin) RequestFields(f *Fields) {
	f.ID(&c.ID)
	f.End()
}

func (c *SnapshotBegin) ReplyFields(f *Fields) {
	f.Version()
	U8(f, &c.Reply.Format)
	U64(f, &c.Reply.DiskBytes)
	f.Require(c.Reply.DiskBytes >= 0)
	countedList(f, U16[int], &c.Reply.Applied, journal.MaxGroups, func(a *storage.Applied) {
		U64(f, &a.Index)
		U64(f, &a.Term)
	})
	f.End()
}

// SnapshotOffer describes a snapshot that is ready to be read.
type SnapshotOffer struct {
	Format    uint8 // the format version of the stores
	DiskBytes int64
	Applied   []storage.Applied // the last entry of each group, or zero for a group that the node does not hold
}

// SnapshotPage asks for the next rows of a snapshot. The reply has a checksum that also covers the request.
type SnapshotPage struct {
	ID    [16]byte
	Store storage.Kind
	After []byte // the page begins after this key

	Reply struct {
		Rows []byte
		Last bool // the store has no further rows
	}
}

func (*SnapshotPage) Op() Op { return 2 }

func (c *SnapshotPage) RequestFields(f *Fields) {
	f.ID(&c.ID)
	U8(f, &c.Store)
	Bytes16(f, &c.After)
	f.End()
}

func (c *SnapshotPage) ReplyFields(f *Fields) {
	var sum [sha256.Size]byte
	if !f.Decoding() {
		sum = c.checksum()
	}
	c.headerFields(f)
	f.Fixed(sum[:])
	Rest(f, &c.Reply.Rows)
	if f.Decoding() && sum != c.checksum() {
		f.Fail(errors.New("the reply is damaged or belongs to another request"))
	}
}

// headerFields visits the fields of the reply that precede the checksum.
func (c *SnapshotPage) headerFields(f *Fields) {
	f.Version()
	f.Bool(&c.Reply.Last)
}

// checksum returns the SHA-256 of the request, the reply's header and its rows.
func (c *SnapshotPage) checksum() [sha256.Size]byte {
	h := sha256.New()
	h.Write(Encode(EncodeRequest(c), c.headerFields))
	h.Write(c.Reply.Rows)
	return [sha256.Size]byte(h.Sum(nil))
}

// SnapshotEnd releases a snapshot.
type SnapshotEnd struct {
	ID [16]byte
}

func (*SnapshotEnd) Op() Op { return 3 }

func (c *SnapshotEnd) RequestFields(f *Fields) {
	f.ID(&c.ID)
	f.End()
}

func (*SnapshotEnd) ReplyFields(f *Fields) { f.Version() }
