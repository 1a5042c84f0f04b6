package client

import (
	"cmp"
	"context"
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/internal/export"
	"github.com/sealmq/sealmq/wire"
)

// An importer brings in one mailbox. Each of its steps can be repeated.
type importer struct {
	*exportedMailbox
	c       *Client
	o       *TransferOptions
	counts  *Transfer
	through uint64   // the source's numbers up to this one are dealt with
	clashes []uint32 // epochs for which the mailbox has another key here

	contents *export.Contents
	before   uint64 // what through was when this import began

	ring     *keystore.Ring    // the private keys of the exported mailbox
	sessions map[[16]byte]bool // those whose senders were looked at
	senders  map[namedKey]bool

	dead map[MessageID][]uint64 // the dead letters of the mailbox that the export has not matched so far
}

// call sends a request to the group of the imported mailbox.
func (in *importer) call(ctx context.Context, m, reply wire.Message) error {
	return in.c.callSlot(ctx, in.Ref().Slot, m, reply)
}

// prepare makes the mailbox ready for messages. It keeps its id and name, to which they are sealed.
func (in *importer) prepare(whole context.Context) error {
	ctx, stop := in.o.requestContext(whole)
	defer stop()
	ring, err := in.c.loadExportedKeys(in.exportedMailbox)
	if err != nil {
		return err
	}
	in.ring, in.sessions, in.senders = ring, map[[16]byte]bool{}, map[namedKey]bool{}
	if err = in.claimMailbox(ctx); errs.Is(err, CodeMailboxGone) {
		if err = in.createMailbox(ctx); err == nil {
			err = in.claimMailbox(ctx)
		}
	}
	if errs.Is(err, CodeExists) {
		return importConflict("a mailbox with this name already exists, and was not imported from the same source")
	} else if err != nil {
		return err
	}
	if err := in.importSettings(ctx); err != nil || in.Record == nil {
		return err
	}
	if err := in.importKeys(ctx, ring); err != nil {
		return err
	}
	return in.listDead(whole)
}

// importConflict returns the error for an existing mailbox that prevents an import.
func importConflict(why string) error {
	e := errs.New(CodeExists, nil, "%s", why)
	e.Hint = "Check that the context names the right cluster. If it does, read the messages with sealmq unpack, or " +
		"drain and delete the existing mailbox and import again"
	return e
}

// claimMailbox marks the mailbox as imported from this source, and asks how far earlier imports have got.
func (in *importer) claimMailbox(ctx context.Context) error {
	var reply wire.ImportReply
	err := in.call(ctx, &wire.Import{Mailbox: in.Ref(), Source: in.Source}, &reply)
	in.through, in.before = reply.Through, reply.Through
	return err
}

// createMailbox creates the mailbox with the name and ID that it has in the export.
func (in *importer) createMailbox(ctx context.Context) error {
	var reply wire.MailboxCreateReply
	err := in.call(ctx, &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: in.Info.Name, ID: in.Info.ID}}}, &reply)
	switch {
	case err != nil, len(reply.Items) != 1, reply.Items[0].Code == wire.CodeOK:
		return err
	case reply.Items[0].Code == wire.CodeMailboxGone:
		e := errs.New(CodeMailboxGone, nil, "the mailbox was erased in this cluster, and cannot be imported")
		e.Hint = "Select only the other mailboxes in the export, if there are any"
		return e
	case reply.Items[0].Code == wire.CodeExists:
		return importConflict("a different mailbox with this name exists, and the messages are sealed to the original")
	}
	return in.c.notCreatedError(in.Info.Name, reply.Items[0].Code)
}

// importSettings gives the mailbox the exported settings, unless it has a key record: its owner may have changed them
// since. A pause is not imported, because the old mailbox is paused for the move.
func (in *importer) importSettings(ctx context.Context) error {
	here, err := in.c.ShowMailbox(ctx, in.Info.Name)
	if err != nil || here.RecordVersion != 0 {
		return err
	}
	settings := slices.DeleteFunc(settinglist.Ordered(in.Info.Settings()), func(s Setting) bool {
		return s.Setting == wire.SettingPause || s.Value == settinglist.ValueOf(here.Settings, s.Setting)
	})
	return in.putSettings(ctx, settings)
}

// putSettings sets settings with the signatures that the export has for them.
func (in *importer) putSettings(ctx context.Context, settings []Setting) error {
	if len(settings) == 0 {
		return nil
	}
	m := &wire.MailboxSet{Name: in.Info.Name, ID: in.Info.ID, Settings: settings}
	if m.Settings[0].Setting == wire.SettingLife && len(in.SignedTTL) > 0 {
		m.SetSignedLife(in.SignedTTL)
	}
	if mailboxkeys.NeedsConsent(m.Settings) {
		m.SetReceiptConsent(in.Info.ReceiptConsent()) // never a new one: the setting is only the old nodes' word
	}
	if mailboxkeys.ExtendsKeys(m.Settings) {
		m.SetExtension(in.Info.Extension())
	}
	return in.call(ctx, m, &wire.Done{})
}

