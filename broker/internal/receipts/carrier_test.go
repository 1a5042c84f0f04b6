package receipts

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/internal/machinetest"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// laggingControl is a replica of the control group that learns of changes only when it catches up.
type laggingControl struct {
	machinetest.Control
	catchUp func() error
}

func (c laggingControl) CatchUp(context.Context) error { return c.catchUp() }

func TestOutboxWaitsForABackupThatTheNodeHasNotHeardOf(t *testing.T) {
	n := newFakeCluster(t)
	s := n.Service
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
	if drops(func() error { n.control.MustCommit(begin); return nil }) {
		t.Error("receipts were dropped before the backup had captured their group")
	}
	n.source.MustCommit(&machine.Point{ID: begin.Row.Run.Point})
	if !drops(func() error { return nil }) {
		t.Error("receipts were kept after the backup had captured their group")
	}
}

func TestReceiptsOutlastAnOutageAndLostAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeCluster(t)
		n.start(t)
		n.target.Down.Store(true)
		n.endMessages(3)
		time.Sleep(time.Minute)
		n.wantReceipts(t, "while the target's group is down", 3, 0)
		if waited := n.LongestWaitSeconds(); waited != 60 {
			t.Errorf("the oldest receipt has waited for %v seconds", waited)
		}
		if asked := n.target.Asked.Load(); asked > int64(time.Minute/maxShipmentRetry)+2 {
			t.Errorf("%d shipments were sent in a minute", asked)
		}
		n.target.losesAnswers.Store(true)
		n.target.Down.Store(false)
		time.Sleep(time.Minute)
		n.wantReceipts(t, "while the answers are lost", 3, 3)
		n.target.losesAnswers.Store(false)
		time.Sleep(time.Minute)
		n.wantReceipts(t, "in the end", 0, 3)
	})
}

func TestReceiptsWaitForAFullTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeCluster(t)
		n.start(t)
		n.setOnTarget(machine.SettingMaxMessages, 2)
		n.endMessages(5)
		time.Sleep(time.Minute)
		n.wantReceipts(t, "while the target is full", 3, 2)
		before := n.target.Entries()
		time.Sleep(10 * maxReceiptRetry)
		if offers := n.target.Entries() - before; offers > 10 {
			t.Errorf("a full target got %d offers", offers)
		}
		n.setOnTarget(machine.SettingMaxMessages, 5)
		time.Sleep(time.Minute)
		n.wantReceipts(t, "when the target has room", 0, 5)
	})
}

func TestReceiptsForADeletedTargetAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeCluster(t)
		n.start(t)
		n.target.MustCommit(&machine.MailboxDelete{Principal: "ada", Mailbox: n.receiptBox.ID})
		n.endMessages(2)
		time.Sleep(time.Minute)
		n.wantReceipts(t, "after the deletion", 0, 0)
		if gone := valueOf(n.o.Metrics.gone); gone != 2 {
			t.Errorf("%v receipts count as dropped", gone)
		}
	})
}
