package machine

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
)

// TestOrderRandom applies random commands to mailboxes with ordering keys and strict order, and checks the guarantees
// of ordered delivery against the rows after each one. In the end every mailbox must drain. The same log must then
// produce the same outcomes and rows with other write-outs, with an empty cache, and through crashes. Odd seeds mix
// in the SQS rules.
func TestOrderRandom(t *testing.T) { runOrderRandom(t) }

func TestOrderRandomWithSpilledLeases(t *testing.T) {
	spillEarly(t, 3)
	runOrderRandom(t)
}

func runOrderRandom(t *testing.T) {
	testkit.NotUnderRace(t)
	ahead, budget, behind := keyReadAhead, resumeBudget, farBehind
	t.Cleanup(func() { keyReadAhead, resumeBudget, farBehind = ahead, budget, behind })
	keyReadAhead, resumeBudget, farBehind = 3, 2, 1 // Short queues then reach every limit.
	for seed := range testkit.Size(t, 2, 12, 400) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			w := newOrderWorld(t, uint64(seed), newMail(t))
			for range testkit.Size(t, 400, 1_500, 1_500) {
				w.apply(w.command())
			}
			w.drain()
			w.log.digest, w.log.rows = digest(t, w.m), rows(t, w.m)
			for _, longest := range []int{200, 12} {
				replay(t, w.log, rand.New(rand.NewPCG(uint64(seed), uint64(longest))), longest, longest > 12)
			}
		})
	}
}

const orderBoxes = 2

// orderWorld is a machine, and what its rows said after the last command.
type orderWorld struct {
	*rand.Rand
	t       *testing.T
	m       *Mail
	entries testLog
	log     recorded
	boxes   [orderBoxes]orderView
	ids     uint64
	sqs     bool

	keys, depth int // of a mailbox; it gets no further messages while it is that deep
}

// orderView is a mailbox as its rows describe it.
type orderView struct {
	strict, passDead, paused bool
	maxLeased                uint64
	state                    storage.MailboxState
	messages                 []orderMessage // ascending
}

type orderMessage struct {
	storage.Peeked
	key      byte // 0 if there is none
	behind   bool
	turn     storage.DeadTurn
	lease    [8]byte // zero unless it is leased
	receiver [16]byte
	anyOrder bool
	spilled  bool
	skipped  bool
	lane     storage.Lane
}

func (m *orderMessage) leased() bool { return m.lease != [8]byte{} }
func (m *orderMessage) free() bool   { return !m.leased() && m.Dead == 0 && m.DueMillis == 0 }

func newOrderWorld(t *testing.T, seed uint64, m *Mail) *orderWorld {
	w := &orderWorld{Rand: rand.New(rand.NewPCG(seed, 2)), t: t, m: m, entries: testLog{now: testNow}}
	w.keys, w.depth = 4, 60
	w.sqs = seed%2 == 1
	w.log.sums = map[uint64][32]byte{}
	w.m.OnChecksum(func(index uint64, rows storage.Reader, done io.Closer) {
		w.log.sums[index] = digestOf(t, rows, done)
	})
	w.apply(&Raise{Level})
	for n := range uint64(orderBoxes) {
		w.apply(w.create(n))
	}
	return w
}

func (w *orderWorld) create(n uint64) command {
	return &MailboxCreate{Principal: "ada", Items: []MailboxCreateItem{{fmt.Sprint("box.", n), boxID(n)}}}
}

