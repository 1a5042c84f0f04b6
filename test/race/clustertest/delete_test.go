package clustertest

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestDeleteMessages(t *testing.T) { Simulate(t, testDeleteMessages) }

func testDeleteMessages(t *testing.T) {
	s := NewSite(t, 3, 1, WithSmallPieces)
	ctx, job := t.Context(), []byte("job")
	b := s.LargeBox(t, "jobs", client.KeepSetting(time.Hour))
	stored := func(states ...client.MessageState) (seqs []uint64) {
		for m, err := range s.Owner.Peek(ctx, client.PeekFilter{Mailbox: "jobs", States: states}) {
			Check(t, err)
			Check(t, m.Err)
			seqs = append(seqs, m.Seq)
		}
		return seqs
	}
	remove := func(leased bool, seqs ...uint64) Got[client.Deleted] {
		return Try(s.Owner.DeleteMessages(ctx, "jobs", seqs, client.DeleteOptions{Leased: leased}))
	}

	// In each state, the middle one of three messages is deleted, and its neighbours stay.
	for _, body := range [][]byte{job, Sealed(3 * SmallPiece)} {
		var leased []*client.Message
		for _, step := range []struct {
			state client.MessageState
			enter func()
		}{
			{client.StateRetained, func() { b.Send(body, io.EOF).In(t); Check(t, b.Next().Ack(ctx)) }},
			{client.StateDead, func() { b.Send(body, io.EOF).In(t); Check(t, b.Next().Nack(ctx, client.Final())) }},
			{client.StateLeased, func() {
				b.Send(body, io.EOF, client.OrderKey(string(rune('a'+len(leased))))).In(t)
				leased = append(leased, b.Next())
			}},
			{client.StateWaiting, func() { b.Send(body, io.EOF, client.OrderKey("a")).In(t) }},
			{client.StateDelayed, func() { b.Send(body, io.EOF, client.After(time.Hour)).In(t) }},
			{client.StateReady, func() { b.Send(body, io.EOF).In(t) }},
		} {
			for range 3 {
				step.enter()
			}
			three := stored(step.state)
			if step.state == client.StateLeased {
				if d := remove(false, three...).In(t); d.Messages != 0 || !slices.Equal(d.Leased, three) {
					t.Fatalf("without the option, the leased messages %v give %+v", three, d)
				}
			}
			d := remove(step.state == client.StateLeased, three[1]).In(t)
			if left := stored(step.state); d.Messages != 1 || len(d.Leased) > 0 ||
				!slices.Equal(left, []uint64{three[0], three[2]}) {
				t.Fatalf("%s: %+v leaves %v of %v", step.state, d, left, three)
			}
		}
		Try(0, leased[1].Ack(ctx)).Fails(t, client.CodeLeaseLost)

		// The numbers between the messages are those of pieces, or of messages that are gone.
		all := stored()
		var between []uint64
		for seq := uint64(1); seq < all[len(all)-1]; seq++ {
			if !slices.Contains(all, seq) {
				between = append(between, seq)
			}
		}
		if d := remove(true, between...).In(t); d.Messages != 0 || !slices.Equal(stored(), all) {
			t.Fatalf("numbers without a message give %+v", d)
		}
		remove(true, all[0], all[len(all)-1]+1).Fails(t, client.CodePreconditionFailed)
		remove(true, 0).Fails(t, client.CodeBadRequest)
		Try(s.Admin.DeleteMessages(ctx, "jobs", all, client.DeleteOptions{})).Fails(t, client.CodePermissionDenied)
		if d := remove(true, all...).In(t); d.Messages != 12 {
			t.Fatalf("of 12 messages in all states: %+v", d)
		}
		b.Drain() // No piece is left.
	}
	events := Try(admin.New(s.Admin).AuditLog(ctx, 0, time.Time{})).In(t).Events
	if !slices.ContainsFunc(events, func(e admin.AuditEvent) bool {
		return e.Act == audit.MessageDelete && e.By == SiteOwner && e.Count == 12
	}) {
		t.Errorf("the audit log has only %+v", events)
	}

	// Deleting a dead letter frees its key, and wakes a receiver that waits.
	b.Send(job, io.EOF, client.OrderKey("k")).In(t)
	Check(t, b.Next().Nack(ctx, client.Final()))
	b.Send(job, io.EOF, client.OrderKey("k")).In(t)
	dead := stored(client.StateDead)
	time.AfterFunc(time.Second, func() { remove(false, dead...) })
	began := time.Now()
	woken := Try(s.Owner.Receive(ctx, "jobs", client.Wait(15*time.Second))).In(t)
	if len(woken) != 1 || time.Since(began) > 5*time.Second {
		t.Fatalf("%d messages after %v", len(woken), time.Since(began))
	}
	remove(true, stored()...).In(t)

	// Every second message of a backlog takes several requests, the first of which meets a failover.
	s.Send("jobs", 0, 2200, 1)
	var chosen, others []uint64
	for pair := range slices.Chunk(stored(), 2) {
		chosen, others = append(chosen, pair[0]), append(others, pair[1])
	}
	s.Kill(s.LeaderOf(t, 1))
	if d := remove(false, chosen...).In(t); d.Messages != 1100 || !slices.Equal(stored(), others) {
		t.Fatalf("deleted %d, and %d are left", d.Messages, len(stored()))
	}
}
