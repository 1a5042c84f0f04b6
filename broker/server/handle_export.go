package server

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/quotas"
	"github.com/sealmq/sealmq/broker/internal/receipts"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// storedRoom is the maximum size of an item of a peek, excluding its body.
const storedRoom = 52

// lastErrorRoom is the maximum size of a last error in a peek, excluding its text.
const lastErrorRoom = 20

// handlePeek reads messages without a lease.
func handlePeek(r *request, m *wire.Peek) (wire.Message, error) {
	g, mb, err := r.mailboxByID(m.Mailbox, wire.ActionPeek)
	if err != nil {
		return nil, err
	}
	var reply *wire.PeekReply
	err = r.readMessages(mb.Name, func(rows storage.Reader, _ *storage.Mailbox) error {
		numbers := r.server.numbers
		var retention storage.Retention
		if m.WantsRetained() {
			retention = machine.RetentionOf(mb, confirmedNow(g))
		}
		found, err := rows.Peek(mb.Number, numbers.toStored(m.After), wire.BatchItems, retention)
		if err == nil {
			later := func(p storage.Peeked) bool { return numbers.toClient(p.Seq) >= m.Before }
			reply, err = g.buildPeekReply(mb, slices.DeleteFunc(found, later))
		}
		return err
	})
	if err == nil { // during the read, the permission may have been removed or the mailbox deleted
		mb, err = r.authorizeMailbox(g, m.Mailbox.ID, wire.ActionPeek)
	}
	if err != nil {
		return nil, err
	}
	var seqs []uint64
	for i := range reply.Items {
		seqs = append(seqs, reply.Items[i].Seq)
	}
	return reply, r.recordReading(g, mb, machine.ReadExport, seqs...)
}

// buildPeekReply reads the bodies and session headers of as many messages as fit into a frame, including the frame of
// an import. It fails rather than skip a message. An unreadable message was most likely just acknowledged, and is gone
// when the client retries.
func (g *mailGroup) buildPeekReply(mb *storage.Mailbox, found []storage.Peeked) (*wire.PeekReply, error) {
	page := new(peekPage)
	for i := range found {
		p, seq := &found[i], g.server.numbers.toClient(found[i].Seq)
		if !page.hasRoom(p) {
			break
		}
		record, err := g.Body(p.Address)
		if err != nil {
			return nil, refusal(wire.CodeUnavailable, "the body of message %d cannot be read", seq)
		}
		added, err := page.addMessage(p, seq, record, func(session [16]byte) ([]byte, error) {
			inits, err := g.Headers(mb, [][16]byte{session})
			if err != nil {
				return nil, errNoHeader
			}
			return inits[session], nil
		})
		if errors.Is(err, errNoHeader) {
			return nil, refusal(wire.CodeUnavailable, "the session header of message %d cannot be read", seq)
		} else if err != nil {
			return nil, err
		} else if !added {
			break
		}
	}
	return page.finish(), nil
}

// peekPage builds the reply to a peek.
type peekPage struct {
	reply    wire.PeekReply
	size     int
	sessions [][16]byte
	origins  []wire.Origin
	acked    map[uint64]uint32 // see [wire.PeekReply.Acked]
}

// finish returns the reply. Nothing may be added afterwards.
func (g *peekPage) finish() *wire.PeekReply {
	g.reply.SetAcked(g.acked)
	return &g.reply
}

var errNoHeader = errors.New("a session header cannot be read")

// hasRoom reports whether the body of a message fits. The first one always does.
func (g *peekPage) hasRoom(p *storage.Peeked) bool {
	n := len(g.reply.Items)
	return n == 0 || n < wire.BatchItems && g.size+storedRoom+int(p.Length)+initRoom <= pageRoom
}

