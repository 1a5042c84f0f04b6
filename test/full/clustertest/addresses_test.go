package clustertest

import (
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func untie(subject string, ranges ...string) *wire.AddressChange {
	return &wire.AddressChange{Subject: subject, Remove: true, Ranges: ranges}
}

func TestAddressRuleShutsAnOwnerOut(t *testing.T) { Simulate(t, testAddressRuleShutsAnOwnerOut) }

func testAddressRuleShutsAnOwnerOut(t *testing.T) {
	c := StartCommon(t)
	box := c.Owned(t, "apps.shop", "shop.box")
	control, here := OperatorAt(t, c, "operator/admin")
	admitted := func(want bool) {
		t.Helper()
		for _, node := range c.Up() {
			conn := NewConn(t, c.Handshake(t, node, c.Certificate(t, "apps.shop")))
			f, refused := conn.Call(NewHello()).(*wire.Failure)
			if conn.Close(); refused == want || refused && f.Code != wire.CodeUnauthenticated {
				t.Errorf("%s answers %+v", node, f)
			}
		}
	}
	for _, step := range []struct{ shut, open *wire.AddressChange }{
		{Tie("apps.shop", FarAway), Tie("apps.shop", here)},
		{Tie("apps.*", FarAway), untie("apps.*")}, // although its own rule allows the address
		{untie("apps.shop", here), untie("apps.shop")},
	} {
		thief := c.Leading(t, "apps.shop", "shop.box")
		NewSender(box).Put(thief, 1)
		Retry[*wire.AddressChangeReply](t, control, step.shut)
		admitted(false)
		thief.Ended()
		Retry[*wire.AddressChangeReply](t, control, step.open)
		admitted(true)
	}
}

func TestNobodyLocksThemselvesOut(t *testing.T) { Simulate(t, testNobodyLocksThemselvesOut) }

func testNobodyLocksThemselvesOut(t *testing.T) {
	c := StartCommon(t)
	eve, here := OperatorAt(t, c, "operator/eve")
	Refused(t, eve.Call(Tie("operator/eve", FarAway)), wire.CodePreconditionFailed)
	Retry[*wire.AddressChangeReply](t, eve, Tie(">", FarAway)) // Patterns match no operator.
	Retry[*wire.AddressChangeReply](t, eve, Tie("operator/eve", here))
	Refused(t, eve.Call(untie("operator/eve", here)), wire.CodePreconditionFailed) // It would allow every address.
	Retry[*wire.AddressChangeReply](t, eve, Tie("operator/eve", FarAway))
	Refused(t, eve.Call(untie("operator/eve", here)), wire.CodePreconditionFailed)
	Refused(t, eve.Call(untie("operator/eve", "198.51.100.0/24")), wire.CodeNotFound)
	Refused(t, eve.Call(untie("nobody")), wire.CodeNotFound)
	for _, m := range []*wire.AddressChange{
		Tie("shop"), Tie("shop", ""), Tie("shop", "10.2.0.1/16"), Tie("shop", "example.com"), Tie("Shop", here),
		Tie("shop", here+","+FarAway), Tie("operator/*", here), Tie("a.>.b", here), untie("operator/eve", ""),
	} {
		Refused(t, eve.Call(m), wire.CodeBadRequest)
	}
	forced := untie("operator/eve", here)
	forced.Force = true
	Expect[*wire.AddressChangeReply](t, eve.Call(forced))
	eve.Ended()
	Retry[*wire.AddressChangeReply](t, c.Leader(t, "operator/rescue", 0), untie("operator/eve"))
}
