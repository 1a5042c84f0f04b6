package clustertest

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestReplayPositions(t *testing.T) { Simulate(t, testReplayPositions) }

func testReplayPositions(t *testing.T) {
	s := NewSite(t, 1, 1)
	ctx, b := t.Context(), s.LargeBox(t, "log", client.KeepSetting(time.Hour), client.KeepMessagesSetting(3))
	from := func(seq uint64) Got[[]*client.StoredMessage] { return b.Replay(client.ReplayOptions{From: seq}) }
	since := func(at time.Time) Got[[]*client.StoredMessage] { return b.Replay(client.ReplayOptions{Since: at}) }
	WantStored(t, from(1).In(t), "")
	var times []time.Time
	for n := 1; n <= 7; n++ {
		time.Sleep(time.Second)
		times = append(times, time.Now())
		s.Send("log", n, n+1, 1)
	}
	WantStored(t, since(time.Unix(1, 0)).In(t)[:1], "ready 1")
	Check(t, b.Next().Nack(ctx, client.Final()))
	s.Consume("log", 5)

	// The messages 2 and 3 are gone. The dead letter before them is still there, and only a replay without a position
	// passes the gap.
	const rest = "retained 4, retained 5, retained 6, ready 7"
	WantStored(t, from(0).In(t), "dead 1, "+rest)
	WantStored(t, from(4).In(t), rest)
	WantStored(t, from(8).In(t), "")
	WantGone(t, from(3).Err, 4)
	WantGone(t, from(1).Err, 4)
	from(9).Fails(t, client.CodePreconditionFailed)
	WantStored(t, since(times[3]).In(t), rest)
	WantStored(t, since(times[5]).In(t), "retained 6, ready 7")
	WantStored(t, since(time.Now()).In(t), "")
	WantGone(t, since(times[2]).Err, 4)
	since(time.Now().Add(time.Hour)).Fails(t, client.CodePreconditionFailed)
	b.Replay(client.ReplayOptions{From: 4, Since: times[3]}).Fails(t, client.CodeBadRequest)

	// A follower that falls behind is told so, and skips nothing. It has fetched three pages at most.
	next, sent := uint64(4), 7
	for m, err := range s.Owner.Replay(ctx, "log", client.ReplayOptions{From: next, Follow: true}) {
		if err != nil {
			WantGone(t, err, uint64(sent-2))
			break
		}
		if m.Seq != next || int(next) == sent && sent > 7 {
			t.Fatalf("message %d came in the place of %d, of %d", m.Seq, next, sent)
		}
		for next++; sent < 17; sent++ {
			s.Send("log", sent+1, sent+2, 1)
			if time.Sleep(time.Second); sent == 16 {
				s.Consume("log", 11)
			}
		}
	}

	// A restore gives the messages new numbers, so no earlier position is valid.
	s.BackUp()
	s, _ = s.Lose()
	b.C = s.Owner
	all := from(0).In(t)
	WantStored(t, all, "dead 1, retained 15, retained 16, retained 17")
	WantGone(t, from(16).Err, all[0].Seq)
	WantStored(t, from(all[2].Seq).In(t), "retained 16, retained 17")
}

// A log without a consumer loses messages by their TTL or to its size limit, with or without keep.
func TestReplayOfUnconsumedLogs(t *testing.T) { Simulate(t, testReplayOfUnconsumedLogs) }

func testReplayOfUnconsumedLogs(t *testing.T) {
	s := NewSite(t, 1, 1)
	keep, ttl := client.KeepSetting(time.Hour), client.TTLSetting(time.Minute)
	aging := []LargeBox{s.LargeBox(t, "plain", ttl), s.LargeBox(t, "kept", ttl, keep)}
	bounded := s.LargeBox(t, "bounded", keep, client.MaxMessagesSetting(2),
		client.Setting{Setting: wire.SettingOverflow, Value: 1})
	s.Send("bounded", 1, 6, 1)
	var expires time.Time
	for _, b := range aging {
		s.Send(b.Name, 1, 4, 1)
		expires = b.Peek()[2].Expires
	}
	time.Sleep(time.Until(expires) + time.Second) // the messages are not removed yet
	for _, b := range aging {
		s.Send(b.Name, 4, 6, 1)
		later := &wire.Browse{
			Mailbox: wire.MailboxRef{Slot: wire.SlotOf(b.Name), ID: b.Show().ID}, From: 2, CompleteFrom: 1, Limit: 9,
			Continues: true,
		}
		if f := Refused(t, s.Leading(t, SiteOwner, b.Name).Call(later), wire.CodePositionGone); f.Oldest() != 4 {
			t.Errorf("a reader of %s that has fallen behind is sent to %d", b.Name, f.Oldest())
		}
	}
	for _, b := range append(aging, bounded) {
		WantGone(t, b.Replay(client.ReplayOptions{From: 3}).Err, 4)
		WantStored(t, b.Replay(client.ReplayOptions{From: 4}).In(t), "ready 4, ready 5")
		WantStored(t, b.Replay(client.ReplayOptions{}).In(t), "ready 4, ready 5")
	}
}

