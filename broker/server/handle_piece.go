package server

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// linkOf returns the link of a piece or a large message, nil for any other header.
func linkOf(h *wire.ClearHeader) *machine.Link {
	l, ok := h.Link()
	if !ok {
		return nil
	}
	return &machine.Link{Piece: l.Piece, Upload: l.Upload, Index: l.Index, Previous: l.Previous, ID: h.ID}
}

// checkLink returns the link of an item, if it has one that the mailbox takes. A mailbox with settings is in a group
// whose level allows links.
func checkLink(item *wire.SendItem, mb *storage.Mailbox, dueMillis int64) (*machine.Link, wire.Code) {
	l := linkOf(&item.Header)
	switch {
	case l == nil:
	case machine.SettingsOf(mb)[machine.SettingOpens]&machine.OpensLarge == 0:
		return nil, wire.CodeUnsupported
	case !l.Valid(), l.Piece && (!item.Keyed || dueMillis != 0):
		return nil, wire.CodeBadRequest
	}
	return l, wire.CodeOK
}

// handleUploadShow tells a sender which pieces it need not send again.
func (c *conn) handleUploadShow(request uint32, payload []byte) error {
	var m wire.UploadShow
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(m.Mailbox.Slot)
	if err != nil {
		return c.failErr(request, g, err)
	}
	defer c.listingPace().rest()
	reply, err := c.upload(g, &m)
	if err != nil {
		return c.failErr(request, g, err)
	}
	c.answer(request, reply)
	return nil
}

func (c *conn) upload(g *mailGroup, m *wire.UploadShow) (*wire.UploadInfo, error) {
	mb, err := c.mailbox(g, m.Mailbox.ID, wire.ActionSend)
	if err != nil {
		return nil, err
	}
	keyed := m.Message != [16]byte{}
	switch most := machine.SettingsOf(mb)[machine.SettingMaxBytes]; {
	case keyed && g.Remembers(mb, c.principal, m.Message):
		return &wire.UploadInfo{Stored: true}, nil
	case most != 0 && m.Bytes >= most:
		return nil, refusal(wire.CodeTooLarge, "the body is larger than the mailbox's max-bytes")
	case !keyed:
		return &wire.UploadInfo{}, nil
	}
	if !c.account.messageLists.enter(c.gone, time.Time{}) {
		return nil, errStopping
	}
	defer c.account.messageLists.leave()
	rows, closer, err := g.Messages()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	name := machine.UploadName(c.principal, m.Upload)
	ids, err := rows.Uploaded(mb.Number, name, g.Clock().Confirmed(g.NowMillis()), m.From, wire.PageItems)
	return &wire.UploadInfo{IDs: ids}, err
}

// handleUploadList lists the unfinished uploads of a mailbox.
func (c *conn) handleUploadList(request uint32, payload []byte) error {
	var m wire.UploadList
	if err := m.Decode(payload); err != nil {
		return err
	}
	defer c.listingPace().rest()
	var items []wire.UploadItem
	now := c.server.confirmedMillis(m.Name)
	g, err := c.list(m.Name, func(rows storage.Reader, mb *storage.Mailbox) error {
		state, err := rows.MailboxState(mb.Number)
		left := state.Aside.UploadBytes
		if err != nil || left == 0 {
			return err
		}
		return rows.Uploads(mb.Number, func(a *storage.Aside) bool {
			seq := c.server.numbers.out(a.Link.First)
			if seq > m.After && int64(a.Address.NotAfterMinutes)*60_000 > now {
				items = append(items, wire.UploadItem{
					Seq: seq, Pieces: a.Link.Pieces, Bytes: a.Link.Bytes, StoredMillis: a.Address.StoredMillis,
					NotAfterMinutes: a.Address.NotAfterMinutes,
				})
			}
			left -= a.Link.Bytes
			return left > 0
		})
	})
	if err != nil {
		return c.failErr(request, g, err)
	}
	slices.SortFunc(items, func(a, b wire.UploadItem) int { return cmp.Compare(a.Seq, b.Seq) })
	reply := &wire.UploadListReply{Items: items}
	if len(items) > int(m.Limit) {
		reply.Items, reply.Next = items[:m.Limit], items[m.Limit-1].Seq
	}
	c.answer(request, reply)
	return nil
}

// handleUploadDiscard removes unfinished uploads.
func (c *conn) handleUploadDiscard(request uint32, payload []byte) error {
	var m wire.UploadDiscard
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(m.Mailbox.Slot)
	if err != nil {
		return c.failErr(request, g, err)
	}
	mb, err := c.mailbox(g, m.Mailbox.ID, wire.ActionManage)
	if err == nil {
		err = needsLevel(g, machine.LevelUploads)
	}
	if err != nil {
		return c.failErr(request, g, err)
	}
	command := machine.UploadDiscard{Principal: c.principal, Mailbox: mb.ID, Ranges: slices.Clone(c.seqRanges(m.Seqs))}
	c.proposeAudited(c.mailboxAct(audit.UploadDiscard, mb, m.Seqs), g, mb, wire.ActionManage,
		node.NewCommand(command.Append, &leaseCommandDone{c, g, request, uploadDiscard}))
	return nil
}

// handlePieceGet hands a piece to the receiver that holds its message.
func (c *conn) handlePieceGet(request uint32, payload []byte) error {
	var m wire.PieceGet
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(m.Mailbox.Slot)
	if err != nil {
		return c.failErr(request, g, err)
	}
	c.server.traffic.note()
	reply, err := c.piece(g, &m)
	if err == nil { // reading takes its time: the right may have gone
		_, err = c.mailbox(g, m.Mailbox.ID, wire.ActionReceive)
	}
	if err != nil {
		return c.failErr(request, g, err)
	}
	c.answer(request, reply)
	return nil
}

func (c *conn) piece(g *mailGroup, m *wire.PieceGet) (*wire.PeekReply, error) {
	mb, err := c.mailbox(g, m.Mailbox.ID, wire.ActionReceive)
	if err != nil {
		return nil, err
	}
	// A snapshot makes the group write all that is pending. So a read that has begun goes on by the rows as they are,
	// for as long as these show its lease.
	if m.Index > 0 {
		if reply, err := c.pieceIn(g, g.Rows(), mb, m); err == nil {
			return reply, nil
		}
	}
	rows, closer, err := g.Messages()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	return c.pieceIn(g, rows, mb, m)
}

func (c *conn) pieceIn(g *mailGroup, rows storage.Reader, mb *storage.Mailbox, m *wire.PieceGet,
) (*wire.PeekReply, error) {
	a, err := rows.Aside(mb.Number, c.server.numbers.after(m.Seq))
	if errors.Is(err, storage.ErrNotFound) || err == nil && !c.holds(g, &a, m.Lease) {
		return nil, refusal(wire.CodeLeaseLost, "the lease holds no such large message")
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
	return g.peeked(mb, []storage.Peeked{{Message: storage.Message{Seq: a.Seq, Address: a.Address}}})
}

// holds reports whether the connection's principal has a message under a lease.
func (c *conn) holds(g Group, a *storage.Aside, lease [8]byte) bool {
	span := &a.Page.Spans[0]
	if span.State != storage.SpanLeased {
		return false
	}
	l := &a.Page.Leases[span.Ref]
	return l.ID == lease && l.Principal == storage.Hash16(c.principal) &&
		g.Clock().LeaseEnd(l.DeadlineMillis) > g.NowMillis()
}
