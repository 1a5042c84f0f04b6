package clustertest

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// postbox is a mailbox that its owner uses by hand.
type postbox struct {
	t           *testing.T
	c           *cluster
	owner, name string
	ref         wire.MailboxRef
	conn        *testConn
}

// postboxIn creates a mailbox in a group. Its owner must be allowed to manage it.
func postboxIn(t *testing.T, c *cluster, owner, prefix string, group uint16, settings ...wire.SettingValue) *postbox {
	b := &postbox{t: t, c: c, owner: owner}
	for n := 0; b.name == "" || c.groupOf(b.name) != group; n++ {
		b.name = fmt.Sprint(prefix, n)
	}
	b.ref = c.mailbox(t, owner, b.name)
	b.connect(c)
	for _, s := range settings {
		b.set(s.Setting, s.Value)
	}
	return b
}

var opensReceipts = wire.SettingValue{Setting: wire.SettingOpens, Value: uint64(wire.OpensReceipts)}

func (b *postbox) connect(c *cluster) { b.c, b.conn = c, c.leading(b.t, b.owner, b.name) }

func (b *postbox) set(setting wire.Setting, value uint64) {
	b.t.Helper()
	settings := []wire.SettingValue{{Setting: setting, Value: value}}
	retry[*wire.Done](b.t, b.conn, &wire.MailboxSet{Name: b.name, ID: b.ref.ID, Settings: settings})
}

// asking returns a send of n messages that ask for receipts in b.
func (b *postbox) asking(to *postbox, n int) *wire.Send {
	m := newSender(to.ref).batch(slices.Repeat([][]byte{sealed(40)}, n)...)
	for i := range m.Items {
		m.Items[i].Header.SetReceiptTo(b.ref)
	}
	return m
}

// ask has the owner of b send n messages that ask for receipts in b, and returns their ids.
func (b *postbox) ask(to *postbox, n int) (ids [][16]byte) {
	b.t.Helper()
	m, conn := b.asking(to, n), b.c.leading(b.t, b.owner, to.name)
	defer conn.close()
	results(b.t, retry[*wire.SendReply](b.t, conn, m), wire.CodeOK)
	for i := range m.Items {
		ids = append(ids, m.Items[i].Header.ID)
	}
	return ids
}

func (b *postbox) lease(n int) *wire.Deliver {
	b.t.Helper()
	m := pull(b.ref)
	m.EpochLow, m.MaxMessages, m.LeaseMillis = 1, uint32(n), 3_600_000
	return retry[*wire.Deliver](b.t, b.conn, m)
}

// consume acknowledges up to n messages.
func (b *postbox) consume(n int) {
	b.t.Helper()
	d := b.lease(n)
	retry[*wire.LeaseReply](b.t, b.conn, ack(d, seqs(d)...))
}

func (b *postbox) receipts(waitMillis uint32) *wire.Deliver {
	b.t.Helper()
	m := pull(b.ref)
	m.EpochLow, m.WaitMillis = 3, waitMillis // as for an owner that has replaced its first keys
	m.SetReceipts()
	d := retry[*wire.Deliver](b.t, b.conn, m)
	if len(d.Items) > 0 {
		retry[*wire.LeaseReply](b.t, b.conn, ack(d, seqs(d)...))
	}
	return d
}

// told takes the cluster's receipts, and fails unless they are exactly those for the ids, in order.
func (b *postbox) told(outcome wire.ReceiptOutcome, name string, ids ...[16]byte) {
	b.t.Helper()
	var got [][16]byte
	for began := time.Now(); ; {
		d := b.receipts(1000)
		for _, it := range d.Items {
			r, err := wire.ParseClusterReceipt(it.Sealed)
			if err != nil || it.Header.Type != wire.BodyReceipt || r.Outcome != outcome || r.Name != name {
				b.t.Fatalf("came %+v of type %d, not %v in %q: %v", r, it.Header.Type, outcome, name, err)
			}
			got = append(got, r.Message)
		}
		if len(d.Items) == 0 && (len(got) >= len(ids) || time.Since(began) > patience) {
			break
		}
	}
	if !slices.Equal(got, ids) {
		b.t.Fatalf("the %d receipts are not those of the %d messages, in order", len(got), len(ids))
	}
}