func TestFollowers(t *testing.T) { Simulate(t, testFollowers) }

func testFollowers(t *testing.T) {
	var spy MailSpy
	s := NewSite(t, 3, 1, spy.Install)
	b := s.LargeBox(t, "log", client.KeepSetting(time.Hour))
	s.Create("other")
	var positions [8]atomic.Uint64
	ended := make(chan error)
	for i := range positions {
		go func() {
			var last error
			for m, err := range s.Owner.Replay(t.Context(), "log", client.ReplayOptions{From: 1, Follow: true}) {
				if last = err; err == nil && (m.Err != nil || m.Seq != positions[i].Add(1) ||
					string(bytes.TrimSpace(m.Message.Body)) != fmt.Sprint(m.Seq)) {
					t.Errorf("follower %d at %d got %+v", i, positions[i].Load(), m)
				}
			}
			ended <- last
		}()
	}
	allReach := func(seq uint64) (took time.Duration) {
		t.Helper()
		began := time.Now()
		for i := range positions {
			Eventually(t, "the followers", func() bool { return positions[i].Load() == seq })
		}
		return time.Since(began)
	}
	s.Send("log", 1, 201, 1)
	s.Consume("log", 200)
	allReach(200)

	// Idle followers cause no write-outs, and busy ones share a few.
	time.Sleep(time.Second)
	spy.WriteOuts.Store(0)
	s.Send("other", 0, 1, 1)
	if time.Sleep(25 * time.Second); spy.WriteOuts.Load() != 0 {
		t.Errorf("idle followers have caused %d write-outs", spy.WriteOuts.Load())
	}
	began := time.Now()
	for n := 201; n <= 240; n++ {
		s.Send("log", n, n+1, 1)
	}
	if late := allReach(240); late > 200*time.Millisecond {
		t.Errorf("the followers were not woken, and are %v late", late)
	}
	if n, most := spy.WriteOuts.Load(), int64(time.Since(began)/(50*time.Millisecond))+2; n > most {
		t.Errorf("%d write-outs, want at most %d", n, most)
	}

	// A leader that has missed messages calls no position the future, and does not end a replay early.
	ref := wire.MailboxRef{Slot: wire.SlotOf("log"), ID: b.Show().ID}
	conn := s.Leading(t, SiteOwner, "log")
	spy.Deposed.Store(true)
	for _, continues := range []bool{false, true} {
		m := &wire.Browse{Mailbox: ref, From: 241, CompleteFrom: 1, Limit: 1, Continues: continues}
		Refused(t, conn.Call(m), wire.CodeUnavailable)
	}
	spy.Deposed.Store(false)
	Refused(t, conn.Call(&wire.Browse{Mailbox: ref, Limit: 1, WaitMillis: 1}), wire.CodeBadRequest)

	// Followers outlast a failover, and an outage that is longer than a request's timeout.
	leader := s.LeaderOf(t, 1)
	s.Kill(leader)
	s.Send("log", 241, 245, 1)
	allReach(244)
	s.Kill()
	time.Sleep(time.Minute)
	Check(t, s.Start("n1", "n2", "n3"))
	s.Send("log", 245, 250, 1)
	allReach(249)

	// They do not go on in another mailbox with the same name.
	b.Remove()
	s.Create("log")
	for range positions {
		if err := <-ended; !errors.Is(err, client.CodeMailboxGone) {
			t.Errorf("a follower ends with %v", err)
		}
	}
}

func TestFollowerStartsInAnOutage(t *testing.T) { Simulate(t, testFollowerStartsInAnOutage) }

func testFollowerStartsInAnOutage(t *testing.T) {
	s := NewSite(t, 3, 1)
	s.LargeBox(t, "log", client.KeepSetting(time.Hour))
	s.Send("log", 1, 2, 1)
	s.Kill()
	first := make(chan error, 1)
	go func() {
		defer close(first)
		for _, err := range s.Owner.Replay(t.Context(), "log", client.ReplayOptions{From: 1, Follow: true}) {
			first <- err
			break
		}
	}()
	time.Sleep(time.Minute) // This is longer than the timeout of a request.
	Check(t, s.Start("n1", "n2", "n3"))
	if err, yielded := <-first; err != nil || !yielded {
		t.Errorf("the follower yielded: %v, with the error %v", yielded, err)
	}
}
