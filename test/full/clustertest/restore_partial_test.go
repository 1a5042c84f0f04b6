package clustertest

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/ops"
	. "github.com/sealmq/sealmq/test/fixture"
)

// All nodes of one mail group are lost, with or without the quorum of the control group.
func TestLostGroupCostsNoOtherMail(t *testing.T) {
	for name, quorum := range map[string]bool{"with quorum": true, "without quorum": false} {
		SimulateSubtest(t, name, func(t *testing.T) { testLostGroupCostsNoOtherMail(t, quorum) })
	}
}

func testLostGroupCostsNoOtherMail(t *testing.T, quorum bool) {
	f, ctx := newSpreadFleet(t, 6, 2), t.Context()
	boxes, erased := f.filled("box"), f.filled("erased")
	f.stopLoad()
	gone, healthy := 1, 2
	spared := slices.DeleteFunc(f.holders(0), func(n string) bool { return slices.Contains(f.holders(1), n) })
	if (2*len(spared) > len(f.holders(0))) != quorum {
		gone, healthy = healthy, gone
	}
	lost, survivors := f.holders(uint16(gone)), f.holders(uint16(healthy))
	backUp := func(group int) Got[*admin.Backups] {
		return Try(f.ops.CreatePartialBackup(ctx, []int{group}, admin.BackupOptions{}))
	}
	whole := f.BackUp()
	Try(admin.New(f.Admin).EraseMailbox(ctx, erased[gone-1])).In(t)
	Try(f.Owner.SetMailbox(ctx, boxes[gone-1], client.AuditSetting(true))).In(t)
	for _, box := range boxes {
		f.Send(box, 3, 6, 100)
	}
	f.refuses(backUp(gone).Err, "is not lost")
	f.refuses(backUp(3).Err, "no mail group 3")
	f.crash(lost...)
	for _, name := range survivors {
		if !quorum {
			f.crash(name)
			Try(broker.RecoverGroups(ctx, f.Nodes[name], lost, true, gone)).In(t)
			f.resume(name)
		}
	}
	f.Send(boxes[healthy-1], 6, 9, 100)
	list, err := ops.ListMailboxes(ctx, ops.Env{Timeout: 10 * time.Second}, f.Owner, "box", "", 10)
	if err == nil || list == nil || len(list.Items) != 1 || list.Items[0].Name != boxes[healthy-1] ||
		!slices.Equal(list.MissingGroups, []uint16{uint16(gone)}) {
		t.Errorf("the list of mailboxes is %+v: %v", list, err)
	}
	Try(ops.ExplainMailbox(ctx, f.Admin, boxes[healthy-1])).In(t)
	if _, err := ops.ExplainMailbox(ctx, f.Admin, boxes[gone-1]); err == nil {
		t.Error("a mailbox of the lost group was explained")
	}
	if _, err := admin.New(f.Admin).CreateBackup(ctx, admin.BackupOptions{}); err == nil {
		t.Fatal("an ordinary backup has left out a group")
	}
	backUp(gone).In(t)
	f.Consume(boxes[healthy-1], 2)
	f.Send(boxes[healthy-1], 9, 12, 100)
	if backUp(gone).In(t).Failure == "" {
		t.Error("the status does not say that a group is old")
	}
	f.WantInexact("partial")
	f.verifyDrillAndExport(boxes[gone-1:gone], 3)
	if older := f.Newest().Backup.List.OlderGroups(); len(older) != 1 || !older[0].Time.Equal(whole.Time) {
		t.Errorf("the older groups are %v", older)
	}

	next, result := f.Lose()
	next.Has(boxes[healthy-1], 2, 12)
	next.Has(boxes[gone-1], 0, 3)
	if !slices.Equal(result.Erased, erased[gone-1:gone]) || !slices.Equal(result.Recorded, boxes[gone-1:gone]) {
		t.Errorf("%v stay erased, and %v stay recorded", result.Erased, result.Recorded)
	}
}

func TestRestoreKeepsAccessRecordsOn(t *testing.T) { Simulate(t, testRestoreKeepsAccessRecordsOn) }

func testRestoreKeepsAccessRecordsOn(t *testing.T) {
	s := NewSite(t, 1, 2)
	s.Create("on", "again", "ended", "undone")
	set := func(mailbox string, values ...bool) {
		for _, on := range values {
			Try(s.Admin.SetMailbox(t.Context(), mailbox, client.AuditSetting(on))).In(t)
		}
	}
	set("again", true, false)
	set("ended", true, false)
	s.BackUp()
	set("on", true, true)
	set("again", true)
	set("undone", true, false)
	Eventually(t, "the ledger", func() bool {
		return Try(admin.New(s.Admin).Backups(t.Context())).In(t).LedgerShipped == 8
	})
	next, _ := s.Lose()
	for mailbox, want := range map[string]bool{"on": true, "again": true, "ended": false, "undone": false} {
		settings := Try(next.Owner.ShowMailbox(t.Context(), mailbox)).In(t).Settings
		if slices.Contains(settings, client.AuditSetting(true)) != want {
			t.Errorf("%s has the settings %v", mailbox, settings)
		}
	}
}
