package clustertest

import (
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/audit"
)

func (b largeBox) purge(meanwhile func(), states ...client.MessageState) got[client.Purged] {
	return try(b.c.PurgeMailbox(b.t.Context(), b.name, client.PurgeOptions{
		States: states, Confirm: func(client.Purged) bool { meanwhile(); return true },
	}))
}

func TestPurge(t *testing.T) { simulate(t, testPurge) }

func testPurge(t *testing.T) {
	s := newSite(t, 3, 1, withSmallPieces, func(o *broker.Options) { o.Testing.Level = 3 })
	ctx, job, large, nothing := t.Context(), []byte("job"), sealed(3*smallPiece), func() {}
	b := s.largeBox(t, "jobs")
	b.purge(nothing).fails(t, client.CodeUnsupported)
	check(t, s.admin.FinishUpgrade(ctx))
	b.purge(nothing, "lost").fails(t, client.CodeBadRequest)
	b.set(client.KeepSetting(time.Hour))

	// fill puts a large message into each state, and returns the leased one.
	fill := func() *client.Message {
		b.send(large, io.EOF).in(t)
		check(t, b.next().Ack(ctx))
		b.send(large, io.EOF, client.OrderKey("k")).in(t)
		check(t, b.next().Nack(ctx, client.Final()))
		b.send(large, io.EOF, client.OrderKey("k")).in(t)
		b.send(large, io.EOF).in(t)
		leased := b.next()
		b.send(large, io.EOF, client.After(time.Hour)).in(t)
		b.send(large, io.EOF, urgent).in(t)
		return leased
	}

	// Each state can be purged alone.
	leased := fill()
	states := []client.MessageState{
		client.StateReady, client.StateWaiting, client.StateRetained, client.StateDelayed, client.StateDead,
		client.StateLeased,
	}
	for i, state := range states {
		counted := try(s.owner.PurgeMailbox(ctx, "jobs", client.PurgeOptions{
			Confirm: func(client.Purged) bool { return false },
		})).in(t)
		p := b.purge(nothing, state).in(t)
		if int(counted.Total) != len(states)-i || counted.Removed != 0 || p.Removed != 1 ||
			!maps.Equal(p.Counts, map[client.MessageState]uint64{state: 1}) {
			t.Fatalf("%s: %+v of %+v", state, p, counted)
		}
	}
	try(0, leased.Ack(ctx)).fails(t, client.CodeLeaseLost)
	b.drain() // No piece is left.
	events := try(s.admin.AuditLog(ctx, 0, time.Time{})).in(t).Events
	if !slices.ContainsFunc(events, func(e client.AuditEvent) bool {
		return e.Act == audit.MailboxPurge && e.By == siteOwner && e.Count == 1 &&
			strings.HasPrefix(e.Detail, "states=dead ")
	}) {
		t.Errorf("the audit log has only %+v", events)
	}

	// A purge of everything spares what is sent after its count, also if the leader fails in between.
	fill()
	p := b.purge(func() {
		b.send(job, io.EOF, client.OrderKey("k")).in(t)
		s.kill(s.leaderOf(t, 1))
	}).in(t)
	if p.Total != 6 || p.Removed != 6 {
		t.Fatalf("purged %+v", p)
	}
	b.set(client.KeepSetting(0))
	b.drain(job)

	// Purging a dead letter frees its key, and wakes a receiver that waits.
	b.send(job, io.EOF, client.OrderKey("k")).in(t)
	check(t, b.next().Nack(ctx, client.Final()))
	b.send(job, io.EOF, client.OrderKey("k")).in(t)
	time.AfterFunc(time.Second, func() { b.purge(nothing, client.StateDead) })
	began := time.Now()
	woken := try(s.owner.Receive(ctx, "jobs", client.Wait(15*time.Second))).in(t)
	if len(woken) != 1 || time.Since(began) > 5*time.Second {
		t.Fatalf("%d messages after %v", len(woken), time.Since(began))
	}

	// A reader that has not reached the retained messages is told that they are gone.
	log := s.largeBox(t, "log", client.KeepSetting(time.Hour))
	s.send("log", 1, 5, 1)
	s.consume("log", 3)
	log.purge(nothing, client.StateRetained).in(t)
	wantGone(t, log.replay(client.ReplayOptions{From: 3}).err, 4)
	wantStored(t, log.replay(client.ReplayOptions{From: 4}).in(t), "ready 4")

	// A mailbox that was created again after the count is another mailbox.
	b.purge(func() {
		b.remove()
		s.largeBox(t, "jobs").send(job, io.EOF).in(t)
	}).fails(t, client.CodeMailboxGone)
	b.drain(job)
}