func (w *orderWorld) command() command {
	switch n := w.IntN(100); {
	case n < 50:
		w.entries.now += w.Int64N(1_500)
	case n < 52:
		w.entries.now += w.Int64N(15 * minuteMillis)
	}
	n := w.Uint64N(orderBoxes)
	box := boxID(n)
	if _, err := w.m.Lookup(box); err != nil {
		return w.create(n)
	}
	lease, leased := w.pick(n, (*orderMessage).leased)
	_, dead := w.pick(n, func(m *orderMessage) bool { return m.Dead != 0 })
	if w.sqs && w.IntN(12) == 0 {
		return w.sqsCommand(n, lease)
	}
	switch c := w.IntN(200); {
	case c < 32 && len(w.boxes[n].messages) < w.depth:
		return w.send(box, 1+w.IntN(12))
	case c < 36:
		return &Fanout{Shared: []byte("shared"), Sends: []Send{*w.send(boxID(0), 1), *w.send(boxID(1), 1)}}
	case c < 90:
		return w.lease(box)
	case c < 125:
		return &Ack{Principal: "ada", Mailbox: box, Lease: lease, Ranges: leased}
	case c < 150:
		return &Nack{
			Principal: "ada", Mailbox: box, Lease: lease, Ranges: leased[:1+w.IntN(2)*w.IntN(len(leased))],
			Reason: NackReason(1 + w.IntN(7)), DelayMillis: w.Uint32N(2) * w.Uint32N(8_000),
		}
	case c < 154:
		return &Extend{Principal: "ada", Mailbox: box, Lease: lease, Ranges: leased, LeaseMillis: w.Uint32N(20_000)}
	case c < 157:
		return &Release{Mailbox: box, Receiver: [16]byte{1 + byte(w.IntN(2))}}
	case c < 160:
		return &RetryNow{"ada", box, everyMessage}
	case c < 172:
		if _, some := w.pick(n, func(*orderMessage) bool { return true }); w.IntN(3) == 0 {
			return &Expire{Mailbox: box, Ranges: some}
		}
		return &Expire{Mailbox: box, Ranges: everyMessage}
	case c < 180:
		return &Move{Principal: "ada", Mailbox: box, To: MoveTo(1 + w.IntN(3)/2), Ranges: dead}
	case c < 182:
		return &Cancel{Principal: "ada", Mailbox: box, Ranges: everyMessage}
	case c < 183:
		_, some := w.pick(n, func(*orderMessage) bool { return true })
		return &Discard{Mailbox: box, Ranges: some[:1]}
	case c < 185:
		purge := &Purge{Principal: "ada", Mailbox: box, States: storage.States(w.Uint32()) & PurgeStates}
		_, some := w.pick(n, func(*orderMessage) bool { return true })
		purge.Queued, purge.Parked = SeqRange{some[0].First, 8}, []uint64{some[0].First + 1, some[0].First}
		return purge
	case c < 193:
		return w.set(box)
	case c < 194 && w.IntN(4) == 0:
		return &MailboxDelete{Principal: "ada", Mailbox: box}
	case c < 196:
		return &Checksum{}
	case c < 197:
		prolong := &Prolong{Principal: "ada", Mailbox: box}
		for _, m := range w.boxes[n].messages {
			prolong.Items = append(prolong.Items, ProlongItem{m.Seq, m.NotAfterMinutes + w.Uint32N(15)})
		}
		return prolong
	}
	return &Tick{}
}

func (w *orderWorld) sqsCommand(box uint64, lease [8]byte) command {
	_, some := w.pick(box, func(m *orderMessage) bool { return m.Attempts > 0 })
	if w.IntN(4) == 0 {
		return &ForgetDedup{boxID(box), some[0].First}
	}
	return &Retake{"ada", boxID(box), lease, w.Uint32N(12_000), some}
}

// pick returns some of the wanted messages that share a lease, mostly in order.
func (w *orderWorld) pick(box uint64, wanted func(*orderMessage) bool) (lease [8]byte, ranges []SeqRange) {
	all := slices.DeleteFunc(slices.Clone(w.boxes[box].messages), func(m orderMessage) bool { return !wanted(&m) })
	if len(all) == 0 {
		return leaseID(0), []SeqRange{{1, 1}}
	}
	one, every := all[w.IntN(len(all))], w.IntN(2) == 0
	for _, m := range all {
		if m.Seq == one.Seq || m.lease == one.lease && (every || w.IntN(2) == 0) {
			ranges = append(ranges, SeqRange{m.Seq, 1})
		}
	}
	if w.IntN(4) == 0 {
		w.Shuffle(len(ranges), func(i, j int) { ranges[i], ranges[j] = ranges[j], ranges[i] })
	}
	return one.lease, ranges
}

