package client

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/wire"
)

// ReceiptTo asks for a [Receipt] that says how the message ended. The receipt arrives in mailbox, which the sender must
// own and should use for nothing else. A fan-out gets one receipt from each mailbox. Nodes can see which messages ask
// for a receipt, and where it goes.
//
// If the recipient has agreed to it with [SignedReceiptsSetting], its acknowledgement is signed. All other receipts are
// only the cluster's word, and arrive only if mailbox is set to [OpensReceipts]. If neither kind of receipt could
// arrive, the send fails with [CodeReceiptUndeliverable]. If mailbox does not exist or has another owner, it fails with
// [CodeReceiptMailbox].
func ReceiptTo(mailbox string) SendOption {
	return func(p *Pending) { p.options().receipt = &receiptRequest{mailbox: mailbox} }
}

// receiptRequest is a message's request for a receipt. It is never modified, because the recipients of a fan-out share
// it.
type receiptRequest struct {
	mailbox string
	ref     wire.MailboxRef // zero until requestReceipt has found the mailbox
}

// addTo puts the request into the header of a message. r may be nil.
func (r *receiptRequest) addTo(h *wire.ClearHeader) {
	if r != nil {
		h.SetReceiptTo(r.ref)
	}
}

// requestReceipt finds the receipt mailbox of a message for b, if the message asks for a receipt. o may be nil.
//
// It refuses a message for which no receipt can arrive.
func (b *mailbox) requestReceipt(ctx context.Context, o *sendOptions) error {
	if o == nil || o.receipt == nil {
		return nil
	}
	home, err := b.c.mailbox(o.receipt.mailbox)
	if err != nil {
		return err
	}
	defer b.requireOwner(o.owner)()
	ref, err := b.checkReceiptRoute(ctx, home, recordFresh)
	if errs.Is(err, CodeReceiptMailbox) || errs.Is(err, CodeReceiptUndeliverable) {
		ref, err = b.checkReceiptRoute(ctx, home, 0) // a setting may just have changed
	}
	o.receipt = &receiptRequest{home.name, ref}
	return err
}

// checkReceiptRoute returns the reference of home, if receipts for the messages of b can arrive there.
func (b *mailbox) checkReceiptRoute(ctx context.Context, home *mailbox, fresh time.Duration,
) (none wire.MailboxRef, _ error) {
	own, err := home.resolve(ctx, fresh)
	switch {
	case errs.Is(err, CodeNotFound):
		e := errs.New(CodeReceiptMailbox, nil, "the receipt mailbox does not exist")
		e.Hint = "Create it: sealmq mailbox create " + home.name + " --set opens=receipts"
		return none, e
	case errs.Is(err, CodePermissionDenied), err == nil && own.Owner != b.c.Principal():
		e := errs.New(CodeReceiptMailbox, nil, "the receipt mailbox does not belong to the sender")
		e.Hint = "Name a mailbox that you own. To create one: sealmq mailbox create NAME --set opens=receipts"
		return none, e
	case err != nil:
		return none, err
	case own.Forms&OpensReceipts != 0:
		return own.Ref, nil
	}
	known, err := b.resolve(ctx, fresh)
	if err != nil {
		return none, b.c.explainDenial(b.name, wire.ActionSend, err)
	}
	if known.Consent == mailboxkeys.ConsentNone {
		e := errs.New(CodeReceiptUndeliverable, nil,
			"the recipient does not sign receipts, and the receipt mailbox does not accept the cluster's receipts")
		e.Hint = "Run: sealmq mailbox set " + home.name + " opens=" + (own.Forms | OpensReceipts).String() +
			". Or ask " + known.Owner + " to run: sealmq mailbox set " + b.name + " receipts=signed"
		return none, e
	}
	return own.Ref, nil
}

// forgetMailbox makes the next message look up the receipt mailbox again, because a node does not know it by this id.
func (r *receiptRequest) forgetMailbox(c *Client) {
	if home, err := c.mailbox(r.mailbox); err == nil {
		home.markOutdated(r.ref)
	}
}
