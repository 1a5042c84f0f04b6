package client

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/wire"
)

// Deliveries by pattern are tested with real nodes, in package broker.

func TestPatternRenewsKeysOfQuietMailboxes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		_, bob := pair(t, f)
		mustCreate(t, bob, "quiet.one")
		time.Sleep(mailboxkeys.EpochLength - 3*time.Hour)
		ctx, stop := context.WithTimeout(t.Context(), 5*time.Hour)
		defer stop()
		before := len(taken[*wire.Resolve](f))
		time.AfterFunc(2*time.Hour, func() {
			if n := len(taken[*wire.Resolve](f)) - before; n != 0 {
				t.Errorf("%d requests about a mailbox that is not due", n)
			}
		})
		if err := bob.Subscribe(ctx, "quiet.*", func(context.Context, *Message) error { return nil }); err != nil {
			t.Fatal(err)
		}
		if in, out := f.recordOf(t, "quiet.one").Version, f.recordOf(t, "box").Version; in != 2 || out != 1 {
			t.Errorf("versions %d within the pattern and %d outside", in, out)
		}
		results, err := bob.RenewKeys(t.Context(), "box")
		if err != nil || len(results) != 1 || results[0].Err != nil || f.recordOf(t, "box").Version != 2 {
			t.Errorf("%v, %v", results, err)
		}
	})
}

func TestPatternsThatAreRefused(t *testing.T) {
	f := newFake(t, 1)
	bob := f.client(t, "bob")
	for _, pattern := range []string{"a*", ">.a"} {
		_, pulled := bob.Receive(t.Context(), pattern)
		worked := bob.Work(t.Context(), pattern, func(context.Context, *Message) error { return nil })
		if !errs.Is(pulled, CodeBadRequest) || !errs.Is(worked, CodeBadRequest) {
			t.Errorf("%s: %v; %v", pattern, pulled, worked)
		}
	}
}

func TestCreditGoesWhereMailboxesWait(t *testing.T) {
	for _, c := range []struct {
		size, atOnce int
		waiting      [3]int
		want         string
	}{
		{1, 1, [3]int{0, 0, 0}, "[0 0 0]"},
		{8, 8, [3]int{0, 0, 1}, "[0 0 8]"},
		{61, 1, [3]int{0, 0, 0}, "[10 10 10]"},
		{61, 1, [3]int{0, 1, 0}, "[10 41 10]"},
		{40, 40, [3]int{9, 0, 1}, "[36 0 4]"},
	} {
		f := feed{window: &window{size: credit{c.size, 3 << 20}}, atOnce: c.atOnce}
		for _, n := range c.waiting {
			f.streams = append(f.streams, &patternStream{waiting: n, creditScheduled: true})
		}
		f.giveCredit()
		var got []uint32
		for _, a := range f.streams {
			got = append(got, a.next.Messages)
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestAcksOfManyLeases(t *testing.T) {
	var all acks
	results := make([]bool, 5)
	for i, a := range [][2]byte{{2, 7}, {1, 8}, {1, 7}, {1, 8}, {3, 7}} {
		all = append(all, ack{
			mailbox: wire.MailboxRef{ID: [16]byte{a[0]}}, seq: uint64(a[1]),
			then: func(err error) { results[i] = err == nil },
		})
	}
	round := all.splitIntoFrames()
	if m := round[0].buildRequest().(*wire.AckMany); len(m.Acks) != 3 || fmt.Sprint(m.Acks[0].Seqs) != "[{7 2}]" {
		t.Errorf("%+v", m)
	}
	round[0].reportResults(nil, &wire.LeaseReply{Runs: []wire.LeaseRun{
		{Count: 2}, {Count: 1, Code: wire.CodeLeaseLost}, {Count: 1},
	}})
	if fmt.Sprint(results) != "[false true true true true]" {
		t.Error(results)
	}
}

func TestPatternDistrustsTheNode(t *testing.T) {
	s := &subscription{held: map[heldKey]*incoming{}}
	s.held[heldKey{seq: 2}] = &incoming{lease: &lease{}}
	s.held[heldKey{seq: 3}] = &incoming{lease: &lease{id: [8]byte{1}}}
	a := &patternStream{
		f: &feed{mu: &s.mu, sink: s}, first: wire.PatternSubscribe{Pattern: "a.>"}, strays: map[[16]byte][]stray{},
	}
	m := wire.PatternMatches{
		Held: []wire.Leased{{Seqs: []wire.SeqRange{{First: 1, Count: 3}}}}, Found: []wire.Match{{Name: "b.c"}},
	}
	if a.handleMatches(m.Append(nil)) == nil {
		t.Error("a mailbox outside the pattern was taken")
	}
	if got := a.strays[[16]byte{}]; len(got) != 2 || got[0].seq != 1 || got[1].seq != 3 {
		t.Errorf("would give back %v", got)
	}
}

// A feed hears that its client is closed a moment after its requests do.
func TestClosingIsNoTroubleOfAPattern(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, bob := pair(t, newFake(t, 1))
		bob.Close()
		var log strings.Builder
		bob.log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		s, b := new(subscription), &member{inbox: inbox{name: "other"}}
		f := &feed{c: bob, ctx: t.Context(), mu: &s.mu, first: wire.PatternSubscribe{Pattern: ">"}}
		f.renewKeys()
		a := &patternStream{f: f, ctx: f.ctx, joining: []*member{b}, over: true}
		a.members = map[[16]byte]*member{b.id: b}
		a.joinNext()
		if log.Len() > 0 {
			t.Error(log.String())
		}
	})
}
