package clustertest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	. "github.com/sealmq/sealmq/test/fixture"
)

// A service without a role learns that a clock hold keeps its retry waiting, and the advice frees that retry.
func TestExplainNamesAClockHold(t *testing.T) { Simulate(t, testExplainNamesAClockHold) }

func testExplainNamesAClockHold(t *testing.T) {
	w := NewWallClocks(t, -time.Hour, time.Hour)
	ctx := t.Context()
	if fail.HasRole(w.Owner.Principal()) {
		t.Fatal("the owner has a role")
	}
	listCauses := func(mailbox string) (ids []string) {
		for _, cause := range Try(ops.ExplainMailbox(ctx, w.Owner, mailbox)).In(t).Causes {
			ids = append(ids, cause.ID)
		}
		return ids
	}
	requireNoHold := func(when string) {
		t.Helper()
		if causes := listCauses("box"); slices.Contains(causes, "time_held") {
			t.Errorf("%s, the causes are %v", when, causes)
		}
	}
	w.Create("box")
	w.Restart(0, w.Names...)
	w.AwaitStep()
	w.AwaitStatus("the hold", func(s *admin.Status) bool { return s.Stores() && s.TimeHeld >= time.Hour })
	requireNoHold("without delayed messages")
	Try(w.Owner.Send(ctx, "box", []byte("tomorrow"), client.After(24*time.Hour))).In(t)
	requireNoHold("with a message that is not due anyway")

	Try(w.Owner.Send(ctx, "box", []byte("retried"))).In(t)
	got := Try(w.Owner.Receive(ctx, "box", client.Wait(Patience))).In(t)
	Check(t, got[0].Nack(ctx, client.Fail(1), client.Delay(time.Second)))
	time.Sleep(time.Minute)
	first := Try(ops.ExplainMailbox(ctx, w.Owner, "box")).In(t).Causes[0]
	if first.ID != "time_held" || !strings.Contains(first.Next, "sealmq clock confirm") {
		t.Fatalf("the first of the causes %v is %+v", listCauses("box"), first)
	}

	Check(t, admin.New(w.Admin).ConfirmClock(ctx))
	w.AwaitMessage("box", "retried")
	Try(w.Owner.Send(ctx, "box", []byte("soon"), client.After(time.Minute))).In(t)
	requireNoHold("after the hold")
}
