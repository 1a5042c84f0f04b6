package server

import (
	"context"
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// laggingControl is a replica of the control group that learns of changes only when it catches up.
type laggingControl struct {
	Control
	catchUp func() error
}

func (c laggingControl) CatchUp(context.Context) error { return c.catchUp() }

func TestOutboxWaitsForABackupThatTheNodeHasNotHeardOf(t *testing.T) {
	n := newFakeNode(t)
	n.mail.apply(t, &machine.Raise{Level: machine.Level})
	n.control.apply(t, &machine.Raise{Level: machine.Level})
	s := n.server()
	c, target := newCarrier(s.mail[0]), storage.ReceiptTarget{Group: 1, Number: 1}
	c.taken[target] = cursor{through: 1}
	drops := func(catchUp func() error) bool {
		s.control = laggingControl{n.control, catchUp}
		c.dropSpentReceipts(t.Context(),
			c.findSpentReceipts([]targetQueue{{target, storage.ReceiptQueue{First: 1, Next: 2}}}))
		defer c.awaitCommands(t.Context())
		return c.proposed
	}
	if drops(func() error { return context.DeadlineExceeded }) {
		t.Error("receipts were dropped although the control group did not respond")
	}
	begin := &machine.BackupsPut{Row: storage.Backups{Version: 1}}
	begin.Row.Run.Node, begin.Row.Run.Point = "n2", [16]byte{15: 1}
	if drops(func() error { n.control.apply(t, begin); return nil }) {
		t.Error("receipts were dropped before the backup had captured their group")
	}
	n.mail.apply(t, &machine.Point{ID: begin.Row.Run.Point})
	if !drops(func() error { return nil }) {
		t.Error("receipts were kept after the backup had captured their group")
	}
}