// awaitMetric waits until the sum of a metric over all nodes has a value.
func (c *cluster) awaitMetric(t *testing.T, name, label string, want float64) {
	t.Helper()
	var sum float64
	if !poll(func() bool {
		sum = 0
		for _, node := range c.up() {
			sum += c.node(node).Metric(name, label)
		}
		return sum == want
	}) {
		t.Fatalf("%s %s is %v, not %v", name, label, sum, want)
	}
}

// receiptPair returns a lab's receipt mailbox and a patient's inbox, in groups that have different leaders.
func receiptPair(t *testing.T, change func(*broker.Options)) (c *cluster, lab, inbox *postbox) {
	c = startCluster(t, 3, 2, change)
	lab, inbox = receiptPairIn(t, c)
	return c, lab, inbox
}

func receiptPairIn(t *testing.T, c *cluster) (lab, inbox *postbox) {
	c.grant(t, "lab", wire.ActionManage, "lab.>")
	c.grant(t, "lab", wire.ActionSend, "inbox.>")
	c.grant(t, "patient", wire.ActionManage, "inbox.>")
	eventually(t, "two leaders", func() bool { return c.leaderOf(t, 1) != c.leaderOf(t, 2) })
	return postboxIn(t, c, "lab", "lab.r", 1, opensReceipts), postboxIn(t, c, "patient", "inbox.p", 2)
}

func TestReceiptsTellEveryOutcome(t *testing.T) { simulate(t, testReceiptsTellEveryOutcome) }

func testReceiptsTellEveryOutcome(t *testing.T) {
	testkit.NotInShortRace(t)
	_, lab, inbox := receiptPair(t, nil)
	tellEveryOutcome(t, lab, inbox)
}

func tellEveryOutcome(t *testing.T, lab, inbox *postbox) {
	c, ids := lab.c, lab.ask(inbox, 3)
	inbox.consume(3)
	eventually(t, "receipts", func() bool {
		return retry[*wire.MailboxInfo](t, lab.conn, &wire.MailboxShow{Name: lab.name}).Ready == 3
	})
	info := retry[*wire.MailboxInfo](t, lab.conn, &wire.MailboxShow{Name: lab.name})
	if d := lab.lease(9); len(d.Items) > 0 || len(info.Waiting) > 0 || info.ClusterReceipts() != 3 {
		t.Fatalf("an ordinary receiver gets %d receipts, and its owner sees the epochs %v", len(d.Items), info.Waiting)
	}
	lab.told(wire.ReceiptAcknowledged, inbox.name, ids...)

	// A dead letter is told once, however often it dies, and once more if it is acknowledged after all.
	ids = lab.ask(inbox, 1)
	for _, want := range [][][16]byte{ids, nil} {
		d := inbox.lease(1)
		one := ranges(seqs(d)...)
		inbox.conn.call(&wire.Nack{Mailbox: d.Mailbox, Lease: d.Lease, Seqs: one, Code: wire.NackBadSeal})
		lab.told(wire.ReceiptDead, inbox.name, want...)
		inbox.conn.call(&wire.DeadMove{Mailbox: d.Mailbox, Seqs: one})
	}
	inbox.consume(1)
	lab.told(wire.ReceiptAcknowledged, inbox.name, ids...)

	// Each mailbox of a fan-out has its own outcome.
	other, sender := postboxIn(t, c, "patient", "inbox.q", 2), c.leading(t, "lab", inbox.name)
	fan := fanoutTo(sealed(50), inbox.ref, other.ref)
	for i := range fan.Sends {
		fan.Sends[i].Items[0].Header.SetReceiptTo(lab.ref)
	}
	retry[*wire.FanoutReply](t, sender, fan)
	inbox.consume(1)
	lab.told(wire.ReceiptAcknowledged, inbox.name, fan.Sends[0].Items[0].Header.ID)
	retry[*wire.Done](t, other.conn, &wire.MailboxDelete{Name: other.name, ID: other.ref.ID})
	lab.told(wire.ReceiptRemoved, "", fan.Sends[1].Items[0].Header.ID)

	inbox.set(wire.SettingMaxMessages, 1)
	inbox.set(wire.SettingOverflow, wire.OverflowDropOldest)
	ids = lab.ask(inbox, 3)
	lab.told(wire.ReceiptRemoved, inbox.name, ids[:2]...)
	inbox.consume(1)
	lab.told(wire.ReceiptAcknowledged, inbox.name, ids[2])

	ids = lab.ask(inbox, 1)
	purge := &wire.MailboxPurge{Mailbox: inbox.ref, States: 1 << wire.StateReady}
	purge.Before = retry[*wire.MailboxPurgeReply](t, inbox.conn, purge).Before
	retry[*wire.MailboxPurgeReply](t, inbox.conn, purge)
	lab.told(wire.ReceiptRemoved, inbox.name, ids...)

	testRefusedRequestsForReceipts(t, lab, inbox)
	testReceiptsTakeTurnsWithMessages(t, lab, inbox)
	testSealedReceipts(t, lab, inbox)
	testReceiptsWaitOnlyForTheirOwnMailbox(t, lab, inbox)
}

