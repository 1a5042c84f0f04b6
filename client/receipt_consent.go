package client

import (
	"context"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// SignedReceiptsSetting sets whether the owner's receivers sign a receipt when they acknowledge a message whose sender
// has asked for one (receipts=signed). A signed receipt proves to a third party that the owner got the message, and it
// cannot be withdrawn. Only the owner can change this setting. The owner signs it, so that no node can turn it on.
// Running receivers notice a change within 5 seconds.
func SignedReceiptsSetting(sign bool) Setting {
	if sign {
		return Setting{Setting: wire.SettingReceipts, Value: wire.ReceiptsSigned}
	}
	return Setting{Setting: wire.SettingReceipts, Value: wire.ReceiptsUnsigned}
}

// SignsReceipts reports whether the owner of a mailbox has agreed to sign receipts; see [SignedReceiptsSetting]. It is
// false despite that setting if the identity that agreed was lost and replaced, until the owner sets it again.
func (c *Client) SignsReceipts(ctx context.Context, mailbox string) (bool, error) {
	reply, record, err := c.unpinnedRecord(ctx, mailbox)
	if record == nil {
		return false, err
	}
	owner := pinstore.NewClaim(record.Owner().Subject, record.Owner().Key, "", reply.Lineage())
	return consentOf(mailbox, reply, &owner) != consentNone, nil
}

// consent says which key of a mailbox's owner has agreed to sign receipts.
type consent uint8

const (
	consentNone consent = iota
	consentCurrent
	consentFormer
)

// consentOf verifies the consent in a reply. A former key's consent counts, so that rekeying, a restore from before the
// rekeying and the import of an old export all keep it. owner may be nil.
func consentOf(mailbox string, reply *wire.ResolveReply, owner *pinstore.Claim) consent {
	signed := reply.ReceiptConsent()
	if signed == nil || owner == nil {
		return consentNone
	}
	if envelope.VerifyReceiptConsent(signed, owner.Key, mailbox, reply.ID) == nil {
		return consentCurrent
	}
	for _, step := range owner.Lineage.Steps {
		if envelope.VerifyReceiptConsent(signed, step.From, mailbox, reply.ID) == nil {
			return consentFormer
		}
	}
	return consentNone
}

// needsConsent reports whether settings turn signed receipts on.
func needsConsent(settings []Setting) bool {
	return valueOf(settings, wire.SettingReceipts) == wire.ReceiptsSigned
}

// signConsent adds the owner's consent to a request that turns signed receipts on.
func (b *mailbox) signConsent(ctx context.Context, m *wire.MailboxSet) error {
	if !needsConsent(m.Settings) {
		return nil
	}
	known, err := b.resolve(ctx, 0)
	if err != nil {
		return b.c.lacksOn(b.name, wire.ActionManage, err)
	}
	if !b.owns(known) {
		e := errs.New(CodePermissionDenied, nil, "receipts=signed must be signed by the mailbox owner, %q", known.Owner)
		e.Hint = "Change the setting as the owner"
		return e
	}
	m.SetReceiptConsent(b.c.identity().SignReceiptConsent(b.name, m.ID))
	return nil
}

// renewSignatures makes the current key of the client's identity sign the settings of its own mailbox that a former key
// has signed. A consent would otherwise lapse when the former key drops out of the lineage.
func (b *mailbox) renewSignatures(ctx context.Context, known *resolved) (*resolved, error) {
	known, err := b.renewTTL(ctx, known)
	if err == nil {
		known, err = b.renewExtension(ctx, known)
	}
	if err != nil || known.Consent != consentFormer || !b.owns(known) {
		return known, err
	}
	if may, err := b.loadAllowed(ctx, known); err != nil || !may.receipts {
		return known, err
	}
	if err := b.signAndSet(ctx, known.Ref.ID, []Setting{SignedReceiptsSetting(true)}); err != nil {
		return known, err
	}
	fresh, err := b.resolving.Fresh(ctx, b.c.transport, b.fetchRecord)
	if err != nil {
		return known, err
	}
	return fresh, nil
}
