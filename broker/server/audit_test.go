package server

import (
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

func TestNothingIsDoneThatTheAuditLogLacks(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	n.control.apply(t, &machine.GrantAdd{ID: [8]byte{9}, Subject: "bob", Actions: machine.ActionAdmin, Resource: ">"})
	c, one := dial("bob"), []wire.SeqRange{{First: 1, Count: 1}}
	for _, m := range []wire.Message{
		&wire.MailboxSet{Name: "a.box", ID: box.ID, Settings: []wire.SettingValue{{Setting: wire.SettingLease}}},
		&wire.DeadMove{Mailbox: box, Seqs: one, Remove: true},
		&wire.DeadMove{Mailbox: box, Seqs: one},
		&wire.ScheduledCancel{Mailbox: box, Seqs: one},
		&wire.UploadDiscard{Mailbox: box, Seqs: one},
		&wire.MailboxPurge{Mailbox: box, States: 1 << wire.StateDead, Before: 1},
		&wire.MailboxProlong{Mailbox: box},
		&wire.MailboxRetry{Mailbox: box},
		&wire.UpgradeFinish{Group: 1, Level: machine.Level},
		&wire.MailboxDelete{Name: "a.box", ID: box.ID},
	} {
		entries, events := n.mail.Status().Commit, n.control.Audit().Last
		n.control.lost.Store(true)
		if f := answer[*wire.Failure](c, m); f.Code != wire.CodeUnavailable || n.mail.Status().Commit != entries {
			t.Errorf("%v without an audit log: %+v, and %d entries", m.Type(), f, n.mail.Status().Commit-entries)
		}
		n.control.lost.Store(false)
		if got := answer[wire.Message](c, m); got.Type() == wire.TypeFailure || n.control.Audit().Last != events+1 {
			t.Errorf("%v: %+v, and %d events", m.Type(), got, n.control.Audit().Last-events)
		}
	}
}
