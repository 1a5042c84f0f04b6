package clustertest

import (
	"errors"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
)

// Two of three nodes start with clocks that are two days ahead. That removes nothing, and once the clocks are set, the
// cluster goes on without an operator.
func TestClocksAheadAtAStart(t *testing.T) { Simulate(t, testClocksAheadAtAStart) }

func testClocksAheadAtAStart(t *testing.T) {
	w := NewWallClocks(t, 0, time.Millisecond) // the third clock disagrees, so no time is long enough
	ctx := t.Context()
	w.Create("box")
	Try(w.Owner.SetMailbox(ctx, "box", client.DeadKeepSetting(time.Hour))).In(t)
	Try(w.Owner.Send(ctx, "box", []byte("dead"))).In(t)
	Check(t, Try(w.Owner.Receive(ctx, "box", client.Wait(Patience))).In(t)[0].Nack(ctx, client.Final()))
	Try(w.Owner.Send(ctx, "box", []byte("leased"))).In(t)
	leased := Try(w.Owner.Receive(ctx, "box", client.Lease(time.Hour), client.Wait(Patience))).In(t)
	Try(w.Owner.Send(ctx, "box", []byte("short"), client.TTL(time.Hour), client.Key("k"))).In(t)
	Try(w.Owner.Send(ctx, "box", []byte("later"), client.After(30*time.Minute))).In(t)

	Check(t, w.Stop(w.Names...))
	w.Set(48*time.Hour, "n1", "n2")
	Check(t, w.Start("n3", "n1", "n2"))
	w.AwaitStep()
	w.Finds("time_held .*2 d.*sealmq clock confirm", "clock_wrong n1", "clock_wrong n2")
	if err := admin.New(w.Admin).ConfirmClock(ctx); !errors.Is(err, client.CodePreconditionFailed) {
		t.Errorf("confirming a time that the operator's clock contradicts: %v", err)
	}
	w.Counts("box", 1, 1, 1)
	dead := 0
	for _, err := range w.Owner.DeadMessages(ctx, client.DeadFilter{Mailbox: "box"}) {
		Check(t, err)
		dead++
	}
	if dead != 1 {
		t.Errorf("%d dead letters are listed", dead)
	}

	w.Set(0, "n1", "n2")
	w.AwaitStatus("the right time", TimeIsRight)
	if !Try(w.Owner.Send(ctx, "box", []byte("short"), client.TTL(time.Hour), client.Key("k"))).In(t).Duplicate {
		t.Error("the idempotency key is forgotten")
	}
	Try(w.Owner.Send(ctx, "box", []byte("new"))).In(t)
	w.Counts("box", 2, 1, 1)
	Check(t, leased[0].Ack(ctx))
	w.Takes("box", []byte("short"), []byte("new"))
}

// A backup that an operator asks for during a hold is made, and deletes no secrets that only the step has made old.
func TestBackupDuringAHold(t *testing.T) { Simulate(t, testBackupDuringAHold) }

func testBackupDuringAHold(t *testing.T) {
	w := NewWallClocks(t, 0, time.Hour)
	w.Create("box")
	secrets := func() []string { return Try(files.Glob(w.Offsite, "*/*/secrets/*")).In(t) }
	w.BackUp()
	before := secrets()
	w.Restart(30*24*time.Hour, w.Names...)
	w.AwaitStep()
	w.BackUp()
	if after := secrets(); len(before) == 0 || len(after) != 2*len(before) {
		t.Errorf("secrets before: %v; after: %v", before, after)
	}
}
