package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// OpensReceipts lets the cluster's own receipts arrive in a mailbox; see [ReceiptTo]. It is not a part of [OpensAll].
const OpensReceipts = wire.OpensReceipts

// signedAckType is the content type of the message in which a signed receipt travels. Its body is the receipt's file.
const signedAckType = "application/vnd.sealmq.signed-ack"

// ErrNotAReceipt is the cause of the [CodeConfig] with which a receiver of receipts returns another message to its
// mailbox. The next call gets the receipts behind that message.
var ErrNotAReceipt = errors.New("this receiver accepts only receipts, and the mailbox contains another message")

// ReceiptOutcome says how a message ended.
type ReceiptOutcome string

// The outcomes of a message. Later versions may add others.
const (
	ReceiptAcknowledged ReceiptOutcome = "acknowledged"
	ReceiptExpired      ReceiptOutcome = "expired"
	// ReceiptDead means that the message became a dead letter. If it is requeued, one more receipt can follow.
	ReceiptDead ReceiptOutcome = "dead"
	// ReceiptRemoved means that the message was cancelled, purged or dropped, or that its mailbox was deleted.
	ReceiptRemoved ReceiptOutcome = "removed"
)

// Receipt tells a sender how one of its messages ended; see [ReceiptTo]. Identify the message by both Mailbox and ID,
// because a recipient's signature counts only for its own mailbox.
type Receipt struct {
	// Mailbox is the mailbox that the message was sent to. It is empty in the cluster's receipt for a mailbox that has
	// been deleted.
	Mailbox string
	ID      MessageID // as in [Sent]
	Outcome ReceiptOutcome
	At      time.Time

	// Proof is the recipient's signed acknowledgement. The client has verified that the owner of Mailbox signed it, for
	// a message from this identity. Only you know the body, so compare it with [envelope.Receipt.VerifyBody]. Store the
	// result of [envelope.Receipt.Marshal] as evidence.
	//
	// If Proof is nil, all fields are only the cluster's word, and any node could have made them up.
	Proof *envelope.Receipt

	carrier *Message
}

// Ack deletes the receipt from its mailbox, like [Message.Ack].
func (r *Receipt) Ack(ctx context.Context) error { return r.message().Ack(ctx) }

// Nack returns the receipt to its mailbox, like [Message.Nack].
func (r *Receipt) Nack(ctx context.Context, opts ...NackOption) error {
	return r.message().Nack(ctx, opts...)
}

func (r *Receipt) message() *Message {
	if r == nil {
		return nil
	}
	return r.carrier
}

// ReceiveReceipts is like [Client.Receive] for the receipts in a mailbox. Call [Receipt.Ack] after you have stored a
// receipt. Other messages go back to the mailbox for a minute, and so do signed receipts that Receive finds.
//
// A signed receipt is refused unless it is intact, is for a message from this identity, and is signed by the owner of
// the mailbox that it names. A refused receipt ends as a dead letter.
func (c *Client) ReceiveReceipts(ctx context.Context, mailbox string, opts ...ReceiveOption) ([]*Receipt, error) {
	only := receiveFunc(func(o *receiveOptions) { o.receipts = true })
	messages, err := c.Receive(ctx, mailbox, append(slices.Clip(opts), only)...)
	var receipts []*Receipt
	for _, m := range messages {
		receipts = append(receipts, m.receipt)
	}
	return receipts, err
}

// WorkReceipts is like [Client.Work] for the receipts in a mailbox; see [Client.ReceiveReceipts]. Hooks, middleware and
// events get a [Message] that stands for the receipt. It has no body, and no sender unless the receipt is signed.
func (c *Client) WorkReceipts(ctx context.Context, mailbox string, handle func(context.Context, *Receipt) error,
	opts ...SubscribeOption) error {
	var each Handler // Work refuses nil
	if handle != nil {
		each = func(ctx context.Context, m *Message) error { return handle(ctx, m.receipt) }
	}
	only := subscribeFunc(func(o *subscribeOptions) { o.receipts = true })
	return c.Work(ctx, mailbox, each, append(slices.Clip(opts), only)...)
}