func testRefusedRequestsForReceipts(t *testing.T, lab, inbox *postbox) {
	closed, sender := postboxIn(t, lab.c, "lab", "lab.closed", 1), lab.c.leading(t, "lab", inbox.name)
	inbox.set(wire.SettingOpens, uint64(wire.OpensReceipts|wire.OpensLarge))
	for code, targets := range map[wire.Code][]wire.MailboxRef{
		wire.CodeReceiptMailbox:       {inbox.ref, {Slot: lab.ref.Slot, ID: random16()}, {Slot: 65_535}},
		wire.CodeReceiptUndeliverable: {closed.ref},
	} {
		for _, target := range targets {
			results(t, sender.call((&postbox{ref: target}).asking(inbox, 2)), code)
		}
	}
	keyless := lab.asking(inbox, 1)
	keyless.Items[0].Header.Epoch = wire.ReceiptEpoch
	results(t, sender.call(keyless), wire.CodeBadRequest)

	piece := newSender(inbox.ref).keyed(random16(), random16(), sealed(40))
	piece.Items[0].Header.SetLink(wire.Link{Piece: true, Upload: random16()})
	piece.Items[0].Header.SetReceiptTo(lab.ref)
	results(t, sender.call(piece), wire.CodeBadRequest)
	if d := inbox.lease(9); len(d.Items) > 0 {
		t.Fatalf("%d refused messages were stored", len(d.Items))
	}
}

// The cluster's receipts have their own key epoch. A backlog of them must not keep signed ones from a subscription.
func testReceiptsTakeTurnsWithMessages(t *testing.T, lab, inbox *postbox) {
	both := postboxIn(t, lab.c, "lab", "lab.both", 1, opensReceipts)
	both.ask(inbox, 2)
	inbox.consume(1)
	eventually(t, "receipts", func() bool {
		return retry[*wire.MailboxInfo](t, both.conn, &wire.MailboxShow{Name: both.name}).Ready == 2
	})
	sender := newSender(both.ref)
	sender.epoch = 3
	sender.put(both.conn, 2)
	m := subscribe(both.ref)
	m.EpochLow, m.CreditMessages = 3, 1
	m.SetReceipts()
	sub := both.conn.request(m)
	var got []uint64
	for range 4 {
		got = append(got, both.conn.take(sub, 1)...)
		both.conn.send(sub, &wire.Credit{Messages: 1, EpochLow: 3, EpochHigh: 3})
	}
	if !slices.Equal(got, []uint64{1, 3, 2, 4}) {
		t.Errorf("the messages came in the order %v", got)
	}
}

// sealedAck returns an ack with a sealed receipt for each message of a delivery.
func sealedAck(d *wire.Deliver, target wire.MailboxRef) *wire.AckReceipts {
	s := newSender(target)
	s.epoch = 3
	m := &wire.AckReceipts{Mailbox: d.Mailbox, Lease: d.Lease, Target: target, Init: s.init}
	for _, seq := range seqs(d) {
		it := s.batch(sealed(200)).Items[0]
		body := append(wire.AppendClearHeader(nil, &it.Header), it.Sealed...)
		m.Items = append(m.Items, wire.AckReceipt{Seq: seq, Body: body})
	}
	return m
}

