package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// A mailbox notices an expiry up to ten minutes late. A replay has the same result before and after that.
func TestReplayBeforeExpiryIsNoticed(t *testing.T) { simulate(t, testReplayBeforeExpiryIsNoticed) }

func testReplayBeforeExpiryIsNoticed(t *testing.T) {
	testkit.NotInShortRace(t)
	s := newSite(t, 1, 1)
	ctx, keep, ttl := t.Context(), client.KeepSetting(time.Hour), client.LifeSetting(time.Minute)
	keyed := s.largeBox(t, "keyed", keep, ttl)
	strict := s.largeBox(t, "strict", keep, ttl, client.StrictOrderSetting(true))
	long := s.largeBox(t, "long", keep, client.Setting{Setting: wire.SettingDeadKeep, Value: 60_000})
	for _, body := range []string{"1", "2"} {
		try(s.owner.Send(ctx, keyed.name, []byte(body), client.OrderKey("held"))).in(t)
	}
	try(s.owner.Send(ctx, keyed.name, []byte("3"), client.OrderKey("free"))).in(t)
	s.send(strict.name, 1, 3, 1)
	const retained = wire.BatchItems + 1 // The dead letter is not on the first page.
	s.send(long.name, 0, retained, 1)
	s.consume(long.name, retained)
	s.send(long.name, retained, retained+1, 1)
	for _, b := range []largeBox{keyed, strict, long} {
		check(t, b.next().Nack(ctx, client.Final()))
	}
	time.Sleep(2*time.Minute + time.Second)

	for _, b := range []largeBox{keyed, strict} {
		var last uint64
		for m, err := range b.c.Replay(ctx, b.name, client.ReplayOptions{From: 1}) {
			if err == nil {
				last = m.Seq
			}
		}
		if last != 2 {
			t.Errorf("the replay of %s ends at %d, want the message behind the dead letter", b.name, last)
		}
	}
	wantGone(t, keyed.replay(client.ReplayOptions{From: 1}).err, 4)
	wantGone(t, long.replay(client.ReplayOptions{From: retained}).err, retained+2)
	if n := len(long.replay(client.ReplayOptions{}).in(t)); n != retained {
		t.Errorf("a replay without a position has %d messages, want %d", n, retained)
	}
}
