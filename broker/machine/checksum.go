package machine

import (
	"io"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Checksum makes every replica pass a snapshot of its rows after this entry to the OnChecksum callback.
type Checksum struct{}

// Append appends the command to an entry.
func (c *Checksum) Append(dst []byte) []byte {
	start := len(dst)
	return frame(begin(dst, KindChecksum), start)
}

func (c *Checksum) decode(*codec.Reader, *names) {}

// OnChecksum registers fn to be called after every entry that contains a [Checksum], with the entry's index and a
// snapshot of the rows after it. fn must not block, and must ensure that done is closed promptly. A replica skips fn if
// one of its stores had already applied the entry, because the snapshot is then unavailable. Call OnChecksum before the
// first Apply.
func (b *base) OnChecksum(fn func(index uint64, rows storage.Reader, done io.Closer)) {
	b.onChecksum = fn
}

func (b *base) requestChecksum(*Checksum, rules) {
	if b.isNewToBothStores() {
		b.barrier = true
		b.wantChecksum = true
	}
}
