package export

import (
	"errors"

	"github.com/sealmq/sealmq/wire"
)

// CheckPage returns an error unless a page has sealed messages in rising order, all after the sequence number last.
// It returns the last number in the page.
func CheckPage(page *wire.PeekReply, last uint64) (uint64, error) {
	for i := range page.Items {
		it := &page.Items[i]
		if _, sealed, err := wire.CutClearHeader(it.Body); err != nil {
			return 0, err
		} else if it.Seq <= last || len(sealed) < wire.SealedMinBytes {
			return 0, errors.New("a message is out of order or too short")
		}
		last = it.Seq
	}
	return last, nil
}

// LinkOf returns the link of a body that [CheckPage] has accepted. The link is zero if the body has none.
func LinkOf(body []byte) wire.Link {
	header, _, _ := wire.CutClearHeader(body)
	link, _ := header.Link()
	return link
}

// CountMessages counts the items that are not pieces of a large message.
func CountMessages(items []wire.StoredItem) (n int) {
	for i := range items {
		if !LinkOf(items[i].Body).Piece {
			n++
		}
	}
	return n
}
