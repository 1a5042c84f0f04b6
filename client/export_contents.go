package client

import "github.com/sealmq/sealmq/wire"

// exportContents is what an import learns about the messages of a mailbox while it checks the export.
type exportContents struct {
	parts      map[uint64]largePart        // the complete large messages and their pieces, by number
	incomplete []uint64                    // the large messages that lack pieces
	scheduled  map[int64]map[[16]byte]bool // the ids of delayed messages by due time; nil if nobody needs them

	uploads map[[16]byte][]exportedPiece // the pieces that no message has followed so far
}

// A largePart has the numbers of the message that a piece belongs to, and of the piece before it. A large message
// belongs to itself.
type largePart struct{ message, previous uint64 }

type exportedPiece struct {
	seq uint64
	id  [16]byte
}

func newExportContents(withScheduled bool) *exportContents {
	x := &exportContents{parts: map[uint64]largePart{}, uploads: map[[16]byte][]exportedPiece{}}
	if withScheduled {
		x.scheduled = map[int64]map[[16]byte]bool{}
	}
	return x
}

// add takes in the next page. It joins pieces by the rules of a mailbox.
func (x *exportContents) add(page *wire.PeekReply) error {
	for i := range page.Items {
		it := &page.Items[i]
		header, _, _ := wire.CutClearHeader(it.Body)
		if it.DueMillis != 0 && x.scheduled != nil {
			if x.scheduled[it.DueMillis] == nil {
				x.scheduled[it.DueMillis] = map[[16]byte]bool{}
			}
			x.scheduled[it.DueMillis][header.ID] = true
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
			x.uploads[link.Upload] = append(pieces[:link.Index], exportedPiece{it.Seq, header.ID})
		case follows:
			part := largePart{message: it.Seq}
			for _, p := range pieces[:link.Index] {
				x.parts[p.seq], part.previous = part, p.seq
			}
			x.parts[it.Seq] = part
			delete(x.uploads, link.Upload)
		case !link.Piece:
			x.incomplete = append(x.incomplete, it.Seq)
		}
	}
	return nil
}
