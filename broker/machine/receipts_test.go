package machine

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
)

// postOffice is a group in which messages ask for receipts. Its mailboxes 0 and 1 are the targets.
type postOffice struct {
	t       *testing.T
	m       *Mail
	log     testLog
	entries []Entry
	sent    uint64
}

func receiptTarget(n uint64) storage.ReceiptTarget {
	return storage.ReceiptTarget{Group: 1, Number: n + 1, ID: boxID(n)}
}

func setOne(box uint64, number uint8, value uint64) *MailboxSet {
	settings := []storage.Setting{{Number: number, Value: value}}
	return &MailboxSet{Principal: "ada", Mailbox: boxID(box), Settings: settings}
}

func createBox(n uint64) command {
	return &MailboxCreate{"ada", []MailboxCreateItem{{fmt.Sprint("box", n), boxID(n)}}}
}

func newPostOffice(t *testing.T) *postOffice {
	p := &postOffice{t: t, m: newMail(t), log: testLog{now: testNow}}
	p.run(&Raise{Level})
	p.run(createBox(0), createBox(1), createBox(2), setOne(0, SettingOpens, OpensReceipts),
		setOne(1, SettingOpens, OpensReceipts))
	return p
}

// run applies commands in one entry, and returns the outcome of the last.
func (p *postOffice) run(commands ...command) Outcome {
	p.t.Helper()
	p.entries = append(p.entries, p.log.entry(commands...))
	return apply(p.t, p.m, p.entries[len(p.entries)-1])[0][len(commands)-1]
}

// send returns a command with n messages that live for some minutes, and ask for receipts in a target.
func (p *postOffice) send(box, target uint64, n int, life uint32) *Send {
	session := SessionItem{ID: sessionID(uint64(minutes(p.log.now))), NotAfterMinutes: minutes(p.log.now) + 60}
	c := &Send{
		Principal: "ada", Mailbox: boxID(box), Lowest: p.sent, NewSessions: []SessionItem{session},
		Sessions: [][16]byte{session.ID},
	}
	for range n {
		p.sent++
		request := storage.ReceiptRequest{Target: receiptTarget(target), Message: boxID(p.sent)}
		c.Items = append(c.Items, SendItem{
			Counter: p.sent, Epoch: 1, NotAfterMinutes: minutes(p.log.now) + life, Sealed: make([]byte, 28),
			Rules: &storage.Rules{Receipt: request},
		})
	}
	return c
}

func leaseOfAll(box, lease uint64, n uint32) *Lease {
	return &Lease{
		Principal: "ada", Mailbox: boxID(box), Lease: leaseID(lease), MaxMessages: n, MaxBytes: 1 << 20, EpochHigh: 999,
	}
}

// signed returns an ack of the messages from 1 to n with a sealed receipt for each.
func (p *postOffice) signed(box, lease, target uint64, n uint32, session SessionItem) *AckReceipts {
	c := &AckReceipts{
		Ack:    Ack{"ada", boxID(box), leaseID(lease), []SeqRange{{1, n}}},
		Target: receiptTarget(target), Session: session,
	}
	for seq := range uint64(n) {
		c.Items = append(c.Items, AckReceipt{seq + 1, 7, minutes(p.log.now) + 20_000, []byte("\x00signed")})
	}
	return c
}

func (p *postOffice) queue(target uint64) storage.ReceiptQueue {
	q, err := written(p.t, p.m).ReceiptQueue(new(receiptTarget(target)))
	mustEqual(p.t, "reading a queue", err, nil)
	return q
}

func toldAs(message [16]byte, outcome storage.ReceiptOutcome) string {
	return fmt.Sprintf("%x %d", message[8:], outcome)
}

