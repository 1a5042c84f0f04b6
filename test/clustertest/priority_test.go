package clustertest

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

var (
	low    = client.WithPriority(client.PriorityLow)
	high   = client.WithPriority(client.PriorityHigh)
	urgent = client.WithPriority(client.PriorityUrgent)
)

// wantPriorities receives all ready messages in one call, and compares their priorities.
func (b largeBox) wantPriorities(want string) []*client.Message {
	b.t.Helper()
	all := try(b.c.Receive(b.t.Context(), b.name, client.Max(100), client.Large())).in(b.t)
	var got []string
	for _, m := range all {
		got = append(got, m.Priority.String())
	}
	if strings.Join(got, " ") != want {
		b.t.Fatalf("%s delivers %v, want %s", b.name, got, want)
	}
	return all
}

func TestPriorities(t *testing.T) { simulate(t, testPriorities) }

func testPriorities(t *testing.T) {
	s := newSite(t, 1, 1, withSmallPieces, func(o *broker.Options) { o.Testing.Level = 3 })
	ctx, job, large := t.Context(), []byte("job"), sealed(3*smallPiece)

	// The upgrade must be finished, and a client that connected before that needs no restart.
	b := s.largeBox(t, "jobs")
	b.send(job, io.EOF, urgent).fails(t, client.CodeUnsupported)
	b.send(job, io.EOF, client.WithPriority(client.PriorityNormal)).in(t)
	check(t, s.admin.FinishUpgrade(ctx))
	b.send(job, io.EOF, client.WithPriority(3)).fails(t, client.CodeBadRequest)
	b.send(job, io.EOF, urgent, client.OrderKey("k")).fails(t, client.CodeBadRequest)

	strict := s.largeBox(t, "strict.box", client.StrictOrderSetting(true))
	strict.send(job, io.EOF, urgent).fails(t, client.CodeBadRequest)
	strict.remove()

	// Delays, large bodies and fan-outs have priorities.
	other := s.largeBox(t, "other")
	try(s.owner.Fanout(ctx, []string{"jobs", "other"}, job, low)).in(t)
	b.send(large, io.EOF, high).in(t)
	b.send(job, io.EOF, urgent, client.After(time.Second)).in(t)
	time.Sleep(2 * time.Second)
	const all = "urgent high normal low"
	held := b.wantPriorities(all)

	// So have retries and requeued dead letters.
	for _, m := range held {
		check(t, m.Nack(ctx, client.Delay(time.Second), client.Fail(0)))
	}
	time.Sleep(2 * time.Second)
	for _, m := range b.wantPriorities(all) {
		check(t, m.Nack(ctx, client.Final()))
	}
	try(s.owner.Requeue(ctx, "jobs", held[0].Seq, held[1].Seq, held[2].Seq, held[3].Seq)).in(t)

	// And so have imported messages, in any state.
	check(t, b.wantPriorities(all)[0].Nack(ctx, client.Final()))
	file := b.export()
	b.remove()
	b.load(file).in(t)
	dead := try(client.Collect(s.owner.DeadMessages(ctx, client.DeadFilter{Mailbox: "jobs"}))).in(t)
	try(s.owner.Requeue(ctx, "jobs", dead[0].Seq)).in(t)
	b.drain(job, large, job, job)

	// A subscription gets every message of a lease whose sequence numbers descend, by name and by pattern.
	for _, from := range []string{"other", "*"} {
		other.send(job, io.EOF).in(t)
		other.send(job, io.EOF, urgent).in(t)
		got := make(chan client.Priority, 3)
		working, stop := context.WithCancel(ctx)
		ended := make(chan error)
		go func() {
			ended <- s.owner.Subscribe(working, from, func(_ context.Context, m *client.Message) error {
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
		other.send(job, io.EOF, low).in(t)
	}

	// A restore keeps the priorities. It also changes the sequence numbers, so an earlier count cannot be purged.
	other.send(job, io.EOF, high).in(t)
	earlier := other.show()
	s.backUp()
	s, _ = s.lose()
	other.c = s.owner
	purge := &wire.MailboxPurge{
		Mailbox: wire.MailboxRef{Slot: wire.SlotOf("other"), ID: earlier.ID}, States: 1 << wire.StateReady, Before: 9,
	}
	refused(t, s.leading(t, siteOwner, "other").call(purge), wire.CodePreconditionFailed)
	other.wantPriorities("high low")
}

// Only the critical option is a priority, because earlier releases stored the other form with any value.
func TestPriorityOption(t *testing.T) { simulate(t, testPriorityOption) }

func testPriorityOption(t *testing.T) {
	c := startCluster(t, 1, 1, nil)
	box := c.owned(t, "ada", "ada.box")
	conn := c.leading(t, "ada", "ada.box")
	m := newSender(box).batch(sealed(50), sealed(50), sealed(50), sealed(50), sealed(50), sealed(50))
	m.Items[0].Header.SetPriority(wire.PriorityNormal)
	m.Items[1].Header.Options = wire.Options{{Tag: wire.HeaderPriority, Value: []byte{wire.PriorityUrgent}}}
	m.Items[2].Header.Options = wire.Options{{Tag: wire.HeaderPriority, Value: []byte{200}}}
	m.Items[3].Header.SetPriority(wire.PriorityHigh)
	m.Items[4].Header.SetPriority(wire.PriorityUrgent + 1)
	m.Items[5].Header.SetPriority(0)
	for i, r := range expect[*wire.SendReply](t, conn.call(m)).Results() {
		if want := map[bool]wire.Code{false: wire.CodeOK, true: wire.CodeBadRequest}[i > 3]; r.Code != want {
			t.Errorf("item %d is answered %v, want %v", i, r.Code, want)
		}
	}
	if got := seqs(expect[*wire.Deliver](t, conn.call(pull(box)))); !slices.Equal(got, []uint64{4, 1, 2, 3}) {
		t.Errorf("the messages come in the order %v", got)
	}

	// A lease with more sessions than one frame can name is split. The second frame ends with a low number.
	first := newSender(box).batch(sealed(50), sealed(50), sealed(50), sealed(50), sealed(50))
	for i := range first.Items {
		first.Items[i].Header.SetPriority(wire.PriorityLow)
	}
	results(t, conn.call(first), wire.CodeOK)
	for range wire.BatchSessions {
		newSender(box).put(conn, 1)
	}
	const all = wire.BatchSessions + 5
	sub := conn.request(subscribe(box))
	got := conn.take(sub, all)
	newSender(box).put(conn, 1)
	got = append(got, conn.take(sub, 1)...)
	if len(slices.Compact(slices.Sorted(slices.Values(got)))) != all+1 {
		t.Errorf("the subscription gets %v", got)
	}
}