func testSealedReceipts(t *testing.T, lab, inbox *postbox) {
	lab.ask(inbox, 1)
	d := inbox.lease(1)
	refused(t, inbox.conn.call(&wire.ReceiptResolve{Mailbox: d.Mailbox, Seq: d.Items[0].Seq}), wire.CodeLeaseLost)
	resolve := &wire.ReceiptResolve{Mailbox: d.Mailbox, Lease: d.Lease, Seq: d.Items[0].Seq}
	if to := retry[*wire.ResolveReply](t, inbox.conn, resolve); to.ID != lab.ref.ID || to.Owner != "lab" {
		t.Fatalf("the receipt mailbox is %+v", to)
	}
	m := sealedAck(d, lab.ref)
	lab.set(wire.SettingPause, wire.PauseSending)
	for range 2 {
		if got := codes(t, inbox.conn.call(m)); !slices.Equal(got, []wire.Code{wire.CodeOK}) {
			t.Fatalf("the ack got %v", got)
		}
	}
	refused(t, inbox.conn.call(resolve), wire.CodeNotFound)
	eventually(t, "the owner to learn that it needs the key of a waiting receipt", func() bool {
		info := retry[*wire.MailboxInfo](t, lab.conn, &wire.MailboxShow{Name: lab.name})
		return slices.Equal(info.Waiting, []wire.EpochCount{{Epoch: 3, Messages: 1}})
	})
	lab.set(wire.SettingPause, 0)
	got := lab.receipts(10_000)
	if len(got.Items) != 1 || !bytes.HasSuffix(m.Items[0].Body, got.Items[0].Sealed) ||
		!bytes.Equal(got.Sessions[0].Init, m.Init) || got.Origin(0).Principal != "patient" {
		t.Fatalf("came %+v", got)
	}
	lab.told(0, "")

	// A receipt that cannot be used fails no ack, and reaches no mailbox that the sender has not named.
	stranger := postboxIn(t, lab.c, "lab", "lab.stranger", 1, opensReceipts)
	for _, spoil := range []func(*wire.AckReceipts){
		func(m *wire.AckReceipts) { m.Items[0].Body = nil },
		func(m *wire.AckReceipts) { m.Items[0].Body[1] = byte(wire.BodyReceipt) },
		func(m *wire.AckReceipts) { m.Items[0].Body[11] = wire.ReceiptEpoch },
		func(m *wire.AckReceipts) { m.Init = sessionHeader() },
		func(m *wire.AckReceipts) { m.Target.ID = random16() },
		func(m *wire.AckReceipts) { *m = *sealedAck(d, stranger.ref) },
	} {
		ids := lab.ask(inbox, 1)
		d = inbox.lease(1)
		m := sealedAck(d, lab.ref)
		spoil(m)
		retry[*wire.LeaseReply](t, inbox.conn, m)
		lab.told(wire.ReceiptAcknowledged, inbox.name, ids...)
	}
	stranger.told(0, "")
}

