package workload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/manage/undo"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	exportUnpacked    = world.Declare("export unpacked")
	mailboxImported   = world.Declare("mailbox imported")
	importedInStages  = world.DeclareRare("import continued after a full mailbox")
	mailboxRecovered  = world.DeclareRare("mailbox recovered from a backup")
	importedAfterKeys = world.DeclareRare("mailbox imported after a rekey")
)

// An export is an export file with one mailbox.
type export struct {
	file   []byte
	signer string // the fingerprint of the key that has signed the file
	call   *model.Call
}

// importInto is one run of "sealmq import". It returns how many messages it has stored.
func (x *export) importInto(ctx context.Context, b *mailbox) (stored uint64, err error) {
	all, err := b.owner.client().Import(ctx, bytes.NewReader(x.file),
		client.TransferOptions{Signer: x.signer, Timeout: 3 * time.Second})
	for _, transfer := range all {
		stored += transfer.Messages
	}
	return stored, err
}

// fillPrivate creates a mailbox with all kinds of messages. It waits through other operations and faults until it is
// erased or exported.
func (t *turn) fillPrivate() {
	s := model.Settings{TTL: longTTL, Failures: 2, Strict: t.chance(25), Continue: t.chance(50),
		Keep: pick(t, []time.Duration{0, longTTL}), Signs: t.chance(50)}
	b, ok := t.create(pick(t, t.owners), "private", s)
	if !ok {
		return
	}
	for range 3 + t.rng.IntN(4) {
		if !t.send(t.anySender(), b) {
			break
		}
	}
	if t.chance(50) {
		t.sendEvents(b, 4)
	}
	for range t.rng.IntN(3) {
		t.receive(b)
	}
	if t.chance(75) {
		t.relabel(b, 1)
	}
	t.operator.private = append(t.operator.private, b)
}

// takePrivate returns the oldest private mailbox, and creates one for a later operation.
func (t *turn) takePrivate() (*mailbox, bool) {
	o := &t.operator
	for range 2 - len(o.private) {
		t.fillPrivate()
	}
	if len(o.private) == 0 {
		return nil, false
	}
	b := o.private[0]
	o.private = o.private[1:]
	return b, true
}

// export is "sealmq export" by the mailbox's owner. It returns nil if the schedule has ended.
func (t *turn) export(b *mailbox) *export {
	x := &export{signer: t.fingerprint(b.owner)}
	if !t.repeat("exporting "+b.name, func(ctx context.Context) error {
		var file bytes.Buffer
		x.call = t.model.Snapshot()
		_, err := b.owner.client().Export(ctx, &file, client.TransferOptions{Mailboxes: []string{b.name}})
		x.call.End(outcome(err))
		x.file = file.Bytes()
		return err
	}) || !t.unpack(b, x) {
		return nil
	}
	return x
}

// unpack is "sealmq unpack". Every message must open, and the model judges which ones the export contains.
func (t *turn) unpack(b *mailbox, x *export) bool {
	var labels []string
	o, err := b.owner.identity.Deploy()
	if !t.must("deploying "+b.owner.name, err) {
		return false
	}
	err = client.Unpack(t.ctx, o, bytes.NewReader(x.file),
		client.TransferOptions{Signer: x.signer, Unverified: true}, func(m *client.Unpacked) (err error) {
			body := m.Body
			if err = m.Err; err == nil && m.Large != nil {
				body, err = io.ReadAll(m.Large)
			}
			if err != nil {
				return fmt.Errorf("message %d: %w", m.Seq, err)
			}
			labels = append(labels, label(body))
			return nil
		})
	if !t.must("unpacking "+b.name, err) {
		return false
	}
	t.model.Exported(b.name, x.call, labels)
	t.world.Count(exportUnpacked)
	return true
}

// exportStanding exports a mailbox in the middle of its traffic.
func (t *turn) exportStanding() { t.export(t.anyMailbox()) }

// removeSurely deletes a mailbox, however many attempts that takes.
func (t *turn) removeSurely(b *mailbox) bool {
	return t.repeat("deleting "+b.name, func(context.Context) error {
		if !t.remove(b) {
			return errors.New("the deletion is not confirmed")
		}
		return nil
	})
}

