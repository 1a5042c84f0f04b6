package server

import (
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// idBytesPerPage limits the bodies that are read to list the ids of one page.
const idBytesPerPage = 8 << 20

// idReader reads the ids of the messages in a listing. The rows do not contain them, so it has to read the bodies.
type idReader struct{ bytes int }

// isExhausted reports whether the page must end.
func (r *idReader) isExhausted() bool { return r.bytes >= idBytesPerPage }

// readID returns the id of a message. An unreadable body ends the page, because each such read may wait for other
// nodes.
func (r *idReader) readID(g *mailGroup, a storage.Address) (id [16]byte, ok bool) {
	if a.Shared.Length > 0 {
		a, _ = a.Parts() // the header is in the message's own part
	}
	record, err := g.Body(a)
	r.bytes += len(record)
	if err != nil {
		r.bytes = idBytesPerPage
		return id, false
	}
	header, _, err := wire.CutClearHeader(record[1:])
	return header.ID, err == nil
}