// addMessage adds a message, unless the page has no room for its session. stored returns the header of a session.
func (g *peekPage) addMessage(p *storage.Peeked, seq uint64, record []byte,
	stored func(session [16]byte) ([]byte, error),
) (added bool, err error) {
	header, _, err := wire.CutClearHeader(record[1:])
	if err != nil {
		return false, err
	}
	if header.Type != wire.BodyReceipt && !slices.Contains(g.sessions, header.Session) {
		if len(g.sessions) == wire.BatchSessions {
			return false, nil
		}
		init, err := stored(header.Session)
		origin, init := cutOrigin(init)
		if err != nil || init == nil {
			return false, cmp.Or(err, errNoHeader)
		}
		origins := append(g.origins, origin)
		if !g.reply.SetOrigins(origins) {
			return false, nil
		}
		g.origins = origins
		g.sessions = append(g.sessions, header.Session)
		g.reply.Inits = append(g.reply.Inits, init)
		g.size += 2 + len(init)
	}
	if p.Parked != nil && p.Parked.Turn == storage.DeadPassed {
		if !g.reply.AddPassed(seq) {
			return false, nil
		}
		g.size += binary.MaxVarintLen64
	}
	if p.AfterGap {
		if !g.reply.AddAfterGap(seq) {
			return false, nil
		}
		g.size += binary.MaxVarintLen64
	}
	if e := lastErrorOf(p); e != nil {
		if !g.reply.AddLastError(seq, e) {
			return false, nil
		}
		g.size += lastErrorRoom + len(e.Sealed)
	}
	if p.State == storage.SpanRetained {
		if g.acked == nil {
			g.acked = map[uint64]uint32{}
		}
		g.acked[seq] = p.AckedMinutes
	}
	g.size += storedRoom + int(p.Length)
	g.reply.Items = append(g.reply.Items, wire.StoredItem{
		Seq: seq, StoredMillis: p.StoredMillis, NotAfterMinutes: p.NotAfterMinutes, DueMillis: p.DueMillis,
		Dead: wire.DeadReason(p.Dead), Attempts: p.Attempts, Failures: p.Failures, Body: record[1:],
	})
	return true, nil
}

// handleImport stores messages from another cluster. Their sequence numbers are that cluster's, and are not shifted.
func handleImport(r *request, m *wire.Import) (wire.Message, error) {
	g, err := r.requireLeader(m.Mailbox.Slot)
	if err != nil {
		return nil, err
	}
	mb, err := r.authorizeMailbox(g, m.Mailbox.ID, wire.ActionSend)
	if err != nil {
		return nil, err
	}
	if mb.Owner != r.principal {
		return nil, notOwner("only the owner of the mailbox can import messages into it")
	}
	if err := g.mayImport(m, mb); err != nil {
		return nil, err
	}
	command := machine.Import{
		Principal: r.principal, Mailbox: mb.ID, Source: m.Source, After: m.After, Gaps: openGapsOf(m),
	}
	var sessions [][16]byte
	for i, origin := range m.Origins() {
		// A lineage can be verified. A principal name from the importer cannot, so it is dropped.
		session := &wire.SessionRef{ID: wire.SessionID(mb.ID, m.Inits[i]), Init: m.Inits[i]}
		item, err := g.sealSessionItem(mb, session, wire.Origin{Lineage: origin.Lineage})
		if err != nil {
			return nil, err
		}
		sessions = append(sessions, item.ID)
		command.Sessions = append(command.Sessions, item)
	}
	done := &importDone{group: g, through: mb.Imported.Through}
	acked, lastErrors, afterGaps, passed := m.Acked(), m.LastErrors(), m.AfterGaps(), m.Passed()
	var tried receipts.Lookups
	for i := range m.Items {
		item, err := importItem(r, g, mb, &m.Items[i], sessions, &tried)
		if err != nil {
			return nil, err
		}
		if hadSenderTTL(&m.Items[i], command.Sessions) {
			item.Dead |= machine.ImportSenderTTL
		}
		if afterGaps[item.Seq] {
			item.Dead |= machine.ImportAfterGap
		}
		if passed[item.Seq] {
			item.Dead |= machine.ImportPassed
		}
		noteRetention(&item, &m.Items[i], acked[item.Seq])
		if e := lastErrors[item.Seq]; e != nil && item.AckedMinutes == 0 && !item.Link.IsPiece() {
			item.LastError = &storage.LastError{Code: e.Code, AtSeconds: e.AtSeconds, Sealed: string(e.Sealed)}
		}
		command.Items = append(command.Items, item)
		done.seqs = append(done.seqs, item.Seq)
		done.pieces = append(done.pieces, item.Link.IsPiece())
		done.unanswered = append(done.unanswered, losesReceipt(&item, &m.Items[i]))
	}
	stored, err := g.Headers(mb, sessions)
	if err != nil {
		return nil, err
	}
	if err := r.server.sessions.admitSessions(r.principal, mb.ID, len(sessions)-len(stored)); err != nil {
		return nil, err
	}
	if err := r.chargeRateLimits(mb, m.Inits, m.Items); err != nil {
		return nil, err
	}
	return r.proposeChange(change{
		group: g, mailbox: mb, needs: wire.ActionSend, command: command.Append, reply: done.reply,
		after: g.WakeReceivers,
	})
}