// put returns a command with the first n receipts of a queue, whatever its target has taken, or nil if there are none.
func (p *postOffice) put(target, n uint64) *ReceiptsPut {
	q := p.queue(target)
	c := &ReceiptsPut{Target: receiptTarget(target), Source: 1, First: q.First}
	for i := range min(n, q.Len()) {
		row, err := p.m.reader.Receipt(&c.Target, q.First+i)
		mustEqual(p.t, "reading a receipt", err, nil)
		text := "\x00" + toldAs(row.Message, row.Outcome)
		it := ReceiptItem{row.EndedMillis, ReceiptForm{NotAfterMinutes: math.MaxUint32, Record: []byte(text)}, nil}
		if s := row.Sealed; s != nil {
			it.Sealed = &ReceiptForm{
				Session: uint8(len(c.Sessions)), Epoch: s.Epoch, NotAfterMinutes: s.NotAfterMinutes,
				Record: append([]byte(text+" "), s.Record[1:]...),
			}
			c.Sessions = append(c.Sessions, SessionItem{s.Session, s.SessionNotAfterMinutes, s.SessionHeader})
		}
		c.Items = append(c.Items, it)
	}
	if len(c.Items) == 0 {
		return nil
	}
	return c
}

// drop returns the command that deletes what a target has taken.
func (p *postOffice) drop(target uint64) *ReceiptsDrop {
	taken, err := written(p.t, p.m).ReceiptsTaken(target + 1)
	mustEqual(p.t, "reading a cursor", err, nil)
	return &ReceiptsDrop{receiptTarget(target), taken.Through(1)}
}

// stored returns the receipts that a target has, in order.
func (p *postOffice) stored(target uint64) (all []string) {
	found, err := written(p.t, p.m).Peek(target+1, 0, math.MaxInt32, storage.Retention{})
	mustEqual(p.t, "reading a target", err, nil)
	for _, m := range found {
		all = append(all, string(p.entries[m.Index-1].Data[m.Offset+1:m.Offset+m.Length]))
	}
	return all
}

// asking returns the messages that ask for receipts, by their ids.
func (p *postOffice) asking() map[[16]byte]storage.Parked {
	all, rows := map[[16]byte]storage.Parked{}, written(p.t, p.m)
	mustEqual(p.t, "reading the messages", rows.Mailboxes(func(mb *storage.Mailbox) error {
		return rows.ParkedFrom(mb.Number, 1, math.MaxInt64, func(a *storage.Parked) error {
			if a.Rules.Receipt.Asked() {
				all[a.Rules.Receipt.Message] = *a
			}
			return nil
		})
	}), nil)
	return all
}

// Messages end in every way, while receipts are carried by commands that come late, twice or never. Each target must
// end up with exactly the receipts that the fates of the messages call for, and the outbox with nothing.
func TestEveryMessageIsToldOnce(t *testing.T) {
	for seed := range uint64(testkit.Size(t, 1, 6, 60)) {
		p, g := newPostOffice(t), rand.New(rand.NewPCG(seed, 48))
		want, toldDead, outcomes := map[uint64][]string{}, map[[16]byte]bool{}, map[storage.ReceiptOutcome]int{}
		var late []command
		before := p.asking()
		for step := range uint64(400) {
			p.log.now += g.Int64N(60_000)
			c := p.randomCommand(g, step, &late)
			o := p.run(c)
			after := p.asking()
			if send, ok := c.(*Send); ok { // A send can drop its own first messages.
				items := send.Items
				for _, run := range o.Sends {
					for _, it := range items[:run.Count] {
						if run.Code == CodeOK {
							before[it.Rules.Receipt.Message] = storage.Parked{
								Address: storage.Address{NotAfterMinutes: it.NotAfterMinutes}, Rules: *it.Rules,
								Page: storage.Page{Spans: make([]storage.Span, 1)},
							}
						}
					}
					items = items[run.Count:]
				}
			}
			for id, was := range before {
				outcome, suffix := fateOf(c, &was, after, p.log.now)
				if outcome == 0 || outcome == storage.ReceiptDead && toldDead[id] {
					continue
				}
				toldDead[id] = toldDead[id] || outcome == storage.ReceiptDead
				target := was.Rules.Receipt.Target.Number - 1
				want[target] = append(want[target], toldAs(id, outcome)+suffix)
				outcomes[outcome]++
			}
			before = after
		}
		owing, _ := written(t, p.m).MailboxesOwingReceipts()
		for _, number := range owing {
			p.run(&ReceiptsSweep{number})
		}
		for target := range uint64(2) {
			p.run(setOne(target, SettingPause, 0))
			for c := p.put(target, 50); c != nil; c = p.put(target, 50) {
				p.run(c)
				p.run(p.drop(target))
			}
			p.run(append(late, &Tick{})...)
			surplus := map[string]int{}
			for _, receipt := range p.stored(target) {
				surplus[receipt]++
			}
			for _, receipt := range want[target] {
				surplus[receipt]--
			}
			maps.DeleteFunc(surplus, func(_ string, n int) bool { return n == 0 })
			mustEqual(t, "receipts that are too many or too few", surplus, map[string]int{})
		}
		if len(outcomes) != 4 {
			t.Errorf("seed %d has only the outcomes %v", seed, outcomes)
		}
		p.run(&MailboxDelete{"ada", boxID(0)}, &MailboxDelete{"ada", boxID(1)})
		all := rows(t, p.m)
		owed := 0
		for _, a := range p.asking() {
			if a.Page.Spans[0].State != storage.SpanDead {
				owed++
			}
		}
		tables := map[string]int{}
		for key := range maps.Keys(all) {
			tables[key[4:6]]++
		}
		mustEqual(t, "rows about receipts", []int{tables["62"], tables["63"], tables["64"], tables["65"], tables["66"]},
			[]int{0, 1, 0, owed, 0})
		compareRows(t, applyAnew(t, p.entries, len(p.entries), false), all)
		compareRows(t, applyAnew(t, p.entries, 37, true), all)
	}
}

