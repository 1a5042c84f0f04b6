// Package undo writes the messages of one mailbox in a backup to an export file, without a cluster.
//
// Messages and keyrings stay sealed to their owner. The package needs package envelope only to sign the file, and that
// dependency is why it is not part of package broker.
package undo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/export"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/wire"
)

var (
	// ErrNoMailbox means that none of the searched backups contains a mailbox with the name.
	ErrNoMailbox = errors.New("no such mailbox")
	// ErrNoSecret means that a backup contains the mailbox, but its secret is no longer at the destination.
	ErrNoSecret = errors.New("its secret is gone")
	// ErrErased means that the mailbox, or a later mailbox with the same name, was erased.
	ErrErased = errors.New("erased")
	// ErrUnnamed means that a mailbox was erased whose name is in no backup, so it may be the requested one.
	ErrUnnamed = errors.New("an erasure cannot be ruled out")
	// ErrScratch means that a directory cannot be created in the scratch space.
	ErrScratch = errors.New("the scratch space cannot be used")
)

// Options select what to export.
type Options struct {
	Store  destination.Store
	Series *backup.Series // a series in Store
	Expect backup.Head
	Keys   []*backup.Key

	Mailbox string
	// Number selects the backup. If it is 0, Export uses the newest backup that contains the mailbox. If Before is set,
	// it considers only backups with an earlier recovery point.
	Number uint64
	Before time.Time

	// Omit, if set, chooses the ledger entries that do not apply to the selected backup.
	Omit func(all []restore.LedgerItem) ([]restore.LedgerItem, error)

	// Scratch is the directory in which the mailbox's rows are stored temporarily, encrypted.
	Scratch string
	// Progress is called for each backup that is searched, and then with the number of messages written so far.
	Progress func(backup, messages uint64)
}

// Result describes an export.
type Result struct {
	Backup    *backup.List // lists only the objects that the export could need
	SecretsOf uint64       // the backup that supplied the secret and the keyring
	Signer    string       // the fingerprint of the throwaway key that signed the file

	ID      [16]byte
	Owner   string
	Created time.Time
	Keys    bool // the file contains the owner's keyring

	// Messages counts all messages in the file. The other three are subsets. An expired message may also be delayed or
	// a dead letter.
	Messages, Delayed, Dead, Expired uint64
	// Retained is the subset of Messages that had been acknowledged.
	Retained uint64
	// LeftOut counts the messages and pieces that the backup refers to but does not contain.
	LeftOut uint64

	// Earlier is the newest backup that contains a previous mailbox with the same name, or 0 if none was found.
	// Unsearched is true if the search was incomplete, so that such a backup may still exist.
	Earlier    uint64
	Unsearched bool
}

// Export writes an export with one mailbox to w. After an error, the output is incomplete and readers reject it.
func Export(ctx context.Context, w io.Writer, o Options) (*Result, error) {
	dir, err := files.MkdirTemp(o.Scratch, "sealmq-export-*")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrScratch, err)
	}
	defer files.RemoveAll(dir)
	s := &search{Options: o}
	x, err := s.findExtract(ctx)
	if err != nil {
		return nil, err
	}
	mb := &x.Mailbox
	r := &Result{
		Backup: x.Backup.List, SecretsOf: x.Backup.Secrets.Number, ID: mb.ID, Owner: mb.Owner,
		Created: time.UnixMilli(mb.CreatedMillis),
	}
	if o.Number == 0 {
		r.Earlier, r.Unsearched = s.findEarlierBackup(ctx, mb)
	}
	if err := x.Use(ctx, dir, o.Keys[0], func() error { return r.writeExport(ctx, w, x, o.Progress) }); err != nil {
		return nil, err
	}
	return r, nil
}

// writeExport writes the export file that the owner would have written at the recovery point, except for its signer. An
// import therefore takes both for the same source, and stores no message twice.
func (r *Result) writeExport(ctx context.Context, w io.Writer, x *restore.Extract, progress func(_, _ uint64)) error {
	mb := &x.Mailbox
	info, err := server.ExtractInfo(x)
	if err != nil {
		return err
	}
	var record, keyring, payload []byte
	if mb.KeyVersion > 0 {
		if record, err = x.Rows.KeyRecord(mb.Number, mb.KeyVersion); err != nil {
			return err
		}
	}
	if x.Secret.KeyringVersion > 0 && machine.SettingsOf(mb)[machine.SettingKeys] == machine.KeysCluster {
		r.Keys, keyring = true, server.CurrentKeyring(x.Secret.Keyring)
	}
	labels, err := x.Rows.Labels(mb.Number)
	if err != nil {
		return err
	}
	signer, err := envelope.NewIdentity("backup-export")
	if err != nil {
		return err
	}
	r.Signer = envelope.Fingerprint(signer.PublicKey())
	out, now := export.NewWriter(w, signer), time.Now()
	if err := cmp.Or(
		out.Block(export.BlockOrigin, export.Origin(x.Backup.Series.Cluster[:], x.Backup.Summary.Incarnation)),
		out.Block(export.BlockMailbox, export.Mailbox(&info, record, mb.SignedTTL, keyring, labels)),
	); err != nil {
		return err
	}
	r.LeftOut, err = server.ExtractPages(ctx, x, func(page *wire.PeekReply) error {
		for i := range page.Items {
			r.countMessage(&page.Items[i], now)
		}
		r.Retained += uint64(len(page.Acked()))
		progress(r.Backup.Number, r.Messages)
		payload = page.Append(payload[:0])
		return out.Block(export.BlockMessages, payload)
	})
	err = cmp.Or(err, context.Cause(ctx))
	if err != nil {
		return err
	}
	return cmp.Or(out.Block(export.BlockEnd, nil), out.Close())
}

// countMessage adds a stored item to the counts of all, dead, delayed and expired messages. It skips the pieces of
// large messages.
func (r *Result) countMessage(it *wire.StoredItem, now time.Time) {
	header, _, _ := wire.CutClearHeader(it.Body)
	if link, _ := header.Link(); link.Piece {
		return
	}
	r.Messages++
	if it.Dead != 0 {
		r.Dead++
	} else if it.DueMillis > now.UnixMilli() {
		r.Delayed++
	}
	if int64(it.NotAfterMinutes)*60 <= now.Unix() {
		r.Expired++
	}
}
