package clustertest

import (
	"crypto/sha256"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// A block ends what a stolen certificate can do, also on mailboxes that its principal owns: connections, what it has
// leased, and new connections to any node. The owner goes on with a newer certificate.
func TestBlockShutsAnOwnerOut(t *testing.T) { Simulate(t, testBlockShutsAnOwnerOut) }

func testBlockShutsAnOwnerOut(t *testing.T) {
	c := StartCommon(t)
	box := c.Owned(t, "leaver", "leaver.box")
	c.Grant(t, "helper", wire.ActionReceive|wire.ActionAck, "leaver.box")
	thief, helper := c.Leading(t, "leaver", "leaver.box"), c.Leading(t, "helper", "leaver.box")
	NewSender(box).Put(thief, 3)
	taken := Pull(box)
	taken.LeaseMillis = machine.MaxLeaseMillis
	if d := Expect[*wire.Deliver](t, thief.Call(taken)); len(d.Items) != 3 {
		t.Fatalf("%d messages", len(d.Items))
	}
	thief.Request(Subscribe(box))
	control := c.Leader(t, "operator/admin", 0)
	block := Retry[*wire.BlockAddReply](t, control, &wire.BlockAdd{Subject: "leaver"})
	switch last, _ := thief.Ended(); last.(type) {
	case *wire.GoAway, *wire.SubscriptionEnd:
	default:
		t.Errorf("the connection ended after %#v", last)
	}
	for _, node := range c.Up() {
		refuses := func() bool {
			conn := NewConn(t, c.Handshake(t, node, c.Certificate(t, "leaver")))
			defer conn.Close()
			f, refused := conn.Call(NewHello()).(*wire.Failure)
			return refused && f.Code == wire.CodeUnauthenticated
		}
		if slices.Contains(block.Late, node) {
			Eventually(t, "the block on "+node, refuses)
		} else if !refuses() {
			t.Errorf("%s lets the thief in", node)
		}
	}
	helper.Take(helper.Request(Subscribe(box)), 3) // long before the lease would have ended

	c.Renew("leaver")
	if d := Expect[*wire.MailboxInfo](t, c.Leading(t, "leaver", "leaver.box").Call(&wire.MailboxShow{
		Name: "leaver.box"})); d.Leased != 3 {
		t.Errorf("%d messages are leased", d.Leased)
	}
	list := Expect[*wire.BlockListReply](t, control.Call(&wire.BlockList{Limit: wire.PageItems}))
	i := slices.IndexFunc(list.Items, func(b wire.Block) bool { return b.Subject == "leaver" })
	if i < 0 || list.Items[i].BeforeMillis != block.BeforeMillis || list.Items[i].Blocker != "operator/admin" {
		t.Errorf("the list has %+v", list.Items)
	}
	Retry[*wire.BlockRemoveReply](t, control, &wire.BlockRemove{Subject: "leaver"})
	Refused(t, control.Call(&wire.BlockRemove{Subject: "leaver"}), wire.CodeNotFound)
}

// An operator whose certificate was stolen makes a new one, and ends all older ones with that.
func TestOperatorEndsItsOwnOlderCertificates(t *testing.T) {
	Simulate(t, testOperatorEndsItsOwnOlderCertificates)
}

func testOperatorEndsItsOwnOlderCertificates(t *testing.T) {
	c := StartCommon(t)
	old := c.Leader(t, "operator/robbed", 0)
	other := c.Leader(t, "operator/admin", 0)
	time.Sleep(time.Second) // certificates have whole seconds
	c.Renew("operator/robbed")
	now := c.Leader(t, "operator/robbed", 0)
	Retry[*wire.BlockAddReply](t, now, &wire.BlockAdd{Subject: "operator/robbed"})
	old.Ended()
	for _, conn := range []*Conn{now, other} {
		Expect[*wire.BlockListReply](t, conn.Call(&wire.BlockList{Limit: 1}))
	}
}

func TestBlocksThatAreRefused(t *testing.T) {
	c := Common.Get(t)
	c.Grant(t, "blocklead", wire.ActionAdmin, "blocklead.>")
	lead, admin := c.Leader(t, "blocklead", 0), c.Leader(t, "operator/admin", 0)
	for _, m := range []wire.Message{
		&wire.BlockAdd{Subject: "a"}, &wire.BlockRemove{Subject: "a"}, &wire.BlockList{Limit: 1},
	} {
		Refused(t, lead.Call(m), wire.CodePermissionDenied)
	}
	for _, name := range []string{"svc.*", "Big", "operator/", "svc/a", ">"} {
		Refused(t, admin.Call(&wire.BlockAdd{Subject: name}), wire.CodeBadRequest)
	}
}

// The certificate of a mailbox's owner is not enough to replace the owner's identity key: senders that have not met the
// owner would seal to the new one.
func TestMailboxKeepsItsIdentityKey(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "keykeeper", "keykeeper.box")
	Eventually(t, "level 3", func() bool { return c.Node("n1").Mail(c.GroupOf("keykeeper.box")).Level() >= 3 })
	conn := c.Leading(t, "keykeeper", "keykeeper.box")
	m := &wire.KeyRecordPublish{Mailbox: box, Name: "keykeeper.box", Version: 1, Record: Sealed(100)}
	Expect[*wire.Done](t, conn.Call(m))
	m.Version, m.PreviousHash, m.OwnerKey, m.Record = 2, sha256.Sum256(m.Record), [32]byte{2}, Sealed(100)
	if _, refused := conn.Call(m).(*wire.Failure); !refused {
		t.Error("a key record under another identity key is stored")
	}
}

