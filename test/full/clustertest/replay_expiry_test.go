package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// A mailbox notices an expiry up to ten minutes late. A replay has the same result before and after that.
func TestReplayBeforeExpiryIsNoticed(t *testing.T) { Simulate(t, testReplayBeforeExpiryIsNoticed) }

func testReplayBeforeExpiryIsNoticed(t *testing.T) {
	s := NewSite(t, 1, 1)
	ctx, keep, ttl := t.Context(), client.KeepSetting(time.Hour), client.TTLSetting(time.Minute)
	keyed := s.LargeBox(t, "keyed", keep, ttl)
	strict := s.LargeBox(t, "strict", keep, ttl, client.StrictOrderSetting(true))
	long := s.LargeBox(t, "long", keep, client.Setting{Setting: wire.SettingDeadKeep, Value: 60_000})
	for _, body := range []string{"1", "2"} {
		Try(s.Owner.Send(ctx, keyed.Name, []byte(body), client.OrderKey("held"))).In(t)
	}
	Try(s.Owner.Send(ctx, keyed.Name, []byte("3"), client.OrderKey("free"))).In(t)
	s.Send(strict.Name, 1, 3, 1)
	const retained = wire.BatchItems + 1 // The dead letter is not on the first page.
	s.Send(long.Name, 0, retained, 1)
	s.Consume(long.Name, retained)
	s.Send(long.Name, retained, retained+1, 1)
	for _, b := range []LargeBox{keyed, strict, long} {
		Check(t, b.Next().Nack(ctx, client.Final()))
	}
	time.Sleep(2*time.Minute + time.Second)

	for _, b := range []LargeBox{keyed, strict} {
		var last uint64
		for m, err := range b.C.Replay(ctx, b.Name, client.ReplayOptions{From: 1}) {
			if err == nil {
				last = m.Seq
			}
		}
		if last != 2 {
			t.Errorf("the replay of %s ends at %d, want the message behind the dead letter", b.Name, last)
		}
	}
	WantGone(t, keyed.Replay(client.ReplayOptions{From: 1}).Err, 4)
	WantGone(t, long.Replay(client.ReplayOptions{From: retained}).Err, retained+2)
	if n := len(long.Replay(client.ReplayOptions{}).In(t)); n != retained {
		t.Errorf("a replay without a position has %d messages, want %d", n, retained)
	}
}