func (w *orderWorld) send(box [16]byte, size int) *Send {
	w.ids++
	now := minutes(w.entries.now)
	c := &Send{Principal: "ada", Mailbox: box, Lowest: w.ids << 8, Sessions: [][16]byte{sessionID(uint64(now))}}
	c.NewSessions = []SessionItem{{c.Sessions[0], now + 60, []byte("header")}}
	for i := range uint64(size) {
		it := SendItem{
			Counter: c.Lowest + i, Epoch: 3 + w.Uint32N(8)/7, NotAfterMinutes: now + 1_000,
			Header: make([]byte, 44), Sealed: make([]byte, 28+w.IntN(100)),
		}
		if w.IntN(4) == 0 { // Some of these are refused.
			it.NotAfterMinutes = now + w.Uint32N(12)
		}
		if it.Counter%5 == 0 {
			it.Options = SenderTTLOptions
		}
		if w.sqs && w.IntN(4) == 0 {
			it.Options = AddDedupID(it.Options, [16]byte{byte(w.IntN(20))})
		}
		if w.IntN(12) == 0 {
			it.DueMillis = w.entries.now + w.Int64N(10_000)
		}
		if key := byte(w.IntN(2 + w.keys)); key > 1 {
			it.Rules = &storage.Rules{Ordered: true, Key: [8]byte{key}}
		} else if w.IntN(10) == 0 {
			it.Rules = &storage.Rules{Priority: storage.PriorityUrgent}
		}
		c.Items = append(c.Items, it)
	}
	return c
}

func (w *orderWorld) lease(box [16]byte) *Lease {
	w.ids++
	c := &Lease{
		Principal: "ada", Mailbox: box, Receiver: [16]byte{1 + byte(w.IntN(2))}, Lease: leaseID(w.ids),
		MaxMessages: 1 + w.Uint32N(14), MaxBytes: 100 + w.Uint64N(4_000), EpochHigh: 100,
		LeaseMillis: w.Uint32N(12_000), Workers: uint16(w.IntN(3)), Blame: storage.Blame(w.IntN(3)),
		PerKey: uint16(w.IntN(7)),
	}
	if w.sqs {
		c.Rules = LeaseRules(w.IntN(3))
	}
	if c.Rules == RulesSQSNamed {
		c.Attempt[0] = 1 + byte(w.IntN(4))
	}
	if w.IntN(8) == 0 {
		c.EpochLow = 3 + w.Uint32N(2)
		c.EpochHigh = c.EpochLow
	}
	return c
}

func (w *orderWorld) set(box [16]byte) command {
	all := []storage.Setting{
		{Number: SettingFailures, Value: 2}, {Number: SettingMaxMessages, Value: 25},
		{Number: SettingOverflow, Value: OverflowDropOldest}, {Number: SettingPause, Value: PauseReceiving},
		{Number: SettingDeadKeep, Value: minuteMillis}, {Number: SettingOrder, Value: OrderStrict},
		{Number: SettingOnDead, Value: OnDeadContinue}, {Number: SettingKeep, Value: 5 * minuteMillis},
		{Number: SettingMaxLeased, Value: 1 + w.Uint64N(8)}, {Number: SettingDeliveryRate, Value: 3600 << w.IntN(7)},
		{Number: SettingRetryOrder, Value: RetryOrderTurns},
	}
	for i := range all {
		rare := all[i].Number == SettingPause || all[i].Number == SettingDeliveryRate
		if w.IntN(2) == 0 || rare && w.IntN(6) > 0 {
			all[i].Value = 0
		}
	}
	return &MailboxSet{Principal: "ada", Mailbox: box, Settings: all}
}

// drain empties the mailboxes as a receiver and an operator would.
func (w *orderWorld) drain() {
	for n := range uint64(orderBoxes) {
		box := boxID(n)
		w.apply(&MailboxSet{Principal: "ada", Mailbox: box, Settings: []storage.Setting{
			{Number: SettingPause}, {Number: SettingKeep},
		}})
		for left := 500; len(w.boxes[n].messages) > 0; left-- {
			if left == 0 {
				w.t.Fatalf("messages are stuck: %+v", w.boxes[n])
			}
			w.entries.now += 20_000
			w.apply(&Expire{Mailbox: box, Ranges: everyMessage})
			w.apply(&Move{Principal: "ada", Mailbox: box, To: MoveReady, Ranges: everyMessage})
			lease := w.lease(box)
			w.apply(lease)
			w.apply(&Ack{Principal: "ada", Mailbox: box, Lease: lease.Lease, Ranges: everyMessage})
		}
		if s := w.boxes[n].state; s.Features.Order != (storage.OrderCounts{}) || s.Parked.Any() {
			w.t.Errorf("an empty mailbox has counts: %+v", s)
		}
	}
	for key := range rows(w.t, w.m) {
		if table := key[4:6]; table == "32" || table == "33" || table == "34" {
			w.t.Errorf("the row %s has outlived all messages", key)
		}
	}
}

