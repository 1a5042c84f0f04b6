package clustertest

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
)

// filled makes mailboxes PREFIX.0, PREFIX.1 and so on, and sends so many numbers to each.
func (s *site) filled(prefix string, messages ...int) (names []string) {
	for i, n := range messages {
		names = append(names, fmt.Sprint(prefix, ".", i))
		s.create(names[i])
		s.send(names[i], 0, n, 0)
	}
	return names
}

// listener is a subscription whose handler waits until the test takes its message.
type listener struct {
	t        *testing.T
	messages chan *client.Message
	troubles chan error
	counts   map[string]int
	stop     func()
}

func listenTo(t *testing.T, call func(context.Context, string, client.Handler, ...client.SubscribeOption) error,
	pattern string, options ...client.SubscribeOption) *listener {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	l := &listener{t, make(chan *client.Message), make(chan error, 1000), map[string]int{}, func() {
		cancel()
		check(t, <-ended)
	}}
	//lint:ignore SA1019 it must work with patterns too
	options = append(options, client.Lease(time.Hour), client.OnError(func(err error) { l.troubles <- err }))
	go func() {
		ended <- call(ctx, pattern, func(_ context.Context, m *client.Message) error {
			select {
			case l.messages <- m:
				return nil
			case <-ctx.Done():
				return client.NackWith(ctx.Err(), client.Release())
			}
		}, options...)
	}()
	return l
}

func nextOf[T any](t *testing.T, from <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-from:
	case <-time.After(patience):
		t.Fatal("nothing came")
	}
	return v
}

// take takes n messages. Each must be the next one of its mailbox.
func (l *listener) take(n int) {
	l.t.Helper()
	for range n {
		m := nextOf(l.t, l.messages)
		printsAs(l.t, fmt.Sprint(m.Mailbox, " ", l.counts[m.Mailbox]), m.Mailbox, string(m.Body))
		l.counts[m.Mailbox]++
	}
}

// totals counts the messages of mailboxes.
func (s *site) totals(names []string) (ready, leased uint64) {
	for _, name := range names {
		mb := try(s.owner.ShowMailbox(s.t.Context(), name)).in(s.t)
		ready, leased = ready+mb.Ready, leased+mb.Leased
	}
	return ready, leased
}

