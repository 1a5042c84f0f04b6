package client

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/export"
	"github.com/sealmq/sealmq/wire"
)

// exportedMailbox is a mailbox in an export, with what the client has found out about its keys.
type exportedMailbox struct {
	*export.Description
	closed bool           // The keyring is sealed to a former identity key, which no file has.
	opened *keystore.Ring // the keys in the keyring
}

// loadRing returns the private keys of the mailbox that an identity has, from the export and from its key store.
func (m *exportedMailbox) loadRing(o *Options) (*keystore.Ring, error) {
	ring := &keystore.Ring{Mailbox: m.Info.ID, Name: m.Info.Name}
	if opened, err := o.Identity.OpenKeyring(m.Info.ID, m.Keyring); err == nil {
		if ring, err = keystore.ParseRing(opened); err != nil {
			return nil, explainExportError(&export.DamageError{Err: err})
		}
	} else if m.BelongedToOtherKey(o.Identity) && len(m.Keyring) > 0 { // else they are another identity's
		// The keyring in a backup may be newer than the key record.
		former, _, err := o.former.OpenAnyRing(o.Identity, m.Record.Owner().Key, m.Info.ID, m.Keyring)
		if err != nil {
			return nil, err
		}
		m.closed, ring = former == nil, cmp.Or(former, ring)
	}
	m.opened = ring
	local, err := o.KeyStore.store.Look(m.Info.ID)
	if err != nil {
		return nil, errs.New(CodeConfig, err, "")
	}
	ring, _ = ring.With(local, m.Record)
	if m.BelongedToOtherKey(o.Identity) {
		ring = ring.FormerlyOf(m.Record)
	}
	if len(ring.Keys) == 0 && m.closed {
		return nil, mailboxkeys.NeedsFormerKey(m.Record.Owner().Key)
	}
	if len(ring.Keys) == 0 && m.Record != nil {
		e := errs.New(CodeNoKey, nil, "this identity has no keys for a mailbox, in the export or in the key store")
		e.Hint = "Use the identity.key and the keyring directory of the mailbox's owner, " + m.Record.Owner().Subject
		return nil, e
	}
	return ring, nil
}

// An exportVisitor is called with each mailbox, and returns what to call with the pages of its messages.
type exportVisitor func(*exportedMailbox) (pageVisitor, error)

type pageVisitor func(*wire.PeekReply) error

func skipPages(*wire.PeekReply) error { return nil }

// writeError returns the error for a failed write of an export, or nil.
func writeError(err error) error {
	if err == nil {
		return nil
	}
	return errs.New(CodeConfig, err, "writing the export")
}

// readExport goes through the chosen mailboxes twice: with check, and if the whole export is in order, with visit.
func readExport(ctx context.Context, file io.ReadSeeker, as *Options, o *TransferOptions,
	check, visit exportVisitor) error {
	if as.Identity == nil {
		return errs.New(CodeConfig, nil, "reading an export needs an identity")
	}
	missing := slices.Clone(o.Mailboxes)
	err := walkExport(ctx, file, as.Identity, o, func(m *exportedMailbox) (pageVisitor, error) {
		missing = slices.DeleteFunc(missing, func(name string) bool { return name == m.Info.Name })
		return check(m)
	})
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return errs.New(CodeNotFound, nil, "%d of the selected mailboxes are not in the export", len(missing))
	}
	return walkExport(ctx, file, as.Identity, o, visit)
}

// walkExport reads an export from its start, checks its signer, and calls visit for each selected mailbox.
func walkExport(ctx context.Context, file io.ReadSeeker, self *envelope.Identity, o *TransferOptions,
	visit exportVisitor) error {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return explainExportError(&export.FileError{Err: err})
	}
	r, err := export.NewReader(file)
	if err != nil {
		return explainExportError(err)
	}
	if err := o.checkSigner(r.Signer(), self); err != nil {
		return err
	}
	var visitPage pageVisitor
	for ctx.Err() == nil {
		mailbox, page, err := r.Next()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return explainExportError(err)
		case page != nil:
			err = visitPage(page)
		case len(o.Mailboxes) == 0 || slices.Contains(o.Mailboxes, mailbox.Info.Name):
			visitPage, err = visit(&exportedMailbox{Description: mailbox})
		default:
			visitPage = skipPages
		}
		if err != nil {
			return err
		}
	}
	return errs.Ended(context.Cause(ctx), nil, false)
}

// explainExportError gives an error of an [export.Reader] its code and its advice.
func explainExportError(err error) (e *Error) {
	switch err := err.(type) {
	case *export.FileError:
		return errs.New(CodeConfig, err.Err, "reading the export")
	case *export.DamageError:
		e = errs.New(CodeBadSeal, err.Err, "the export is damaged or was modified")
		e.Hint = "Copy the file again, or create a new export"
		return e
	case export.VersionError:
		e = errs.New(CodeBadSeal, nil, "%v", err)
		e.Hint = "Update this program"
		return e
	}
	if err != export.ErrNotExport {
		return errs.New(CodeInternal, err, "")
	}
	e = errs.New(CodeBadSeal, nil, "%v", err)
	e.Hint = "Use the file exactly as sealmq export wrote it, without decompressing it"
	return e
}

// spoolError returns the error for a failure of an [export.Spool], or nil.
func spoolError(err error) error {
	if err == nil {
		return nil
	}
	e := errs.New(CodeConfig, err, "buffering the pieces of a large message")
	e.Hint = "Set TMPDIR to a directory with enough free space"
	return e
}
