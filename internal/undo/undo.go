// Package undo writes the messages of one mailbox in a backup to an export file, without a cluster.
//
// Messages and keyrings stay sealed to their owner. The package uses package envelope only to sign the file, which is
// why it is not a part of package broker.
//
//   - search.go: which backup has the mailbox
//   - erasures.go: whether a ledger forbids it
//   - undo.go: writing the file
package undo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/export"
	"github.com/sealmq/sealmq/wire"
)

var (
	// ErrNoMailbox means that the backups that were searched have no mailbox of the name.
	ErrNoMailbox = errors.New("no such mailbox")
	// ErrNoSecret means that a backup has the mailbox, and that its secret is no longer at the destination.
	ErrNoSecret = errors.New("its secret is gone")
	// ErrErased means that the mailbox was erased, or a later one of its name.
	ErrErased = errors.New("erased")
	// ErrUnnamed means that a mailbox was erased whose name no backup has, so that it may be this one.
	ErrUnnamed = errors.New("an erasure cannot be ruled out")
	// ErrScratch means that no directory can be made in the scratch space.
	ErrScratch = errors.New("the scratch space cannot be used")
)

// Options say what is exported.
type Options struct {
	Store  destination.Store
	Series *backup.Series // at Store
	Expect backup.Head
	Keys   []*backup.Key

	Mailbox string
	// Number chooses the backup. Without it, the newest that has the mailbox is taken: of those whose recovery point
	// is before Before, unless that is zero.
	Number uint64
	Before time.Time

	// Scratch is the directory in which the rows of the mailbox lie for a while, encrypted.
	Scratch string
	// Progress is called with each backup that is searched, and then with the messages that are written so far.
	Progress func(backup, messages uint64)
}

// Result describes an export.
type Result struct {
	Backup    *backup.List // has only the objects that could be needed
	SecretsOf uint64       // the backup that the secret and the keyring are from
	Signer    string       // the fingerprint of the key that signed the file, and that nobody has any more

	ID      [16]byte
	Owner   string
	Created time.Time
	Keys    bool // the file has the owner's keyring

	// Messages counts all in the file. The next three are among them, and an expired one may be delayed or dead, too.
	Messages, Delayed, Dead, Expired uint64
	// LeftOut counts the messages and pieces that the backup names and does not hold.
	LeftOut uint64

	// Earlier is the newest backup with a mailbox of this name that was removed before this one was created, 0 if none
	// was found. Unsearched says that there may be one all the same.
	Earlier    uint64
	Unsearched bool
}

// Export writes an export with one mailbox to w. After an error, what was written is no export, and readers refuse it.
func Export(ctx context.Context, w io.Writer, o Options) (*Result, error) {
	dir, err := os.MkdirTemp(o.Scratch, "sealmq-export-*")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrScratch, err)
	}
	defer os.RemoveAll(dir)
	s := &search{Options: o}
	x, err := s.find(ctx)
	if err != nil {
		return nil, err
	}
	mb := &x.Mailbox
	r := &Result{
		Backup: x.Backup.List, SecretsOf: x.Backup.Secrets.Number, ID: mb.ID, Owner: mb.Owner,
		Created: time.UnixMilli(mb.CreatedMillis),
	}
	if o.Number == 0 {
		r.Earlier, r.Unsearched = s.earlier(ctx, mb)
	}
	if err := x.Use(ctx, dir, o.Keys[0], func() error { return r.write(ctx, w, x, o.Progress) }); err != nil {
		return nil, err
	}
	return r, nil
}

// write writes the file that the owner would have exported at the recovery point, but for its signer. So an import
// takes both for the same source, and stores no message twice.
func (r *Result) write(ctx context.Context, w io.Writer, x *node.Extract, progress func(_, _ uint64)) error {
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
		r.Keys, keyring = true, x.Secret.Keyring
	}
	signer, err := envelope.NewIdentity("backup-export")
	if err != nil {
		return err
	}
	r.Signer = envelope.Fingerprint(signer.PublicKey())
	out, now := export.NewWriter(w, signer), time.Now()
	if err := cmp.Or(
		out.Block(export.BlockOrigin, export.Origin(x.Backup.Series.Cluster[:], x.Backup.Summary.Incarnation)),
		out.Block(export.BlockMailbox, export.Mailbox(&info, record, mb.SignedLife, keyring)),
	); err != nil {
		return err
	}
	r.LeftOut, err = server.ExtractPages(ctx, x, func(page *wire.PeekReply) error {
		for i := range page.Items {
			r.count(&page.Items[i], now)
		}
		progress(r.Backup.Number, r.Messages)
		payload = page.Append(payload[:0])
		return out.Block(export.BlockMessages, payload)
	})
	if err = cmp.Or(err, context.Cause(ctx)); err != nil {
		return err
	}
	return cmp.Or(out.Block(export.BlockEnd, nil), out.Close())
}

func (r *Result) count(it *wire.StoredItem, now time.Time) {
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
