package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// OpenGaps are the gaps that no message had followed when a mailbox was exported.
type OpenGaps struct {
	// Version grows with each gap at the source. A mailbox takes each version once, so an import can be repeated.
	Version uint64
	Keys    [][8]byte // a strict mailbox has the zero key
}

func (g *OpenGaps) append(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendUvarint(dst, g.Version), uint64(len(g.Keys)))
	for _, key := range g.Keys {
		dst = append(dst, key[:]...)
	}
	return dst
}

func readOpenGaps(r *codec.Reader) *OpenGaps {
	g := &OpenGaps{Version: r.Uvarint()}
	for range r.Count(storage.MaxOpenKeys, 8) {
		g.Keys = append(g.Keys, r.Array8())
	}
	return g
}

// importOpenGaps records gaps after the last imported message.
func (mb *mailbox) importOpenGaps(rows mailboxRows, g *OpenGaps, last uint64) {
	if g.Version <= mb.features.Gaps.Imported {
		return
	}
	mb.features.Gaps.Imported = g.Version
	mb.dirty = true
	for _, key := range g.Keys {
		mb.addGap(rows, &storage.Rules{Key: key, Ordered: true}, last)
	}
}

// noteSkipped records the gap of an item that has expired since its export. Later commands may bring other messages of
// its key, so it counts even if there is none yet.
func (s *sending) noteSkipped(it *ImportItem) {
	mb := s.mailbox
	ordered := mb.settings.strict || it.Rules != nil && it.Rules.Ordered
	if s.rows.level < LevelOrderGaps || !ordered || !s.hasPlace(it) {
		return
	}
	gaps := &mb.features.Gaps
	gaps.Removed++
	gaps.LastSeq = 0
	gaps.LastMillis = uint64(s.rows.now)
	mb.addGap(s.rows, it.Rules, mb.queue.next-1)
}
