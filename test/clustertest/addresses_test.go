package clustertest

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

const farAway = "192.0.2.0/24"

func tie(subject string, ranges ...string) *wire.AddressChange {
	return &wire.AddressChange{Subject: subject, Ranges: ranges}
}

func untie(subject string, ranges ...string) *wire.AddressChange {
	return &wire.AddressChange{Subject: subject, Remove: true, Ranges: ranges}
}

// operatorAt returns a connection of an operator to the leader of the control group, and its address as a range.
func operatorAt(t *testing.T, c *cluster, name string) (*testConn, string) {
	control := c.leader(t, name, 0)
	eventually(t, "the feature level", func() bool { return c.node("n1").Control().Level() >= machine.LevelAddresses })
	return control, retry[*wire.AddressListReply](t, control, &wire.AddressList{Limit: 1}).Source + "/32"
}

func TestAddressRuleShutsAnOwnerOut(t *testing.T) { simulate(t, testAddressRuleShutsAnOwnerOut) }

func testAddressRuleShutsAnOwnerOut(t *testing.T) {
	testkit.NotInShortRace(t)
	c := startCommon(t)
	box := c.owned(t, "apps.shop", "shop.box")
	control, here := operatorAt(t, c, "operator/admin")
	admitted := func(want bool) {
		t.Helper()
		for _, node := range c.up() {
			conn := newTestConn(t, c.handshake(t, node, c.certificate(t, "apps.shop")))
			f, refused := conn.call(&wire.Hello{MinVersion: 1, MaxVersion: 1}).(*wire.Failure)
			if conn.close(); refused == want || refused && f.Code != wire.CodeUnauthenticated {
				t.Errorf("%s answers %+v", node, f)
			}
		}
	}
	for _, step := range []struct{ shut, open *wire.AddressChange }{
		{tie("apps.shop", farAway), tie("apps.shop", here)},
		{tie("apps.*", farAway), untie("apps.*")}, // although its own rule allows the address
		{untie("apps.shop", here), untie("apps.shop")},
	} {
		thief := c.leading(t, "apps.shop", "shop.box")
		newSender(box).put(thief, 1)
		retry[*wire.AddressChangeReply](t, control, step.shut)
		admitted(false)
		thief.ended()
		retry[*wire.AddressChangeReply](t, control, step.open)
		admitted(true)
	}
}

func TestNobodyLocksThemselvesOut(t *testing.T) { simulate(t, testNobodyLocksThemselvesOut) }

func testNobodyLocksThemselvesOut(t *testing.T) {
	testkit.NotInShortRace(t)
	c := startCommon(t)
	eve, here := operatorAt(t, c, "operator/eve")
	refused(t, eve.call(tie("operator/eve", farAway)), wire.CodePreconditionFailed)
	retry[*wire.AddressChangeReply](t, eve, tie(">", farAway)) // Patterns match no operator.
	retry[*wire.AddressChangeReply](t, eve, tie("operator/eve", here))
	refused(t, eve.call(untie("operator/eve", here)), wire.CodePreconditionFailed) // It would allow every address.
	retry[*wire.AddressChangeReply](t, eve, tie("operator/eve", farAway))
	refused(t, eve.call(untie("operator/eve", here)), wire.CodePreconditionFailed)
	refused(t, eve.call(untie("operator/eve", "198.51.100.0/24")), wire.CodeNotFound)
	refused(t, eve.call(untie("nobody")), wire.CodeNotFound)
	for _, m := range []*wire.AddressChange{
		tie("shop"), tie("shop", ""), tie("shop", "10.2.0.1/16"), tie("shop", "example.com"), tie("Shop", here),
		tie("shop", here+","+farAway), tie("operator/*", here), tie("a.>.b", here), untie("operator/eve", ""),
	} {
		refused(t, eve.call(m), wire.CodeBadRequest)
	}
	forced := untie("operator/eve", here)
	forced.Force = true
	expect[*wire.AddressChangeReply](t, eve.call(forced))
	eve.ended()
	retry[*wire.AddressChangeReply](t, c.leader(t, "operator/rescue", 0), untie("operator/eve"))
}

