package clustertest

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/wire"
)

// A leader whose clock is wrong stamps entries with the time of most nodes' clocks. If it knew only one other clock
// when it began to lead, it may have gone by the earlier one until it knew the third. Until then, messages may be
// refused, and leases may then end at once.
func TestWrongClockOfALeader(t *testing.T) {
	t.Parallel()
	frozen := bubble.Start.Add(-time.Minute)
	for name, wall := range map[string]func() time.Time{
		"an hour ahead":  func() time.Time { return time.Now().Add(time.Hour) },
		"an hour behind": func() time.Time { return time.Now().Add(-time.Hour) },
		"a year ahead":   func() time.Time { return time.Now().AddDate(1, 0, 0) },
		"a year behind":  func() time.Time { return time.Now().AddDate(-1, 0, 0) },
		"frozen":         func() time.Time { return frozen },
	} {
		SimulateSubtest(t, name, func(t *testing.T) {
			c := StartCluster(t, 3, 1, func(o *broker.Options) {
				if o.Node == "n2" { // leads the group first
					o.Testing.Wall = wall
				}
			})
			box := c.Owned(t, "late", "late.box")
			conn := c.Leading(t, "late", "late.box")
			s := NewSender(box)
			Eventually(t, "a right stamp", func() bool {
				if r := Expect[*wire.SendReply](t, conn.Call(s.Batch(Sealed(100)))); r.Runs[0].Code != wire.CodeOK {
					return false
				}
				d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
				if len(d.Items) == 0 {
					return false
				}
				off := time.Since(time.UnixMilli(d.Items[len(d.Items)-1].StoredMillis))
				if off < -10*time.Second {
					t.Fatalf("stamped %v ahead", -off)
				}
				return off < 10*time.Second
			})
		})
	}
}

// After an outage of an hour the cluster serves at once, and a delayed message waits for the operator's word.
func TestOutageIsConfirmed(t *testing.T) { Simulate(t, testOutageIsConfirmed) }

func testOutageIsConfirmed(t *testing.T) {
	w := NewWallClocks(t, -time.Hour, time.Hour)
	ctx := t.Context()
	w.Create("box")
	Try(w.Owner.Send(ctx, "box", []byte("later"), client.After(30*time.Minute))).In(t)
	w.Restart(0, w.Names...)
	w.AwaitStep()
	w.AwaitStatus("the hold", func(s *admin.Status) bool { return s.Stores() && s.TimeHeld >= time.Hour })
	Try(w.Owner.Send(ctx, "box", []byte("now"))).In(t)
	Try(w.Owner.Receive(ctx, "box", client.Lease(time.Second), client.Wait(Patience))).In(t)
	w.AwaitMessage("box", "now") // a lease that was given during the hold runs out
	w.Counts("box", 0, 0, 1)

	Check(t, admin.New(w.Admin).ConfirmClock(ctx))
	w.AwaitMessage("box", "later")
	w.AwaitStatus("the right time", TimeIsRight)
	if acts := w.ActsOf("operator/admin"); acts[len(acts)-1] != "clock_confirm" {
		t.Errorf("the operator's events are %v", acts)
	}
}

// All clocks are two days ahead for so long that the cluster believes them. When they are right again, status and
// doctor say what to do, and one command brings everything back to work.
func TestTimeIsSetBack(t *testing.T) { Simulate(t, testTimeIsSetBack) }

func testTimeIsSetBack(t *testing.T) {
	w := NewWallClocks(t, 0, time.Second)
	ctx := t.Context()
	w.Create("box")
	Try(w.Owner.Send(ctx, "box", []byte("leased"), client.Key("k"))).In(t)
	w.Restart(48*time.Hour, w.Names...)
	w.AwaitStep()
	w.AwaitStatus("the end of the hold", TimeIsRight)
	Try(w.Owner.Receive(ctx, "box", client.Lease(5*time.Second), client.Wait(Patience))).In(t)
	_, _, err := admin.New(w.Admin).Block(ctx, "thief")
	Check(t, err)
	w.BackUp()

	w.Set(0, w.Names...)
	if s := w.Finds("time_ahead .*sealmq clock confirm"); s.Stores() {
		t.Errorf("the health is %s", s.Health)
	}
	Eventually(t, "the confirmation", func() bool { return admin.New(w.Admin).ConfirmClock(ctx) == nil })
	w.AwaitStatus("the right time", TimeIsRight)
	if !Try(w.Owner.Send(ctx, "box", []byte("leased"), client.Key("k"))).In(t).Duplicate {
		t.Error("the idempotency key is forgotten")
	}
	w.AwaitMessage("box", "leased") // its lease has not become two days longer
	if blocks := w.Node(w.LeaderOf(t, 0)).Control().Grants().Blocks(); len(slices.Collect(blocks)) != 1 {
		t.Error("the block is lifted")
	}
	Try(w.Owner.Send(ctx, "box", []byte("new"))).In(t)
	if made := w.BackUp(); time.Until(made.Time) > time.Minute {
		t.Errorf("the next backup is of %v", made.Time)
	}
	restored, _ := w.Lose()
	restored.Open()
	restored.Takes("box", []byte("new"))
}