// importSurely repeats an import until it is complete. If the mailbox is full, its owner receives first. One more
// repetition must then store nothing. importSurely returns how often the mailbox was full.
func (t *turn) importSurely(b *mailbox, x *export) (full int, ok bool) {
	call := t.model.Import(b.name, x.call)
	ok = t.repeat("importing "+b.name, func(ctx context.Context) error {
		_, err := x.importInto(ctx, b)
		if errors.Is(err, client.CodeFull) && b.settings.MaxMessages > 0 {
			full++
			t.consume(b)
		}
		return err
	})
	if !ok {
		return full, false
	}
	call.End(model.Succeeded)
	if m, exists := t.show(b.name); !exists || m.Dropped > 0 {
		t.must("importing "+b.name, fmt.Errorf("the mailbox is missing, or messages were dropped: %+v", m))
	}
	t.checkLabels(b)
	t.browse(b, model.Query{})
	t.receive(b)
	return full, t.repeat("importing "+b.name+" again", func(ctx context.Context) error {
		stored, err := x.importInto(ctx, b)
		if stored > 0 {
			t.world.Failf("a repeated import has stored %d messages in %s again", stored, b.name)
		}
		return err
	})
}

// reimport exports a private mailbox, deletes it and imports it. Its owner is sometimes rekeyed in between.
func (t *turn) reimport() {
	b, ok := t.takePrivate()
	if !ok {
		return
	}
	x := t.export(b)
	if x == nil {
		return
	}
	t.consume(b) // The import brings these messages back.
	if !t.removeSurely(b) {
		return
	}
	rekeyed := t.chance(25) && t.rekeyService(b.owner)
	if _, ok := t.importSurely(b, x); !ok {
		return
	}
	t.send(t.anySender(), b)
	if t.world.Count(mailboxImported); rekeyed {
		t.world.Count(importedAfterKeys)
	}
}

// importInStages imports two exports whose messages together exceed the limit of a mailbox with overflow=drop-oldest.
// The second import must stop at the limit, and continue once there is space.
func (t *turn) importInStages() {
	const limit = 3
	b, ok := t.create(pick(t, t.owners), "staged", model.Settings{MaxMessages: limit, DropOldest: true})
	var exports []*export
	for ok && len(exports) < 2 {
		for sent := 0; sent < limit && t.sendPlain(t.anySender(), b); {
			sent++
		}
		x := t.export(b)
		exports, ok = append(exports, x), x != nil
		for ok && t.consume(b) > 0 {
		}
	}
	if !ok || !t.removeSurely(b) {
		return
	}
	for _, x := range exports {
		full, ok := t.importSurely(b, x)
		if !ok {
			return
		} else if full > 0 {
			t.world.Count(importedInStages)
		}
	}
}

// recoverMailbox follows "Recover one mailbox" in docs/operating/disaster-recovery.md.
func (t *turn) recoverMailbox() {
	b, ok := t.takePrivate()
	if !ok || !t.backUp() {
		return
	}
	t.consume(b)
	if !t.removeSurely(b) {
		return
	}
	var file bytes.Buffer
	var result *undo.Result
	latest := t.operator.backups.latest
	for result == nil {
		_, head, ok := t.backupStatus()
		if !ok {
			return
		}
		var err error
		result, err = t.exportFromBackup(&file, b.name, latest.number, head)
		if errors.Is(err, undo.ErrUnnamed) && t.backUp() { // The next backup has the name of the erased mailbox.
			file.Reset()
		} else if !t.must("exporting "+b.name+" from a backup", err) {
			return
		}
	}
	x := &export{file: file.Bytes(), signer: result.Signer, call: latest.call}
	if !t.unpack(b, x) {
		return
	}
	if _, ok := t.importSurely(b, x); ok {
		t.world.Count(mailboxRecovered)
	}
}

// exportFromBackup is "sealmq backup export". The number 0 searches all backups.
func (t *turn) exportFromBackup(w io.Writer, name string, number uint64, head backup.Head) (r *undo.Result, err error) {
	err = t.withSeries(func(store destination.Store, series *backup.Series) (err error) {
		r, err = undo.Export(t.ctx, w, undo.Options{
			Store: store, Series: series, Expect: head, Keys: []*backup.Key{t.operator.backups.key},
			Mailbox: name, Number: number, Scratch: t.world.Scratch, Progress: func(uint64, uint64) {},
		})
		return err
	})
	return r, err
}
