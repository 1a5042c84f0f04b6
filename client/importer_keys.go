package client

import (
	"context"
	"io"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
)

// ImportKeys adds the private keys in an export to the mailboxes that it was made from, and imports no message. Use it
// if a thief has replaced their keyrings: the messages that are sealed to those keys open again, even if they are newer
// than the export. It returns the mailboxes that have gained a key. The client must own them, and needs the identity
// key from the time of the export. Senders never get these keys.
func (c *Client) ImportKeys(ctx context.Context, file io.ReadSeeker, o TransferOptions) (names []string, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, err
	}
	check := func(m *exportedMailbox) (pageVisitor, error) {
		_, err := c.loadExportedKeys(m)
		return skipPages, err
	}
	err = readExport(ctx, file, c.presentOptions(), &o, check, func(m *exportedMailbox) (pageVisitor, error) {
		gained, err := c.importKeysOf(ctx, m)
		if gained {
			names = append(names, m.Info.Name)
		}
		return skipPages, err
	})
	return names, err
}

// importKeysOf adds the exported keys of a mailbox to its present keyring, and reports whether any were new.
func (c *Client) importKeysOf(ctx context.Context, m *exportedMailbox) (gained bool, err error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	ring, err := c.loadExportedKeys(m)
	if err != nil || m.Record == nil {
		return false, err
	}
	box, err := c.mailbox(m.Info.Name)
	if err != nil {
		return false, err
	}
	known, err := box.resolve(ctx, 0)
	if err != nil {
		return false, err
	}
	if known.Ref.ID != m.Info.ID || !known.HasKeys() || !box.keys.Owns(known) {
		e := errs.New(CodePreconditionFailed, nil, "the mailbox was created anew, or has another identity key")
		e.Hint = "Read the export with sealmq unpack, or first take the mailbox back with sealmq mailbox reclaim"
		return false, e
	}
	return box.keys.AdoptEarlierKeys(ctx, known, ring)
}
