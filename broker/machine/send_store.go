package machine

import (
	"encoding/binary"
	"math"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
)

// sending is the state of a send command while a mailbox stores its messages.
type sending struct {
	mailbox  *mailbox
	rows     mailboxRows
	command  *Send
	full     bool  // a message was refused for lack of room
	uploads  bool  // and the uploads of others take some of that room
	due      int64 // the earliest due time of the delayed messages, or 0
	sender   [16]byte
	producer *producer // nil until an item with a counted id needs it
	sessions []Code    // for each session of the command, whether items may use it
	refused  Refusals
}

// storeMessages stores the messages of a send, one after the other. A message that was stored before gets the same
// answer as then, whatever has changed since.
func (mb *mailbox) storeMessages(rows mailboxRows, o *Outcome, c *Send, sender [16]byte) {
	s := sending{mailbox: mb, rows: rows, command: c, sender: sender}
	s.checkSessions()
	next := mb.queue.next
	for i := range c.Items {
		it := &c.Items[i]
		seq, duplicate, code := s.findDuplicate(it)
		switch {
		case code != CodeOK || duplicate:
		case len(it.Options) > 0:
			seq, duplicate, code = s.storeOnce(it, o)
		default:
			seq, code = s.storeMessage(it)
		}
		if code != CodeOK {
			s.noteRefused(it)
		}
		if rows.err != nil {
			return
		}
		if rows.wantOutcomes {
			o.addSendResult(code, seq, duplicate)
		}
	}
	mb.queue.finishAppend(rows)
	if mb.settings.audited {
		rows.access.recordNoted(mb.row, c.Principal, audit.Send)
	}
	if mb.settings.limited() || c.withRules {
		mb.queue.advanceHead(rows) // Skip the messages that were dropped or parked.
	}
	if s.producer != nil && mb.producers.recordSend(rows, s.producer) {
		mb.dirty = true
	}
	o.Ready = mb.countReady()
	o.Deadline = s.due
	o.Uploads = s.uploads
	o.Wake = o.Ready > 0 && mb.queue.next > next
}

// storeMessage stores a new message, if the mailbox admits it.
func (s *sending) storeMessage(it *SendItem) (seq uint64, code Code) {
	code = s.admitMessage(it)
	if code == CodeOK {
		seq = s.addMessage(it)
		s.noteAccess(seq, it.Link)
	}
	return seq, code
}

// messageID returns the ID that a message has in its header.
func (s *sending) messageID(it *SendItem) (id [16]byte) {
	if it.Keyed {
		return it.ID
	}
	copy(id[:], s.command.Producer[:])
	binary.BigEndian.PutUint64(id[8:], it.Counter)
	return id
}

// noteAccess notes a new message for the command's access record. Pieces are covered by their message.
func (s *sending) noteAccess(seq uint64, link *Link) {
	if s.mailbox.settings.audited && !link.IsPiece() {
		s.rows.access.noteMessages(seqSpan{seq, seq})
	}
}

// checkSessions stores the new session headers of the command, and finds out which of its sessions items may use.
func (s *sending) checkSessions() {
	c, known := s.command, &s.mailbox.sessions
	s.sessions = s.rows.sessionCodes[:0]
	for range c.Sessions {
		s.sessions = append(s.sessions, CodeOK)
	}
	s.rows.sessionCodes = s.sessions
	for i := range c.NewSessions {
		code := known.put(s.rows, s.sender, &c.NewSessions[i], s.mailbox.queue.next)
		for j := range c.Sessions {
			if c.Sessions[j] == c.NewSessions[i].ID {
				s.sessions[j] = code
			}
		}
	}
	for j := range c.Sessions {
		if s.sessions[j] == CodeOK {
			s.sessions[j] = known.checkUsable(s.rows, c.Sessions[j], s.sender)
		}
	}
}