func TestAddressRulesAtTheirLimits(t *testing.T) { simulate(t, testAddressRulesAtTheirLimits) }

func testAddressRulesAtTheirLimits(t *testing.T) {
	control, _ := operatorAt(t, startCommon(t), "operator/admin")
	full := tie("a")
	for i := range wire.AddressRanges {
		full.Ranges = append(full.Ranges, fmt.Sprintf("10.%d.0.0/16", i))
	}
	retry[*wire.AddressChangeReply](t, control, full)
	refused(t, control.call(tie("a", farAway)), wire.CodePreconditionFailed)
	retry[*wire.AddressChangeReply](t, control, tie("b", farAway))
	first := retry[*wire.AddressListReply](t, control, &wire.AddressList{Limit: 1})
	last := retry[*wire.AddressListReply](t, control, &wire.AddressList{After: first.Next, Limit: 1})
	if len(first.Items[0].Ranges) != wire.AddressRanges || last.Items[0].Subject != "b" || last.Next != "" {
		t.Errorf("the pages are %+v and %+v", first, last)
	}
}

func changeOf(subject, text string) admin.AddressChange {
	return admin.AddressChange{Subject: subject, Ranges: []netip.Prefix{netip.MustParsePrefix(text)}}
}

func (s *site) changeAddresses(change func(*admin.Client, context.Context, admin.AddressChange,
) ([]netip.Prefix, []string, error), subject, text string) {
	s.t.Helper()
	_, _, err := change(admin.New(s.admin), s.t.Context(), changeOf(subject, text))
	check(s.t, err)
}

func (s *site) addressRules() (text string) {
	rules, _, err := admin.New(s.admin).AddressRules(s.t.Context())
	check(s.t, err)
	for _, r := range rules {
		text += fmt.Sprint(r.Subject, r.Ranges)
	}
	return text
}

func TestConcurrentAddressChangesAreAllKept(t *testing.T) {
	simulate(t, testConcurrentAddressChangesAreAllKept)
}

func testConcurrentAddressChangesAreAllKept(t *testing.T) {
	s := newSite(t, 3, 1)
	var all sync.WaitGroup
	for i := range 4 {
		all.Go(func() { s.changeAddresses((*admin.Client).AddAddresses, "shop", fmt.Sprintf("10.%d.0.0/16", i)) })
	}
	if all.Wait(); s.addressRules() != "shop[10.0.0.0/16 10.1.0.0/16 10.2.0.0/16 10.3.0.0/16]" {
		t.Errorf("the rules are %s", s.addressRules())
	}
}

func TestRestoreKeepsLaterAddressRules(t *testing.T) {
	for _, level := range []uint8{machine.LevelAddresses - 1, machine.LevelAddresses} {
		simulateSubtest(t, fmt.Sprint("backup at level ", level), func(t *testing.T) {
			s, ctx := newSite(t, 1, 2, func(o *broker.Options) { o.Testing.Level = level }), t.Context()
			add, remove := (*admin.Client).AddAddresses, (*admin.Client).RemoveAddresses
			if level < machine.LevelAddresses {
				_, _, err := admin.New(s.admin).AddAddresses(ctx, changeOf("shop", farAway))
				if !errors.Is(err, client.CodeUnsupported) {
					t.Errorf("a rule below its level: %v", err)
				}
				s.backUp()
				check(t, s.admin.FinishUpgrade(ctx))
			}
			s.changeAddresses(add, "shop", "10.2.0.0/16")
			s.changeAddresses(add, "shop", farAway)
			if level == machine.LevelAddresses {
				s.backUp()
			}
			s.changeAddresses(remove, "shop", farAway) // The ledger has this state already.
			s.changeAddresses(add, "apps.>", farAway)
			eventually(t, "the ledger", func() bool { return try(s.admin.Backups(ctx)).in(t).LedgerShipped == 4 })
			next, result := s.lose()
			got := next.addressRules()
			if got != "apps.>[192.0.2.0/24]shop[10.2.0.0/16]" || len(result.Addresses) != 2 {
				t.Errorf("the rules are %s, and the restore reports %d", got, len(result.Addresses))
			}
		})
	}
}