// fateOf returns the outcome that a command has given a message, or 0. It judges by the rows before and after.
func fateOf(c command, was *storage.Parked, after map[[16]byte]storage.Parked, now int64,
) (outcome storage.ReceiptOutcome, suffix string) {
	is, exists := after[was.Rules.Receipt.Message]
	switch {
	case was.Page.Spans[0].State == storage.SpanDead:
		return 0, ""
	case exists && is.Page.Spans[0].State == storage.SpanDead:
		return storage.ReceiptDead, ""
	case exists:
		return 0, ""
	}
	switch c := c.(type) {
	case *Ack:
		return storage.ReceiptAcknowledged, ""
	case *AckReceipts:
		if c.Target == was.Rules.Receipt.Target {
			suffix = " signed"
		}
		return storage.ReceiptAcknowledged, suffix
	case *Discard:
		return 0, ""
	case *Cancel, *MailboxDelete:
	default:
		_, dropped := c.(*Send) // Overflow drops a delivered message before it can expire into a dead letter.
		dropped = dropped && was.Page.Spans[0].Attempts > 0 && !was.Address.SenderTTL
		if int64(was.Address.NotAfterMinutes)*minuteMillis <= now && !dropped {
			return storage.ReceiptExpired, ""
		}
	}
	return storage.ReceiptRemoved, ""
}

// randomCommand returns a command for step. It keeps some commands of carriers in late, to be applied again.
func (p *postOffice) randomCommand(g *rand.Rand, step uint64, late *[]command) command {
	all, target := []SeqRange{{1, 500}}, g.Uint64N(2)
	var lease uint64 // one that holds something, if there is any
	for _, a := range p.asking() {
		if len(a.Page.Leases) > 0 && a.Page.Spans[0].State == storage.SpanLeased {
			for n := range step {
				if leaseID(n) == a.Page.Leases[0].ID {
					lease = max(lease, n)
				}
			}
		}
	}
	if _, err := written(p.t, p.m).MailboxByID(boxID(2)); err != nil {
		return createBox(2)
	}
	switch n := g.IntN(100); {
	case n < 18:
		c := p.send(2, target, 1+g.IntN(4), 2+g.Uint32N(60))
		if g.IntN(3) == 0 {
			c.Items[0].DueMillis = p.log.now + 60_000
		}
		if g.IntN(3) == 0 {
			c.Items[0].Options = SenderTTLOptions
		}
		return c
	case n < 34:
		return leaseOfAll(2, step, 1+g.Uint32N(3))
	case n < 39:
		return &Ack{"ada", boxID(2), leaseID(lease), all}
	case n < 45:
		return p.signed(2, lease, target, 500, SessionItem{sessionID(step), minutes(p.log.now) + 60, []byte("header")})
	case n < 53:
		return &Nack{
			Principal: "ada", Mailbox: boxID(2), Lease: leaseID(lease), Reason: NackReason(1 + g.IntN(7)), Ranges: all,
		}
	case n < 56:
		return &Expire{boxID(2), all}
	case n < 61:
		return &Move{"ada", boxID(2), []MoveTo{MoveReady, MoveReady, MoveRemoved}[g.IntN(3)], all}
	case n < 63:
		return &Cancel{"ada", boxID(2), all, nil}
	case n < 64:
		return &Discard{boxID(2), []SeqRange{{1 + g.Uint64N(30), 9}}}
	case n < 66:
		return &MailboxSet{Principal: "ada", Mailbox: boxID(2), Settings: []storage.Setting{
			{Number: SettingMaxMessages, Value: g.Uint64N(2) * 8}, {Number: SettingOverflow, Value: OverflowDropOldest},
		}}
	case n < 67:
		return &MailboxDelete{"ada", boxID(2)}
	case n < 72:
		return &ReceiptsSweep{3 + g.Uint64N(3)}
	case n < 75:
		return setOne(target, SettingPause, g.Uint64N(2))
	case n < 84:
		if c := p.put(target, 1+g.Uint64N(9)); c != nil {
			*late = append(*late, c)
			return c
		}
	case n < 89:
		*late = append(*late, p.drop(target))
		return p.drop(target)
	case n < 94 && len(*late) > 0:
		return (*late)[g.IntN(len(*late))]
	}
	return &Tick{}
}