func (w *orderWorld) apply(c command) {
	e := w.entries.entry(c)
	out := apply(w.t, w.m, e)[0]
	w.log.entries, w.log.outcomes = append(w.log.entries, e), append(w.log.outcomes, out)
	r := written(w.t, w.m)
	for n := range uint64(orderBoxes) {
		o := &out[0]
		if o.Mailbox != boxID(n) && o.Mailbox != ([16]byte{}) {
			continue
		}
		before, now := w.boxes[n], w.read(r, n)
		w.boxes[n] = now
		check := orderCheck{before: &before, now: &now, past: w.m.hasExpired}
		check.queues(r, w.m, n)
		check.wakes(o, boxID(n))
		check.marks(c)
		check.lanes()
		check.skips()
		switch c := c.(type) {
		case *Lease:
			if o.Lease == c.Lease { // Otherwise it has repeated an attempt.
				check.leased(c, o)
			}
		case *Retake:
			check.retaken()
		case *Send:
			check.sent(c, o)
		case *Ack:
			check.acked()
		case *Nack:
			check.returned(c.Ranges)
		case *Expire, *Release:
			check.returned(nil)
		}
		if check.err != nil {
			w.t.Fatalf("entry %d, %s: %v\noutcome %+v\nbefore %v\nnow %v", e.Index, describe(e, 0), check.err, *o,
				&before, &now)
		}
	}
}

func (w *orderWorld) read(r storage.Reader, box uint64) (v orderView) {
	row, err := r.MailboxByID(boxID(box))
	if errors.Is(err, storage.ErrNotFound) {
		return v
	}
	must := func(err error) {
		if err != nil {
			w.t.Fatal(err)
		}
	}
	must(err)
	v.strict, v.paused = Strict(&row), Paused(&row, PauseReceiving)
	v.passDead = SettingsOf(&row)[SettingOnDead] == OnDeadContinue
	v.maxLeased = cmp.Or(SettingsOf(&row)[SettingMaxLeased], MaxInFlight)
	v.state, err = r.MailboxState(row.Number)
	must(err)
	all, err := r.Peek(row.Number, 0, 10_000, storage.Retention{})
	must(err)
	at := map[uint64]*orderMessage{}
	v.messages = make([]orderMessage, len(all))
	for i := range all {
		v.messages[i].Peeked, at[all[i].Seq] = all[i], &v.messages[i]
	}
	must(r.ParkedFrom(row.Number, 1, math.MaxUint64, func(a *storage.Parked) error {
		m := at[a.Seq]
		m.skipped = a.Skipped
		m.spilled = a.Page.IsSpilled(a.Page.Spans[0])
		m.key, m.turn, m.behind = a.Rules.Key[0], a.Turn, a.Page.Spans[0].State == storage.SpanBehind
		m.anyOrder, m.lane = len(a.Page.Leases) > 0 && a.Page.Leases[0].AnyOrder, a.Lane
		return nil
	}))
	for _, receiver := range [][16]byte{{}, {1}, {2}} {
		leases, err := r.Leased(row.Number, receiver, "ada")
		must(err)
		for _, l := range leases {
			for _, m := range l.Messages {
				at[m.Seq].lease, at[m.Seq].receiver = l.Lease, receiver
			}
		}
	}
	return v
}

func (v *orderView) String() string {
	text := fmt.Sprintf("strict %v, continue %v, paused %v, %+v", v.strict, v.passDead, v.paused, v.state.Features)
	for _, m := range v.messages {
		text += fmt.Sprintf("\n  %d key %d epoch %d behind %v dead %d turn %d due %d lease %x attempts %d",
			m.Seq, m.key, m.Epoch, m.behind, m.Dead, m.turn, m.DueMillis, m.lease[6:], m.Attempts)
	}
	return text
}

func (v *orderView) find(seq uint64) *orderMessage {
	if i := slices.IndexFunc(v.messages, func(m orderMessage) bool { return m.Seq == seq }); i >= 0 {
		return &v.messages[i]
	}
	return nil
}