// importKeys stores the private keys, and then publishes a key record.
func (in *importer) importKeys(ctx context.Context, ring *keystore.Ring) error {
	// Not the client's own mailbox, which may remember key records from before this one was deleted.
	box := newMailbox(in.c, in.Info.Name)
	known, err := box.resolve(ctx, 0)
	if err != nil {
		return err
	}
	if known.Ref == in.Ref() && in.c.self.IsNamesake(known.Signer) && in.c.self.IsFormerKey(known.Signer.Key) {
		// An earlier import has made the mailbox, and the identity has got a new key since.
		if err := box.keys.TakeBackImported(ctx, known); err != nil {
			return err
		}
		known = box.cachedView()
	}
	if known.Ref != in.Ref() || !box.keys.Owns(known) || known.Record != nil &&
		known.Record.Policy != in.Record.Policy {
		return importConflict("the mailbox has a different owner or policy in this cluster")
	}
	ring, in.clashes, err = box.keys.ImportRing(ctx, known, ring, in.opened)
	if err != nil {
		return errs.As(err)
	}
	known, err = box.keys.ImportRecord(ctx, known, in.Record, in.RawRecord, in.Cluster == in.c.Cluster())
	if err == nil {
		err = in.c.retry(ctx, func(ctx context.Context) error { return in.importLabels(ctx, box, known) })
	}
	if err == nil {
		_, err = box.keys.RenewSignatures(ctx, known)
	}
	if err != nil {
		return err
	}
	box.keys.NoteName(known, ring)
	box.keys.WarnOfUndoneChoices(known, ring)
	if used, err := in.c.mailbox(box.name); err == nil {
		used.markOutdated(known.Ref)
	}
	return nil
}

// importLabels stores the labels unless the mailbox has some, which its owner may have set since. Labels that do not
// verify are stored as they are, so that readers get an error and not an empty map.
func (in *importer) importLabels(ctx context.Context, box *mailbox, known *resolved) error {
	if len(in.Labels) == 0 {
		return nil
	}
	if known.Record == nil {
		return errs.New(CodePreconditionFailed, nil, "another client has interrupted the import of the mailbox's keys")
	}
	if stored, err := box.fetchLabels(ctx); err != nil || len(stored.Labels) > 0 {
		return err
	}
	signed, ok := in.c.countersign(in.Labels, in.Record.Owner().Key, box.name, known.Ref.ID)
	if !ok {
		signed = in.Labels
	}
	return box.putLabels(ctx, known, nil, signed)
}

// importPage imports a page. Pieces come only for a message that is still to be stored. Those that an earlier import
// has got past come again, because they may have expired since, or were left out for lack of their message.
func (in *importer) importPage(ctx context.Context, page *wire.PeekReply) error {
	defer func() { in.o.reportProgress(*in.counts) }()
	in.matchDead(page)
	var again, items []wire.StoredItem
	for _, it := range page.Items {
		link, message := export.LinkOf(it.Body), in.contents.Parts[it.Seq].Message
		switch {
		case link.Piece && message <= in.through:
		case link.Piece && it.Seq <= in.through:
			again = append(again, it)
		case !link.Piece && link != wire.Link{} && message == 0: // finish reports it
		case it.Seq > in.through:
			items = append(items, it)
		case !link.Piece:
			in.counts.Present++
		}
	}
	if err := in.sendItems(ctx, 0, page, again); err != nil {
		return err
	}
	return in.sendItems(ctx, in.through, page, items)
}

// sendItems imports items of a page whose numbers are above after.
func (in *importer) sendItems(ctx context.Context, after uint64, page *wire.PeekReply, items []wire.StoredItem) error {
	if len(items) == 0 {
		return nil
	}
	for i := range items {
		if header, _, _ := wire.CutClearHeader(items[i].Body); slices.Contains(in.clashes, header.Epoch) {
			return importConflict("the next messages are sealed to different keys than the mailbox has in this cluster")
		}
	}
	ctx, stop := in.o.requestContext(ctx)
	defer stop()
	var reply wire.ImportReply
	m := &wire.Import{Mailbox: in.Ref(), Source: in.Source, After: after, Inits: page.Inits, Items: items}
	origins, err := in.c.lineagesOf(page)
	if err != nil {
		return err
	}
	m.SetOrigins(origins)
	m.SetAcked(page.Acked())
	m.SetLastErrors(page)
	m.SetAfterGaps(page)
	m.SetPassed(page)
	if err := in.call(ctx, m, &reply); err != nil {
		return err
	}
	in.through = reply.Through
	left := len(in.remainingItems(items))
	in.counts.Messages += uint64(reply.Stored)
	in.counts.ReceiptsDropped += reply.ReceiptsDropped()
	in.counts.Expired += uint64(reply.Expired)
	in.counts.Present += uint64(max(0, export.CountMessages(items[:len(items)-left])-int(reply.Stored+reply.Expired)))
	if left == 0 && reply.Code == wire.CodeOK {
		return nil
	}
	return importRefused(cmp.Or(reply.Code, wire.CodeInternal))
}