// mayImport returns an error if there is no room for an import. Its last messages may have reached the quota, which
// must not keep out the gaps that follow them.
func (g *mailGroup) mayImport(m *wire.Import, mb *storage.Mailbox) error {
	if _, gaps := m.OpenGaps(); len(gaps) > 0 && len(m.Items) == 0 {
		return g.server.mayStore(g)
	}
	if err := g.server.mayStore(g); err != nil {
		return err
	}
	if g.server.storageQuotas.IsFull(mb.Owner) {
		return errQuota
	}
	return g.mayGrow(mb, quotas.ForOthers)
}

// addOpenGaps adds the gaps that no message follows yet to the description of a mailbox, which an export contains.
func addOpenGaps(info *wire.MailboxInfo, mb *storage.Mailbox, gaps *storage.Gaps) {
	version := gaps.Removed + gaps.Imported + 1
	switch {
	case machine.Strict(mb) && gaps.StrictOpen != 0:
		info.SetOpenGaps(version, make([]byte, 8))
	case gaps.OpenKeys != "":
		info.SetOpenGaps(version, []byte(gaps.OpenKeys))
	}
}

// openGapsOf returns the open gaps of an import, or nil if it has none.
func openGapsOf(m *wire.Import) *machine.OpenGaps {
	version, keys := m.OpenGaps()
	if len(keys) == 0 {
		return nil
	}
	return &machine.OpenGaps{Version: version, Keys: keys[max(len(keys)-storage.MaxOpenKeys, 0):]}
}

// importItem converts an item, and rejects one that no sender could have stored here.
func importItem(r *request, g *mailGroup, mb *storage.Mailbox, it *wire.StoredItem, sessions [][16]byte,
	tried *receipts.Lookups) (machine.ImportItem, error) {
	var none machine.ImportItem
	header, sealed, err := wire.CutClearHeader(it.Body)
	switch {
	case err != nil, len(sealed) < wire.SealedMinBytes:
		return none, refusal(wire.CodeBadRequest, "message %d is not a sealed message", it.Seq)
	case header.Type == wire.BodyReceipt:
		if err := checkImportedReceipt(mb, it.Seq, &header, sealed); err != nil {
			return none, err
		}
	case header.Needs()&^headerFeatures != 0:
		return none, refusal(wire.CodeUnsupported, "message %d uses a feature that this node does not support", it.Seq)
	case len(sealed) > r.server.o.BodyBytes+wire.SealedBytes-wire.BodyBytes:
		return none, refusal(wire.CodeTooLarge, "message %d exceeds this cluster's limits.body", it.Seq)
	case !slices.Contains(sessions, header.Session):
		return none, refusal(wire.CodeBadRequest, "message %d has no session header for this mailbox", it.Seq)
	}
	rules, err := g.rulesOf(&header)
	if err == nil {
		rules, err = r.importReceipt(rules, &header, tried)
	}
	if err != nil {
		return none, err
	}
	record := slices.Concat([]byte{machine.SchemeSealed}, it.Body)
	return machine.ImportItem{
		Seq: it.Seq, Epoch: header.Epoch, NotAfterMinutes: it.NotAfterMinutes, Attempts: it.Attempts,
		Failures: it.Failures, DueMillis: it.DueMillis,
		Dead: min(storage.DeadReason(it.Dead), machine.ImportPassed-1),

		Digest: machine.StoredDigest(record), Record: record, Link: linkOf(&header), Rules: rules,
	}, nil
}