// related reports whether two messages must be delivered in order.
func (v *orderView) related(a, b *orderMessage) bool { return v.strict || a.key != 0 && a.key == b.key }

// passed reports whether a message holds up no other.
func (v *orderView) passed(m *orderMessage) bool {
	if v.strict {
		return m.Dead != 0 && v.passDead || m.skipped
	}
	return m.turn == storage.DeadPassed
}

// locks reports whether a message keeps even the earlier ones of its key from being leased.
func (v *orderView) locks(m *orderMessage) bool { return m.leased() && (v.strict || !m.anyOrder) }

// due returns the messages that the specification lets a receiver have now.
func (v *orderView) due() (all []*orderMessage) {
	for i := range v.messages {
		m := &v.messages[i]
		open := !v.paused && v.state.Leased < v.maxLeased
		if open && m.free() && !slices.ContainsFunc(v.messages, func(o orderMessage) bool {
			return v.related(m, &o) && (v.locks(&o) || o.Seq < m.Seq && !v.passed(&o))
		}) {
			all = append(all, m)
		}
	}
	return all
}

// orderCheck compares a mailbox before and after a command.
type orderCheck struct {
	before, now *orderView
	past        func(minutes uint32) bool
	err         error
}

func (c *orderCheck) that(ok bool, format string, args ...any) {
	if !ok && c.err == nil {
		c.err = fmt.Errorf(format, args...)
	}
}

// queues checks that each key has at most one lease, that only its first message is ready, and that it is ready unless
// there is a cause. It also checks the rows and counts of the keys.
func (c *orderCheck) queues(r storage.Reader, machine *Mail, box uint64) {
	queues, leases, behind := map[byte][]*orderMessage{}, map[byte][8]byte{}, uint64(0)
	for i := range c.now.messages {
		m := &c.now.messages[i]
		if m.behind {
			behind++
		}
		if was := c.before.find(m.Seq); m.turn == storage.DeadPassed {
			c.that(m.Dead != 0 && (c.now.passDead || m.skipped || was.turn == m.turn), "%d was passed", m.Seq)
		} else if m.key != 0 {
			queues[m.key] = append(queues[m.key], m)
		}
		if have, ok := leases[m.key]; m.leased() && m.key != 0 && !m.anyOrder {
			c.that(!ok || have == m.lease, "key %d has two leases", m.key)
			leases[m.key] = m.lease
		}
	}
	want := c.now.state.Features.Order
	want.Keys, want.HeldKeys = uint64(len(queues)), 0
	for key, queue := range queues {
		_, leased := leases[key]
		for i, m := range queue {
			c.that(m.behind == (m.free() && (i > 0 || leased)), "%d is in the wrong state", m.Seq)
			holds := m.turn == storage.DeadHolding
			if c.that(holds == (i == 0 && m.Dead != 0 && len(queue) > 1), "%d has the wrong turn", m.Seq); holds {
				want.HeldKeys++
			}
		}
		mailbox, _ := machine.Lookup(boxID(box))
		row, err := r.OrderKey(mailbox.Number, [8]byte{key})
		c.that(row.First == queue[0].Seq && row.Count == uint64(len(queue)), "key %d: %+v, %v", key, row, err)
	}
	c.that(c.now.state.Features.Order == want && c.now.state.Parked.Behind == behind, "the counts are wrong")
}

// wakes checks that receivers are woken for every message whose turn has come, and never for a mailbox that has none.
func (c *orderCheck) wakes(o *Outcome, box [16]byte) {
	var woken bool
	for _, part := range append([]Outcome{*o}, o.Fanout...) {
		woken = woken || part.Mailbox == box && part.Wake && part.Ready > 0
	}
	was, due := c.before.due(), c.now.due()
	c.that(!woken || len(due) > 0, "receivers were woken in vain")
	held := c.now.state.Features.Order.HeldKeys + c.before.state.Features.Order.HeldKeys
	if c.now.strict && c.now.passDead && held > 0 {
		return // Later commands are still to pass these dead letters.
	}
	for _, m := range due {
		known := slices.ContainsFunc(was, func(o *orderMessage) bool { return o.Seq == m.Seq })
		c.that(known || woken || o.Pace.Exhausted, "nobody was woken for %d", m.Seq)
	}
}