// However many messages end at once, one command creates or deletes a limited number of receipts.
func TestReceiptsOfManyMessagesComeInSteps(t *testing.T) {
	const batch, n = 512, ReceiptsAtOnce + 512
	fill := func(p *postOffice, messages int) {
		for range messages / batch {
			p.run(p.send(2, 0, batch, 5))
		}
	}
	p := newPostOffice(t)
	fill(p, n)
	if o := p.run(&MailboxDelete{"ada", boxID(2)}, &ReceiptsSweep{3}); !o.More || p.queue(0).Len() != 0 {
		t.Fatalf("the entry of the deletion has created %d receipts", p.queue(0).Len())
	}
	mustEqual(t, "after a sweep", []any{p.run(&ReceiptsSweep{3}).More, p.queue(0).Len()},
		[]any{true, uint64(ReceiptsAtOnce)})
	mustEqual(t, "after two", []any{p.run(&ReceiptsSweep{3}).More, p.queue(0).Len()}, []any{false, uint64(n)})
	drop := &ReceiptsDrop{receiptTarget(0), n}
	mustEqual(t, "after a drop", []any{p.run(drop).More, p.queue(0).Len()}, []any{true, uint64(batch)})
	mustEqual(t, "after two", []any{p.run(drop).More, p.queue(0).Len()}, []any{false, uint64(0)})
	compareRows(t, applyAnew(t, p.entries, len(p.entries), false), rows(t, p.m))

	p = newPostOffice(t)
	const many = TickMessages + 2*batch
	fill(p, many)
	p.log.now += 30 * minuteMillis
	if !p.run(&Tick{}).More || p.queue(0).Len() > TickMessages {
		t.Fatalf("one tick has created %d receipts", p.queue(0).Len())
	}
	for p.run(&Tick{}).More {
	}
	mustEqual(t, "receipts", p.queue(0).Len(), p.sent)
}

// acked returns a group with n receipts in the queue of target 0. They are sealed if there is a session.
func acked(t *testing.T, n int, session ...SessionItem) *postOffice {
	p := newPostOffice(t)
	var ack command = &Ack{"ada", boxID(2), leaseID(1), everyMessage}
	if len(session) > 0 {
		ack = p.signed(2, 1, 0, uint32(n), session[0])
	}
	p.run(p.send(2, 0, n, 60), leaseOfAll(2, 1, uint32(n)), ack)
	return p
}