// findDuplicate finds out whether an item was stored before, and under which number.
func (s *sending) findDuplicate(it *SendItem) (seq uint64, duplicate bool, code Code) {
	if it.Link.IsPiece() {
		return s.findDuplicatePiece(it.Link)
	}
	if it.Keyed {
		k, ok := s.rows.findKeyed(s.sender, it.ID)
		if !ok && s.mailbox.settings.dedupMillis > 0 {
			k, ok = s.findKeptID(it.ID)
		}
		if ok && k.Tag != it.Tag {
			return 0, false, CodeIDConflict
		}
		return k.Seq, ok, CodeOK
	}
	if s.producer == nil {
		s.producer = s.mailbox.producers.get(s.rows, producerID{s.sender, s.command.Producer})
		s.producer.raiseFloor(s.command.Lowest)
	}
	if it.Counter < s.producer.Floor {
		return 0, false, CodeTooOld
	}
	seq, duplicate = s.producer.find(it.Counter)
	return seq, duplicate, CodeOK
}

// admitMessage returns CodeOK if a new message may be stored. It may remove other messages to make room.
func (s *sending) admitMessage(it *SendItem) Code {
	if it.Rules != nil || s.refused.all {
		if code := s.checkOrder(it); code != CodeOK {
			return code
		}
	}
	if code := s.sessions[it.Session]; code != CodeOK {
		return code
	}
	notAfter := int64(it.NotAfterMinutes) * minuteMillis
	if notAfter <= s.rows.now || notAfter > s.rows.now+s.mailbox.settings.maxTTLMillis+clockSlackMillis {
		return CodeExpired
	}
	if it.DueMillis >= int64(s.notAfter(it))*minuteMillis {
		return CodeEndsBeforeDue
	}
	if !it.Keyed && s.producer.isFull() {
		return CodeProducerWindow
	}
	room := claim{size: uint64(it.Record.Length), rules: it.Rules}
	if len(it.Options) > 0 && s.rows.level >= levelAdmission {
		room.quota = readQuotaTerms(it.Options)
	}
	if it.Link != nil {
		if code := s.admitLink(it.Link, &room); code != CodeOK {
			return code
		}
		if room.outgrowsQuota() {
			s.removeUpload(it.Link)
			return CodeTooLarge
		}
	}
	epochs := &s.mailbox.epochs
	restricted := s.mailbox.settings != defaultSettings || room.quota.Ceiling != 0
	if restricted && epochs.canAdd(it.Epoch, s.mailbox.settings) {
		if code := s.reserveRoom(room); code != CodeOK {
			return code
		}
	}
	if !epochs.add(it.Epoch, s.mailbox.queue.next, s.mailbox.settings) {
		return CodeEpochLimit
	}
	return CodeOK
}

// reserveRoom says whether the mailbox's settings and its owner's quota allow another message or piece, after making
// room if that is possible. Sends, fan-outs, uploads, receipts and imports all pass here. Once a message was refused
// for lack of room, those behind it are refused too: a smaller one would overtake it.
func (s *sending) reserveRoom(c claim) Code {
	set := s.mailbox.settings
	switch {
	case set.paused&PauseSending != 0:
		return CodePaused
	case c.size > set.bytes:
		return CodeTooLarge
	case s.full, s.mailbox.excessOf(&c) > s.mailbox.features.Retained.Bytes:
		s.full = true
		return CodeFull
	case set.limited() && !s.mailbox.makeRoom(s.rows, c):
		s.full = true
		s.uploads = s.mailbox.isCrowdedByUploads(c)
		return CodeFull
	}
	if excess := s.mailbox.excessOf(&c); excess > 0 {
		s.mailbox.evictRetained(s.rows, excess)
	}
	return CodeOK
}

// notAfter returns a message's expiry time: the sender's, or an earlier one if the mailbox has a shorter TTL.
func (s *sending) notAfter(it *SendItem) uint32 {
	ttl := s.mailbox.settings.ttlMillis
	if ttl == math.MaxInt64 {
		return it.NotAfterMinutes
	}
	return min(it.NotAfterMinutes, uint32((s.rows.now+ttl+minuteMillis-1)/minuteMillis))
}