func (c *orderCheck) leased(command *Lease, o *Outcome) {
	var given []*orderMessage
	for _, d := range o.Deliveries {
		m, ofKey := c.now.find(d.Seq), 1
		for i := range c.now.messages {
			other := &c.now.messages[i]
			if other == m || !c.now.related(m, other) {
				continue
			}
			earlier := slices.Contains(given, other)
			c.that(!c.now.locks(other) || other.lease == command.Lease, "%d was leased beside %d", m.Seq, other.Seq)
			c.that(earlier == (other.Seq < m.Seq && !c.now.passed(other)), "wrong order: %d, %d", m.Seq, other.Seq)
			if earlier {
				ofKey++
				c.that(m.anyOrder || m.Attempts == 1 && other.Attempts == 1, "a retry of %d or %d has company", m.Seq,
					other.Seq)
			}
		}
		c.that(ofKey <= max(1, int(command.PerKey)), "the lease has %d messages of one key", ofKey)
		c.that((d.Key != 0) == (c.now.strict || m.key != 0), "%d has the tag %d", m.Seq, d.Key)
		c.that(d.AfterGap == m.AfterGap, "the delivery of %d has the wrong mark", m.Seq)
		c.that(command.Rules == RulesNative || d.FirstReceived > 0, "%d has no first receive", m.Seq)
		given = append(given, m)
	}
	for _, m := range c.before.due() {
		if command.EpochLow <= m.Epoch && m.Epoch <= command.EpochHigh && !c.past(m.NotAfterMinutes) && !m.behind {
			c.that(len(given) > 0 || o.Pace.Exhausted, "%d was not leased", m.Seq)
		}
	}
	c.that(len(given) == 0 || c.now.state.Leased <= c.now.maxLeased, "too many messages are leased")
	c.that(len(given) > 0 || o.Empty != EmptyNotSaid || o.Wake, "a receiver would ask again without end")
}

func (c *orderCheck) sent(command *Send, o *Outcome) {
	var refused []*orderMessage
	items := command.Items
	for _, run := range o.Sends {
		for _, it := range items[:run.Count] {
			if run.Duplicate {
				continue
			}
			m := new(orderMessage)
			if it.Rules != nil {
				m.key = it.Rules.Key[0]
			}
			follows := slices.ContainsFunc(refused, func(o *orderMessage) bool { return c.now.related(m, o) })
			c.that(follows == (run.Code == CodePredecessor), "item %d got %v", it.Counter, run.Code)
			c.that(!c.now.strict || it.Rules == nil || it.Rules.Ordered || run.Code != CodeOK, "a priority was stored")
			if run.Code != CodeOK {
				refused = append(refused, m)
			}
		}
		items = items[run.Count:]
	}
}

// acked checks that no message was acknowledged while an earlier one of its key stays leased. Leases from before a
// mailbox became strict are exempt.
func (c *orderCheck) acked() {
	run := c.before.state.Features.Order.StrictRun != 0
	for i, was := range c.before.messages {
		for _, earlier := range c.before.messages[:i] {
			if was.leased() && earlier.leased() && (run || was.key != 0 && was.key == earlier.key && !was.anyOrder) {
				c.that(c.now.find(was.Seq) != nil || c.now.find(earlier.Seq) == nil, "the ack of %d has overtaken %d",
					was.Seq, earlier.Seq)
			}
		}
	}
}

// returned checks that a lease keeps nothing behind a message that it has lost, and that those messages are not blamed
// unless the receiver has named them.
func (c *orderCheck) returned(named []SeqRange) {
	for i := range c.before.messages {
		was := &c.before.messages[i]
		now := c.now.find(was.Seq)
		if !was.leased() || now == nil {
			continue
		}
		if was.anyOrder && !c.now.strict {
			c.that(named == nil || now.leased() || slices.Contains(named, SeqRange{was.Seq, 1}), "%d was taken back",
				was.Seq)
			continue
		}
		for _, earlier := range c.before.messages[:i] {
			if earlier.lease != was.lease || !c.now.related(was, &earlier) {
				continue
			}
			// A spilled lease is from before the mailbox became strict, and keeps only the order of its keys.
			if (was.spilled || earlier.spilled) && (was.anyOrder || was.key == 0 || was.key != earlier.key) {
				continue
			}
			still := c.now.find(earlier.Seq)
			c.that(!now.leased() || still != nil && still.leased(), "%d stays leased without %d", was.Seq, earlier.Seq)
			if !now.leased() && !slices.Contains(named, SeqRange{was.Seq, 1}) {
				// A crash counts against every message of a lease, but uses up no trial of one that was not handled.
				crashes := max(was.Crashes, min(was.Crashes+1, trialCrashes))
				// TestLostLeaseCountsEveryAttempt checks which leases count.
				counted := named == nil && now.Attempts == was.Attempts
				c.that((counted || now.Attempts == was.Attempts-1) && now.Failures == was.Failures &&
					now.Crashes <= crashes, "%d was blamed", was.Seq)
			}
		}
	}
}

