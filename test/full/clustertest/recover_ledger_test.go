package clustertest

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	. "github.com/sealmq/sealmq/test/fixture"
)

// laggingSurvivor is a site of which only n3 is left. It has missed an erasure, a block and some other entries.
type laggingSurvivor struct {
	*Site
	thief *client.Client
}

func newLaggingSurvivor(t *testing.T) laggingSurvivor {
	ctx, s := t.Context(), laggingSurvivor{Site: NewSite(t, 3, 2)}
	s.thief = s.Connect("thief", pki.Service)
	_, _, err := admin.New(s.Admin).EnsureGrant(ctx,
		admin.GrantSpec{Subject: "thief", Actions: "send", Resource: "kept"})
	Check(t, err)
	s.Create("erased", "kept")
	s.Send("erased", 0, 3, 0)
	s.Send("kept", 0, 3, 0)
	s.BackUp()
	time.Sleep(time.Second)
	Check(t, s.Stop("n3"))

	Try(admin.New(s.Admin).EraseMailbox(ctx, "erased")).In(t)
	_, _, err = admin.New(s.Admin).Block(ctx, "thief")
	Check(t, err)
	Try(s.Owner.SetMailbox(ctx, "kept", client.AuditSetting(true))).In(t)
	s.addRange("10.1.0.0/16")
	s.addRange("10.2.0.0/16")
	Eventually(t, "the ledger", func() bool { return Try(admin.New(s.Admin).Backups(ctx)).In(t).LedgerShipped >= 5 })
	s.Kill("n1", "n2")
	return s
}

func (s laggingSurvivor) addRange(text string) {
	change := admin.AddressChange{Subject: "far", Ranges: []netip.Prefix{netip.MustParsePrefix(text)}}
	_, _, err := admin.New(s.Admin).AddAddresses(s.T.Context(), change)
	Check(s.T, err)
}

func (s laggingSurvivor) recoverAndStart() {
	Try(broker.RecoverGroups(s.T.Context(), s.Nodes["n3"], []string{"n1", "n2"}, true)).In(s.T)
	Check(s.T, s.Start("n3"))
}

// wantLedgerApplied also checks that a restore of the next backup has the same address rule.
func (s laggingSurvivor) wantLedgerApplied(ranges int) {
	t, ctx := s.T, s.T.Context()
	if _, err := s.thief.Send(ctx, "kept", nil); !errors.Is(err, client.CodeUnauthenticated) {
		t.Errorf("the blocked service sends: %v", err)
	}
	if _, err := s.Admin.ShowMailbox(ctx, "erased"); !errors.Is(err, client.CodeNotFound) {
		t.Errorf("the erased mailbox: %v", err)
	}
	if box := Try(s.Admin.ShowMailbox(ctx, "kept")).In(t); !slices.Contains(box.Settings, client.AuditSetting(true)) {
		t.Errorf("access records are off: %+v", box)
	}
	rules, _, err := admin.New(s.Admin).AddressRules(ctx)
	if err != nil || len(rules) != 1 || len(rules[0].Ranges) != ranges {
		t.Fatalf("the address rules are %v: %v", rules, err)
	}
	s.BackUp()
	restored := Try(rebuild.Rehearse(ctx, TempDir(t), s.Newest())).In(t)
	if got := restored.Addresses[0].Ranges; !slices.Equal(got, rules[0].Ranges) {
		t.Errorf("a restore has the ranges %v", got)
	}
	s.Has("kept", 0, 3)
}

type slowListings struct{ destination.Store }

func (s slowListings) List(ctx context.Context, prefix string, within ...destination.Range) (
	[]destination.Object, error) {
	time.Sleep(3 * time.Second)
	return s.Store.List(ctx, prefix, within...)
}

func TestRecoverAppliesTheLedgerBeforeItServes(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := newLaggingSurvivor(t)
		o := s.Nodes["n3"]
		o.Testing.Destination = func(to destination.Store) destination.Store { return slowListings{to} }
		s.Nodes["n3"] = o
		if missed := Try(broker.InspectLedger(t.Context(), o)).In(t); missed.Entries != 4 || !missed.Replays {
			t.Errorf("the survivor lacks %+v", missed)
		}
		s.recoverAndStart()
		s.wantLedgerApplied(2)
	})
}

func TestRecoverProceedsWithoutTheLedger(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := newLaggingSurvivor(t)
		Check(t, files.Rename(s.Offsite, s.Offsite+".away"))
		if missed := Try(broker.InspectLedger(t.Context(), s.Nodes["n3"])).In(t); missed.Unread == nil {
			t.Errorf("the survivor lacks %+v", missed)
		}
		s.recoverAndStart()
		s.Send("erased", 3, 4, 0)
		s.addRange("10.3.0.0/16") // The lost rule must not replace this one.
		_, _, err := admin.New(s.Admin).Block(t.Context(), "thief")
		Check(t, err)
		s.Kill("n3")
		Check(t, s.Start("n3"))
		s.Finds("ledger_unapplied")
		Check(t, files.Rename(s.Offsite+".away", s.Offsite))
		Eventually(t, "a replay", func() bool {
			return Try(admin.New(s.Admin).Backups(t.Context())).In(t).LedgerUnapplied == ""
		})
		s.wantLedgerApplied(1)
		Try(admin.New(s.Admin).Unblock(t.Context(), "thief")).In(t)
		s.BackUp()
		if r := Try(rebuild.Rehearse(t.Context(), TempDir(t), s.Newest())).In(t); len(r.Blocks) > 0 {
			t.Error("a restore brings the lost block back, which the operator has repeated and lifted")
		}
	})
}
