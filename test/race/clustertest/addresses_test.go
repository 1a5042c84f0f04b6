package clustertest

import (
	"fmt"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/client/admin"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestAddressRulesAtTheirLimits(t *testing.T) { Simulate(t, testAddressRulesAtTheirLimits) }

func testAddressRulesAtTheirLimits(t *testing.T) {
	control, _ := OperatorAt(t, StartCommon(t), "operator/admin")
	full := Tie("a")
	for i := range wire.AddressRanges {
		full.Ranges = append(full.Ranges, fmt.Sprintf("10.%d.0.0/16", i))
	}
	Retry[*wire.AddressChangeReply](t, control, full)
	Refused(t, control.Call(Tie("a", FarAway)), wire.CodePreconditionFailed)
	Retry[*wire.AddressChangeReply](t, control, Tie("b", FarAway))
	first := Retry[*wire.AddressListReply](t, control, &wire.AddressList{Limit: 1})
	last := Retry[*wire.AddressListReply](t, control, &wire.AddressList{After: first.Next, Limit: 1})
	if len(first.Items[0].Ranges) != wire.AddressRanges || last.Items[0].Subject != "b" || last.Next != "" {
		t.Errorf("the pages are %+v and %+v", first, last)
	}
}

func addressRules(s *Site) (text string) {
	rules, _, err := admin.New(s.Admin).AddressRules(s.T.Context())
	Check(s.T, err)
	for _, r := range rules {
		text += fmt.Sprint(r.Subject, r.Ranges)
	}
	return text
}

func TestConcurrentAddressChangesAreAllKept(t *testing.T) {
	Simulate(t, testConcurrentAddressChangesAreAllKept)
}

func testConcurrentAddressChangesAreAllKept(t *testing.T) {
	s := NewSite(t, 3, 1)
	var all sync.WaitGroup
	for i := range 4 {
		all.Go(func() { s.ChangeAddresses((*admin.Client).AddAddresses, "shop", fmt.Sprintf("10.%d.0.0/16", i)) })
	}
	if all.Wait(); addressRules(s) != "shop[10.0.0.0/16 10.1.0.0/16 10.2.0.0/16 10.3.0.0/16]" {
		t.Errorf("the rules are %s", addressRules(s))
	}
}

func TestRestoreKeepsLaterAddressRules(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s, ctx := NewSite(t, 1, 2), t.Context()
		add, remove := (*admin.Client).AddAddresses, (*admin.Client).RemoveAddresses
		s.ChangeAddresses(add, "shop", "10.2.0.0/16")
		s.ChangeAddresses(add, "shop", FarAway)
		s.BackUp()
		s.ChangeAddresses(remove, "shop", FarAway) // The ledger has this state already.
		s.ChangeAddresses(add, "apps.>", FarAway)
		Eventually(t, "the ledger", func() bool {
			return Try(admin.New(s.Admin).Backups(ctx)).In(t).LedgerShipped == 4
		})
		next, result := s.Lose()
		got := addressRules(next)
		if got != "apps.>[192.0.2.0/24]shop[10.2.0.0/16]" || len(result.Addresses) != 2 {
			t.Errorf("the rules are %s, and the restore reports %d", got, len(result.Addresses))
		}
	})
}