// marks checks that the next message is marked if the cluster has removed one, or if a marked one has left without an
// ack. It also checks that no message is deleted on expiry behind a dead letter.
func (c *orderCheck) marks(by command) {
	var asked, drops bool
	switch by.(type) {
	case *MailboxSet, *MailboxDelete, *Ack:
		return
	case *Move, *Purge, *Cancel, *Discard:
		asked = true
	case *Send, *Fanout:
		drops = true
	}
	for i, was := range c.before.messages {
		if c.now.find(was.Seq) != nil || c.before.passed(&was) || asked && !was.AfterGap {
			continue
		}
		for _, earlier := range c.before.messages[:i] {
			held := earlier.Dead != 0 && !c.before.passDead && !c.before.passed(&earlier) &&
				c.before.related(&was, &earlier)
			c.that(!held || asked || drops || was.SenderTTL || was.Dead != 0, "%d was deleted behind %d", was.Seq,
				earlier.Seq)
		}
		for _, later := range c.before.messages[i+1:] {
			if next := c.now.find(later.Seq); next != nil && c.now.related(&was, next) && !c.now.passed(next) {
				c.that(next.AfterGap, "%d does not report that %d is gone", next.Seq, was.Seq)
				if c.now.strict || !next.anyOrder || !later.anyOrder { // Otherwise its receiver has not seen the mark.
					break
				}
			}
		}
	}
}

// skips checks that only unseen dead letters after a gap are skipped, and that none of those holds its key unless the
// search for them continues. A change of the settings leaves such a dead letter until its key changes.
func (c *orderCheck) skips() {
	counts, skipped := c.now.state.Features.Order, uint64(0)
	for _, m := range c.now.messages {
		skippable := m.Dead == storage.DeadExpired && m.AfterGap
		if m.skipped {
			c.that(skippable, "%d was skipped", m.Seq)
			skipped++
		}
		was := c.before.find(m.Seq)
		holds := counts.StrictDead == m.Seq ||
			!c.now.strict && m.turn == storage.DeadHolding && (was == nil || was.turn != m.turn || !was.AfterGap)
		c.that(!skippable || !holds || c.now.passDead || counts.SkipFrom != 0, "%d holds its key", m.Seq)
	}
	c.that(counts.Skipped == skipped, "%d messages are skipped", skipped)
}

// lanes checks the count of the retry lanes, and that only ready messages are in them.
func (c *orderCheck) lanes() {
	count := uint64(0)
	for _, m := range c.now.messages {
		if m.lane != storage.LaneMain {
			c.that(m.free() && !m.behind, "%d is in a retry lane", m.Seq)
			count++
		}
	}
	retries := c.now.state.Features.Retries
	c.that(retries.Messages == count && (count > 0 || retries == storage.RetryLanes{}), "the lanes have %d", count)
	c.that(slices.Max(retries.Passed[:]) <= retryEvery, "a retry lane was passed too often")
}

// retaken checks that a retake counts no attempt, and overtakes nothing.
func (c *orderCheck) retaken() {
	for i, was := range c.before.messages {
		now := c.now.find(was.Seq)
		if now == nil || now.lease == was.lease {
			continue
		}
		c.that(now.leased() && was.Dead == 0 && was.Attempts > 0 && now.Attempts == was.Attempts, "%d was retaken",
			was.Seq)
		for _, earlier := range c.before.messages[:i] {
			c.that(!c.now.related(now, &earlier) || c.now.passed(&earlier), "%d has overtaken %d", was.Seq, earlier.Seq)
		}
	}
}
