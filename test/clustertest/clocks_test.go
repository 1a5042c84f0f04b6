package clustertest

import (
	"errors"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/testkit"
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
		simulateSubtest(t, name, func(t *testing.T) {
			c := startCluster(t, 3, 1, func(o *broker.Options) {
				if o.Node == "n2" { // leads the group first
					o.Testing.Wall = wall
				}
			})
			box := c.owned(t, "late", "late.box")
			conn := c.leading(t, "late", "late.box")
			s := newSender(box)
			eventually(t, "a right stamp", func() bool {
				if r := expect[*wire.SendReply](t, conn.call(s.batch(sealed(100)))); r.Runs[0].Code != wire.CodeOK {
					return false
				}
				d := expect[*wire.Deliver](t, conn.call(pull(box)))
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

// wallClocks are the wall clocks of a site's nodes, which a test sets.
type wallClocks struct {
	*site
	ahead map[string]*atomic.Int64
}

// newWallClocks starts three nodes whose clocks are ahead by a time. They confirm a step after confirmAfter.
func newWallClocks(t *testing.T, ahead, confirmAfter time.Duration) wallClocks {
	w := wallClocks{ahead: map[string]*atomic.Int64{"n1": {}, "n2": {}, "n3": {}}}
	w.set(ahead, "n1", "n2", "n3")
	w.site = newSite(t, 3, 1, func(o *broker.Options) {
		by := w.ahead[o.Node]
		o.Testing.Wall = func() time.Time { return time.Now().Add(time.Duration(by.Load())) }
		o.Testing.ConfirmAfter = confirmAfter
	})
	w.awaitLevel(t)
	return w
}

func (w wallClocks) set(ahead time.Duration, nodes ...string) {
	for _, node := range nodes {
		w.ahead[node].Store(int64(ahead))
	}
}

// restart stops all nodes, sets the clocks of some, and starts all.
func (w wallClocks) restart(ahead time.Duration, nodes ...string) {
	check(w.t, w.stop(w.names...))
	w.set(ahead, nodes...)
	check(w.t, w.start(w.names...))
}

// awaitStatus waits until the cluster's status is as wanted.
func (w wallClocks) awaitStatus(what string, is func(*client.Status) bool) {
	w.t.Helper()
	eventually(w.t, what, func() bool {
		s, err := w.admin.Status(w.t.Context())
		return err == nil && is(s)
	})
}

// awaitStep waits until the mail group has taken a step.
func (w wallClocks) awaitStep() {
	w.t.Helper()
	eventually(w.t, "the step", func() bool {
		return w.node(w.leaderOf(w.t, 1)).Mail(1).Clock().SteppedMillis > 0
	})
}

// awaitMessage waits for the next message of a mailbox, and acknowledges it.
func (w wallClocks) awaitMessage(mailbox, body string) {
	w.t.Helper()
	var got []*client.Message
	eventually(w.t, "the message "+body, func() bool {
		got, _ = w.owner.Receive(w.t.Context(), mailbox, client.Max(1), client.Wait(time.Second))
		return len(got) > 0
	})
	if string(got[0].Body) != body {
		w.t.Fatalf("got %q, want %q", got[0].Body, body)
	}
	check(w.t, got[0].Ack(w.t.Context()))
}

func timeIsRight(s *client.Status) bool {
	return s.Health == client.HealthOK && s.TimeHeld == 0 && s.TimeAhead == 0
}

// counts fails unless a mailbox has so many messages, and none has expired.
func (w wallClocks) counts(mailbox string, ready, leased, delayed uint64) {
	w.t.Helper()
	m := try(w.owner.ShowMailbox(w.t.Context(), mailbox)).in(w.t)
	if m.Ready != ready || m.Leased != leased || m.Parked != delayed || m.Expired != 0 {
		w.t.Fatalf("%d ready, %d leased, %d delayed, %d expired; want %d, %d, %d and 0", m.Ready, m.Leased, m.Parked,
			m.Expired, ready, leased, delayed)
	}
}

// Two of three nodes start with clocks that are two days ahead. That removes nothing, and once the clocks are set, the
// cluster goes on without an operator.
func TestClocksAheadAtAStart(t *testing.T) { simulate(t, testClocksAheadAtAStart) }

func testClocksAheadAtAStart(t *testing.T) {
	testkit.NotInShortRace(t)
	w := newWallClocks(t, 0, time.Millisecond) // the third clock disagrees, so no time is long enough
	ctx := t.Context()
	w.create("box")
	try(w.owner.SetMailbox(ctx, "box", client.DeadKeepSetting(time.Hour))).in(t)
	try(w.owner.Send(ctx, "box", []byte("dead"))).in(t)
	check(t, try(w.owner.Receive(ctx, "box", client.Wait(patience))).in(t)[0].Nack(ctx, client.Final()))
	try(w.owner.Send(ctx, "box", []byte("leased"))).in(t)
	leased := try(w.owner.Receive(ctx, "box", client.Lease(time.Hour), client.Wait(patience))).in(t)
	try(w.owner.Send(ctx, "box", []byte("short"), client.TTL(time.Hour), client.Key("k"))).in(t)
	try(w.owner.Send(ctx, "box", []byte("later"), client.After(30*time.Minute))).in(t)

	check(t, w.stop(w.names...))
	w.set(48*time.Hour, "n1", "n2")
	check(t, w.start("n3", "n1", "n2"))
	w.awaitStep()
	w.finds("time_held .*2 d.*sealmq clock confirm", "clock_wrong n1", "clock_wrong n2")
	if err := admin.New(w.admin).ConfirmClock(ctx); !errors.Is(err, client.CodePreconditionFailed) {
		t.Errorf("confirming a time that the operator's clock contradicts: %v", err)
	}
	w.counts("box", 1, 1, 1)
	dead := 0
	for _, err := range w.owner.DeadMessages(ctx, client.DeadFilter{Mailbox: "box"}) {
		check(t, err)
		dead++
	}
	if dead != 1 {
		t.Errorf("%d dead letters are listed", dead)
	}

	w.set(0, "n1", "n2")
	w.awaitStatus("the right time", timeIsRight)
	if !try(w.owner.Send(ctx, "box", []byte("short"), client.TTL(time.Hour), client.Key("k"))).in(t).Duplicate {
		t.Error("the idempotency key is forgotten")
	}
	try(w.owner.Send(ctx, "box", []byte("new"))).in(t)
	w.counts("box", 2, 1, 1)
	check(t, leased[0].Ack(ctx))
	w.takes("box", []byte("short"), []byte("new"))
}

// A backup that an operator asks for during a hold is made, and deletes no secrets that only the step has made old.
func TestBackupDuringAHold(t *testing.T) { simulate(t, testBackupDuringAHold) }

func testBackupDuringAHold(t *testing.T) {
	testkit.NotInShortRace(t)
	w := newWallClocks(t, 0, time.Hour)
	w.create("box")
	secrets := func() []string { return try(files.Glob(filepath.Join(w.offsite, "*/*/secrets/*"))).in(t) }
	w.backUp()
	before := secrets()
	w.restart(30*24*time.Hour, w.names...)
	w.awaitStep()
	w.backUp()
	if after := secrets(); len(before) == 0 || len(after) != 2*len(before) {
		t.Errorf("secrets before: %v; after: %v", before, after)
	}
}

// After an outage of an hour the cluster serves at once, and a delayed message waits for the operator's word.
func TestOutageIsConfirmed(t *testing.T) { simulate(t, testOutageIsConfirmed) }

func testOutageIsConfirmed(t *testing.T) {
	w := newWallClocks(t, -time.Hour, time.Hour)
	ctx := t.Context()
	w.create("box")
	try(w.owner.Send(ctx, "box", []byte("later"), client.After(30*time.Minute))).in(t)
	w.restart(0, w.names...)
	w.awaitStep()
	w.awaitStatus("the hold", func(s *client.Status) bool { return s.Stores() && s.TimeHeld >= time.Hour })
	try(w.owner.Send(ctx, "box", []byte("now"))).in(t)
	try(w.owner.Receive(ctx, "box", client.Lease(time.Second), client.Wait(patience))).in(t)
	w.awaitMessage("box", "now") // a lease that was given during the hold runs out
	w.counts("box", 0, 0, 1)

	check(t, admin.New(w.admin).ConfirmClock(ctx))
	w.awaitMessage("box", "later")
	w.awaitStatus("the right time", timeIsRight)
	if acts := w.actsOf("operator/admin"); acts[len(acts)-1] != "clock_confirm" {
		t.Errorf("the operator's events are %v", acts)
	}
}

// All clocks are two days ahead for so long that the cluster believes them. When they are right again, status and
// doctor say what to do, and one command brings everything back to work.
func TestTimeIsSetBack(t *testing.T) { simulate(t, testTimeIsSetBack) }

func testTimeIsSetBack(t *testing.T) {
	w := newWallClocks(t, 0, time.Second)
	ctx := t.Context()
	w.create("box")
	try(w.owner.Send(ctx, "box", []byte("leased"), client.Key("k"))).in(t)
	w.restart(48*time.Hour, w.names...)
	w.awaitStep()
	w.awaitStatus("the end of the hold", timeIsRight)
	try(w.owner.Receive(ctx, "box", client.Lease(5*time.Second), client.Wait(patience))).in(t)
	_, _, err := w.admin.Block(ctx, "thief")
	check(t, err)
	w.backUp()

	w.set(0, w.names...)
	if s := w.finds("time_ahead .*sealmq clock confirm"); s.Stores() {
		t.Errorf("the health is %s", s.Health)
	}
	eventually(t, "the confirmation", func() bool { return admin.New(w.admin).ConfirmClock(ctx) == nil })
	w.awaitStatus("the right time", timeIsRight)
	if !try(w.owner.Send(ctx, "box", []byte("leased"), client.Key("k"))).in(t).Duplicate {
		t.Error("the idempotency key is forgotten")
	}
	w.awaitMessage("box", "leased") // its lease has not become two days longer
	if blocks := w.node(w.leaderOf(t, 0)).Control().Grants().Blocks(); len(slices.Collect(blocks)) != 1 {
		t.Error("the block is lifted")
	}
	try(w.owner.Send(ctx, "box", []byte("new"))).in(t)
	if made := w.backUp(); time.Until(made.Time) > time.Minute {
		t.Errorf("the next backup is of %v", made.Time)
	}
	restored, _ := w.lose()
	restored.open()
	restored.takes("box", []byte("new"))
}
