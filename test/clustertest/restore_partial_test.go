package clustertest

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/test/testkit"
)

// All nodes of one mail group are lost, with or without the quorum of the control group.
func TestLostGroupCostsNoOtherMail(t *testing.T) {
	for name, quorum := range map[string]bool{"with quorum": true, "without quorum": false} {
		simulateSubtest(t, name, func(t *testing.T) { testLostGroupCostsNoOtherMail(t, quorum) })
	}
}

func testLostGroupCostsNoOtherMail(t *testing.T, quorum bool) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f, ctx := newSpreadFleet(t, 6, 2), t.Context()
	boxes, erased := f.filled("box"), f.filled("erased")
	f.stopLoad()
	gone, healthy := 1, 2
	spared := slices.DeleteFunc(f.holders(0), func(n string) bool { return slices.Contains(f.holders(1), n) })
	if (2*len(spared) > len(f.holders(0))) != quorum {
		gone, healthy = healthy, gone
	}
	lost, survivors := f.holders(uint16(gone)), f.holders(uint16(healthy))
	backUp := func(group int) got[*client.Backups] {
		return try(f.ops.CreatePartialBackup(ctx, []int{group}, client.BackupOptions{}))
	}
	whole := f.backUp()
	try(f.admin.EraseMailbox(ctx, erased[gone-1])).in(t)
	try(f.owner.SetMailbox(ctx, boxes[gone-1], client.AuditSetting(true))).in(t)
	for _, box := range boxes {
		f.send(box, 3, 6, 100)
	}
	f.refuses(backUp(gone).err, "is not lost")
	f.refuses(backUp(3).err, "no mail group 3")
	f.crash(lost...)
	for _, name := range survivors {
		if !quorum {
			f.crash(name)
			try(broker.RecoverGroups(ctx, f.nodes[name], lost, true, gone)).in(t)
			f.resume(name)
		}
	}
	f.send(boxes[healthy-1], 6, 9, 100)
	list, err := ops.ListMailboxes(ctx, ops.Env{Timeout: 10 * time.Second}, f.owner, "box", "", 10)
	if err == nil || list == nil || len(list.Items) != 1 || list.Items[0].Name != boxes[healthy-1] ||
		!slices.Equal(list.MissingGroups, []uint16{uint16(gone)}) {
		t.Errorf("the list of mailboxes is %+v: %v", list, err)
	}
	try(ops.ExplainMailbox(ctx, f.admin, boxes[healthy-1])).in(t)
	if _, err := ops.ExplainMailbox(ctx, f.admin, boxes[gone-1]); err == nil {
		t.Error("a mailbox of the lost group was explained")
	}
	if _, err := f.admin.CreateBackup(ctx, client.BackupOptions{}); err == nil {
		t.Fatal("an ordinary backup has left out a group")
	}
	backUp(gone).in(t)
	f.consume(boxes[healthy-1], 2)
	f.send(boxes[healthy-1], 9, 12, 100)
	if backUp(gone).in(t).Failure == "" {
		t.Error("the status does not say that a group is old")
	}
	f.wantInexact("partial")
	f.verifyDrillAndExport(boxes[gone-1:gone], 3)
	if older := f.newest().Backup.List.OlderGroups(); len(older) != 1 || !older[0].Time.Equal(whole.Time) {
		t.Errorf("the older groups are %v", older)
	}

	next, result := f.lose()
	next.has(boxes[healthy-1], 2, 12)
	next.has(boxes[gone-1], 0, 3)
	if !slices.Equal(result.Erased, erased[gone-1:gone]) || !slices.Equal(result.Recorded, boxes[gone-1:gone]) {
		t.Errorf("%v stay erased, and %v stay recorded", result.Erased, result.Recorded)
	}
}

func TestRestoreKeepsAccessRecordsOn(t *testing.T) { simulate(t, testRestoreKeepsAccessRecordsOn) }

func testRestoreKeepsAccessRecordsOn(t *testing.T) {
	testkit.NotInShortRace(t)
	s := newSite(t, 1, 2)
	s.create("on", "again", "ended", "undone")
	set := func(mailbox string, values ...bool) {
		for _, on := range values {
			try(s.admin.SetMailbox(t.Context(), mailbox, client.AuditSetting(on))).in(t)
		}
	}
	set("again", true, false)
	set("ended", true, false)
	s.backUp()
	set("on", true, true)
	set("again", true)
	set("undone", true, false)
	eventually(t, "the ledger", func() bool { return try(s.admin.Backups(t.Context())).in(t).LedgerShipped == 8 })
	next, _ := s.lose()
	for mailbox, want := range map[string]bool{"on": true, "again": true, "ended": false, "undone": false} {
		settings := try(next.owner.ShowMailbox(t.Context(), mailbox)).in(t).Settings
		if slices.Contains(settings, client.AuditSetting(true)) != want {
			t.Errorf("%s has the settings %v", mailbox, settings)
		}
	}
}
