package machine

import (
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// uploads are the unfinished uploads of a mailbox, in the order of their newest pieces. No row lists them, so they are
// searched for once, when they are first needed. From then on parkedSet.markChanged keeps the list.
type uploads []upload

// upload describes an unfinished upload by its newest piece.
type upload struct {
	seq, first, bytes uint64
	storedMillis      int64
}

// noteChanged lists a parked message if it is the newest piece of an upload, and unlists it otherwise.
func (us *uploads) noteChanged(m *parkedMessage) {
	i, listed := slices.BinarySearchFunc(*us, m.seq(), func(u upload, seq uint64) int {
		return cmp.Compare(u.seq, seq)
	})
	switch newest := m.isPiece() && !m.isBound() && m.link.Pieces > 0; {
	case newest && !listed:
		*us = slices.Insert(*us, i, upload{m.seq(), m.link.First, m.link.Bytes, m.address[0].StoredMillis})
	case !newest && listed:
		*us = slices.Delete(*us, i, i+1)
	}
}

// listUploads returns the unfinished uploads. The list changes with them.
func (mb *mailbox) listUploads(rows mailboxRows) uploads {
	ps := &mb.parked
	if ps.uploads != nil {
		return *ps.uploads
	}
	ps.uploads = new(uploads)
	for _, m := range ps.changed {
		ps.uploads.noteChanged(m)
	}
	left := mb.counts.parked.UploadBytes
	for _, u := range *ps.uploads {
		left -= u.bytes
	}
	if left > 0 {
		rows.recordError(rows.reader.Uploads(rows.mailbox, func(row *storage.Parked) bool {
			if ps.changed[row.Seq] == nil {
				ps.uploads.noteChanged(parkedFromRow(row))
				left -= row.Link.Bytes
			}
			return left > 0
		}))
	}
	return *ps.uploads
}

// UploadIsIdle reports whether an upload whose newest piece was stored at a time gives way to other messages.
func UploadIsIdle(storedMillis, confirmedMillis int64) bool {
	return confirmedMillis-storedMillis >= UploadIdleMillis
}

// removeUpload removes the pieces that were stored for the upload of a link.
func (s *sending) removeUpload(l *Link) {
	if newest := s.newestPiece(l); newest != nil {
		s.mailbox.removePiece(s.rows, newest)
	}
}

// evictIdleUploads removes the uploads that have been idle for longest, if that frees the bytes that are needed. It
// spares the upload whose newest piece has the number own.
func (mb *mailbox) evictIdleUploads(rows mailboxRows, needed, own uint64) bool {
	if rows.level < LevelUploads || mb.counts.parked.UploadBytes < needed {
		return false
	}
	var idle []uint64
	var freed uint64
	for _, u := range mb.listUploads(rows) {
		if freed < needed && u.seq != own && UploadIsIdle(u.storedMillis, rows.confirmedMillis()) {
			idle = append(idle, u.seq)
			freed += u.bytes
		}
	}
	if freed < needed {
		return false
	}
	for before := mb.epochs.countLive(); len(idle) > 0 && before-mb.epochs.countLive() < MaxDropped; idle = idle[1:] {
		if m := mb.parked.get(rows, idle[0]); m != nil {
			mb.removePiece(rows, m)
		}
	}
	return true
}

// isCrowdedByUploads reports whether other unfinished uploads occupy capacity that a refused claim needed.
func (mb *mailbox) isCrowdedByUploads(c claim) bool {
	counts, set := &mb.counts, mb.settings
	return counts.parked.UploadBytes > c.before+c.replaced && counts.bytes-c.replaced > set.bytes-c.size &&
		(c.piece || !set.dropOldest)
}

// UploadDiscard deletes unfinished uploads, each identified by the sequence number of its first piece. Any other number
// gets CodeNotFound.
type UploadDiscard struct {
	Principal string
	Mailbox   [16]byte
	Ranges    []SeqRange
}

// Append appends the command to an entry.
func (c *UploadDiscard) Append(dst []byte) []byte {
	start := len(dst)
	dst = append(appendPrincipal(begin(dst, KindUploadDiscard), c.Principal), c.Mailbox[:]...)
	return frame(appendRanges(dst, c.Ranges), start)
}

func (c *UploadDiscard) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Ranges = readRanges(r, c.Ranges)
}

func (m *Mail) discardUploads(c *UploadDiscard, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	newest := map[uint64]uint64{}
	for _, u := range mb.listUploads(rows) {
		newest[u.first] = u.seq
	}
	for _, r := range c.Ranges {
		for first := r.First; first < r.First+uint64(r.Count); first++ {
			code := CodeNotFound
			if seq, ok := newest[first]; ok {
				if piece := mb.parked.get(rows, seq); piece != nil &&
					!rows.hasExpired(piece.address[0].NotAfterMinutes) {
					mb.removePiece(rows, piece)
					code = CodeOK
				}
			}
			o.addCodes(code, 1)
		}
	}
	o.Ready = mb.countReady()
	o.Held = mb.counts.leased + mb.counts.delayed
}
