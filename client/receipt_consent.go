package client

import (
	"context"

	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/pinstore"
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
	reply, record, err := c.fetchUnpinnedRecord(ctx, mailbox)
	if record == nil {
		return false, err
	}
	owner := pinstore.NewClaim(record.Owner().Subject, record.Owner().Key, "", reply.Lineage())
	return mailboxkeys.ConsentOf(mailbox, reply, &owner) != mailboxkeys.ConsentNone, nil
}