func TestReceivingByPattern(t *testing.T) {
	t.Parallel()
	run := func(name string, test func(*testing.T, *site)) {
		simulateSubtest(t, name, func(t *testing.T) { test(t, newSite(t, 1, 3)) })
	}
	run("OneCreditForAllGroups", func(t *testing.T, s *site) {
		names := s.filled("one", 2, 2, 2, 2, 2)
		l := listenTo(t, s.owner.Work, "one.*", client.Concurrency(1))
		eventually(t, "a lease", func() bool { _, leased := s.totals(names); return leased > 0 })
		printsAs(t, "9 1", fmt.Sprint(s.totals(names)))
		l.take(10)
		s.filled("one.deeper", 1)
		s.create("one.new")
		s.send("one.new", 0, 1, 0)
		l.take(1)
		l.stop()
		printsAs(t, "0 0 1", fmt.Sprint(s.totals(names)), l.counts["one.new"])
		s.has("one.deeper.0", 0, 1)
	})
	run("MailboxesWithoutKeysGetThem", func(t *testing.T, s *site) {
		names := []string{"bare.before", "bare.after"}
		var l *listener
		for _, name := range names {
			try(s.owner.CreateMailboxes(t.Context(), []string{name})).in(t)
			if l == nil {
				l = listenTo(t, s.owner.Subscribe, "bare.*")
			}
			eventually(t, "keys of "+name, func() bool {
				time.Sleep(100 * time.Millisecond)
				_, err := s.owner.Send(t.Context(), name, []byte("0"))
				return err == nil
			})
			l.take(1)
		}
		l.stop()
	})
	run("ReceiveTakesTurns", func(t *testing.T, s *site) {
		names := s.filled("turn", 1, 1, 1, 1)
		s.consume("turn.>", 4)
		printsAs(t, "[]", try(s.owner.Receive(t.Context(), "turn.>", client.Lease(time.Hour))).in(t))
		for i, n := range []int{30, 2, 2, 2} {
			s.send(names[i], 0, n, 0)
		}
		counts := map[string]int{}
		for range 16 {
			m := try(s.owner.Receive(t.Context(), "turn.>", client.Lease(time.Hour))).in(t)[0]
			printsAs(t, strconv.Itoa(counts[m.Mailbox]), string(m.Body))
			counts[m.Mailbox]++
		}
		printsAs(t, "10 20 16", counts["turn.0"], fmt.Sprint(s.totals(names)))
		printsAs(t, "1", len(try(s.owner.Receive(t.Context(), "turn.>", client.Max(9), client.MaxBytes(1))).in(t)))
		eventually(t, "the spare ones", func() bool { ready, _ := s.totals(names); return ready == 19 })
	})
	run("LargeMessagesInASmallWindow", func(t *testing.T, s *site) {
		for _, name := range s.filled("big", 0, 0, 0, 0) {
			s.send(name, 0, 2, 300<<10)
		}
		l := listenTo(t, s.owner.Subscribe, "big.*", client.Prefetch(100, 1))
		for range 8 {
			m := nextOf(t, l.messages)
			printsAs(t, fmt.Sprint(l.counts[m.Mailbox], 1), strings.TrimSpace(string(m.Body)), m.Attempt)
			l.counts[m.Mailbox]++
		}
		l.stop()
	})
	run("ABadMailboxStopsNoOther", func(t *testing.T, s *site) {
		bad := s.filled("mixed", 1)
		spec := client.GrantSpec{Subject: "guest", Actions: "manage,receive,ack", Resource: "mixed.>"}
		_, _, err := s.admin.EnsureGrant(t.Context(), spec)
		check(t, err)
		guest := s.connect("guest", local.Service)
		l := listenTo(t, guest.Subscribe, "mixed.>")
		if err := nextOf(t, l.troubles); !errors.Is(err, client.CodeNoKey) {
			t.Fatal(err)
		}
		for range 2 { // the second one has the name of one that was deleted
			try(guest.CreateMailbox(t.Context(), "mixed.own")).in(t)
			try(guest.Send(t.Context(), "mixed.own", nil)).in(t)
			printsAs(t, "mixed.own", nextOf(t, l.messages).Mailbox)
			check(t, guest.DeleteMailbox(t.Context(), "mixed.own"))
		}
		printsAs(t, "1 0", fmt.Sprint(s.totals(bad)))
		try(s.owner.Receive(t.Context(), "mixed.0")).in(t)[0].Nack(t.Context(), client.Release())
		for _, file := range try(files.Glob(filepath.Join(s.ids, siteOwner, "keyring", "*.keys"))).in(t) {
			check(t, files.Link(file, filepath.Join(s.ids, "guest", "keyring", filepath.Base(file))))
		}
		printsAs(t, "mixed.0", nextOf(t, l.messages).Mailbox)
		l.stop()
	})
}

func TestPatternOutlastsItsLeader(t *testing.T) { simulate(t, testPatternOutlastsItsLeader) }

func testPatternOutlastsItsLeader(t *testing.T) {
	testkit.NotUnderRace(t)
	s := newSite(t, 3, 2)
	names := s.filled("last", 20, 20, 20, 20)
	l := listenTo(t, s.owner.Subscribe, "last.>", client.Prefetch(8, 1<<20))
	leader := s.leaderOf(t, s.groupOf(names[0]))
	l.take(20)
	s.kill(leader)
	l.take(60)
	l.stop()
	printsAs(t, "0 0", fmt.Sprint(s.totals(names)))
}
