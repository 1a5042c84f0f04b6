package server

import (
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/internal/receipts"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

var (
	// errReceiptMailbox is the same for a missing mailbox and for somebody else's, so it reveals neither.
	errReceiptMailbox = refusal(wire.CodeReceiptMailbox,
		"the receipt mailbox does not exist, or does not belong to the sender")
	errReceiptUndeliverable = refusal(wire.CodeReceiptUndeliverable,
		"no signed receipt can arrive, and the receipt mailbox does not accept the cluster's")
	errReceiptGroup = refusal(wire.CodeUnavailable, "this node cannot read the receipt mailbox's mail group at present")
)

// addReceiptRequest returns the rules of a message that is sent to mb with its request for a receipt, if it has one.
func (c *conn) addReceiptRequest(rules *storage.Rules, h *wire.ClearHeader, mb *storage.Mailbox,
) (*storage.Rules, error) {
	ref, asks := h.ReceiptTo()
	if !asks {
		return rules, nil
	}
	if linkOf(h).IsPiece() {
		return nil, refusal(wire.CodeBadRequest, "a piece of a large message cannot ask for a receipt")
	}
	to, err := c.findReceiptMailbox(ref, &c.decoded.receipts, func(to *storage.Mailbox) error {
		switch {
		case to.Owner != c.principal:
			return errReceiptMailbox
		case machine.AcceptsReceipts(to):
		case !signsReceipts(mb), !c.server.hasValidKeys(to, c.server.confirmedMillis(mb.Name)):
			return errReceiptUndeliverable
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return to.addTo(rules, h.ID), nil
}

// hasValidKeys reports whether a receipt can be sealed for a mailbox. Keys whose expiry is unknown count as valid.
func (s *Server) hasValidKeys(mb *storage.Mailbox, nowMillis int64) bool {
	until := mb.KeysUntil // In the answer of another node, this includes an extension.
	if g := s.groupOf(mb.Name); g.IsLocal() {
		until, _ = keysUntil(g.Rows(), mb)
	}
	return mb.KeyVersion != 0 && (until == 0 || int64(until)*60_000 >= nowMillis)
}

// signsReceipts reports whether the owner of a mailbox has opted in to signing receipts.
func signsReceipts(mb *storage.Mailbox) bool {
	return machine.SettingsOf(mb)[machine.SettingReceipts] == machine.ReceiptsSigned
}

// importReceipt returns the rules of an imported message with its request for a receipt, if the request can be kept.
// Nodes cannot verify who sent an imported message. So that an import cannot put receipts into a stranger's mailbox,
// the importer must own the receipt mailbox or be allowed to send to it.
func (r *request) importReceipt(rules *storage.Rules, h *wire.ClearHeader, tried *receipts.Lookups,
) (*storage.Rules, error) {
	ref, asks := h.ReceiptTo()
	if !asks || linkOf(h).IsPiece() {
		return rules, nil
	}
	to, err := r.findReceiptMailbox(ref, tried, func(to *storage.Mailbox) error {
		if !r.isAllowed(r.server.control.Grants(), machine.ActionSend, to.Name, to.Owner) {
			return errReceiptMailbox
		}
		return nil
	})
	switch err {
	case nil:
		return to.addTo(rules, h.ID), nil
	case errReceiptMailbox:
		return rules, nil
	}
	return nil, err
}

// checkImportedReceipt returns an error unless mb can take one of the cluster's receipts from an export.
func checkImportedReceipt(mb *storage.Mailbox, seq uint64, h *wire.ClearHeader, body []byte) error {
	if _, err := wire.ParseClusterReceipt(body); err != nil || h.Epoch != wire.ReceiptEpoch || len(h.Options) > 0 {
		return refusal(wire.CodeBadRequest, "message %d is not a valid receipt", seq)
	}
	if !machine.AcceptsReceipts(mb) {
		return refusal(wire.CodePreconditionFailed, "message %d is a receipt of the cluster: add receipts to the "+
			"opens setting of the mailbox, and import again", seq)
	}
	return nil
}

// handleReceiptResolve returns the receipt mailbox of a message to the principal that has leased the message.
func handleReceiptResolve(r *request, m *wire.ReceiptResolve) (wire.Message, error) {
	g, mb, err := r.mailboxByID(m.Mailbox, wire.ActionAck)
	if err != nil {
		return nil, err
	}
	var target storage.ReceiptTarget
	err = r.withSnapshot(g, func(rows storage.Reader) error {
		seq := r.server.numbers.toStored(m.Seq)
		a, err := rows.Parked(mb.Number, seq)
		if errors.Is(err, storage.ErrNotFound) || err == nil && !a.Rules.Receipt.Asked() {
			return refusal(wire.CodeNotFound, "the mailbox has no such message that asks for a receipt")
		} else if err != nil {
			return err
		}
		if s := a.Page.Spans[0]; s.State != storage.SpanLeased || a.Page.Leases[s.Ref].ID != m.Lease ||
			a.Page.Leases[s.Ref].Principal != storage.Hash16(r.principal) {
			return refusal(wire.CodeLeaseLost, "the lease does not hold the message")
		}
		target = a.Rules.Receipt.Target
		return nil
	})
	if err != nil {
		return nil, err
	}
	in, err := r.server.mailGroup(target.Group)
	if err != nil {
		return nil, err
	}
	return r.respondInBackground(func() (wire.Message, error) {
		q := resolveQuestion{target: target}
		if err := in.AnswerOrAsk(r.ctx, question.Quick, &q); err != nil {
			return nil, err
		} else if !q.found {
			return nil, refusal(wire.CodeNotFound, "the receipt mailbox was deleted")
		}
		return q.reply, nil
	})
}

// handleAckReceipts acknowledges leased messages, and puts their sealed receipts into the outbox.
func (c *conn) handleAckReceipts(request uint32, payload []byte) error {
	c.server.traffic.markActive()
	var m wire.AckReceipts
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, mb, err := c.authorizeAtLeader(m.Mailbox, wire.ActionAck)
	if err != nil {
		return c.fail(request, g, err)
	}
	var seqs []wire.SeqRange
	for i := range m.Items {
		seqs = wire.AddSeq(seqs, m.Items[i].Seq)
	}
	command := machine.AckReceipts{
		Ack: machine.Ack{Principal: c.principal, Mailbox: mb.ID, Lease: m.Lease, Ranges: c.seqRanges(seqs)},
	}
	if c.server.mayStore(g) != nil || !c.attachReceipts(&command, &m) {
		return c.proposeSettlement(request, g, mb, command.Ack.Append, leaseAck)
	}
	return c.proposeSettlement(request, g, mb, command.Append, leaseAck)
}

// attachReceipts adds the usable receipts of a request to its command, and reports whether there are any. Whatever is
// wrong with a receipt, its message is still acknowledged.
func (c *conn) attachReceipts(command *machine.AckReceipts, m *wire.AckReceipts) bool {
	to, err := c.findReceiptMailbox(m.Target, &c.decoded.receipts, func(*storage.Mailbox) error { return nil })
	if err != nil {
		return false
	}
	session := wire.SessionRef{ID: wire.SessionID(to.ID, m.Init), Init: m.Init}
	origin := wire.Origin{Principal: c.principal, Lineage: m.Lineage()}
	command.Session, err = to.sealSessionItem(c.ctx, &session, origin)
	if err != nil {
		return false
	}
	command.Target = to.target()
	// The signer may not know yet that the TTL was shortened. The receipt gets the current one when it is stored.
	latest := to.group.nowMinutes() + machine.MaxLongTTLMillis/60_000 + clockSkewMinutes
	for _, it := range m.Items {
		h, sealed, err := wire.CutClearHeader(it.Body)
		seq := c.server.numbers.toStored(it.Seq)
		if err != nil || seq == 0 || len(sealed) < wire.SealedMinBytes || h.Type != wire.BodySealed ||
			len(h.Options) > 0 || h.Needs() != 0 || h.Session != session.ID || h.Epoch == wire.ReceiptEpoch ||
			h.NotAfterMinutes > latest {
			continue
		}
		command.Items = append(command.Items, machine.AckReceipt{
			Seq: seq, Epoch: h.Epoch, NotAfterMinutes: h.NotAfterMinutes,
			Record: slices.Concat([]byte{machine.SchemeSealed}, it.Body),
		})
	}
	return len(command.Items) > 0
}

// withReceipts returns the key epochs of a receiver, to which it adds that of the cluster's receipts if wanted is true.
func withReceipts(epochs []epochRange, wanted bool) []epochRange {
	switch {
	case !wanted || containsEpoch(epochs, wire.ReceiptEpoch):
	case len(epochs) > 0 && epochs[0].low == wire.ReceiptEpoch+1:
		epochs[0].low = wire.ReceiptEpoch
	default:
		epochs = slices.Insert(epochs, 0, epochRange{wire.ReceiptEpoch, wire.ReceiptEpoch})
	}
	return epochs
}
