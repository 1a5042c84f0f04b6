package client

import (
	"context"
	"io"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/export"
	"github.com/sealmq/sealmq/wire"
)

// This file has what a client with a prepared key does about a switch that has stopped halfway.

func (h identityHost) ListMailboxesOf(ctx context.Context, key [32]byte, after string, limit int,
) (names []string, next string, err error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var page wire.KeyLookupReply
	lookup := &wire.KeyLookup{By: wire.LookupIdentityKey, IdentityKey: key, After: after, Limit: uint32(limit)}
	err = h.callSlot(ctx, 0, lookup, &page)
	for _, item := range page.Items {
		names = append(names, item.Name)
	}
	return names, page.Next, err
}

func (h identityHost) ContinueSwitch(ctx context.Context, name string) error {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	box, err := h.borrowMailbox(name)
	if err != nil {
		return err
	}
	return h.retry(ctx, box.keys.ContinueSwitch)
}

// unfinishedSwitchError returns the error of an export that meets a mailbox which a switch has not transferred yet.
func unfinishedSwitchError() *Error {
	e := errs.New(CodeKeyChanged, nil, "the switch to the prepared key has not transferred the mailbox yet")
	e.Hint = "Finish replacing the key, and then repeat the export: sealmq --context FILE id rekey --switch --yes"
	return e
}

// checkNotSwitched returns an error if a key that has signed an export, or a record in it, is the prepared one. An
// import would give the mailboxes back to the former key, which partners refuse.
func (c *Client) checkNotSwitched(signer [32]byte) error {
	if !c.self.IsPreparedKey(signer) {
		return nil
	}
	e := errs.New(CodePreconditionFailed, nil, "the export is from after a switch to the prepared key %s",
		envelope.Fingerprint(signer))
	e.Hint = "Replace the key in this cluster too, and then repeat the import: sealmq --context FILE id rekey " +
		"--switch --yes"
	return e
}

// checkExportNotSwitched is checkNotSwitched for the signer of a file. It leaves other errors to whoever reads that.
func (c *Client) checkExportNotSwitched(ctx context.Context, file io.ReadSeeker) error {
	c.self.LookForSwitch(ctx, 0)
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return nil
	}
	r, err := export.NewReader(file)
	if err != nil {
		return nil
	}
	return c.checkNotSwitched(r.Signer())
}
