package clustertest

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestClientsFollowIntoMoreGroups(t *testing.T) { Simulate(t, testClientsFollowIntoMoreGroups) }

func testClientsFollowIntoMoreGroups(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	names := s.Sharing(OneInEachGroup("all.", 3)...)
	lister, sharer := s.Connect(SiteOwner, pki.Service), s.Connect(SiteOwner, pki.Service)
	Try(sharer.Fanout(ctx, names, []byte("0"))).In(t)
	l := ListenTo(t, s.Owner.Subscribe, "all.>")
	l.Take(3)
	Eventually(t, "the acks", func() bool { _, leased := s.Totals(names); return leased == 0 })
	s.BackUp()
	members, from := s.Nodes["n1"].Members, s
	for round, groups := range []int{3, 1} { // The second restore goes back to the older backup.
		from.Kill()
		during := make(chan error, 1) // This fan-out has divided its mailboxes by the former groups.
		go func() {
			_, err := sharer.Fanout(ctx, names, fmt.Append(nil, 2*round+1))
			during <- err
		}()
		time.Sleep(2 * time.Second) // Incarnations count seconds.
		o := s.RestoreOptions(0)
		o.Members, o.From.Groups = members, groups
		from, _ = s.Restore(o)
		from.Open("n1")
		if all := Try(client.Collect(lister.Mailboxes(ctx, client.MailboxFilter{}))).In(t); len(all) != 3 {
			t.Fatalf("%d of 3 mailboxes are listed", len(all))
		}
		Check(t, <-during)
		l.Take(3)
		Try(sharer.Fanout(ctx, names, fmt.Append(nil, 2*round+2))).In(t)
		l.Take(3)
	}
	l.Stop()
}

func TestRestoreRefusesWrongNumbersOfGroups(t *testing.T) {
	Simulate(t, testRestoreRefusesWrongNumbersOfGroups)
}

func testRestoreRefusesWrongNumbersOfGroups(t *testing.T) {
	s := NewSite(t, 1, 2)
	s.BackUp()
	s.Kill()
	o := s.RestoreOptions(1)
	for _, o.From.Groups = range []int{-2, 1, 3, broker.MaxGroups + 1} {
		_, _, err := rebuild.Restore(t.Context(), o)
		if err == nil || !strings.Contains(err.Error(), "multiple of 2 from 2 to 62") ||
			len(Try(files.ReadDir(o.Dir)).In(t)) > 0 {
			t.Errorf("%d groups: %v", o.From.Groups, err)
		}
	}
	// An interrupted restore keeps its bodies, which are stored by group.
	interrupted := errors.New("interrupted")
	o.From.Groups, o.Inhabit = 4, func(*local.Cluster) error { return interrupted }
	if _, _, err := rebuild.Restore(t.Context(), o); !errors.Is(err, interrupted) {
		t.Fatal(err)
	}
	o.From.Groups, o.Inhabit = 0, nil
	if _, _, err := rebuild.Restore(t.Context(), o); err == nil || !strings.Contains(err.Error(), "with --groups 4") {
		t.Errorf("resumed with other groups: %v", err)
	}
}

func TestCreationWaitsThroughARestoreIntoMoreGroups(t *testing.T) {
	Simulate(t, testCreationWaitsThroughARestoreIntoMoreGroups)
}

func testCreationWaitsThroughARestoreIntoMoreGroups(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	s.Create("first")
	s.BackUp()
	o := s.RestoreOptions(0)
	o.Members, o.From.Groups = s.Nodes["n1"].Members, 3
	created := func(name string, group uint16, err error) {
		if want := server.GroupOf(name, 3); err != nil || group != want {
			t.Errorf("%s is in group %d, want %d: %v", name, group, want, err)
		}
	}
	s.Kill() // The client has not noticed yet, so both calls divide their mailboxes by the former groups.
	var calls sync.WaitGroup
	defer calls.Wait()
	calls.Go(func() {
		results, err := s.Owner.CreateMailboxes(ctx, OneInEachGroup("created", 3))
		if err != nil {
			t.Error(err)
		}
		for _, r := range results {
			created(r.Name, r.Group, r.Err)
		}
	})
	calls.Go(func() {
		var specs []client.MailboxSpec
		for _, name := range OneInEachGroup("ensured", 3) {
			specs = append(specs, client.MailboxSpec{Name: name})
		}
		results, _ := s.Owner.EnsureMailboxes(ctx, specs...)
		for _, r := range results {
			created(r.Name, r.Group, r.Err)
		}
	})
	time.Sleep(2 * time.Second) // Incarnations count seconds.
	restored, _ := s.Restore(o)
	restored.Open("n1")
}