func testReceiptsWaitOnlyForTheirOwnMailbox(t *testing.T, lab, inbox *postbox) {
	c := lab.c
	slow := postboxIn(t, c, "lab", "lab.slow", 1, opensReceipts)
	inbox.set(wire.SettingMaxMessages, 0)
	slow.set(wire.SettingPause, wire.PauseSending)
	waiting, ids := slow.ask(inbox, 20), lab.ask(inbox, 1)
	inbox.consume(21)
	lab.told(wire.ReceiptAcknowledged, inbox.name, ids...)
	c.awaitMetric(t, "sealmq_receipts_waiting", "", 20)
	if age := c.node(c.leaderOf(t, 2)).Metric("sealmq_receipts_oldest_age_seconds", ""); age < 1 || age > 60 {
		t.Errorf("the oldest receipt has waited for %v s", age)
	}
	slow.set(wire.SettingMaxMessages, 7)
	slow.set(wire.SettingPause, 0)
	slow.told(wire.ReceiptAcknowledged, inbox.name, waiting...)

	// A mailbox that is created again, even with the same id, gets nothing that was meant for the deleted one.
	slow.ask(inbox, 2)
	retry[*wire.Done](t, slow.conn, &wire.MailboxDelete{Name: slow.name, ID: slow.ref.ID})
	retry[*wire.MailboxCreateReply](t, slow.conn,
		&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: slow.name, ID: slow.ref.ID}}})
	slow.set(opensReceipts.Setting, opensReceipts.Value)
	inbox.consume(2)
	c.awaitMetric(t, "sealmq_receipts_dropped_total", "gone", 2)
	slow.told(0, "")

	// The outbox does not keep the name of an erased mailbox, although it keeps that mailbox's receipts.
	lab.set(wire.SettingPause, wire.PauseSending)
	ids = lab.ask(inbox, 1)
	inbox.consume(1)
	retry[*wire.Done](t, c.leader(t, "operator/admin", 0), &wire.MailboxErase{Name: inbox.name, ID: inbox.ref.ID})
	for _, node := range c.node(c.up()[0]).node.Placement(2).Voters {
		held := c.node(node).node.Mail()
		g := held[len(held)-1] // Group 2 is the last.
		eventually(t, "the erasure", func() bool { return try(g.Lookup(inbox.ref.ID)).err != nil })
		check(t, g.Rows().Rows(func(key, row []byte) error {
			if bytes.Contains(slices.Concat(key, row), []byte(inbox.name)) {
				t.Errorf("%s has the name in row %x", node, key)
			}
			return nil
		}))
	}
	lab.set(wire.SettingPause, 0)
	lab.told(wire.ReceiptAcknowledged, "", ids...)
	c.awaitMetric(t, "sealmq_receipts_waiting", "", 0)
}

// A leader is killed at different moments between an ack and the deletion of its receipts from the outbox.
func TestReceiptsAreStoredOnceThroughFailovers(t *testing.T) {
	simulate(t, testReceiptsAreStoredOnceThroughFailovers)
}

func testReceiptsAreStoredOnceThroughFailovers(t *testing.T) {
	c, lab, inbox := receiptPair(t, nil)
	var ids [][16]byte
	moments := []time.Duration{0, 3, 2, 5, 24, 26, 1, 4}
	for i, after := range moments[:testkit.Size(t, 2, 8, 8)] {
		ids = append(ids, lab.ask(inbox, 5)...)
		victim := c.leaderOf(t, uint16(1+i%2))
		inbox.consume(5)
		time.Sleep(after * time.Millisecond)
		c.kill(victim)
		c.leaderOf(t, 1)
		c.leaderOf(t, 2)
		check(t, c.start(victim))
		inbox.connect(c)
	}
	lab.connect(c)
	lab.told(wire.ReceiptAcknowledged, inbox.name, ids...)
	c.awaitMetric(t, "sealmq_receipts_waiting", "", 0)
}

// Many more receipts than one command carries are stored in order, although their mailbox's leader fails meanwhile.
func TestReceiptsOfALargeBacklog(t *testing.T) {
	testkit.NotWhenShort(t)
	simulate(t, func(t *testing.T) {
		c, lab, inbox := receiptPair(t, nil)
		var ids [][16]byte
		for range 10 {
			ids = append(ids, lab.ask(inbox, 1000)...)
		}
		victim := c.leaderOf(t, 1)
		retry[*wire.Done](t, inbox.conn, &wire.MailboxDelete{Name: inbox.name, ID: inbox.ref.ID})
		for c.node(victim).Metric("sealmq_receipts_stored_total", "") == 0 {
			time.Sleep(5 * latency)
		}
		c.kill(victim)
		lab.connect(c)
		lab.told(wire.ReceiptRemoved, "", ids...)
		c.awaitMetric(t, "sealmq_receipts_waiting", "", 0)
	})
}

