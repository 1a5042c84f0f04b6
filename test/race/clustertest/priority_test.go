package clustertest

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

var (
	low    = client.WithPriority(client.PriorityLow)
	high   = client.WithPriority(client.PriorityHigh)
	urgent = client.WithPriority(client.PriorityUrgent)
)

// wantPriorities receives all ready messages in one call, and compares their priorities.
func wantPriorities(b LargeBox, want string) []*client.Message {
	b.T.Helper()
	all := Try(b.C.Receive(b.T.Context(), b.Name, client.Max(100), client.Large())).In(b.T)
	var got []string
	for _, m := range all {
		got = append(got, m.Priority.String())
	}
	if strings.Join(got, " ") != want {
		b.T.Fatalf("%s delivers %v, want %s", b.Name, got, want)
	}
	return all
}

func TestPriorities(t *testing.T) { Simulate(t, testPriorities) }

func testPriorities(t *testing.T) {
	s := NewSite(t, 1, 1, WithSmallPieces)
	ctx, job, large := t.Context(), []byte("job"), Sealed(3*SmallPiece)

	b := s.LargeBox(t, "jobs")
	b.Send(job, io.EOF, client.WithPriority(client.PriorityNormal)).In(t)
	b.Send(job, io.EOF, client.WithPriority(3)).Fails(t, client.CodeBadRequest)
	b.Send(job, io.EOF, urgent, client.OrderKey("k")).Fails(t, client.CodeBadRequest)

	strict := s.LargeBox(t, "strict.box", client.StrictOrderSetting(true))
	strict.Send(job, io.EOF, urgent).Fails(t, client.CodeBadRequest)
	strict.Remove()

	// Delays, large bodies and fan-outs have priorities.
	other := s.LargeBox(t, "other")
	Try(s.Owner.Fanout(ctx, []string{"jobs", "other"}, job, low)).In(t)
	b.Send(large, io.EOF, high).In(t)
	b.Send(job, io.EOF, urgent, client.After(time.Second)).In(t)
	time.Sleep(2 * time.Second)
	const all = "urgent high normal low"
	held := wantPriorities(b, all)

	// So have retries and requeued dead letters.
	for _, m := range held {
		Check(t, m.Nack(ctx, client.Delay(time.Second), client.Fail(0)))
	}
	time.Sleep(2 * time.Second)
	for _, m := range wantPriorities(b, all) {
		Check(t, m.Nack(ctx, client.Final()))
	}
	Try(s.Owner.Requeue(ctx, "jobs", held[0].Seq, held[1].Seq, held[2].Seq, held[3].Seq)).In(t)

	// And so have imported messages, in any state.
	Check(t, wantPriorities(b, all)[0].Nack(ctx, client.Final()))
	file := b.Export()
	b.Remove()
	b.Load(file).In(t)
	dead := Try(client.Collect(s.Owner.DeadMessages(ctx, client.DeadFilter{Mailbox: "jobs"}))).In(t)
	Try(s.Owner.Requeue(ctx, "jobs", dead[0].Seq)).In(t)
	b.Drain(job, large, job, job)

	// A subscription gets every message of a lease whose sequence numbers descend, by name and by pattern.
	for _, from := range []string{"other", "*"} {
		other.Send(job, io.EOF).In(t)
		other.Send(job, io.EOF, urgent).In(t)
		got := make(chan client.Priority, 3)
		working, stop := context.WithCancel(ctx)
		ended := make(chan error)
		go func() {
			ended <- s.Owner.Subscribe(working, from, func(_ context.Context, m *client.Message) error {
				got <- m.Priority
				return nil
			}, client.Prefetch(10, 1<<20))
		}()
		began := time.Now()
		if a, b, c := <-got, <-got, <-got; a != client.PriorityUrgent || b != client.PriorityNormal ||
			c != client.PriorityLow || time.Since(began) > 10*time.Second {
			t.Errorf("%s delivers %v, %v, %v in %v", from, a, b, c, time.Since(began))
		}
		stop()
		<-ended
		other.Send(job, io.EOF, low).In(t)
	}

	// A restore keeps the priorities. It also changes the sequence numbers, so an earlier count cannot be purged.
	other.Send(job, io.EOF, high).In(t)
	earlier := other.Show()
	s.BackUp()
	s, _ = s.Lose()
	other.C = s.Owner
	purge := &wire.MailboxPurge{
		Mailbox: wire.MailboxRef{Slot: wire.SlotOf("other"), ID: earlier.ID}, States: 1 << wire.StateReady, Before: 9,
	}
	Refused(t, s.Leading(t, SiteOwner, "other").Call(purge), wire.CodePreconditionFailed)
	wantPriorities(other, "high low")
}

// Only the critical option is a priority, because earlier releases stored the other form with any value.
func TestPriorityOption(t *testing.T) { Simulate(t, testPriorityOption) }

func testPriorityOption(t *testing.T) {
	c := StartCluster(t, 1, 1, nil)
	box := c.Owned(t, "ada", "ada.box")
	conn := c.Leading(t, "ada", "ada.box")
	m := NewSender(box).Batch(Sealed(50), Sealed(50), Sealed(50), Sealed(50), Sealed(50), Sealed(50))
	m.Items[0].Header.SetPriority(wire.PriorityNormal)
	m.Items[1].Header.Options = wire.Options{{Tag: wire.HeaderPriority, Value: []byte{wire.PriorityUrgent}}}
	m.Items[2].Header.Options = wire.Options{{Tag: wire.HeaderPriority, Value: []byte{200}}}
	m.Items[3].Header.SetPriority(wire.PriorityHigh)
	m.Items[4].Header.SetPriority(wire.PriorityUrgent + 1)
	m.Items[5].Header.SetPriority(0)
	for i, r := range Expect[*wire.SendReply](t, conn.Call(m)).Results() {
		if want := map[bool]wire.Code{false: wire.CodeOK, true: wire.CodeBadRequest}[i > 3]; r.Code != want {
			t.Errorf("item %d is answered %v, want %v", i, r.Code, want)
		}
	}
	if got := Seqs(Expect[*wire.Deliver](t, conn.Call(Pull(box)))); !slices.Equal(got, []uint64{4, 1, 2, 3}) {
		t.Errorf("the messages come in the order %v", got)
	}

	// A lease with more sessions than one frame can name is split. The second frame ends with a low number.
	first := NewSender(box).Batch(Sealed(50), Sealed(50), Sealed(50), Sealed(50), Sealed(50))
	for i := range first.Items {
		first.Items[i].Header.SetPriority(wire.PriorityLow)
	}
	Results(t, conn.Call(first), wire.CodeOK)
	for range wire.BatchSessions {
		NewSender(box).Put(conn, 1)
	}
	const all = wire.BatchSessions + 5
	sub := conn.Request(Subscribe(box))
	got := conn.Take(sub, all)
	NewSender(box).Put(conn, 1)
	got = append(got, conn.Take(sub, 1)...)
	if len(slices.Compact(slices.Sorted(slices.Values(got)))) != all+1 {
		t.Errorf("the subscription gets %v", got)
	}
}
