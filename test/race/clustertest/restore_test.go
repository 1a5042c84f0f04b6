package clustertest

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestRestoreKeepsTheStateOfEveryMessage(t *testing.T) {
	Simulate(t, testRestoreKeepsTheStateOfEveryMessage)
}

func testRestoreKeepsTheStateOfEveryMessage(t *testing.T) {
	s, ctx := NewSite(t, 1, 2), t.Context()
	Try(s.Owner.CreateMailbox(ctx, "box", client.With(client.FailuresSetting(1)))).In(t) // a lost lease would kill
	s.Send("box", 0, 100, 0)
	leased := s.Lease("box", 100)
	for i := 0; i < 100; i += 2 {
		Check(t, leased[i].Ack(ctx))
	}
	Check(t, leased[1].Nack(ctx, client.Fail(1)))
	Check(t, leased[3].Nack(ctx, client.Release())) // is no attempt
	s.Send("box", 100, 105, 0, client.After(time.Hour))
	s.Send("box", 105, 106, 0, client.Key("once"))
	due := func(s *Site) (all []int64) {
		scheduled, err := client.Collect(s.Owner.ScheduledMessages(ctx, client.ScheduledFilter{Mailbox: "box"}))
		Check(t, err)
		for _, m := range scheduled {
			all = append(all, m.Due.UnixMilli())
		}
		return all
	}
	before := due(s)
	s.BackUp()

	next, result := s.Lose()
	if !Try(next.Owner.Send(ctx, "box", []byte("105"), client.Key("once"))).In(t).Duplicate {
		t.Error("a key is forgotten")
	}
	box := Try(next.Owner.ShowMailbox(ctx, "box")).In(t)
	if box.Ready != 50 || box.Dead != 1 || box.Parked != 5 || result.Released != 48 ||
		!slices.Equal(due(next), before) {
		t.Fatalf("%+v, %+v", box, result)
	}
	for i, m := range next.Lease("box", 49) {
		if was := leased[2*i+3]; m.ID != was.ID || string(m.Body) != string(was.Body) || m.Attempt != 1+min(i, 1) {
			t.Fatalf("%q came for %q, attempt %d", m.Body, was.Body, m.Attempt)
		}
	}
}