// UpdateReceipt returns proof with the keys that its signer has had since, so that the fingerprint of the recipient's
// current key verifies it. It returns proof itself if the recipient still has the same key. It needs the permission to
// send to the receipt's mailbox, and fails with [CodeKeyChanged] if that mailbox now belongs to an unrelated key.
func (c *Client) UpdateReceipt(ctx context.Context, proof *envelope.Receipt) (*envelope.Receipt, error) {
	if proof == nil {
		return nil, errs.New(CodeBadRequest, nil, "the receipt is not signed")
	}
	reply, record, err := c.fetchUnpinnedRecord(ctx, proof.Mailbox)
	switch {
	case err != nil:
		return nil, c.explainDenial(proof.Mailbox, wire.ActionSend, err)
	case record == nil:
		return nil, errs.NoKey(reply.Owner, "the mailbox has no key yet")
	case record.Owner().Key == proof.RecipientKey:
		return proof, nil
	}
	updated, err := proof.WithLineage(reply.Lineage(), record.Owner().Key)
	if err != nil {
		e := errs.New(CodeKeyChanged, nil, "the mailbox's owner is not a successor of the key that signed the receipt")
		e.Hint = "The receipt remains valid for the fingerprint that the recipient had when it signed"
		return nil, e
	}
	return updated, nil
}

// openClusterReceipt is [reader.open] for an item that is not sealed.
func (r *reader) openClusterReceipt(d *delivery, item *wire.DeliverItem) (*Message, *refusal) {
	if !r.receipts {
		return nil, refuseReceipt()
	}
	receipt, no := parseClusterReceipt(item.Sealed)
	if no != nil {
		return nil, no
	}
	m := r.newMessage(d, item)
	m.Mailbox, m.receipt, receipt.carrier = r.mailbox, receipt, m
	m.lease.Store(d.lease)
	return m, nil
}

func parseClusterReceipt(body []byte) (*Receipt, *refusal) {
	said, err := wire.ParseClusterReceipt(body)
	if errors.Is(err, wire.ErrVersion) {
		return nil, newRefusal(unsupportedFormat(err), wire.NackRetryAfter, refusedDelay)
	} else if err != nil {
		return nil, newRefusal(badSeal(err), wire.NackBadSeal, 0)
	}
	return &Receipt{
		Mailbox: said.Name, ID: said.Message, Outcome: ReceiptOutcome(said.Outcome.String()),
		At: time.UnixMilli(said.TimeMillis).UTC(),
	}, nil
}

// refuseReceipt returns the refusal of a receipt by a receiver that takes only ordinary messages.
func refuseReceipt() *refusal {
	e := errs.New(CodeConfig, nil, "this receiver does not accept receipts, and the mailbox contains one")
	e.Hint = "Consume it with sealmq receipt recv or another receiver of receipts, and use a separate mailbox for " +
		"receipts"
	return newRefusal(e, wire.NackRetryAfter, refusedDelay)
}

// openSignedReceipt finishes opening a message if it is a signed receipt, or if the receiver wants only receipts.
func (r *reader) openSignedReceipt(ctx context.Context, m *Message) *refusal {
	if !r.receipts {
		return refuseReceipt()
	}
	if m.ContentType != signedAckType {
		e := errs.New(CodeConfig, ErrNotAReceipt, "")
		e.Hint = "Consume it with sealmq recv or another ordinary receiver, and use a separate mailbox for receipts"
		return newRefusal(e, wire.NackRetryAfter, refusedDelay)
	}
	proof, err := envelope.ParseReceipt(m.Body)
	switch {
	case errors.Is(err, envelope.ErrUnsupported):
		return newRefusal(unsupportedFormat(err), wire.NackRetryAfter, refusedDelay)
	case err != nil:
	case proof.Recipient != m.Sender || proof.RecipientKey != m.SenderKey:
		err = errors.New("the receipt is not signed by its sender")
	}
	if err != nil {
		return newRefusal(badSeal(err), wire.NackBadSeal, 0)
	}
	if err := r.acceptReceipt(ctx, m, proof); errs.Is(err, CodeBadSeal) {
		return newRefusal(errs.As(err), wire.NackBadSeal, 0)
	} else if err != nil {
		return refuseSender(errs.As(err), m.Attempt)
	}
	m.Body, m.receipt = nil, &Receipt{
		Mailbox: proof.Mailbox, ID: proof.MessageID, Outcome: ReceiptAcknowledged, At: proof.At,
		Proof: proof, carrier: m,
	}
	return nil
}
