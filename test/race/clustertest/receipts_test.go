package clustertest

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// A leader is killed at different moments between an ack and the deletion of its receipts from the outbox.
func TestReceiptsAreStoredOnceThroughFailovers(t *testing.T) {
	Simulate(t, testReceiptsAreStoredOnceThroughFailovers)
}

func testReceiptsAreStoredOnceThroughFailovers(t *testing.T) {
	c, lab, inbox := ReceiptPair(t, nil)
	var ids [][16]byte
	moments := []time.Duration{0, 3, 2, 5, 24, 26, 1, 4}
	for i, after := range moments[:testkit.Size(t, 2, 8, 8)] {
		ids = append(ids, lab.Ask(inbox, 5)...)
		victim := c.LeaderOf(t, uint16(1+i%2))
		inbox.Consume(5)
		time.Sleep(after * time.Millisecond)
		c.Kill(victim)
		c.LeaderOf(t, 1)
		c.LeaderOf(t, 2)
		Check(t, c.Start(victim))
		inbox.Connect(c)
	}
	lab.Connect(c)
	lab.Told(wire.ReceiptAcknowledged, inbox.Name, ids...)
	c.AwaitMetric(t, "sealmq_receipts_waiting", "", 0)
}

// An inexact backup captures its groups one after another. Receipts that are carried meanwhile must not be lost, and
// must not make their mailbox skip those that follow the restore.
func TestReceiptsSurviveARestore(t *testing.T) {
	for name, groups := range map[string][2]uint16{"outbox first": {1, 3}, "target first": {3, 1}, "exact": {3, 1}} {
		SimulateSubtest(t, name, func(t *testing.T) {
			var between atomic.Pointer[func()]
			s := NewSite(t, 1, 3, func(o *broker.Options) {
				o.Testing.BeforeCutStep = func(step uint8) {
					if step == CutCheck && name != "exact" { // The leaders then propose the points one by one.
						time.Sleep(15 * time.Second)
					}
				}
				o.Testing.AtPoint = func(group uint16) {
					if do := between.Load(); group == 2 && do != nil {
						(*do)()
					}
				}
			})
			inbox := PostboxIn(t, s.Cluster, SiteOwner, "inbox", groups[0])
			lab := PostboxIn(t, s.Cluster, SiteOwner, "lab", groups[1], OpensReceipts)
			ids := lab.Ask(inbox, 5)
			between.Store(new(func() {
				if name != "exact" && s.Node("n1").Control().Backups().Run.Failures == 0 {
					return // The first attempt insists on an exact backup, and fails.
				}
				inbox.Consume(3)
				time.Sleep(time.Second)
			}))
			s.BackUp()
			if name != "exact" {
				s.WantInexact("leaders")
			}
			next, _ := s.Lose()
			inbox.Connect(next.Cluster)
			lab.Connect(next.Cluster)
			inbox.Consume(5)
			if name == "outbox first" { // The backup has three receipts whose messages are acknowledged again.
				ids = append(ids[:3:3], ids...)
			}
			lab.Told(wire.ReceiptAcknowledged, inbox.Name, ids...)
		})
	}
}

// An import keeps requests for receipts only where the importer could send, and takes the cluster's receipts only into
// a mailbox that accepts them.
func TestImportOfReceipts(t *testing.T) { Simulate(t, testImportOfReceipts) }

func testImportOfReceipts(t *testing.T) {
	c := StartCluster(t, 1, 2, nil)
	c.Grant(t, "lab", wire.ActionManage, "lab.>")
	c.Grant(t, "lab", wire.ActionSend, "inbox.>")
	c.Grant(t, "patient", wire.ActionManage, "inbox.>")
	lab, inbox := PostboxIn(t, c, "lab", "lab.r", 1, OpensReceipts), PostboxIn(t, c, "patient", "inbox.p", 2)
	move := func(b *Postbox) *wire.Import {
		page := Retry[*wire.PeekReply](t, b.Conn, &wire.Peek{Mailbox: b.Ref, Before: 1 << 62})
		Retry[*wire.Done](t, b.Conn, &wire.MailboxDelete{Name: b.Name, ID: b.Ref.ID})
		b.Conn.Call(&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: b.Name, ID: b.Ref.ID}}})
		return &wire.Import{Mailbox: b.Ref, Source: Random16(), Inits: page.Inits, Items: page.Items}
	}
	ids := lab.Ask(inbox, 2)
	lab.Set(wire.SettingPause, wire.PauseSending) // The receipts get their name when the mailbox exists again.
	imported := move(inbox)
	lab.Set(wire.SettingPause, 0)
	lab.Told(wire.ReceiptRemoved, inbox.Name, ids...)
	items := imported.Items
	imported.Items = items[:1]
	Retry[*wire.ImportReply](t, inbox.Conn, imported)
	c.Grant(t, "patient", wire.ActionSend, lab.Name)
	imported.Items = items
	Retry[*wire.ImportReply](t, inbox.Conn, imported)
	inbox.Consume(2)
	c.AwaitMetric(t, "sealmq_receipts_stored_total", "", 3)

	imported = move(lab)
	Refused(t, lab.Conn.Call(imported), wire.CodePreconditionFailed)
	lab.Set(OpensReceipts.Setting, OpensReceipts.Value)
	Retry[*wire.ImportReply](t, lab.Conn, imported)
	lab.Told(wire.ReceiptAcknowledged, inbox.Name, ids[1])
}
