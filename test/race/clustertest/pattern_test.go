package clustertest

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestReceivingByPattern(t *testing.T) {
	t.Parallel()
	run := func(name string, test func(*testing.T, *Site)) {
		SimulateSubtest(t, name, func(t *testing.T) { test(t, NewSite(t, 1, 3)) })
	}
	run("OneCreditForAllGroups", func(t *testing.T, s *Site) {
		names := s.Filled("one", 2, 2, 2, 2, 2)
		l := ListenTo(t, s.Owner.Work, "one.*", client.Concurrency(1))
		Eventually(t, "a lease", func() bool { _, leased := s.Totals(names); return leased > 0 })
		PrintsAs(t, "9 1", fmt.Sprint(s.Totals(names)))
		l.Take(10)
		s.Filled("one.deeper", 1)
		s.Create("one.new")
		s.Send("one.new", 0, 1, 0)
		l.Take(1)
		l.Stop()
		PrintsAs(t, "0 0 1", fmt.Sprint(s.Totals(names)), l.Counts["one.new"])
		s.Has("one.deeper.0", 0, 1)
	})
	run("MailboxesWithoutKeysGetThem", func(t *testing.T, s *Site) {
		names := []string{"bare.before", "bare.after"}
		var l *Listener
		for _, name := range names {
			Try(s.Owner.CreateMailboxes(t.Context(), []string{name})).In(t)
			if l == nil {
				l = ListenTo(t, s.Owner.Subscribe, "bare.*")
			}
			Eventually(t, "keys of "+name, func() bool {
				time.Sleep(100 * time.Millisecond)
				_, err := s.Owner.Send(t.Context(), name, []byte("0"))
				return err == nil
			})
			l.Take(1)
		}
		l.Stop()
	})
	run("ReceiveTakesTurns", func(t *testing.T, s *Site) {
		names := s.Filled("turn", 1, 1, 1, 1)
		s.Consume("turn.>", 4)
		PrintsAs(t, "[]", Try(s.Owner.Receive(t.Context(), "turn.>", client.Lease(time.Hour))).In(t))
		for i, n := range []int{30, 2, 2, 2} {
			s.Send(names[i], 0, n, 0)
		}
		counts := map[string]int{}
		for range 16 {
			m := Try(s.Owner.Receive(t.Context(), "turn.>", client.Lease(time.Hour))).In(t)[0]
			PrintsAs(t, strconv.Itoa(counts[m.Mailbox]), string(m.Body))
			counts[m.Mailbox]++
		}
		PrintsAs(t, "10 20 16", counts["turn.0"], fmt.Sprint(s.Totals(names)))
		PrintsAs(t, "1", len(Try(s.Owner.Receive(t.Context(), "turn.>", client.Max(9), client.MaxBytes(1))).In(t)))
		Eventually(t, "the spare ones", func() bool { ready, _ := s.Totals(names); return ready == 19 })
	})
	run("LargeMessagesInASmallWindow", func(t *testing.T, s *Site) {
		for _, name := range s.Filled("big", 0, 0, 0, 0) {
			s.Send(name, 0, 2, 300<<10)
		}
		l := ListenTo(t, s.Owner.Subscribe, "big.*", client.Prefetch(100, 1))
		for range 8 {
			m := NextOf(t, l.Messages)
			PrintsAs(t, fmt.Sprint(l.Counts[m.Mailbox], 1), strings.TrimSpace(string(m.Body)), m.Attempt)
			l.Counts[m.Mailbox]++
		}
		l.Stop()
	})
	run("ABadMailboxStopsNoOther", func(t *testing.T, s *Site) {
		bad := s.Filled("mixed", 1)
		spec := admin.GrantSpec{Subject: "guest", Actions: "manage,receive,ack", Resource: "mixed.>"}
		_, _, err := admin.New(s.Admin).EnsureGrant(t.Context(), spec)
		Check(t, err)
		s.Connect("guest", pki.Service).Close()
		troubles, o := make(chan error, 1000), client.FromContext(filepath.Join(s.IDs, "guest.toml"))
		o.OnEvent = func(e client.Event) {
			if e.Kind == client.EventError {
				troubles <- e.Err
			}
		}
		guest := s.ConnectWith(o)
		l := ListenTo(t, guest.Subscribe, "mixed.>")
		if err := NextOf(t, troubles); !errors.Is(err, client.CodeNoKey) {
			t.Fatal(err)
		}
		for range 2 { // the second one has the name of one that was deleted
			Try(guest.CreateMailbox(t.Context(), "mixed.own")).In(t)
			Try(guest.Send(t.Context(), "mixed.own", nil)).In(t)
			PrintsAs(t, "mixed.own", NextOf(t, l.Messages).Mailbox)
			Check(t, guest.DeleteMailbox(t.Context(), "mixed.own"))
		}
		PrintsAs(t, "1 0", fmt.Sprint(s.Totals(bad)))
		Try(s.Owner.Receive(t.Context(), "mixed.0")).In(t)[0].Nack(t.Context(), client.Release())
		for _, file := range Try(files.Glob(filepath.Join(s.IDs, SiteOwner), "keyring/*.keys")).In(t) {
			Check(t, files.Link(file, filepath.Join(s.IDs, "guest", "keyring", filepath.Base(file))))
		}
		PrintsAs(t, "mixed.0", NextOf(t, l.Messages).Mailbox)
		l.Stop()
	})
}
