package machine

import (
	"math"
	"slices"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Import stores messages that the owner of a mailbox has exported from another cluster. The mailbox records the source
// and the progress, so no message is stored twice. A mailbox accepts only one source, and only if it has never had any
// other message, because otherwise it could be the source itself.
//
// Items get results like those of a [Send], but with their source sequence numbers. Processing stops at the first
// rejected item. An expired item gets CodeExpired and does not stop processing.
//
// From levelWholeImport on, a large message with missing pieces gets CodePrecondition. A command that contains only
// pieces imports them again, even if the import has already passed their sequence numbers.
//
// If any item has Rules, LastError, SealedMinutes or AckedMinutes, the command is a [KindImportRules].
type Import struct {
	Principal string
	Mailbox   [16]byte
	Source    [16]byte
	After     uint64        // the import must have reached this source number, so that it has no gaps
	Sessions  []SessionItem // all sessions that the items need; their expiry times are ignored
	Items     []ImportItem
	Gaps      *OpenGaps // may be nil; needs levelOrderGaps

	withRules bool // decode reads a KindImportRules
	withGaps  bool // decode accepts Gaps
}

// ImportItem is one message with its state.
type ImportItem struct {
	Seq                    uint64 // at the source; ascending
	Epoch, NotAfterMinutes uint32
	Attempts, Failures     uint32
	DueMillis              int64
	Dead                   storage.DeadReason
	Link                   *Link          // of a piece or a large message
	Rules                  *storage.Rules // nil for an ordinary message and for a piece
	Digest                 [16]byte
	Record                 []byte // the body record

	LastError *storage.LastError // nil if there is none, and for a piece

	SealedMinutes uint32 // the sealed expiry time if a requeue has made NotAfterMinutes later, and otherwise 0
	AckedMinutes  uint32 // when a retained message was acknowledged; 0 for all others

	offset uint32 // of Record in the fields of a decoded command
}

// In a KindImportRules, these flags say which fields of an item precede its digest, in this order.
const (
	importRules  = 1 << 0
	importError  = 1 << 2
	importSealed = 1 << 6
	importAcked  = 1 << 7
)

func (it *ImportItem) flags() (flags byte) {
	if it.Rules != nil {
		flags |= importRules
	}
	if it.LastError != nil {
		flags |= importError
	}
	if it.SealedMinutes != 0 {
		flags |= importSealed
	}
	if it.AckedMinutes != 0 {
		flags |= importAcked
	}
	return flags
}

// appendFlagged appends a byte of flags, and then those optional fields of the item that are set.
func (it *ImportItem) appendFlagged(dst []byte) []byte {
	dst = append(dst, it.flags())
	if it.Rules != nil {
		dst = it.Rules.Append(dst)
	}
	if it.LastError != nil {
		dst = it.LastError.Append(dst)
	}
	if it.SealedMinutes != 0 {
		dst = codec.AppendU32(dst, it.SealedMinutes)
	}
	if it.AckedMinutes != 0 {
		dst = codec.AppendU32(dst, it.AckedMinutes)
	}
	return dst
}

// readFlagged reads the optional fields that appendFlagged wrote, and fails r if their combination is invalid.
func (it *ImportItem) readFlagged(r *codec.Reader) {
	flags := r.U8()
	if flags&importRules != 0 {
		it.Rules = readRules(r, it.Link)
	}
	if flags&importError != 0 {
		it.LastError = storage.ReadLastError(r)
		if it.Link.IsPiece() {
			r.Fail(errRange)
		}
	}
	if flags&importSealed != 0 {
		it.SealedMinutes = r.U32()
	}
	if flags&importAcked != 0 {
		it.AckedMinutes = r.U32()
	}
	if flags != it.flags() || it.AckedMinutes != 0 && (flags != importAcked || it.Link.IsPiece()) {
		r.Fail(errRange)
	}
}

func (c *Import) kind() Kind {
	if slices.ContainsFunc(c.Items, func(it ImportItem) bool { return it.flags() != 0 }) {
		return KindImportRules
	}
	return KindImport
}

func (c *Import) selectFormat(kind Kind, level uint8) {
	c.withRules = kind == KindImportRules
	c.withGaps = level >= levelOrderGaps
}

// Append appends the command to an entry.
func (c *Import) Append(dst []byte) []byte {
	start := len(dst)
	kind := c.kind()
	dst = appendPrincipal(begin(dst, kind), c.Principal)
	dst = append(append(dst, c.Mailbox[:]...), c.Source[:]...)
	dst = appendSessions(codec.AppendUvarint(dst, c.After), c.Sessions)
	dst = codec.AppendUvarint(dst, uint64(len(c.Items)))
	for i := range c.Items {
		it := &c.Items[i]
		dst = codec.AppendUvarint(dst, it.Seq)
		for _, v := range [...]uint32{it.Epoch, it.NotAfterMinutes, it.Attempts, it.Failures} {
			dst = codec.AppendU32(dst, v)
		}
		dst = append(codec.AppendUvarint(dst, uint64(it.DueMillis)), min(byte(it.Dead), importLink-1))
		if it.Link != nil {
			dst[len(dst)-1] |= importLink
			dst = it.Link.append(dst)
		}
		if kind == KindImportRules {
			dst = it.appendFlagged(dst)
		}
		dst = codec.AppendBytes(append(dst, it.Digest[:]...), it.Record)
	}
	if c.Gaps != nil {
		dst = c.Gaps.append(dst)
	}
	return frame(dst, start)
}

const minImportItemBytes = 1 + 4*4 + 1 + 1 + 16 + 2

// importLink is set in the reason of death of an item that has a link.
const importLink = 0x80

// ImportSenderTTL is a flag in [ImportItem.Dead] which means that the sender chose the message's TTL. It is independent
// of whether the message is a dead letter. Below levelDeadExpiry it must not be set, because it would be read as part
// of the reason.
const ImportSenderTTL storage.DeadReason = 0x40

// ImportAfterGap is a flag like [ImportSenderTTL] which means that the message follows a gap. It needs levelOrderGaps.
const ImportAfterGap storage.DeadReason = 0x20

// ImportPassed is another such flag, for a dead letter that its ordering key has passed. It needs levelAdmission.
const ImportPassed storage.DeadReason = 0x10

func (c *Import) decode(r *codec.Reader, n *names) {
	whole := r.Len()
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Source = r.Array16()
	c.After = r.Uvarint()
	c.Sessions = readSessions(r, c.Sessions)
	c.Items = c.Items[:0]
	last := c.After
	for range r.Count(MaxSendItems, minImportItemBytes) {
		it := ImportItem{
			Seq: r.Uvarint(), Epoch: r.U32(), NotAfterMinutes: r.U32(), Attempts: r.U32(), Failures: r.U32(),
			DueMillis: int64(r.Uvarint()), Dead: storage.DeadReason(r.U8()),
		}
		if it.Dead&importLink != 0 {
			it.Dead = it.Dead &^ importLink
			it.Link = readLink(r)
			if it.Link == nil {
				r.Fail(errRange)
			}
		}
		if c.withRules {
			it.readFlagged(r)
		}
		it.Digest = r.Array16()
		if it.Seq <= last || it.DueMillis < 0 || max(it.Attempts, it.Failures) > math.MaxInt32 {
			r.Fail(errRange)
		}
		it.Record = r.Bytes(r.Len())
		if len(it.Record) == 0 || it.Record[0] != SchemeSealed {
			r.Fail(errUnsupported)
			return
		}
		last = it.Seq
		it.offset = uint32(whole - r.Len() - len(it.Record))
		c.Items = append(c.Items, it)
	}
	c.Gaps = nil
	if r.Len() > 0 && c.withGaps {
		c.Gaps = readOpenGaps(r)
	}
	if c.Source == [16]byte{} || c.withRules && c.kind() == KindImport {
		r.Fail(errRange)
	}
}

// importMessages stores exported messages in a mailbox, and records how far the import has come. It refuses anyone but
// the owner, a mailbox that has had messages from elsewhere, and a command that starts beyond the recorded progress.
func (m *Mail) importMessages(c *Import, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	row := *mb.row
	switch had := row.Imported; {
	case row.Owner != c.Principal:
		o.Code = CodeNotOwner
	case had.Source != c.Source && (had != storage.Imported{} || mb.queue.next > 1):
		o.Code = CodeExists
	case had.Through < c.After:
		o.Code = CodePrecondition
	default:
		row.Imported = mb.importMessages(rows, o, c)
		if row.Imported != had {
			m.batch.PutMailbox(&row)
			mb.setRow(&row)
			m.staleLookups = append(m.staleLookups, row.ID)
		}
	}
}

// importMessages stores the new messages of an import, and returns the import's progress.
func (mb *mailbox) importMessages(rows mailboxRows, o *Outcome, c *Import) storage.Imported {
	s := sending{mailbox: mb, rows: rows}
	got := mb.row.Imported
	first := mb.queue.next
	got.Source = c.Source
	again := rows.level >= levelWholeImport &&
		!slices.ContainsFunc(c.Items, func(it ImportItem) bool { return !it.Link.IsPiece() })
	for i := range c.Items {
		it := &c.Items[i]
		present := it.Seq <= got.Through
		if present && again {
			_, present, _ = s.findDuplicatePiece(it.Link)
		}
		if present {
			o.addSendResult(CodeOK, it.Seq, true)
			continue
		}
		code := s.importMessage(it)
		o.addSendResult(code, it.Seq, false)
		if rows.err != nil || code != CodeOK && code != CodeExpired {
			break
		}
		got.Through = max(got.Through, it.Seq)
	}
	if rows.err != nil {
		return got
	}
	if mb.queue.next > first {
		got.Last = mb.queue.next - 1
		for _, item := range c.Sessions {
			mb.sessions.importHeader(rows, item, first)
		}
	}
	if c.Gaps != nil {
		mb.importOpenGaps(rows, c.Gaps, got.Last)
	}
	rows.access.recordNoted(mb.row, c.Principal, audit.Import)
	mb.queue.finishAppend(rows)
	mb.queue.advanceHead(rows)
	o.Ready = mb.countReady()
	o.Deadline = s.due
	o.Wake = o.Ready > 0 && mb.queue.next > first
	return got
}

// importMessage stores one message, within the same limits as one that is sent.
func (s *sending) importMessage(it *ImportItem) Code {
	mb, rows := s.mailbox, s.rows
	senderTTL := rows.level >= levelDeadExpiry && it.takeFlag(ImportSenderTTL)
	afterGap := rows.level >= levelOrderGaps && it.takeFlag(ImportAfterGap)
	passed := rows.level >= levelAdmission && it.takeFlag(ImportPassed)
	passed = passed && it.Dead != 0 && it.AckedMinutes == 0 && it.Rules != nil && it.Rules.Ordered
	notAfter := s.ageImported(it, senderTTL)
	switch {
	case rows.hasExpired(notAfter):
		if !passed || mb.settings.strict {
			s.noteSkipped(it)
		}
		if it.Link != nil {
			s.removeUpload(it.Link)
		}
		return CodeExpired
	case notAfter < it.NotAfterMinutes && it.DueMillis >= int64(notAfter)*minuteMillis:
		return CodeEndsBeforeDue
	case !mb.epochs.canAdd(it.Epoch, mb.settings):
		return CodeEpochLimit
	}
	link, room := it.Link, claim{size: uint64(len(it.Record)), imported: true}
	if link != nil {
		switch code := s.admitLink(link, &room); {
		case code == CodePrecondition && link.Piece:
			return CodeExpired
		case code == CodePrecondition && rows.level < levelWholeImport:
			link = nil // its receiver finds it damaged
		case code != CodeOK:
			return code
		}
	}
	if code := s.reserveRoom(room); code != CodeOK {
		return code
	}
	mb.epochs.add(it.Epoch, mb.queue.next, mb.settings)
	seq := mb.appendMessage(rows, storage.Address{
		Index: rows.index, Term: rows.term, StoredMillis: rows.now, Offset: rows.offset + it.offset,
		Length: uint32(len(it.Record)), Epoch: it.Epoch, NotAfterMinutes: notAfter, Digest: it.Digest,
		SenderTTL: senderTTL,
	})
	s.noteAccess(seq, link)
	if !link.IsPiece() {
		s.restoreState(it, seq)
		mb.countSent(rows)
	}
	if link != nil {
		s.linkToUpload(link, seq)
	}
	if afterGap && s.hasPlace(it) {
		mb.addGap(rows, it.Rules, seq-1)
	}
	if m := mb.parked.changed[seq]; m != nil {
		m.sealedMinutes = it.SealedMinutes
		m.lastError = it.LastError
		if passed && m.turn != storage.DeadPassed {
			mb.passDeadLetter(rows, mb.keyQueueFor(rows, m), m)
		}
	}
	if it.AckedMinutes != 0 {
		mb.retainImported(rows, seq, it.AckedMinutes)
	}
	return CodeOK
}

// takeFlag removes a flag from Dead, and reports whether it was set.
func (it *ImportItem) takeFlag(flag storage.DeadReason) bool {
	set := it.Dead&flag != 0
	it.Dead &^= flag
	return set
}

// ageImported gives an item the state that it has reached since its export, and returns its expiry time.
func (s *sending) ageImported(it *ImportItem, senderTTL bool) uint32 {
	mb, rows := s.mailbox, s.rows
	notAfter := s.importedUntil(it)
	if it.AckedMinutes != 0 {
		*it = ImportItem{
			Epoch: it.Epoch, AckedMinutes: min(it.AckedMinutes, minutesUp(rows.now)), Seq: it.Seq, Link: it.Link,
			Digest: it.Digest, Record: it.Record, offset: it.offset,
		}
		retained := storage.Retained{Address: storage.Address{NotAfterMinutes: notAfter}, AckedMinutes: it.AckedMinutes}
		if mb.settings.retention(rows.confirmedMillis()).Ended(&retained) {
			notAfter = longAgo
		}
	}
	if rows.hasExpired(notAfter) && it.Dead == 0 &&
		int64(notAfter)*minuteMillis+mb.settings.deadMillis > rows.confirmedMillis() &&
		s.diesOnImport(it, &storage.Address{NotAfterMinutes: notAfter, SenderTTL: senderTTL}) {
		it.Dead = storage.DeadExpired
		it.DueMillis = 0
		notAfter = mb.deadUntil(rows) // as at the source
	}
	return notAfter
}

// diesOnImport reports whether a message that has expired since its export becomes a dead letter.
func (s *sending) diesOnImport(it *ImportItem, a *storage.Address) bool {
	mb := s.mailbox
	return s.rows.diesOnExpiry(storage.Span{Attempts: it.Attempts}, a) ||
		s.hasPlace(it) && expiredInStall(a, mb.stalledUntil(s.rows, it.Rules, mb.queue.next))
}

// hasPlace reports whether the later messages of its key, if it has one, would wait for an item.
func (s *sending) hasPlace(it *ImportItem) bool {
	return it.AckedMinutes == 0 && !it.Link.IsPiece() && (it.Dead == 0 || !s.mailbox.settings.passDead)
}

// importedUntil returns the expiry time of an imported message or piece.
func (s *sending) importedUntil(it *ImportItem) uint32 {
	in := func(millis int64) uint32 { return uint32((s.rows.now + millis + clockSlackMillis) / minuteMillis) }
	switch {
	case s.rows.level < levelWholeImport:
		return s.notAfter(&SendItem{NotAfterMinutes: min(it.NotAfterMinutes, in(s.mailbox.settings.maxTTLMillis))})
	case it.Link.IsPiece(): // its expiry time at the source says nothing about its message
		return in(dayMillis)
	}
	return min(it.NotAfterMinutes, in(MaxLongTTLMillis))
}

// restoreState gives a message that was just stored the state that it had at the source.
func (s *sending) restoreState(it *ImportItem, seq uint64) {
	mb, rows := s.mailbox, s.rows
	to := storage.Span{State: storage.SpanReturned, Attempts: it.Attempts, Failures: it.Failures}
	switch {
	case it.Dead != 0:
		to.State = storage.SpanDead
		to.Reason = it.Dead
	case it.DueMillis > rows.confirmedMillis():
		to.State = storage.SpanDelayed
		to.Due = it.DueMillis
		if s.due == 0 || to.Due < s.due {
			s.due = to.Due
		}
	case it.Attempts == 0 && it.Link == nil && it.Rules == nil && it.LastError == nil:
		return
	}
	if it.Rules != nil {
		mb.parkWithRules(rows, seq, it.Rules, to)
		return
	}
	p := mb.queue.loadPage(rows, pageOf(seq))
	mb.moveOrParkSpan(rows, p, storage.Span{First: p.offset(seq), Last: p.offset(seq)}, to, true)
}

// importHeader keeps the header of a session that may be long over. It belongs to no principal, so nobody can send
// under it.
func (s *sessions) importHeader(rows mailboxRows, item SessionItem, first uint64) {
	if have, ok := s.get(rows, item.ID); ok && have.day == undated {
		return
	}
	item.NotAfterMinutes = uint32(rows.now / minuteMillis)
	rows.keepHeader([16]byte{}, &item, first)
	s.cacheSession(item.ID, session{day: undated, notAfterMinutes: item.NotAfterMinutes})
}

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
	if s.rows.level < levelOrderGaps || !ordered || !s.hasPlace(it) {
		return
	}
	gaps := &mb.features.Gaps
	gaps.Removed++
	gaps.LastSeq = 0
	gaps.LastMillis = uint64(s.rows.now)
	mb.addGap(s.rows, it.Rules, mb.queue.next-1)
}