// A receiver that may not ack a message cannot make it dead by letting its lease end.
func TestReceivingAloneKillsNoMessage(t *testing.T) { Simulate(t, testReceivingAloneKillsNoMessage) }

func testReceivingAloneKillsNoMessage(t *testing.T) {
	c := StartCommon(t)
	box := c.Owned(t, "patient", "patient.box")
	c.Grant(t, "idler", wire.ActionReceive, "patient.box")
	owner, reader := c.Leading(t, "patient", "patient.box"), c.Leading(t, "idler", "patient.box")
	NewSender(box).Put(owner, 1)
	for range machine.MaxFailures - 1 {
		d := Expect[*wire.Deliver](t, owner.Call(Pull(box)))
		if Codes(t, owner.Call(Nack(d, wire.NackReject, Seqs(d)...)))[0] != wire.CodeOK {
			t.Fatal("the owner could not reject the message")
		}
	}
	last := Pull(box)
	last.LeaseMillis = machine.MinLeaseMillis
	if d := Expect[*wire.Deliver](t, reader.Call(last)); len(d.Items) != 1 {
		t.Fatalf("%d messages", len(d.Items))
	}
	var info *wire.MailboxInfo
	Eventually(t, "the lease to end", func() bool {
		info = Expect[*wire.MailboxInfo](t, owner.Call(&wire.MailboxShow{Name: "patient.box"}))
		return info.Leased == 0
	})
	if info.Dead != 0 || info.Ready != 1 {
		t.Errorf("%d messages are dead, %d ready", info.Dead, info.Ready)
	}
}

// An administrator of some patterns cannot grant itself a wider one: "*" stands for one token of a name, not for ">".
func TestAdministratorsCannotWidenTheirBounds(t *testing.T) {
	c := Common.Get(t)
	c.Grant(t, "crewlead", wire.ActionAdmin, "crew.*")
	c.Grant(t, "crewlead", wire.ActionAdmin, "crew.*.*")
	lead := c.Dial(t, c.LeaderOf(t, 0), "crewlead")
	wider := &wire.GrantAdd{Subject: "crewlead", Actions: wire.ActionAdmin, Resource: "crew.>"}
	Refused(t, lead.Call(wider), wire.CodePermissionDenied)
}
