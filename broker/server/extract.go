package server

import (
	"context"
	"errors"

	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/wire"
)

// The functions in this file describe a mailbox in a backup. They return the replies, with the same sequence numbers,
// that a node would have sent when the backup was taken.

// GroupOf returns the mail group of a mailbox name in a cluster with the given number of mail groups.
func GroupOf(name string, groups int) uint16 { return slotGroup(wire.SlotOf(name), groups) }

// extractNumbering returns the numbering that clients saw when a backup was taken.
func extractNumbering(x *restore.Extract) numbering {
	return numbering(wire.SeqBase(x.Backup.Summary.Incarnation))
}

// ExtractInfo returns the reply to a [wire.MailboxShow] for a mailbox in a backup.
func ExtractInfo(x *restore.Extract) (wire.MailboxInfo, error) {
	return mailboxInfo(x.Rows, &x.Mailbox, x.Secret.Group, x.Backup.Summary.Level, extractNumbering(x))
}

// ExtractPages calls fn with [wire.Peek] replies that together contain all messages of a mailbox in a backup. It
// returns the number of messages and pieces that it skipped because the backup lacks their body or session header.
func ExtractPages(ctx context.Context, x *restore.Extract, fn func(*wire.PeekReply) error) (leftOut uint64, err error) {
	page, numbers := new(peekPage), extractNumbering(x)
	err = x.Each(ctx, func(m *restore.ExtractedMessage) error {
		header := func(session [16]byte) ([]byte, error) { return x.Header(m, session) }
		for m.Record != nil {
			if page.hasRoom(&m.Peeked) {
				added, err := page.addMessage(&m.Peeked, numbers.toClient(m.Seq), m.Record, header)
				if errors.Is(err, errNoHeader) {
					break
				} else if added || err != nil {
					return err
				}
			}
			if len(page.reply.Items) == 0 {
				return errors.New("a message does not fit into an empty page")
			}
			if err := fn(page.finish()); err != nil {
				return err
			}
			page = new(peekPage)
		}
		leftOut++
		return nil
	})
	if err == nil && len(page.reply.Items) > 0 {
		err = fn(page.finish())
	}
	return leftOut, err
}
