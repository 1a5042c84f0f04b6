package clustertest

import (
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestPurge(t *testing.T) { Simulate(t, testPurge) }

func testPurge(t *testing.T) {
	s := NewSite(t, 3, 1, WithSmallPieces)
	ctx, job, large, nothing := t.Context(), []byte("job"), Sealed(3*SmallPiece), func() {}
	b := s.LargeBox(t, "jobs")
	b.Purge(nothing, "lost").Fails(t, client.CodeBadRequest)
	b.Set(client.KeepSetting(time.Hour))

	// fill puts a large message into each state, and returns the leased one.
	fill := func() *client.Message {
		b.Send(large, io.EOF).In(t)
		Check(t, b.Next().Ack(ctx))
		b.Send(large, io.EOF, client.OrderKey("k")).In(t)
		Check(t, b.Next().Nack(ctx, client.Final()))
		b.Send(large, io.EOF, client.OrderKey("k")).In(t)
		b.Send(large, io.EOF).In(t)
		leased := b.Next()
		b.Send(large, io.EOF, client.After(time.Hour)).In(t)
		b.Send(large, io.EOF, urgent).In(t)
		return leased
	}

	// Each state can be purged alone.
	leased := fill()
	states := []client.MessageState{
		client.StateReady, client.StateWaiting, client.StateRetained, client.StateDelayed, client.StateDead,
		client.StateLeased,
	}
	for i, state := range states {
		counted := Try(s.Owner.PurgeMailbox(ctx, "jobs", client.PurgeOptions{
			Confirm: func(client.Purged) bool { return false },
		})).In(t)
		p := b.Purge(nothing, state).In(t)
		if int(counted.Total) != len(states)-i || counted.Removed != 0 || p.Removed != 1 ||
			!maps.Equal(p.Counts, map[client.MessageState]uint64{state: 1}) {
			t.Fatalf("%s: %+v of %+v", state, p, counted)
		}
	}
	Try(0, leased.Ack(ctx)).Fails(t, client.CodeLeaseLost)
	b.Drain() // No piece is left.
	events := Try(admin.New(s.Admin).AuditLog(ctx, 0, time.Time{})).In(t).Events
	if !slices.ContainsFunc(events, func(e admin.AuditEvent) bool {
		return e.Act == audit.MailboxPurge && e.By == SiteOwner && e.Count == 1 &&
			strings.HasPrefix(e.Detail, "states=dead ")
	}) {
		t.Errorf("the audit log has only %+v", events)
	}

	// A purge of everything spares what is sent after its count, also if the leader fails in between.
	fill()
	p := b.Purge(func() {
		b.Send(job, io.EOF, client.OrderKey("k")).In(t)
		s.Kill(s.LeaderOf(t, 1))
	}).In(t)
	if p.Total != 6 || p.Removed != 6 {
		t.Fatalf("purged %+v", p)
	}
	b.Set(client.KeepSetting(0))
	b.Drain(job)

	// Purging a dead letter frees its key, and wakes a receiver that waits.
	b.Send(job, io.EOF, client.OrderKey("k")).In(t)
	Check(t, b.Next().Nack(ctx, client.Final()))
	b.Send(job, io.EOF, client.OrderKey("k")).In(t)
	time.AfterFunc(time.Second, func() { b.Purge(nothing, client.StateDead) })
	began := time.Now()
	woken := Try(s.Owner.Receive(ctx, "jobs", client.Wait(15*time.Second))).In(t)
	if len(woken) != 1 || time.Since(began) > 5*time.Second {
		t.Fatalf("%d messages after %v", len(woken), time.Since(began))
	}

	// A reader that has not reached the retained messages is told that they are gone.
	log := s.LargeBox(t, "log", client.KeepSetting(time.Hour))
	s.Send("log", 1, 5, 1)
	s.Consume("log", 3)
	log.Purge(nothing, client.StateRetained).In(t)
	WantGone(t, log.Replay(client.ReplayOptions{From: 3}).Err, 4)
	WantStored(t, log.Replay(client.ReplayOptions{From: 4}).In(t), "ready 4")

	// A mailbox that was created again after the count is another mailbox.
	b.Purge(func() {
		b.Remove()
		s.LargeBox(t, "jobs").Send(job, io.EOF).In(t)
	}).Fails(t, client.CodeMailboxGone)
	b.Drain(job)
}
