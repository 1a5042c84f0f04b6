package clustertest

import (
	"bytes"
	"slices"
	"testing"
	"time"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestReceiptsTellEveryOutcome(t *testing.T) { Simulate(t, testReceiptsTellEveryOutcome) }

func testReceiptsTellEveryOutcome(t *testing.T) {
	_, lab, inbox := ReceiptPair(t, nil)
	tellEveryOutcome(t, lab, inbox)
}

func tellEveryOutcome(t *testing.T, lab, inbox *Postbox) {
	c, ids := lab.C, lab.Ask(inbox, 3)
	inbox.Consume(3)
	Eventually(t, "receipts", func() bool {
		return Retry[*wire.MailboxInfo](t, lab.Conn, &wire.MailboxShow{Name: lab.Name}).Ready == 3
	})
	info := Retry[*wire.MailboxInfo](t, lab.Conn, &wire.MailboxShow{Name: lab.Name})
	if d := lab.Lease(9); len(d.Items) > 0 || len(info.Waiting) > 0 || info.ClusterReceipts() != 3 {
		t.Fatalf("an ordinary receiver gets %d receipts, and its owner sees the epochs %v", len(d.Items), info.Waiting)
	}
	lab.Told(wire.ReceiptAcknowledged, inbox.Name, ids...)

	// A dead letter is told once, however often it dies, and once more if it is acknowledged after all.
	ids = lab.Ask(inbox, 1)
	for _, want := range [][][16]byte{ids, nil} {
		d := inbox.Lease(1)
		one := Ranges(Seqs(d)...)
		inbox.Conn.Call(&wire.Nack{Mailbox: d.Mailbox, Lease: d.Lease, Seqs: one, Code: wire.NackBadSeal})
		lab.Told(wire.ReceiptDead, inbox.Name, want...)
		inbox.Conn.Call(&wire.DeadMove{Mailbox: d.Mailbox, Seqs: one})
	}
	inbox.Consume(1)
	lab.Told(wire.ReceiptAcknowledged, inbox.Name, ids...)

	// Each mailbox of a fan-out has its own outcome.
	other, sender := PostboxIn(t, c, "patient", "inbox.q", 2), c.Leading(t, "lab", inbox.Name)
	fan := FanoutTo(Sealed(50), inbox.Ref, other.Ref)
	for i := range fan.Sends {
		fan.Sends[i].Items[0].Header.SetReceiptTo(lab.Ref)
	}
	Retry[*wire.FanoutReply](t, sender, fan)
	inbox.Consume(1)
	lab.Told(wire.ReceiptAcknowledged, inbox.Name, fan.Sends[0].Items[0].Header.ID)
	Retry[*wire.Done](t, other.Conn, &wire.MailboxDelete{Name: other.Name, ID: other.Ref.ID})
	lab.Told(wire.ReceiptRemoved, "", fan.Sends[1].Items[0].Header.ID)

	inbox.Set(wire.SettingMaxMessages, 1)
	inbox.Set(wire.SettingOverflow, wire.OverflowDropOldest)
	ids = lab.Ask(inbox, 3)
	lab.Told(wire.ReceiptRemoved, inbox.Name, ids[:2]...)
	inbox.Consume(1)
	lab.Told(wire.ReceiptAcknowledged, inbox.Name, ids[2])

	ids = lab.Ask(inbox, 1)
	purge := &wire.MailboxPurge{Mailbox: inbox.Ref, States: 1 << wire.StateReady}
	purge.Before = Retry[*wire.MailboxPurgeReply](t, inbox.Conn, purge).Before
	Retry[*wire.MailboxPurgeReply](t, inbox.Conn, purge)
	lab.Told(wire.ReceiptRemoved, inbox.Name, ids...)

	testRefusedRequestsForReceipts(t, lab, inbox)
	testReceiptsTakeTurnsWithMessages(t, lab, inbox)
	testSealedReceipts(t, lab, inbox)
	testReceiptsWaitOnlyForTheirOwnMailbox(t, lab, inbox)
}

func testRefusedRequestsForReceipts(t *testing.T, lab, inbox *Postbox) {
	closed, sender := PostboxIn(t, lab.C, "lab", "lab.closed", 1), lab.C.Leading(t, "lab", inbox.Name)
	inbox.Set(wire.SettingOpens, uint64(wire.OpensReceipts|wire.OpensLarge))
	for code, targets := range map[wire.Code][]wire.MailboxRef{
		wire.CodeReceiptMailbox:       {inbox.Ref, {Slot: lab.Ref.Slot, ID: Random16()}, {Slot: 65_535}},
		wire.CodeReceiptUndeliverable: {closed.Ref},
	} {
		for _, target := range targets {
			Results(t, sender.Call((&Postbox{Ref: target}).Asking(inbox, 2)), code)
		}
	}
	keyless := lab.Asking(inbox, 1)
	keyless.Items[0].Header.Epoch = wire.ReceiptEpoch
	Results(t, sender.Call(keyless), wire.CodeBadRequest)

	piece := NewSender(inbox.Ref).Keyed(Random16(), Random16(), Sealed(40))
	piece.Items[0].Header.SetLink(wire.Link{Piece: true, Upload: Random16()})
	piece.Items[0].Header.SetReceiptTo(lab.Ref)
	Results(t, sender.Call(piece), wire.CodeBadRequest)
	if d := inbox.Lease(9); len(d.Items) > 0 {
		t.Fatalf("%d refused messages were stored", len(d.Items))
	}
}

// The cluster's receipts have their own key epoch. A backlog of them must not keep signed ones from a subscription.
func testReceiptsTakeTurnsWithMessages(t *testing.T, lab, inbox *Postbox) {
	both := PostboxIn(t, lab.C, "lab", "lab.both", 1, OpensReceipts)
	both.Ask(inbox, 2)
	inbox.Consume(1)
	Eventually(t, "receipts", func() bool {
		return Retry[*wire.MailboxInfo](t, both.Conn, &wire.MailboxShow{Name: both.Name}).Ready == 2
	})
	sender := NewSender(both.Ref)
	sender.Epoch = 3
	sender.Put(both.Conn, 2)
	m := Subscribe(both.Ref)
	m.EpochLow, m.CreditMessages = 3, 1
	m.SetReceipts()
	sub := both.Conn.Request(m)
	var got []uint64
	for range 4 {
		got = append(got, both.Conn.Take(sub, 1)...)
		both.Conn.Send(sub, &wire.Credit{Messages: 1, EpochLow: 3, EpochHigh: 3})
	}
	if !slices.Equal(got, []uint64{1, 3, 2, 4}) {
		t.Errorf("the messages came in the order %v", got)
	}
}

// sealedAck returns an ack with a sealed receipt for each message of a delivery.
func sealedAck(d *wire.Deliver, target wire.MailboxRef) *wire.AckReceipts {
	s := NewSender(target)
	s.Epoch = 3
	m := &wire.AckReceipts{Mailbox: d.Mailbox, Lease: d.Lease, Target: target, Init: s.Init}
	for _, seq := range Seqs(d) {
		it := s.Batch(Sealed(200)).Items[0]
		body := append(wire.AppendClearHeader(nil, &it.Header), it.Sealed...)
		m.Items = append(m.Items, wire.AckReceipt{Seq: seq, Body: body})
	}
	return m
}

func testSealedReceipts(t *testing.T, lab, inbox *Postbox) {
	lab.Ask(inbox, 1)
	d := inbox.Lease(1)
	Refused(t, inbox.Conn.Call(&wire.ReceiptResolve{Mailbox: d.Mailbox, Seq: d.Items[0].Seq}), wire.CodeLeaseLost)
	resolve := &wire.ReceiptResolve{Mailbox: d.Mailbox, Lease: d.Lease, Seq: d.Items[0].Seq}
	if to := Retry[*wire.ResolveReply](t, inbox.Conn, resolve); to.ID != lab.Ref.ID || to.Owner != "lab" {
		t.Fatalf("the receipt mailbox is %+v", to)
	}
	m := sealedAck(d, lab.Ref)
	lab.Set(wire.SettingPause, wire.PauseSending)
	for range 2 {
		if got := Codes(t, inbox.Conn.Call(m)); !slices.Equal(got, []wire.Code{wire.CodeOK}) {
			t.Fatalf("the ack got %v", got)
		}
	}
	Refused(t, inbox.Conn.Call(resolve), wire.CodeNotFound)
	Eventually(t, "the owner to learn that it needs the key of a waiting receipt", func() bool {
		info := Retry[*wire.MailboxInfo](t, lab.Conn, &wire.MailboxShow{Name: lab.Name})
		return slices.Equal(info.Waiting, []wire.EpochCount{{Epoch: 3, Messages: 1}})
	})
	lab.Set(wire.SettingPause, 0)
	got := lab.Receipts(10_000)
	if len(got.Items) != 1 || !bytes.HasSuffix(m.Items[0].Body, got.Items[0].Sealed) ||
		!bytes.Equal(got.Sessions[0].Init, m.Init) || got.Origin(0).Principal != "patient" {
		t.Fatalf("came %+v", got)
	}
	lab.Told(0, "")

	// A receipt that cannot be used fails no ack, and reaches no mailbox that the sender has not named.
	stranger := PostboxIn(t, lab.C, "lab", "lab.stranger", 1, OpensReceipts)
	for _, spoil := range []func(*wire.AckReceipts){
		func(m *wire.AckReceipts) { m.Items[0].Body = nil },
		func(m *wire.AckReceipts) { m.Items[0].Body[1] = byte(wire.BodyReceipt) },
		func(m *wire.AckReceipts) { m.Items[0].Body[11] = wire.ReceiptEpoch },
		func(m *wire.AckReceipts) { m.Init = SessionHeader() },
		func(m *wire.AckReceipts) { m.Target.ID = Random16() },
		func(m *wire.AckReceipts) { *m = *sealedAck(d, stranger.Ref) },
	} {
		ids := lab.Ask(inbox, 1)
		d = inbox.Lease(1)
		m := sealedAck(d, lab.Ref)
		spoil(m)
		Retry[*wire.LeaseReply](t, inbox.Conn, m)
		lab.Told(wire.ReceiptAcknowledged, inbox.Name, ids...)
	}
	stranger.Told(0, "")
}

func testReceiptsWaitOnlyForTheirOwnMailbox(t *testing.T, lab, inbox *Postbox) {
	c := lab.C
	slow := PostboxIn(t, c, "lab", "lab.slow", 1, OpensReceipts)
	inbox.Set(wire.SettingMaxMessages, 0)
	slow.Set(wire.SettingPause, wire.PauseSending)
	waiting, ids := slow.Ask(inbox, 20), lab.Ask(inbox, 1)
	inbox.Consume(21)
	lab.Told(wire.ReceiptAcknowledged, inbox.Name, ids...)
	c.AwaitMetric(t, "sealmq_receipts_waiting", "", 20)
	if age := c.Node(c.LeaderOf(t, 2)).Metric("sealmq_receipts_oldest_age_seconds", ""); age < 1 || age > 60 {
		t.Errorf("the oldest receipt has waited for %v s", age)
	}
	slow.Set(wire.SettingMaxMessages, 7)
	slow.Set(wire.SettingPause, 0)
	slow.Told(wire.ReceiptAcknowledged, inbox.Name, waiting...)

	// A mailbox that is created again, even with the same id, gets nothing that was meant for the deleted one.
	slow.Ask(inbox, 2)
	Retry[*wire.Done](t, slow.Conn, &wire.MailboxDelete{Name: slow.Name, ID: slow.Ref.ID})
	Retry[*wire.MailboxCreateReply](t, slow.Conn,
		&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: slow.Name, ID: slow.Ref.ID}}})
	slow.Set(OpensReceipts.Setting, OpensReceipts.Value)
	inbox.Consume(2)
	c.AwaitMetric(t, "sealmq_receipts_dropped_total", "gone", 2)
	slow.Told(0, "")

	// The outbox does not keep the name of an erased mailbox, although it keeps that mailbox's receipts.
	lab.Set(wire.SettingPause, wire.PauseSending)
	ids = lab.Ask(inbox, 1)
	inbox.Consume(1)
	Retry[*wire.Done](t, c.Leader(t, "operator/admin", 0), &wire.MailboxErase{Name: inbox.Name, ID: inbox.Ref.ID})
	for _, node := range c.Node(c.Up()[0]).Node.Placement(2).Voters {
		held := c.Node(node).Node.Mail()
		g := held[len(held)-1] // Group 2 is the last.
		Eventually(t, "the erasure", func() bool { return Try(g.Lookup(inbox.Ref.ID)).Err != nil })
		Check(t, g.Rows().Rows(func(key, row []byte) error {
			if bytes.Contains(slices.Concat(key, row), []byte(inbox.Name)) {
				t.Errorf("%s has the name in row %x", node, key)
			}
			return nil
		}))
	}
	lab.Set(wire.SettingPause, 0)
	lab.Told(wire.ReceiptAcknowledged, "", ids...)
	c.AwaitMetric(t, "sealmq_receipts_waiting", "", 0)
}

// Many more receipts than one command carries are stored in order, although their mailbox's leader fails meanwhile.
func TestReceiptsOfALargeBacklog(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		c, lab, inbox := ReceiptPair(t, nil)
		var ids [][16]byte
		for range 10 {
			ids = append(ids, lab.Ask(inbox, 1000)...)
		}
		victim := c.LeaderOf(t, 1)
		Retry[*wire.Done](t, inbox.Conn, &wire.MailboxDelete{Name: inbox.Name, ID: inbox.Ref.ID})
		for c.Node(victim).Metric("sealmq_receipts_stored_total", "") == 0 {
			time.Sleep(5 * Latency)
		}
		c.Kill(victim)
		lab.Connect(c)
		lab.Told(wire.ReceiptRemoved, "", ids...)
		c.AwaitMetric(t, "sealmq_receipts_waiting", "", 0)
	})
}