func TestReceiptsWaitForRoomForALimitedTime(t *testing.T) {
	p := acked(t, 4)
	put := p.put(0, 4)
	mustEqual(t, "full", p.run(setOne(0, SettingMaxMessages, 1), put).Codes, []CodeRun{{1, CodeOK}, {1, CodeFull}})
	p.log.now += MaxReceiptWaitMillis
	mustEqual(t, "paused", p.run(setOne(0, SettingPause, PauseSending), put).Codes,
		[]CodeRun{{1, CodeExists}, {1, CodePaused}})
	p.log.now++ // A receipt that is late is still stored if there is room for it.
	mustEqual(t, "overdue", p.run(setOne(0, SettingPause, 0), setOne(0, SettingMaxMessages, 2), put).Codes,
		[]CodeRun{{1, CodeExists}, {1, CodeOK}, {2, CodeExpired}})
	mustEqual(t, "cursor", p.drop(0).Through, uint64(4))
}

func TestTargetDecidesWhichFormOfAReceiptItTakes(t *testing.T) {
	session := SessionItem{sessionID(1), minutes(testNow) + 60, []byte("header")}
	p := acked(t, 4, session)
	p.run(setOne(0, SettingOpens, 0), p.put(0, 1))
	p.log.now += 20_000 * minuteMillis // The sealed receipts have expired.
	mustEqual(t, "without opens", p.run(p.put(0, 2)).Codes, []CodeRun{{1, CodeExists}, {1, CodeUnsupported}})
	p.run(setOne(0, SettingOpens, OpensReceipts), p.put(0, 3))
	mustEqual(t, "receipts", p.stored(0), []string{toldAs(boxID(1), 1) + " signed", toldAs(boxID(3), 1)})

	put := p.put(0, 4)
	p.run(&MailboxDelete{"ada", boxID(0)}, createBox(0), setOne(0, SettingOpens, OpensReceipts))
	mustEqual(t, "a new mailbox with the same id", p.run(put).Code, CodeNoMailbox)
}

// A recipient chooses the epochs of its receipts, and must not be able to use up those of the target.
func TestReceiptsLeaveKeyEpochsToSenders(t *testing.T) {
	p := acked(t, MaxWaitingEpochs, SessionItem{sessionID(1), minutes(testNow) + 60, nil})
	for n := uint32(0); p.queue(0).Len() > 0; p.run(p.drop(0)) {
		put := p.put(0, 32)
		for _, it := range put.Items {
			n++
			it.Sealed.Epoch = 100 + n
		}
		mustEqual(t, "results", p.run(put).Codes, []CodeRun{{uint32(len(put.Items)), CodeOK}})
	}
	mustEqual(t, "a send", p.run(p.send(0, 1, 1, 60)).Sends[0].Code, CodeOK)
}

// The second receipt of a session arrives after the target has noted which messages need the session's header.
func TestLateReceiptKeepsItsSessionHeader(t *testing.T) {
	p := acked(t, 2, SessionItem{sessionID(1), minutes(testNow) + 60, []byte("header")})
	hasHeader := func() bool {
		p.log.now += 2 * dayMillis
		p.run(&Tick{})
		_, err := written(t, p.m).Header(1, sessionID(1))
		return err == nil
	}
	p.run(p.put(0, 1))
	mustEqual(t, "with the first receipt", hasHeader(), true)
	p.run(p.put(0, 2), leaseOfAll(0, 2, 1), &Ack{"ada", boxID(0), leaseID(2), everyMessage})
	mustEqual(t, "with the second receipt", hasHeader(), true)
	p.run(leaseOfAll(0, 3, 1), &Ack{"ada", boxID(0), leaseID(3), everyMessage})
	mustEqual(t, "without a receipt", hasHeader(), false)
}

func TestReceiptsNeedTheirLevel(t *testing.T) {
	p := &postOffice{t: t, m: newMail(t), log: testLog{now: testNow}}
	p.run(createBox(0), &Raise{levelReceipts - 1})
	for _, c := range []command{
		setOne(0, SettingOpens, OpensReceipts), p.send(0, 0, 1, 60), p.signed(0, 1, 0, 1, SessionItem{}),
		&ReceiptsDrop{receiptTarget(0), 1}, &ReceiptsSweep{1},
		&ReceiptsPut{receiptTarget(0), 1, 1, nil, []ReceiptItem{{Cluster: ReceiptForm{Record: []byte{0}}}}},
	} {
		mustEqual(t, nameOf(c), p.run(c).Code, CodeUnsupported)
	}
}
