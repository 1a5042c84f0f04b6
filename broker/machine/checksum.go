package machine

import (
	"io"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Checksum makes every replica pass its rows, as they are after this entry, to the function that OnChecksum has set.
type Checksum struct{}

// Append appends the command to an entry.
func (c *Checksum) Append(dst []byte) []byte {
	start := len(dst)
	return frame(begin(dst, KindChecksum), start)
}

func (c *Checksum) decode(*codec.Reader, *names) {}

// OnChecksum makes Apply call fn after every entry with a [Checksum], with the index of the entry and the rows as they
// are after it. fn must not block, and must see to it that done is closed soon. A replica does not call fn if one of
// its stores had the entry already, because it no longer has these rows. Call OnChecksum before the first Apply.
func (b *base) OnChecksum(fn func(index uint64, rows storage.Reader, done io.Closer)) {
	b.onChecksum = fn
}
