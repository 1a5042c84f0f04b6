package server

import (
	"context"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/receipts"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// receiptMailbox is a receipt mailbox. If its group is remote, it has only the fields of a [mailboxQuestion].
type receiptMailbox struct {
	*storage.Mailbox
	group *mailGroup
}

// target returns the reference to the mailbox that a request for a receipt stores.
func (t receiptMailbox) target() storage.ReceiptTarget {
	return receipts.TargetOf(t.group.ID(), t.Mailbox)
}

// addTo returns the rules of a message, which may be nil, with a request for a receipt in t.
func (t receiptMailbox) addTo(rules *storage.Rules, message [16]byte) *storage.Rules {
	if rules == nil {
		rules = new(storage.Rules)
	}
	rules.Receipt = storage.ReceiptRequest{Target: t.target(), Message: message}
	return rules
}

// findReceiptMailbox returns the receipt mailbox that a client has named, if it passes check, and otherwise the refusal
// for the client.
func (c *caller) findReceiptMailbox(ref wire.MailboxRef, tried *receipts.Lookups, check func(*storage.Mailbox) error,
) (receiptMailbox, error) {
	if ref.Slot >= wire.Slots {
		return receiptMailbox{}, errReceiptMailbox
	}
	group := slotGroup(ref.Slot, len(c.server.mail))
	mb, err := c.server.receipts.FindMailbox(c.ctx, group, ref, tried, check)
	switch err {
	case receipts.ErrNoMailbox:
		err = errReceiptMailbox
	case receipts.ErrUnavailable:
		err = errReceiptGroup
	}
	return receiptMailbox{mb, c.server.mail[group-1]}, err
}

// sealSessionItem checks the session header of sealed receipts, and returns it encrypted with the mailbox's secret.
func (t receiptMailbox) sealSessionItem(ctx context.Context, s *wire.SessionRef, o wire.Origin,
) (machine.SessionItem, error) {
	if len(o.Lineage) > lineage.MaxBytes {
		return machine.SessionItem{}, errLongLineage
	}
	notAfter, err := sessionNotAfter(s.Init)
	if err != nil {
		return machine.SessionItem{}, err
	}
	sealed, err := t.group.server.receipts.SealHeader(ctx, t.target(), s.ID, withOrigin(o, s.Init))
	return machine.SessionItem{ID: s.ID, NotAfterMinutes: notAfter, Header: sealed}, err
}

// resolveQuestion describes a receipt mailbox to a receiver that seals receipts for it.
type resolveQuestion struct {
	target storage.ReceiptTarget

	found bool
	reply wire.Message
}

func (*resolveQuestion) Op() peerrpc.Op { return 5 }

func (q *resolveQuestion) RequestFields(f *peerrpc.Fields) { f.Embed(q.target.Append, q.target.Read) }

func (q *resolveQuestion) ReplyFields(f *peerrpc.Fields) {
	f.Bool(&q.found)
	if q.found {
		messageField(f, &q.reply)
	}
}

// answer describes the receipt mailbox from this node's replica. It does not catch up if the replica has a key record,
// because a receiver should not lose a signed receipt just because the group has no leader.
func (q *resolveQuestion) answer(ctx context.Context, g *mailGroup) error {
	to, err := receipts.LookUpTarget(g, &q.target)
	if err == nil && (to == nil || to.KeyVersion == 0) {
		if g.CatchUp(ctx) != nil {
			return errReceiptGroup
		}
		to, err = receipts.LookUpTarget(g, &q.target)
	}
	q.found = to != nil
	if err != nil || !q.found {
		return err
	}
	q.reply, err = resolveReply(&caller{server: g.server}, g, to)
	if reply, ok := q.reply.(*wire.ResolveReply); ok {
		reply.TTLMillis = uint64(sealedTTL(to).Milliseconds())
	}
	return err
}
