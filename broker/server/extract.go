package server

import (
	"context"
	"errors"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/wire"
)

// The functions in this file say of a mailbox in a backup what a node would have answered at the time, with the same
// sequence numbers.

// GroupOf returns the group of a mailbox in a cluster with so many mail groups.
func GroupOf(name string, groups int) uint16 { return slotGroup(wire.SlotOf(name), groups) }

func extractNumbering(x *node.Extract) numbering {
	return numbering(wire.SeqBase(x.Backup.Summary.Incarnation))
}

// ExtractInfo returns the answer to a [wire.MailboxShow].
func ExtractInfo(x *node.Extract) (wire.MailboxInfo, error) {
	return mailboxInfo(x.Rows, &x.Mailbox, x.Secret.Group, extractNumbering(x))
}

// ExtractPages calls fn with the answers to [wire.Peek], for all messages. It returns how many messages and pieces it
// has left out, because the backup lacks their body or their session header.
func ExtractPages(ctx context.Context, x *node.Extract, fn func(*wire.PeekReply) error) (leftOut uint64, err error) {
	page, numbers := new(peekPage), extractNumbering(x)
	err = x.Each(ctx, func(m *node.ExtractedMessage) error {
		header := func(session [16]byte) ([]byte, error) { return x.Header(m, session) }
		for m.Record != nil {
			if page.hasRoom(&m.Peeked) {
				added, err := page.add(&m.Peeked, numbers.out(m.Seq), m.Record, header)
				if errors.Is(err, errNoHeader) {
					break
				} else if added || err != nil {
					return err
				}
			}
			if len(page.reply.Items) == 0 {
				return errors.New("a message does not fit into an empty page")
			}
			if err := fn(&page.reply); err != nil {
				return err
			}
			page = new(peekPage)
		}
		leftOut++
		return nil
	})
	if err == nil && len(page.reply.Items) > 0 {
		err = fn(&page.reply)
	}
	return leftOut, err
}
