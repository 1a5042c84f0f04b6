package machine

import (
	"cmp"
	"math"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// A large body is uploaded in pieces. Each piece is stored like a parked message, but is never delivered. Earlier
// pieces are bound to the newest one, and finally to the large message. Only that last element has an expiry time, and
// removing it removes the bound pieces. No command therefore has to update all pieces.

// piecesAtOnce is how many pieces are removed in one step. Tests change it.
var piecesAtOnce = 4_096

// longAgo is the expiry time of pieces that only wait to be removed.
const longAgo = 1

func (m *parkedMessage) isPiece() bool { return m.span().State == storage.SpanPiece }

// isBound reports whether the message is a piece with a successor, and so has no expiry time of its own.
func (m *parkedMessage) isBound() bool { return m.address[0].NotAfterMinutes == storage.Endless }

// newestPiece returns the newest piece of an upload, or nil if it has none or has ended.
func (s *sending) newestPiece(l *Link) *parkedMessage {
	m := s.mailbox.parked.findByID(s.rows, senderID(s.sender, l.Upload))
	if m == nil || !m.isPiece() || s.rows.hasExpired(m.address[0].NotAfterMinutes) {
		return nil
	}
	return m
}

// pieceAt returns the piece with an index of the upload that ends with newest, or nil unless it has this id.
func (s *sending) pieceAt(newest *parkedMessage, index uint32, id [16]byte) *parkedMessage {
	m := newest
	if m != nil && index+1 != m.link.Pieces {
		m = s.mailbox.parked.findByID(s.rows, m.link.Name(index))
	}
	if m == nil || m.link.Last != id {
		return nil
	}
	return m
}

// findDuplicatePiece reports whether a piece is already part of its upload. Pieces need no entry in the deduplication
// tables.
func (s *sending) findDuplicatePiece(l *Link) (seq uint64, duplicate bool, code Code) {
	if m := s.pieceAt(s.newestPiece(l), l.Index, l.ID); m != nil {
		return m.seq(), true, CodeOK
	}
	return 0, false, CodeOK
}

// admitLink checks that a piece or large message continues its upload, and adds the upload's sizes to the claim.
func (s *sending) admitLink(l *Link, c *claim) Code {
	newest := s.newestPiece(l)
	c.piece = l.Piece
	if l.Index > 0 {
		switch before := s.pieceAt(newest, l.Index-1, l.Previous); {
		case before == nil:
			return CodePrecondition
		case before.link.Bytes+c.size > s.mailbox.settings.bytes:
			return CodeTooLarge
		default:
			c.before = before.link.Bytes
		}
	}
	switch {
	case newest == nil:
	case s.rows.level < levelWholeSend, newest.link.Pieces-l.Index > uint32(piecesAtOnce):
		if code := s.truncateUpload(l); code != CodeOK {
			return code
		}
		newest = s.newestPiece(l)
		if newest != nil {
			c.upload = newest.seq()
		}
	default:
		c.upload = newest.seq()
		c.replaced = newest.link.Bytes - c.before
	}
	return CodeOK
}

// truncateUpload removes the pieces of an upload from index l.Index on. They belong to an earlier attempt with
// different content.
func (s *sending) truncateUpload(l *Link) Code {
	mb := s.mailbox
	newest := s.newestPiece(l)
	if newest == nil || newest.link.Pieces == l.Index {
		return CodeOK
	}
	name, until := newest.id, newest.address[0].NotAfterMinutes
	mb.bindPiece(s.rows, newest)
	if last := mb.truncatePieces(s.rows, newest.link, l.Index); last != nil {
		mb.unbindPiece(s.rows, last, name, until)
		if last.link.Pieces > l.Index {
			return CodeFull // the next attempt removes more
		}
	}
	return CodeOK
}

// linkToUpload appends a newly stored piece or large message to its upload. admitLink must have accepted it.
func (s *sending) linkToUpload(l *Link, seq uint64) {
	mb, rows := s.mailbox, s.rows
	s.truncateUpload(l)                // admitLink has left at most one step of work
	if mb.parked.changed[seq] == nil { // otherwise it was imported, or has rules
		p := mb.queue.loadPage(rows, pageOf(seq))
		to := storage.Span{State: storage.SpanReturned}
		if l.Piece {
			to.State = storage.SpanPiece
		}
		mb.moveOrParkSpan(rows, p, storage.Span{First: p.offset(seq), Last: p.offset(seq)}, to, true)
	}
	m := mb.parked.changed[seq]
	if rows.err != nil {
		return
	}
	if before := s.newestPiece(l); before != nil {
		mb.bindPiece(rows, before)
		m.link = before.link
	}
	if l.Piece {
		if l.Index == 0 {
			m.link.First = seq
		}
		m.link.Pieces = l.Index + 1
		m.link.Bytes = m.link.Bytes + uint64(m.address[0].Length)
		m.link.Last = l.ID
		mb.unbindPiece(rows, m, senderID(s.sender, l.Upload), m.address[0].NotAfterMinutes)
	}
}

// bindPiece ties the newest piece of an upload to its successor. The piece loses its own expiry time, and is found by
// its index from then on.
func (mb *mailbox) bindPiece(rows mailboxRows, m *parkedMessage) {
	mb.counts.parked.UploadBytes -= m.link.Bytes
	m.address[0].NotAfterMinutes = storage.Endless
	mb.parked.markChanged(rows, m)
	mb.parked.assignID(rows, m.seq(), m.link.Name(m.link.Pieces-1))
}

// unbindPiece makes a piece the newest of its upload, with the expiry time until. The caller must ensure that a tick
// visits the mailbox then.
func (mb *mailbox) unbindPiece(rows mailboxRows, m *parkedMessage, name [16]byte, until uint32) {
	mb.counts.parked.UploadBytes += m.link.Bytes
	m.address[0].NotAfterMinutes = until
	mb.parked.markChanged(rows, m)
	mb.parked.assignID(rows, m.seq(), name)
}

// truncatePieces removes up to piecesAtOnce bound pieces from the end of l, until keep remain. It returns the last
// remaining piece, or nil.
func (mb *mailbox) truncatePieces(rows mailboxRows, l storage.Link, keep uint32) *parkedMessage {
	for n, budget := l.Pieces, piecesAtOnce; n > 0 && rows.err == nil; n-- {
		switch m := mb.parked.findByID(rows, l.Name(n-1)); {
		case m == nil: // done already, or discarded by a restore
		case n <= keep || budget == 0:
			return m
		default:
			mb.removePiece(rows, m)
			budget--
		}
	}
	return nil
}

func (mb *mailbox) removePiece(rows mailboxRows, m *parkedMessage) {
	mb.moveSpan(rows, &m.page, *m.span(), storage.Span{State: storage.SpanDone, Ref: storage.NoRef})
}

// removeBoundPieces removes the pieces that were bound to m, which is done.
func (mb *mailbox) removeBoundPieces(rows mailboxRows, m *parkedMessage, wasPiece bool) {
	if wasPiece {
		mb.counts.parked.UploadBytes -= m.link.Bytes
	}
	mb.removePieces(rows, m.link)
}

// removePieces removes the bound pieces of a link. If they are too many, the rest expires.
func (mb *mailbox) removePieces(rows mailboxRows, l storage.Link) {
	if last := mb.truncatePieces(rows, l, 0); last != nil {
		mb.unbindPiece(rows, last, last.id, longAgo)
		mb.expiry.scheduleVisit(rows, mb.queue.next, uint32(rows.now/minuteMillis))
	}
}

// expireFirstParked frees capacity in a mailbox with unfinished uploads, by expiring the upload or parked message that
// is most overdue. It reports whether there was one.
func (mb *mailbox) expireFirstParked(rows mailboxRows) bool {
	if mb.counts.parked.UploadBytes == 0 {
		return false
	}
	m := mb.parked.firstInIndex(rows, storage.ParkedKey{Order: storage.ParkedByExpiry})
	if m == nil || !rows.hasExpired(m.address[0].NotAfterMinutes) {
		return false
	}
	mb.expireSpan(rows, &m.page, *m.span())
	return true
}

// piecesInUse returns the bytes of the pieces that cannot make room: those of uploads, and of leased messages.
func (mb *mailbox) piecesInUse(rows mailboxRows) uint64 {
	if mb.counts.parked.Pieces == 0 {
		return 0
	}
	bytes := mb.counts.parked.UploadBytes + mb.features.Spilled.PieceBytes
	for _, m := range mb.parkedUnderLeases(rows, func(*storage.PageLease) bool { return true }) {
		bytes += m.link.Bytes
	}
	return bytes
}

// Link is the position of a piece in its upload, or the position of the large message that follows the last piece.
type Link struct {
	Piece    bool
	Upload   [16]byte
	Index    uint32   // number of preceding pieces
	Previous [16]byte // message ID of the preceding piece
	ID       [16]byte // message ID of this piece or message
}

// The first byte of a link.
const (
	linkNone = iota
	linkPiece
	linkMessage
)

const linkBytes = 1 + 16 + 4 + 16 + 16

// IsPiece reports whether l, which may be nil, is the link of a piece.
func (l *Link) IsPiece() bool { return l != nil && l.Piece }

// Valid reports whether l is a possible position in an upload.
func (l *Link) Valid() bool { return l.Piece && l.Index < math.MaxUint32 || !l.Piece && l.Index > 0 }

func (l *Link) append(dst []byte) []byte {
	switch {
	case l == nil:
		return append(dst, linkNone)
	case l.Piece:
		dst = append(dst, linkPiece)
	default:
		dst = append(dst, linkMessage)
	}
	dst = codec.AppendU32(append(dst, l.Upload[:]...), l.Index)
	return append(append(dst, l.Previous[:]...), l.ID[:]...)
}

func readLink(r *codec.Reader) *Link {
	kind := r.U8()
	if kind == linkNone {
		return nil
	}
	l := &Link{kind == linkPiece, r.Array16(), r.U32(), r.Array16(), r.Array16()}
	if kind > linkMessage || !l.Valid() {
		r.Fail(errRange)
	}
	return l
}

// UploadName returns the [storage.Parked.ID] of the newest piece of a principal's upload.
func UploadName(principal string, upload [16]byte) [16]byte {
	return senderID(storage.Hash16(principal), upload)
}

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
	if rows.level < levelUploads || mb.counts.parked.UploadBytes < needed {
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

// discardUploads removes unfinished uploads, each named by the sequence number of its first piece. An unknown or
// expired upload gets CodeNotFound.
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
