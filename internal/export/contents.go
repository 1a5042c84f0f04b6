package export

import "github.com/sealmq/sealmq/wire"

// Contents is what an import learns about the messages of a mailbox while it checks the export.
type Contents struct {
	Parts      map[uint64]Part             // the complete large messages and their pieces, by number
	Incomplete []uint64                    // the large messages that lack pieces
	Scheduled  map[int64]map[[16]byte]bool // the ids of delayed messages by due time; nil if nobody needs them

	uploads map[[16]byte][]piece // the pieces that no message has followed so far
}

// A Part has the numbers of the message that a piece belongs to, and of the piece before it. A large message
// belongs to itself.
type Part struct{ Message, Previous uint64 }

type piece struct {
	seq uint64
	id  [16]byte
}

// NewContents returns empty contents. withScheduled makes them collect the delayed messages too.
func NewContents(withScheduled bool) *Contents {
	x := &Contents{Parts: map[uint64]Part{}, uploads: map[[16]byte][]piece{}}
	if withScheduled {
		x.Scheduled = map[int64]map[[16]byte]bool{}
	}
	return x
}

// AddPage takes in the next page. It joins pieces to large messages by the same rules as a mailbox.
func (x *Contents) AddPage(page *wire.PeekReply) error {
	for i := range page.Items {
		it := &page.Items[i]
		header, _, _ := wire.CutClearHeader(it.Body)
		if it.DueMillis != 0 && x.Scheduled != nil {
			if x.Scheduled[it.DueMillis] == nil {
				x.Scheduled[it.DueMillis] = map[[16]byte]bool{}
			}
			x.Scheduled[it.DueMillis][header.ID] = true
		}
		link, ok := header.Link()
		if !ok {
			continue
		}
		pieces := x.uploads[link.Upload]
		follows := link.Index == 0 ||
			int64(link.Index) <= int64(len(pieces)) && pieces[link.Index-1].id == link.Previous
		switch {
		case follows && link.Piece:
			x.uploads[link.Upload] = append(pieces[:link.Index], piece{it.Seq, header.ID})
		case follows:
			part := Part{Message: it.Seq}
			for _, p := range pieces[:link.Index] {
				x.Parts[p.seq], part.Previous = part, p.seq
			}
			x.Parts[it.Seq] = part
			delete(x.uploads, link.Upload)
		case !link.Piece:
			x.Incomplete = append(x.Incomplete, it.Seq)
		}
	}
	return nil
}