// An inexact backup captures its groups one after another. Receipts that are carried meanwhile must not be lost, and
// must not make their mailbox skip those that follow the restore.
func TestReceiptsSurviveARestore(t *testing.T) {
	for name, groups := range map[string][2]uint16{"outbox first": {1, 3}, "target first": {3, 1}, "exact": {3, 1}} {
		level := uint8(5)
		if name == "exact" {
			level++
		}
		simulateSubtest(t, name, func(t *testing.T) {
			var between atomic.Pointer[func()]
			s := newSite(t, 1, 3, func(o *broker.Options) {
				o.Testing.Level = level
				o.Testing.AtPoint = func(group uint16) {
					if do := between.Load(); group == 2 && do != nil {
						(*do)()
					}
				}
			})
			inbox := postboxIn(t, s.cluster, siteOwner, "inbox", groups[0])
			lab := postboxIn(t, s.cluster, siteOwner, "lab", groups[1], opensReceipts)
			ids := lab.ask(inbox, 5)
			between.Store(new(func() {
				inbox.consume(3)
				time.Sleep(time.Second)
			}))
			s.backUp()
			next, _ := s.lose()
			inbox.connect(next.cluster)
			lab.connect(next.cluster)
			inbox.consume(5)
			if name == "outbox first" { // The backup has three receipts whose messages are acknowledged again.
				ids = append(ids[:3:3], ids...)
			}
			lab.told(wire.ReceiptAcknowledged, inbox.name, ids...)
		})
	}
}

func TestReceiptsBeforeTheUpgradeIsFinished(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startCluster(t, 1, 1, func(o *broker.Options) { o.Testing.Level = 3 })
		c.grant(t, "lab", wire.ActionManage, ">")
		lab := postboxIn(t, c, "lab", "lab", 1)
		if lab.conn.hello.Capabilities&wire.CapReceipts != 0 {
			t.Error("the node announces receipts")
		}
		results(t, lab.conn.call(lab.asking(lab, 1)), wire.CodeUnsupported)
		set := &wire.MailboxSet{Name: lab.name, ID: lab.ref.ID, Settings: []wire.SettingValue{opensReceipts}}
		refused(t, lab.conn.call(set), wire.CodeUnsupported)
	})
}

// An import keeps requests for receipts only where the importer could send, and takes the cluster's receipts only into
// a mailbox that accepts them.
func TestImportOfReceipts(t *testing.T) { simulate(t, testImportOfReceipts) }

func testImportOfReceipts(t *testing.T) {
	c := startCluster(t, 1, 2, nil)
	c.grant(t, "lab", wire.ActionManage, "lab.>")
	c.grant(t, "lab", wire.ActionSend, "inbox.>")
	c.grant(t, "patient", wire.ActionManage, "inbox.>")
	lab, inbox := postboxIn(t, c, "lab", "lab.r", 1, opensReceipts), postboxIn(t, c, "patient", "inbox.p", 2)
	move := func(b *postbox) *wire.Import {
		page := retry[*wire.PeekReply](t, b.conn, &wire.Peek{Mailbox: b.ref, Before: 1 << 62})
		retry[*wire.Done](t, b.conn, &wire.MailboxDelete{Name: b.name, ID: b.ref.ID})
		b.conn.call(&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: b.name, ID: b.ref.ID}}})
		return &wire.Import{Mailbox: b.ref, Source: random16(), Inits: page.Inits, Items: page.Items}
	}
	ids := lab.ask(inbox, 2)
	lab.set(wire.SettingPause, wire.PauseSending) // The receipts get their name when the mailbox exists again.
	imported := move(inbox)
	lab.set(wire.SettingPause, 0)
	lab.told(wire.ReceiptRemoved, inbox.name, ids...)
	items := imported.Items
	imported.Items = items[:1]
	retry[*wire.ImportReply](t, inbox.conn, imported)
	c.grant(t, "patient", wire.ActionSend, lab.name)
	imported.Items = items
	retry[*wire.ImportReply](t, inbox.conn, imported)
	inbox.consume(2)
	c.awaitMetric(t, "sealmq_receipts_stored_total", "", 3)

	imported = move(lab)
	refused(t, lab.conn.call(imported), wire.CodePreconditionFailed)
	lab.set(opensReceipts.Setting, opensReceipts.Value)
	retry[*wire.ImportReply](t, lab.conn, imported)
	lab.told(wire.ReceiptAcknowledged, inbox.name, ids[1])
}
