package client

import (
	"bytes"

	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/wire"
)

// ensure knows no setting but where the keys are and how long they last.
func (c *fakeConn) ensure(m *wire.MailboxEnsure) wire.Message {
	f := c.node.f
	if no := f.notLeader(c.node, f.groupOf(wire.SlotOf(m.Items[0].Name))); no != nil {
		return no
	}
	reply := &wire.MailboxEnsureReply{Items: make([]wire.MailboxEnsured, len(m.Items))}
	for i, item := range m.Items {
		switch b, asks := f.boxes[item.Name], len(item.Record) == 0; {
		case b == nil && asks:
			reply.Items[i].Code = wire.CodeNotFound
		case b == nil:
			f.create(c.principal, &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: item.Name, ID: item.ID}}})
			b = f.boxes[item.Name]
			if b.keys = uint8(settinglist.ValueOf(item.Settings, wire.SettingKeys)); b.keys == wire.KeysCluster {
				b.ringVersion, b.ring = 1, bytes.Clone(item.Keyring)
			}
			b.extension = bytes.Clone(item.Extension())
			first := &wire.KeyRecordPublish{
				Mailbox: wire.MailboxRef{ID: b.id}, Version: 1, OwnerKey: m.OwnerKey, Record: item.Record,
			}
			first.SetLineage(m.Lineage)
			b.publish(c.principal, first)
		case b.owner != c.principal, !asks && b.id != item.ID:
			reply.Items[i].Code = wire.CodeExists
		}
	}
	return reply
}