// importRefused returns the error for a message that the mailbox has rejected during an import.
func importRefused(code wire.Code) error {
	e := errs.FromCode(code, 0, "the mailbox rejected the next message")
	e.Hint = "Raise its limits or TTL or unpause it with sealmq mailbox set, or receive from it. Then import again"
	if code == wire.CodeFull {
		e.Hint = "Raise its limits with sealmq mailbox set, and import again. Receiving from it makes room too, " +
			"unless it retains messages: an import deletes none of those"
	}
	if code == wire.CodePreconditionFailed {
		e.Detail, e.Hint = "the pieces of the next message were removed during the import", "Import again"
	}
	return e
}

// importOpenGaps passes on the gaps that follow all messages of the export.
func (in *importer) importOpenGaps(ctx context.Context) error {
	m := &wire.Import{Mailbox: in.Ref(), Source: in.Source, After: in.through}
	m.SetOpenGaps(&in.Info)
	if len(m.Options) == 0 {
		return nil
	}
	ctx, stop := in.o.requestContext(ctx)
	defer stop()
	return in.call(ctx, m, &wire.ImportReply{})
}

// finish completes the import after its last page, and reports where the mailbox differs from the export.
func (in *importer) finish(ctx context.Context) error {
	if err := in.importOpenGaps(ctx); err != nil {
		return err
	}
	if in.o.Unmatched != nil && in.before > 0 {
		if err := in.reportUnmatched(ctx); err != nil {
			return err
		}
	}
	in.reportDead()
	incomplete := in.contents.Incomplete
	if len(incomplete) == 0 {
		return nil
	}
	e := errs.New(CodeBadSeal, nil, "%d large message(s) were skipped because the export lacks pieces of them: %v",
		len(incomplete), incomplete[:min(len(incomplete), 10)])
	e.Hint = "The messages with these sequence numbers are damaged in the old cluster. Have them sent again"
	return e
}

// reportUnmatched compares the scheduled messages of the mailbox with those of the export. It reads the ids of messages
// only where the mailbox has more of one due time than the export.
func (in *importer) reportUnmatched(ctx context.Context) error {
	here := map[int64][]uint64{}
	for m, err := range in.c.ScheduledMessages(ctx, ScheduledFilter{Mailbox: in.Info.Name}) {
		if err != nil {
			return err
		}
		here[m.Due.UnixMilli()] = append(here[m.Due.UnixMilli()], m.Seq)
	}
	var unmatched []uint64
	for due, seqs := range here {
		exported := in.contents.Scheduled[due]
		switch {
		case len(exported) == 0:
			unmatched = append(unmatched, seqs...)
		case len(exported) < len(seqs):
			if err := in.visitStored(ctx, slices.Min(seqs)-1, slices.Max(seqs)+1, func(it *wire.StoredItem) {
				if header, _, _ := wire.CutClearHeader(it.Body); it.DueMillis == due && !exported[header.ID] {
					unmatched = append(unmatched, it.Seq)
				}
			}); err != nil {
				return err
			}
		}
	}
	slices.Sort(unmatched)
	for _, seq := range unmatched {
		in.o.Unmatched(in.Info.Name, seq)
	}
	return nil
}

// visitStored calls fn with the messages and pieces that the mailbox has between two numbers.
func (in *importer) visitStored(ctx context.Context, after, before uint64, fn func(*wire.StoredItem)) error {
	for {
		var page wire.PeekReply
		ctx, stop := in.o.requestContext(ctx)
		err := in.call(ctx, &wire.Peek{Mailbox: in.Ref(), After: after, Before: before}, &page)
		stop()
		if err != nil || len(page.Items) == 0 {
			return err
		}
		if after, err = export.CheckPage(&page, after); err != nil {
			return errs.New(CodeInternal, err, "invalid reply from the node")
		}
		for i := range page.Items {
			fn(&page.Items[i])
		}
	}
}

// remainingItems returns the items that the cluster has not processed yet.
func (in *importer) remainingItems(items []wire.StoredItem) []wire.StoredItem {
	for len(items) > 0 && items[0].Seq <= in.through {
		items = items[1:]
	}
	return items
}