// losesReceipt reports whether a message that has not ended asks for a receipt, and is imported without that request.
func losesReceipt(item *machine.ImportItem, it *wire.StoredItem) bool {
	h, _, _ := wire.CutClearHeader(it.Body) // importItem has checked it
	_, asks := h.ReceiptTo()
	return asks && !item.Link.IsPiece() && item.AckedMinutes == 0 && (item.Rules == nil || !item.Rules.Receipt.Asked())
}

// noteRetention adds what retention needs to an imported message: when it was acknowledged, if it is retained, and its
// sealed expiry time, if a requeue has given it a later one.
func noteRetention(item *machine.ImportItem, it *wire.StoredItem, ackedMinutes uint32) {
	h, _, _ := wire.CutClearHeader(it.Body) // importItem has checked it
	switch {
	case item.Link.IsPiece():
	case ackedMinutes != 0:
		item.AckedMinutes, item.NotAfterMinutes = ackedMinutes, min(item.NotAfterMinutes, h.NotAfterMinutes)
		item.Rules = nil // It has ended, so it neither waits behind its key nor causes a receipt.
	case it.Dead == 0 && item.NotAfterMinutes > h.NotAfterMinutes:
		item.SealedMinutes = h.NotAfterMinutes
	}
}

// hadSenderTTL reports whether the sender of an exported message certainly chose its TTL. An export does not record
// that. But every other message is sealed for at least 14 days, and its session expires within a day. A second day
// allows for clock differences.
func hadSenderTTL(it *wire.StoredItem, sessions []machine.SessionItem) bool {
	h, _, _ := wire.CutClearHeader(it.Body) // importItem has checked it, and that its session is there
	if h.Type == wire.BodyReceipt {
		return false
	}
	s := sessions[slices.IndexFunc(sessions, func(s machine.SessionItem) bool { return s.ID == h.Session })]
	short := int64(h.NotAfterMinutes)-int64(s.NotAfterMinutes) < int64((timeToLive-48*time.Hour)/time.Minute)
	return short && (it.Dead != 0 || it.NotAfterMinutes >= h.NotAfterMinutes)
}

// importDone builds the reply to an import.
type importDone struct {
	group   *mailGroup
	through uint64 // before the command
	seqs    []uint64
	pieces  []bool // marks the pieces, which do not count as messages

	unanswered []bool // marks the messages that lose their request for a receipt
}

// reply builds the reply from the outcome of the import command, and records the mailbox's new deadline.
func (d *importDone) reply(o *machine.Outcome) wire.Message {
	reply := &wire.ImportReply{Through: d.through}
	reply.SetWhole()
	var dropped uint64
	for _, run := range o.Sends {
		messages := run.Count
		for i, piece := range d.pieces[:run.Count] {
			if piece {
				messages--
			}
			if d.unanswered[i] && !run.Duplicate && run.Code == machine.CodeOK {
				dropped++
			}
		}
		d.pieces, d.unanswered = d.pieces[run.Count:], d.unanswered[run.Count:]
		switch {
		case run.Duplicate:
		case run.Code == machine.CodeOK:
			reply.Stored += messages
		case run.Code == machine.CodeExpired:
			reply.Expired += messages
		default:
			reply.Code = wireCode(run.Code)
			continue
		}
		reply.Through, d.seqs = max(reply.Through, d.seqs[run.Count-1]), d.seqs[run.Count:]
	}
	if dropped > 0 {
		reply.SetReceiptsDropped(dropped)
	}
	if o.Deadline != 0 {
		d.group.deadlines.push(o.Mailbox, o.Deadline)
	}
	return reply
}
