package clustertest

import (
	"crypto/sha256"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

// A block ends what a stolen certificate can do, also on mailboxes that its principal owns: connections, what it has
// leased, and new connections to any node. The owner goes on with a newer certificate.
func TestBlockShutsAnOwnerOut(t *testing.T) { simulate(t, testBlockShutsAnOwnerOut) }

func testBlockShutsAnOwnerOut(t *testing.T) {
	c := startCommon(t)
	box := c.owned(t, "leaver", "leaver.box")
	c.grant(t, "helper", wire.ActionReceive|wire.ActionAck, "leaver.box")
	thief, helper := c.leading(t, "leaver", "leaver.box"), c.leading(t, "helper", "leaver.box")
	newSender(box).put(thief, 3)
	taken := pull(box)
	taken.LeaseMillis = machine.MaxLeaseMillis
	if d := expect[*wire.Deliver](t, thief.call(taken)); len(d.Items) != 3 {
		t.Fatalf("%d messages", len(d.Items))
	}
	thief.request(subscribe(box))
	control := c.leader(t, "operator/admin", 0)
	block := retry[*wire.BlockAddReply](t, control, &wire.BlockAdd{Subject: "leaver"})
	switch last, _ := thief.ended(); last.(type) {
	case *wire.GoAway, *wire.SubscriptionEnd:
	default:
		t.Errorf("the connection ended after %#v", last)
	}
	for _, node := range c.up() {
		refuses := func() bool {
			conn := newTestConn(t, c.handshake(t, node, c.certificate(t, "leaver")))
			defer conn.close()
			f, refused := conn.call(&wire.Hello{MinVersion: 1, MaxVersion: 1}).(*wire.Failure)
			return refused && f.Code == wire.CodeUnauthenticated
		}
		if slices.Contains(block.Late, node) {
			eventually(t, "the block on "+node, refuses)
		} else if !refuses() {
			t.Errorf("%s lets the thief in", node)
		}
	}
	helper.take(helper.request(subscribe(box)), 3) // long before the lease would have ended

	c.renew("leaver")
	if d := expect[*wire.MailboxInfo](t, c.leading(t, "leaver", "leaver.box").call(&wire.MailboxShow{
		Name: "leaver.box"})); d.Leased != 3 {
		t.Errorf("%d messages are leased", d.Leased)
	}
	list := expect[*wire.BlockListReply](t, control.call(&wire.BlockList{Limit: wire.PageItems}))
	i := slices.IndexFunc(list.Items, func(b wire.Block) bool { return b.Subject == "leaver" })
	if i < 0 || list.Items[i].BeforeMillis != block.BeforeMillis || list.Items[i].Blocker != "operator/admin" {
		t.Errorf("the list has %+v", list.Items)
	}
	retry[*wire.BlockRemoveReply](t, control, &wire.BlockRemove{Subject: "leaver"})
	refused(t, control.call(&wire.BlockRemove{Subject: "leaver"}), wire.CodeNotFound)
}

// An operator whose certificate was stolen makes a new one, and ends all older ones with that.
func TestOperatorEndsItsOwnOlderCertificates(t *testing.T) {
	simulate(t, testOperatorEndsItsOwnOlderCertificates)
}

func testOperatorEndsItsOwnOlderCertificates(t *testing.T) {
	c := startCommon(t)
	old := c.leader(t, "operator/robbed", 0)
	other := c.leader(t, "operator/admin", 0)
	time.Sleep(time.Second) // certificates have whole seconds
	c.renew("operator/robbed")
	now := c.leader(t, "operator/robbed", 0)
	retry[*wire.BlockAddReply](t, now, &wire.BlockAdd{Subject: "operator/robbed"})
	old.ended()
	for _, conn := range []*testConn{now, other} {
		expect[*wire.BlockListReply](t, conn.call(&wire.BlockList{Limit: 1}))
	}
}

func TestBlocksThatAreRefused(t *testing.T) {
	c := common.get(t)
	c.grant(t, "blocklead", wire.ActionAdmin, "blocklead.>")
	lead, admin := c.leader(t, "blocklead", 0), c.leader(t, "operator/admin", 0)
	for _, m := range []wire.Message{
		&wire.BlockAdd{Subject: "a"}, &wire.BlockRemove{Subject: "a"}, &wire.BlockList{Limit: 1},
	} {
		refused(t, lead.call(m), wire.CodePermissionDenied)
	}
	for _, name := range []string{"svc.*", "Big", "operator/", "svc/a", ">"} {
		refused(t, admin.call(&wire.BlockAdd{Subject: name}), wire.CodeBadRequest)
	}
}

// The certificate of a mailbox's owner is not enough to replace the owner's identity key: senders that have not met the
// owner would seal to the new one.
func TestMailboxKeepsItsIdentityKey(t *testing.T) {
	c := common.get(t)
	box := c.owned(t, "keykeeper", "keykeeper.box")
	eventually(t, "level 3", func() bool { return c.node("n1").Mail(c.groupOf("keykeeper.box")).Level() >= 3 })
	conn := c.leading(t, "keykeeper", "keykeeper.box")
	m := &wire.KeyRecordPublish{Mailbox: box, Name: "keykeeper.box", Version: 1, Record: sealed(100)}
	expect[*wire.Done](t, conn.call(m))
	m.Version, m.PreviousHash, m.OwnerKey, m.Record = 2, sha256.Sum256(m.Record), [32]byte{2}, sealed(100)
	if _, refused := conn.call(m).(*wire.Failure); !refused {
		t.Error("a key record under another identity key is stored")
	}
}

// A receiver that may not ack a message cannot make it dead by letting its lease end.
func TestReceivingAloneKillsNoMessage(t *testing.T) { simulate(t, testReceivingAloneKillsNoMessage) }

func testReceivingAloneKillsNoMessage(t *testing.T) {
	c := startCommon(t)
	box := c.owned(t, "patient", "patient.box")
	c.grant(t, "idler", wire.ActionReceive, "patient.box")
	owner, reader := c.leading(t, "patient", "patient.box"), c.leading(t, "idler", "patient.box")
	newSender(box).put(owner, 1)
	for range machine.MaxFailures - 1 {
		d := expect[*wire.Deliver](t, owner.call(pull(box)))
		if codes(t, owner.call(nack(d, wire.NackReject, seqs(d)...)))[0] != wire.CodeOK {
			t.Fatal("the owner could not reject the message")
		}
	}
	last := pull(box)
	last.LeaseMillis = machine.MinLeaseMillis
	if d := expect[*wire.Deliver](t, reader.call(last)); len(d.Items) != 1 {
		t.Fatalf("%d messages", len(d.Items))
	}
	var info *wire.MailboxInfo
	eventually(t, "the lease to end", func() bool {
		info = expect[*wire.MailboxInfo](t, owner.call(&wire.MailboxShow{Name: "patient.box"}))
		return info.Leased == 0
	})
	if info.Dead != 0 || info.Ready != 1 {
		t.Errorf("%d messages are dead, %d ready", info.Dead, info.Ready)
	}
}

// An administrator of some patterns cannot grant itself a wider one: "*" stands for one token of a name, not for ">".
func TestAdministratorsCannotWidenTheirBounds(t *testing.T) {
	c := common.get(t)
	c.grant(t, "crewlead", wire.ActionAdmin, "crew.*")
	c.grant(t, "crewlead", wire.ActionAdmin, "crew.*.*")
	lead := c.dial(t, c.leaderOf(t, 0), "crewlead")
	wider := &wire.GrantAdd{Subject: "crewlead", Actions: wire.ActionAdmin, Resource: "crew.>"}
	refused(t, lead.call(wider), wire.CodePermissionDenied)
}