// addMessage gives a message the next number, and remembers its id.
func (s *sending) addMessage(it *SendItem) (seq uint64) {
	seq = s.mailbox.appendMessage(s.rows, storage.Address{
		Index: s.rows.index, Term: s.rows.term, StoredMillis: s.rows.now,
		Offset: s.rows.offset + it.Record.Offset, Length: it.Record.Length,
		Epoch: it.Epoch, NotAfterMinutes: s.notAfter(it), Digest: it.Digest, Shared: s.command.shared,
		SenderTTL: len(it.Options) > 0 && s.rows.level >= levelDeadExpiry && it.Options[0] == optionSenderTTL,
	})
	if it.Rules != nil {
		to := storage.Span{State: storage.SpanReturned}
		if it.DueMillis > s.rows.confirmedMillis() {
			to.State = storage.SpanDelayed
			to.Due = it.DueMillis
		}
		s.mailbox.parkWithRules(s.rows, seq, it.Rules, to)
	}
	if it.Link != nil {
		s.linkToUpload(it.Link, seq)
		if it.Link.Piece {
			return seq
		}
	}
	s.mailbox.countSent(s.rows)
	if k := (storage.Keyed{Seq: seq, Tag: it.Tag}); it.Keyed {
		s.rows.addKeyed(s.sender, it.ID, k)
		if s.mailbox.settings.dedupMillis > 0 {
			s.keepID(it.ID, k)
		}
	} else {
		s.producer.add(it.Counter, seq)
	}
	if it.DueMillis > s.rows.confirmedMillis() {
		s.delayMessage(it, seq)
	}
	return seq
}

// delayMessage keeps a message that was just stored from receivers until it is due.
func (s *sending) delayMessage(it *SendItem, seq uint64) {
	if it.Rules == nil { // otherwise parkWithRules has delayed it
		p := s.mailbox.queue.loadPage(s.rows, pageOf(seq))
		if m := s.mailbox.parked.changed[seq]; m != nil { // a large message
			p = &m.page
		}
		at := p.offset(seq)
		to := storage.Span{State: storage.SpanDelayed, Due: it.DueMillis}
		s.mailbox.moveSpan(s.rows, p, p.spanAt(at, at), to)
	}
	s.mailbox.parked.assignID(s.rows, seq, senderID(s.sender, s.messageID(it)))
	if s.due == 0 || it.DueMillis < s.due {
		s.due = it.DueMillis
	}
}

// Refusals remembers which items of a send were refused, so that no later item with the same ordering key overtakes
// them. Pieces have no place in any order, and must not be passed to it. The zero value is empty.
type Refusals struct {
	all  bool
	keys map[[8]byte]bool
}

// Add records a refused item. In a strict mailbox, the item precedes all later ones.
func (r *Refusals) Add(key [8]byte, ordered, strict bool) {
	r.all = r.all || strict
	if ordered {
		if r.keys == nil {
			r.keys = map[[8]byte]bool{}
		}
		r.keys[key] = true
	}
}

// Precede reports whether a refused item precedes an item with the given rules, which may be nil.
func (r *Refusals) Precede(rules *storage.Rules) bool {
	return r.all || rules != nil && rules.Ordered && r.keys[rules.Key]
}

// checkOrder reports whether storing a new message would keep the order of the mailbox.
func (s *sending) checkOrder(it *SendItem) Code {
	switch {
	case s.refused.Precede(it.Rules) && !it.Link.IsPiece():
		return CodePredecessor
	case it.Rules != nil && it.Rules.Priority != storage.PriorityNormal && s.mailbox.settings.strict:
		return CodeMalformed
	}
	return CodeOK
}

// noteRefused remembers the ordering key of a refused message, so that later items of the send cannot overtake it. It
// ignores pieces.
func (s *sending) noteRefused(it *SendItem) {
	switch strict := s.mailbox.settings.strict; {
	case it.Link.IsPiece():
	case it.Rules != nil:
		s.refused.Add(it.Rules.Key, it.Rules.Ordered, strict)
	default:
		s.refused.Add([8]byte{}, false, strict)
	}
}
