package server

import (
	"cmp"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/census"
	"github.com/sealmq/sealmq/broker/internal/quotas"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleDeadList lists the dead letters of a mailbox.
func handleDeadList(r *request, m *wire.DeadList) (wire.Message, error) {
	r.pace = r.listingPace()
	reply := &wire.DeadListReply{}
	now, numbers := r.server.confirmedMillis(m.Name), r.server.numbers
	err := r.readMessages(m.Name, func(rows storage.Reader, mb *storage.Mailbox) error {
		found, err := rows.Dead(mb.Number, numbers.toStored(m.After), int(m.Limit)+1)
		if len(found) > int(m.Limit) {
			found = found[:m.Limit]
			reply.Next = numbers.toClient(found[len(found)-1].Seq)
		}
		var ids idReader
		for i := range found {
			d := &found[i]
			if ids.isExhausted() {
				reply.Next = numbers.toClient(found[i-1].Seq)
				break
			}
			if int64(d.NotAfterMinutes)*60_000 <= now {
				continue // it is removed within minutes
			}
			item := wire.DeadItem{
				Seq: numbers.toClient(d.Seq), Reason: wire.DeadReason(d.Reason),
				Attempts: d.Attempts, Failures: d.Failures,
				StoredMillis: d.StoredMillis, NotAfterMinutes: d.NotAfterMinutes, Bytes: d.Length,
			}
			if d.LastFailed != 0 {
				item.SetFailed(d.FirstFailed, d.LastFailed)
			}
			if id, ok := ids.readID(r.server.groupOf(m.Name), d.Address); ok {
				item.SetID(id)
			}
			reply.Items = append(reply.Items, item)
		}
		return err
	})
	return reply, err
}

// handleDeadMove requeues or deletes dead letters.
func handleDeadMove(r *request, m *wire.DeadMove) (wire.Message, error) {
	c, ranges, err := prepareMessageChange(r, m.Mailbox, wire.ActionManage, m.Seqs)
	if err != nil {
		return nil, err
	}
	if !m.Remove { // requeuing reads up to 1,024 bodies
		if !r.isOwningService(c.mailbox) { // For the owner, a requeue is a part of receiving.
			c.act = r.newMailboxEvent(audit.DeadRequeue, c.mailbox, m.Seqs)
			c.act.Routine = true // It destroys nothing, so no number of requeues is refused.
		}
		return r.runJob(r.account.messageLists, func() (wire.Message, error) { return requeue(r, c, ranges) })
	}
	command := machine.Move{Principal: r.principal, Mailbox: c.mailbox.ID, To: machine.MoveRemoved, Ranges: ranges}
	c.command, c.act = command.Append, r.newMailboxEvent(audit.DeadDiscard, c.mailbox, m.Seqs)
	return r.proposeChange(c)
}

// prepareMessageChange checks a request that names parked messages by sequence number. It returns a change without a
// command, and the numbers as they are stored.
func prepareMessageChange(r *request, ref wire.MailboxRef, needs wire.Actions, seqs []wire.SeqRange,
) (change, []machine.SeqRange, error) {
	g, mb, err := r.mailboxByID(ref, needs)
	if err != nil {
		return change{}, nil, err
	}
	c := change{
		group: g, mailbox: mb, needs: needs, after: g.WakeReceivers,
		reply: func(o *machine.Outcome) wire.Message {
			reply := &wire.LeaseReply{}
			g.recordSettlement(o, reply)
			return reply
		},
	}
	return c, r.server.numbers.appendRanges(nil, seqs), nil
}

// requeue proposes to move dead letters back into their mailbox. The reply counts those that are too old to open.
func requeue(r *request, c change, ranges []machine.SeqRange) (wire.Message, error) {
	g, id := c.group, c.mailbox.ID
	sealed, stored, err := g.readDeadExpiries(c.mailbox, ranges)
	if err != nil {
		return nil, err
	}
	g.spared.resetRejects(id, ranges)
	c.command = (&machine.Requeue{Principal: r.principal, Mailbox: id, Ranges: ranges, SealedMinutes: sealed}).Append
	c.reply = func(o *machine.Outcome) wire.Message {
		var expired uint32
		i := 0
		for _, run := range o.Codes {
			for range run.Count {
				if run.Code == machine.CodeOK && census.IsTooOldToOpen(stored[i], sealed[i], o.TimeMillis) {
					expired++
				}
				i++
			}
		}
		reply := &wire.LeaseReply{}
		reply.SetRequeued(expired, 0)
		g.recordSettlement(o, reply)
		return reply
	}
	return r.proposeChange(c)
}

// readDeadExpiries returns the sealed expiry time and the storage time for each sequence number in ranges. Both are 0
// if it has no dead letter.
func (g *mailGroup) readDeadExpiries(mb *storage.Mailbox, ranges []machine.SeqRange,
) (sealedMinutes []uint32, storedMillis []int64, err error) {
	rows, closer, err := g.Messages()
	if err != nil {
		return nil, nil, err
	}
	defer closer.Close()
	for _, r := range ranges {
		found, err := rows.Dead(mb.Number, r.First-1, int(r.Count))
		if err != nil {
			return nil, nil, err
		}
		sealed, stored := make([]uint32, r.Count), make([]int64, r.Count)
		for i := 0; i < len(found) && found[i].Seq-r.First < uint64(r.Count); i++ {
			d := &found[i]
			sealed[d.Seq-r.First] = g.sealedExpiry(mb, d.Address)
			stored[d.Seq-r.First] = d.Address.StoredMillis
		}
		sealedMinutes = append(sealedMinutes, sealed...)
		storedMillis = append(storedMillis, stored...)
	}
	return sealedMinutes, storedMillis, nil
}

// sealedExpiry returns the expiry time in the clear header of a message. An unreadable body must not delay the other
// messages, so its message gets the maximum TTL that the mailbox allows.
func (g *mailGroup) sealedExpiry(mb *storage.Mailbox, a storage.Address) uint32 {
	if sealed, ok := g.readSealedExpiry(a); ok {
		return max(sealed, 1)
	}
	ttl := max(int64(machine.SettingsOf(mb)[machine.SettingLife]), timeToLive.Milliseconds())
	return uint32((a.StoredMillis+ttl)/60_000) + clockSkewMinutes
}

// readSealedExpiry returns the expiry time in the clear header of a message. ok is false if the body is unreadable.
func (g *mailGroup) readSealedExpiry(a storage.Address) (minutes uint32, ok bool) {
	if a.Shared.Length > 0 {
		a, _ = a.Parts() // The header is in the message's own part.
	}
	record, err := g.Body(a)
	if err != nil {
		return 0, false
	}
	header, _, err := wire.CutClearHeader(record[1:])
	return header.NotAfterMinutes, err == nil
}

// handleScheduledList lists the messages of a mailbox that were sent with a delay.
func handleScheduledList(r *request, m *wire.ScheduledList) (wire.Message, error) {
	r.pace = r.listingPace()
	reply := &wire.ScheduledListReply{}
	err := r.readMessages(m.Name, func(rows storage.Reader, mb *storage.Mailbox) error {
		after := storage.Scheduled{DueMillis: m.After.DueMillis}
		after.Seq = r.server.numbers.toStored(m.After.Seq)
		found, err := rows.Scheduled(mb.Number, after, int(m.Limit)+1)
		more := len(found) > int(m.Limit)
		var ids idReader
		for _, s := range found[:min(len(found), int(m.Limit))] {
			if ids.isExhausted() {
				more = true
				break
			}
			item := wire.ScheduledItem{
				Place:        wire.ScheduledPlace{DueMillis: s.DueMillis, Seq: r.server.numbers.toClient(s.Seq)},
				StoredMillis: s.StoredMillis, NotAfterMinutes: s.NotAfterMinutes, Bytes: s.Length,
			}
			if id, ok := ids.readID(r.server.groupOf(m.Name), s.Address); ok {
				item.SetID(id)
			}
			reply.Items = append(reply.Items, item)
		}
		if more {
			reply.Next = reply.Items[len(reply.Items)-1].Place
		}
		return err
	})
	return reply, err
}

// handleScheduledCancel deletes delayed messages before they are due.
func handleScheduledCancel(r *request, m *wire.ScheduledCancel) (wire.Message, error) {
	var needs wire.Actions
	if len(m.Seqs) > 0 {
		needs |= wire.ActionManage
	}
	if len(m.IDs) > 0 {
		needs |= wire.ActionSend
	}
	c, ranges, err := prepareMessageChange(r, m.Mailbox, needs, m.Seqs)
	if err != nil {
		return nil, err
	}
	c.command = (&machine.Cancel{Principal: r.principal, Mailbox: c.mailbox.ID, Ranges: ranges, IDs: m.IDs}).Append
	if len(m.Seqs) > 0 { // by id, a sender can cancel only its own messages, which is not audited
		c.act = r.newMailboxEvent(audit.ScheduledCancel, c.mailbox, m.Seqs)
	}
	return r.proposeChange(c)
}

// handleUploadShow tells a sender which pieces it need not send again.
func handleUploadShow(r *request, m *wire.UploadShow) (wire.Message, error) {
	g, err := r.requireLeader(m.Mailbox.Slot)
	if err != nil {
		return nil, err
	}
	r.pace = r.listingPace()
	mb, err := r.authorizeMailbox(g, m.Mailbox.ID, wire.ActionSend)
	if err != nil {
		return nil, err
	}
	keyed := m.Message != [16]byte{}
	quota := r.server.control.Grants().Quotas().Of(mb.Owner)
	switch most := machine.SettingsOf(mb)[machine.SettingMaxBytes]; {
	case keyed && g.Remembers(mb, r.principal, m.Message):
		return &wire.UploadInfo{Stored: true}, nil
	case most != 0 && m.Bytes >= most:
		return nil, refusal(wire.CodeTooLarge, "the body is larger than the mailbox's max-bytes")
	case quota != 0 && m.Bytes >= quota: // Its pieces would use up the quota, and it could never be finished.
		return nil, refusal(wire.CodeTooLarge, "the body is larger than the storage quota of the mailbox's owner")
	case !keyed:
		return &wire.UploadInfo{}, nil
	}
	reply, name := &wire.UploadInfo{}, machine.UploadName(r.principal, m.Upload)
	return reply, r.withSnapshot(g, func(rows storage.Reader) (err error) {
		reply.IDs, err = rows.Uploaded(mb.Number, name, confirmedNow(g), m.From, wire.PageItems)
		return err
	})
}

// handleUploadList lists the unfinished uploads of a mailbox.
func handleUploadList(r *request, m *wire.UploadList) (wire.Message, error) {
	r.pace = r.listingPace()
	var items []wire.UploadItem
	now := r.server.confirmedMillis(m.Name)
	err := r.readMessages(m.Name, func(rows storage.Reader, mb *storage.Mailbox) error {
		return quotas.EachUpload(rows, mb.Number, now, func(a *storage.Parked) {
			if seq := r.server.numbers.toClient(a.Link.First); seq > m.After {
				items = append(items, wire.UploadItem{
					Seq: seq, Pieces: a.Link.Pieces, Bytes: a.Link.Bytes, StoredMillis: a.Address.StoredMillis,
					NotAfterMinutes: a.Address.NotAfterMinutes,
				})
			}
		})
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(items, func(a, b wire.UploadItem) int { return cmp.Compare(a.Seq, b.Seq) })
	reply := &wire.UploadListReply{Items: items}
	if len(items) > int(m.Limit) {
		reply.Items, reply.Next = items[:m.Limit], items[m.Limit-1].Seq
	}
	return reply, nil
}

// handleUploadDiscard deletes unfinished uploads.
func handleUploadDiscard(r *request, m *wire.UploadDiscard) (wire.Message, error) {
	c, ranges, err := prepareMessageChange(r, m.Mailbox, wire.ActionManage, m.Seqs)
	if err != nil {
		return nil, err
	}
	command := machine.UploadDiscard{Principal: r.principal, Mailbox: c.mailbox.ID, Ranges: ranges}
	c.command, c.act = command.Append, r.newMailboxEvent(audit.UploadDiscard, c.mailbox, m.Seqs)
	return r.proposeChange(c)
}

// handlePieceGet returns a piece to the receiver that has leased its large message.
func handlePieceGet(r *request, m *wire.PieceGet) (wire.Message, error) {
	if m.Unleased() {
		return readUnleasedPiece(r, m)
	}
	g, err := r.requireLeader(m.Mailbox.Slot)
	if err != nil {
		return nil, err
	}
	r.server.traffic.markActive()
	reply, err := readPiece(r, g, m)
	if err == nil { // the permission may have been removed during the read
		_, err = r.authorizeMailbox(g, m.Mailbox.ID, wire.ActionReceive)
	}
	return reply, err
}

// readPiece reads the requested piece of a large message, if the caller may receive from the mailbox and holds the
// message's lease.
func readPiece(r *request, g *mailGroup, m *wire.PieceGet) (*wire.PeekReply, error) {
	mb, err := r.authorizeMailbox(g, m.Mailbox.ID, wire.ActionReceive)
	if err != nil {
		return nil, err
	}
	// A snapshot forces the group to write all pending changes. Later pieces are therefore read from the current rows,
	// as long as these contain the lease.
	if m.Index > 0 {
		if reply, err := readPieceIn(r, g, g.Rows(), mb, m); err == nil {
			return reply, nil
		}
	}
	rows, closer, err := g.Messages()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	return readPieceIn(r, g, rows, mb, m)
}

// readPieceIn is readPiece on the given rows, without the check of the permission.
func readPieceIn(r *request, g *mailGroup, rows storage.Reader, mb *storage.Mailbox, m *wire.PieceGet,
) (*wire.PeekReply, error) {
	a, err := rows.Parked(mb.Number, r.server.numbers.toStored(m.Seq))
	if errors.Is(err, storage.ErrNotFound) || err == nil && !holdsLease(r, g, &a, m.Lease) {
		return nil, refusal(wire.CodeLeaseLost, "the large message is not held under this lease")
	}
	if err == nil {
		a, err = rows.Piece(mb.Number, a.Link.Name(m.Index))
	}
	if errors.Is(err, storage.ErrNotFound) {
		return nil, refusal(wire.CodeNotFound, "the message has no piece %d", m.Index)
	}
	if err != nil {
		return nil, err
	}
	return g.buildPeekReply(mb, []storage.Peeked{{Message: storage.Message{Seq: a.Seq, Address: a.Address}}})
}

// holdsLease reports whether the caller has leased a message under a lease that has not expired.
func holdsLease(r *request, g *mailGroup, a *storage.Parked, lease [8]byte) bool {
	span := &a.Page.Spans[0]
	if span.State != storage.SpanLeased {
		return false
	}
	l := &a.Page.Leases[span.Ref]
	return l.ID == lease && l.Principal == storage.Hash16(r.principal) && g.leaseEnd(l) > g.NowMillis()
}
