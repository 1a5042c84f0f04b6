package machine

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
)

func keepFor(minutes uint64) storage.Setting {
	return storage.Setting{Number: SettingKeep, Value: minutes * minuteMillis}
}

// consume leases and acknowledges up to n messages.
func (b *limitBox) consume(n uint32) {
	b.t.Helper()
	o := b.run(b.lease(n))[0]
	ack := &Ack{Principal: "ada", Mailbox: boxID(1), Lease: o.Lease}
	for _, d := range o.Deliveries {
		ack.Ranges = append(ack.Ranges, SeqRange{d.Seq, 1})
	}
	if len(ack.Ranges) > 0 {
		b.run(ack)
	}
}

// pass lets time pass, and ticks until nothing is left to do.
func (b *limitBox) pass(minutes int64) {
	for b.log.now += minutes * minuteMillis; b.run(&Tick{})[0].More; {
	}
}

// browse returns the messages in some states that a reader sees now, reading a few at a time.
func (b *limitBox) browse(states storage.States) (all []storage.Peeked) {
	b.t.Helper()
	rows := written(b.t, b.m)
	for q := (storage.Query{Limit: 100, States: states, Retention: b.retention()}); ; {
		some, next, err := rows.Browse(1, q)
		if err != nil {
			b.t.Fatal(err)
		}
		if all = append(all, some...); next == q.From {
			return all
		}
		q.From = next
	}
}

func (b *limitBox) retention() storage.Retention {
	row, err := written(b.t, b.m).Mailbox(1)
	if err != nil {
		b.t.Fatal(err)
	}
	return RetentionOf(&row, b.m.Clock().Confirmed(b.log.now))
}

// retains checks which messages a reader sees as retained, and how many are stored.
func (b *limitBox) retains(stored uint64, visible ...uint64) storage.MailboxState {
	b.t.Helper()
	var got []uint64
	for _, m := range b.browse(storage.StatesOf(storage.SpanRetained)) {
		got = append(got, m.Seq)
	}
	s, err := written(b.t, b.m).MailboxState(1)
	if err != nil || !slices.Equal(got, visible) || s.Features.Retained.Messages != stored {
		b.t.Fatalf("%v are visible and %d stored, want %v and %d: %v", got, s.Features.Retained.Messages, visible,
			stored, err)
	}
	return s
}

func (b *limitBox) oldestIs(want uint64) {
	b.t.Helper()
	if trim, err := written(b.t, b.m).Trimmed(1, b.retention()); err != nil || trim.Seq+1 != want {
		b.t.Fatalf("trimmed up to %+v, want the oldest position %d: %v", trim, want, err)
	}
}

func (b *limitBox) hasHeader() (found bool) {
	b.t.Helper()
	note := func(int, storage.Session) { found = true }
	if err := written(b.t, b.m).Sessions(1, [][16]byte{sessionID(1)}, b.log.now, note); err != nil {
		b.t.Fatal(err)
	}
	return found
}

// newKeepBox returns a mailbox whose session header is kept only for as long as a message needs it.
func newKeepBox(t *testing.T, settings ...storage.Setting) *limitBox {
	return newKeepBoxAt(t, Level, settings...)
}

func newKeepBoxAt(t *testing.T, level uint8, settings ...storage.Setting) *limitBox {
	b := &limitBox{t: t, m: newMail(t), log: testLog{now: testNow}}
	b.run(&Raise{level})
	b.run(
		&MailboxCreate{"ada", []MailboxCreateItem{{"box", boxID(1)}}},
		&SessionPut{"ada", boxID(1), []SessionItem{{sessionID(1), minutes(testNow) + 600, nil}}},
	)
	b.set(settings...)
	return b
}

func TestRetentionEndsWithItsTime(t *testing.T) {
	b := newKeepBox(t, keepFor(3_000))
	b.run(b.send(2, 1, 10_000), b.send(1, 1, 2_002))
	b.consume(1)
	b.pass(1_000)
	b.consume(2)
	if b.pass(1_001); !b.hasHeader() {
		t.Fatal("the session header of retained messages is gone")
	}
	if s := b.retains(3, 1, 2, 3); s.Waiting() != 3 || s.Ready() != 0 || b.m.LiveBytes() != 3*testPieceBytes {
		t.Fatalf("%+v", s)
	}
	b.pass(1)
	b.retains(3, 1, 2) // The third has reached its expiry time, and is hidden until it is deleted.
	b.pass(997)
	b.retains(2, 1, 2)
	b.pass(1)
	b.retains(2, 2)
	b.pass(1_010)
	b.pass(24 * 60)
	if s := b.retains(0); len(s.Epochs) != 0 || b.m.LiveBytes() != 0 || b.hasHeader() || s.Ended != (storage.Ended{}) {
		t.Fatalf("%+v", s)
	}
}

func TestRetentionFollowsItsSettings(t *testing.T) {
	b := newKeepBox(t, storage.Setting{Number: SettingPause})
	b.run(b.send(7, 1, 600))
	b.consume(2)
	b.set(keepFor(5))
	b.oldestIs(3)
	b.consume(4)
	b.set(keepFor(60))
	b.pass(30)
	b.retains(4, 3, 4, 5, 6)
	b.set(storage.Setting{Number: SettingKeepMessages, Value: 3})
	b.retains(3, 4, 5, 6)
	b.set(storage.Setting{Number: SettingKeepBytes, Value: 2 * testPieceBytes})
	b.consume(1)
	b.retains(2, 6, 7)
	b.oldestIs(6)
	b.log.now += 30 * minuteMillis
	b.oldestIs(7) // No tick has deleted the message yet.

	byBob := func(s storage.Setting) Code {
		return b.run(&MailboxSet{Principal: "bob", Mailbox: boxID(1), Settings: []storage.Setting{s}})[0].Code
	}
	for _, s := range []storage.Setting{
		keepFor(61), {Number: SettingKeepMessages}, {Number: SettingKeepMessages, Value: 4}, {Number: SettingKeepBytes},
	} {
		mustEqual(t, fmt.Sprint(s), byBob(s), CodeNotOwner)
	}
	mustEqual(t, "disabling", byBob(keepFor(0)), CodeOK)
	b.retains(0)
	mustEqual(t, "enabling", byBob(keepFor(1)), CodeNotOwner)
}

func TestDisabledRetentionIsClearedByTheNextTicks(t *testing.T) {
	b := newKeepBox(t, keepFor(600))
	b.run(b.send(2*TickMessages+100, 1, 600))
	b.consume(MaxResident)
	b.pass(15)
	b.set(keepFor(0))
	if len(b.browse(storage.AllMessages)) != 0 || b.m.LiveBytes() == 0 {
		t.Fatal("the messages must be hidden at once, and one command must not delete all of them")
	}
	b.pass(0)
	b.retains(0)
}

func TestReaderOfALogWithoutAConsumerLearnsWhatItMissed(t *testing.T) {
	b := newKeepBox(t, storage.Setting{Number: SettingMaxMessages, Value: 4}, dropOldest, keepFor(60))
	c := b.send(4, 1, 100)
	c.Items[0].NotAfterMinutes -= 50
	c.Items[3].NotAfterMinutes, c.Items[3].Options = minutes(testNow)+5, SenderTTLOptions
	b.run(c)
	b.pass(20)
	b.oldestIs(1) // The sender has chosen that the last message ends early.
	b.pass(40)
	b.oldestIs(2)
	b.run(b.send(3, 1, 100))
	b.oldestIs(3)
}

func TestRetentionNeedsItsLevel(t *testing.T) {
	b := newPiecesBoxAt(t, levelKeep-1, storage.Setting{Number: SettingPause})
	set := &MailboxSet{Principal: "ada", Mailbox: boxID(1), Settings: []storage.Setting{keepFor(1)}}
	retained := b.importOf(b.send(1, 1, 60), 1)
	retained.Items[0].AckedMinutes = minutes(testNow)
	for _, o := range b.run(set, retained) {
		mustEqual(t, "code", o.Code, CodeUnsupported)
	}
}

func TestRequeuedMessageIsNotRetainedBeyondItsSealedExpiry(t *testing.T) {
	b := newKeepBox(t, keepFor(1_000))
	b.run(b.send(2, 1, 100))
	both, sealed := []SeqRange{{1, 2}}, minutes(testNow)+100
	lease := b.run(b.lease(2))[0].Lease
	b.run(&Nack{Principal: "ada", Mailbox: boxID(1), Lease: lease, Reason: NackFinal, Ranges: both})
	b.run(&Requeue{"ada", boxID(1), both, []uint32{sealed, sealed}})
	b.retains(0) // This writes the rows, from which the acknowledgements then read the sealed time.
	b.consume(1)
	b.pass(99)
	b.retains(1, 1)
	b.pass(11)
	if s := b.retains(0); s.Ready() != 1 {
		t.Fatalf("the second message must still be ready: %+v", s)
	}
	b.consume(1)
	b.retains(0)
}

func TestLowerTTLDoesNotShortenRetention(t *testing.T) {
	const day = 24 * 60
	for level, want := range map[uint8][]uint64{levelRetainedGaps - 1: nil, levelRetainedGaps: {1}} {
		b := newKeepBoxAt(t, level, keepFor(100*day))
		long := []storage.Setting{{Number: SettingLife, Value: 100 * dayMillis}}
		b.run(&MailboxSet{Principal: "ada", Mailbox: boxID(1), Settings: long, SignedTTL: []byte{1}})
		b.run(b.send(1, 1, 100*day))
		b.pass(22 * day)
		b.set(storage.Setting{Number: SettingLife, Value: dayMillis})
		b.consume(1)
		b.retains(uint64(len(want)), want...)
	}
}

func TestRetentionRecordsTheGapsOfDeadLetters(t *testing.T) {
	for level, want := range map[uint8][2]uint64{levelRetainedGaps - 1: {1, 1}, levelRetainedGaps: {2, 3}} {
		b := newKeepBoxAt(t, level, keepFor(1_000))
		b.run(b.send(2, 1, 100))
		lease := b.run(b.lease(2))[0].Lease
		b.run(&Nack{Principal: "ada", Mailbox: boxID(1), Lease: lease, Reason: NackFinal, Ranges: []SeqRange{{1, 2}}})
		b.run(&Requeue{"ada", boxID(1), []SeqRange{{1, 1}}, []uint32{minutes(testNow) + 100}})
		b.pass(110)
		b.consume(1) // The first is acknowledged after its sealed expiry time.
		b.oldestIs(want[0])
		b.pass(15 * 24 * 60) // The second reaches dead-keep.
		b.oldestIs(want[1])
	}
}

func TestRetainedMessagesGiveWay(t *testing.T) {
	for _, limit := range []storage.Setting{{Number: SettingMaxMessages, Value: 4}, roomFor(4)} {
		b := newKeepBox(t, limit, keepFor(60))
		b.run(b.send(4, 1, 600))
		b.consume(3)
		b.run(b.send(2, 1, 600))
		b.retains(1, 3)
		if limit.Number == SettingMaxBytes { // Deleting the retained message would not be enough for this one.
			large := b.send(1, 1, 600)
			large.Items[0].Sealed = make([]byte, 100)
			mustEqual(t, "code", b.run(large)[0].Sends[0].Code, CodeFull)
			b.retains(1, 3)
		}
		sends := b.run(b.send(2, 1, 600))[0].Sends
		if s := b.retains(0); len(sends) != 2 || sends[1].Code != CodeFull || s.Ready() != 4 || s.Ended.Dropped != 0 {
			t.Fatalf("%+v, %+v", sends, s)
		}
	}
}

// Leased messages cannot be dropped. If they leave too little room, the send is refused and removes nothing.
func TestRetainedMessagesStayIfLeasesLeaveNoRoom(t *testing.T) {
	b := newKeepBox(t, roomFor(4), dropOldest, keepFor(60))
	b.run(b.send(4, 1, 600))
	b.consume(1)
	b.run(b.lease(3))
	large := b.send(1, 1, 600)
	large.Items[0].Sealed = make([]byte, 100)
	mustEqual(t, "a message that cannot fit", b.run(large)[0].Sends[0].Code, CodeFull)
	b.retains(1, 1)
	mustEqual(t, "a message that fits", b.run(b.send(1, 1, 600))[0].Sends[0].Code, CodeOK)
	b.retains(0)
}

func TestRetainedMessagesHaveMoreEpochs(t *testing.T) {
	b := newKeepBox(t, keepFor(60))
	c := b.send(MaxRetainingEpochs+1, 1, 600)
	for i := range c.Items {
		c.Items[i].Epoch = uint32(1 + i)
	}
	sends := b.run(c)[0].Sends
	b.consume(1_000)
	s, _ := written(t, b.m).MailboxState(1)
	if len(sends) != 2 || sends[1].Code != CodeEpochLimit || len(s.Epochs) != MaxRetainingEpochs {
		t.Fatalf("%+v with %d epochs", sends, len(s.Epochs))
	}
}

func TestRetainedLargeMessageKeepsItsPieces(t *testing.T) {
	b := newPiecesBox(t, keepFor(20))
	b.run(b.upload(1, "abcde.", 0))
	b.consume(1)
	b.pass(10)
	s, rows := b.retains(1, 6), written(t, b.m)
	m, _ := rows.Find(1, 6, b.retention())
	if piece, err := rows.Piece(1, m.Link.Name(4)); err != nil || piece.Seq != 5 || !s.OnlyRetained() ||
		s.Features.Retained.Bytes != 6*testPieceBytes {
		t.Fatalf("%+v, %v", s, err)
	}
	if oldest, err := rows.OldestMillis(1); oldest != 0 || err != nil {
		t.Errorf("a retained piece counts as waiting since %d: %v", oldest, err)
	}
	b.pass(20)
	b.pass(10)
	b.leaves(&Tick{}, CodeOK, 0)
}

func TestImportedRetainedMessagesAreNeverReady(t *testing.T) {
	b := newPiecesBox(t, keepFor(20))
	from := b.upload(1, "ab.", 0)
	from.Items = append(from.Items, b.send(4, 1, 30).Items...)
	c, now := b.importOf(from, 1), minutes(testNow)
	c.Items[2].AckedMinutes, c.Items[3].AckedMinutes, c.Items[4].AckedMinutes = now-5, now-20, now+1_000
	c.Items[6].SealedMinutes, c.Items[6].Attempts = now-1, 1
	sends := b.run(c)[0].Sends
	if s := b.retains(2, 3, 4); s.Ready() != 2 || s.Parked.Pieces != 2 || sends[1].Code != CodeExpired {
		t.Fatalf("%+v, %+v", sends, s)
	}
	b.consume(9)
	b.retains(3, 3, 4, 5)
	b.pass(15)
	b.retains(3, 4, 5)
	b.pass(5)
	b.retains(0)
}

func TestHeldClockJumpEndsNoRetention(t *testing.T) {
	b := newKeepBox(t, keepFor(60))
	b.run(b.send(1, 1, 600))
	b.consume(1)
	b.log.now += 365 * dayMillis
	e := Entry{Term: 1, Data: (&SetTime{ToMillis: b.log.now}).Append(AppendEntryHeader(nil, 0, 1))}
	b.log.index++
	e.Index = b.log.index
	apply(t, b.m, e)
	b.pass(1)
	b.retains(1, 1)
	b.run(&SetTime{ToMillis: b.log.now, Confirmed: true})
	b.pass(0)
	b.retains(0)
}

// retentionRun applies random commands to a mailbox that retains messages, and follows them in a simple model. Commands
// run only when an expiry bucket begins, and every time ends inside a bucket, so ticks delete exactly what has ended.
type retentionRun struct {
	*limitBox
	*rand.Rand
	entries  []Entry
	settings map[uint8]uint64
	sealed   map[uint64]uint32 // the expiry time of each message
	leased   []Outcome
	retained map[uint64]modelRetained
}

type modelRetained struct {
	Delivery
	acked uint32
}

func (r *retentionRun) run(c command) Outcome {
	r.entries = append(r.entries, r.log.entry(c))
	return apply(r.t, r.m, r.entries[len(r.entries)-1])[0][0]
}

func (r *retentionRun) step() {
	now := minutes(r.log.now)
	switch n := r.IntN(100); {
	case n < 25:
		r.sendSome(now)
	case n < 50:
		if o := r.run(r.lease(1 + r.Uint32N(120))); len(o.Deliveries) > 0 {
			r.leased = append(r.leased, o)
		}
	case n < 85 && len(r.leased) > 0:
		r.settleSome(now)
	case n < 90:
		s := [...]storage.Setting{
			keepFor(uint64(min(r.IntN(9), 1)) * (5 + 10*r.Uint64N(30))),
			{Number: SettingKeepMessages, Value: r.Uint64N(2) * r.Uint64N(400)},
			{Number: SettingKeepBytes, Value: r.Uint64N(2) * r.Uint64N(40_000)},
		}[r.IntN(3)]
		r.settings[s.Number] = s.Value
		r.run(&MailboxSet{Principal: "ada", Mailbox: boxID(1), Settings: []storage.Setting{s}})
	case n < 92:
		first, count := 1+r.Uint64N(uint64(len(r.sealed))+1), 1+r.Uint32N(100)
		r.run(&Discard{boxID(1), []SeqRange{{first, count}}})
		maps.DeleteFunc(r.retained, func(seq uint64, _ modelRetained) bool { return seq-first < uint64(count) })
	default:
		for r.log.now += 10 * minuteMillis * r.Int64N(4); r.run(&Tick{}).More; {
		}
	}
	r.trim()
}

func (r *retentionRun) sendSome(now uint32) {
	c := r.send(1+r.IntN(90), 1, 5+10*r.Uint32N(40))
	c.NewSessions = []SessionItem{{sessionID(uint64(now)), now + 10, []byte("header")}}
	c.Sessions[0] = c.NewSessions[0].ID
	for i := range c.Items {
		c.Items[i].Epoch, c.Items[i].Sealed = 1+now/100%50, make([]byte, 28+r.IntN(100))
	}
	var send command = c
	if r.IntN(4) == 0 {
		c.Items = c.Items[:1]
		send = &Fanout{Shared: make([]byte, 1+r.IntN(500)), Sends: []Send{*c}}
	}
	r.run(send)
	for i := range c.Items {
		r.sealed[uint64(len(r.sealed))+1] = c.Items[i].NotAfterMinutes
	}
}

// settleSome acknowledges some messages of a lease, or dead-letters and requeues them.
func (r *retentionRun) settleSome(now uint32) {
	i := r.IntN(len(r.leased))
	o := &r.leased[i]
	n := min(1+r.IntN(2*len(o.Deliveries)), len(o.Deliveries))
	some := o.Deliveries[len(o.Deliveries)-n:]
	var ranges []SeqRange
	var sealed []uint32
	for _, d := range some {
		ranges, sealed = append(ranges, SeqRange{d.Seq, 1}), append(sealed, r.sealed[d.Seq])
	}
	if r.IntN(8) == 0 {
		r.run(&Nack{Principal: "ada", Mailbox: boxID(1), Lease: o.Lease, Reason: NackFinal, Ranges: ranges})
		r.run(&Requeue{"ada", boxID(1), ranges, sealed})
	} else {
		for _, run := range r.run(&Ack{"ada", boxID(1), o.Lease, ranges}).Codes {
			for _, d := range some[:run.Count] {
				if run.Code == CodeOK {
					r.retained[d.Seq] = modelRetained{d, now}
				}
			}
			some = some[run.Count:]
		}
	}
	if o.Deliveries = o.Deliveries[:len(o.Deliveries)-n]; len(o.Deliveries) == 0 {
		r.leased = slices.Delete(r.leased, i, i+1)
	}
}

func (r *retentionRun) trim() {
	now, keep := minutes(r.log.now), uint32(r.settings[SettingKeep]/minuteMillis)
	maps.DeleteFunc(r.retained, func(seq uint64, m modelRetained) bool {
		return min(m.acked+keep, r.sealed[seq]) <= now
	})
	var count, bytes uint64
	for _, seq := range slices.Backward(slices.Sorted(maps.Keys(r.retained))) {
		count, bytes = count+1, bytes+uint64(r.retained[seq].Length)
		if count > r.settings[SettingKeepMessages] && r.settings[SettingKeepMessages] > 0 ||
			bytes > r.settings[SettingKeepBytes] && r.settings[SettingKeepBytes] > 0 {
			delete(r.retained, seq)
		}
	}
}

// check compares the rows with the model, and the counts and live bodies with the messages that a reader sees.
func (r *retentionRun) check() {
	s := r.retains(uint64(len(r.retained)), slices.Sorted(maps.Keys(r.retained))...)
	rows, all := written(r.t, r.m), r.browse(storage.AllMessages)
	var bytes, shared, retainedBytes uint64
	var live, want []uint64
	from := r.Uint64N(r.log.index)
	to := from + r.Uint64N(r.log.index)
	for _, m := range all {
		bytes, shared = bytes+uint64(m.Length), shared+uint64(m.Shared.Length)
		if d, ok := r.retained[m.Seq]; ok {
			retainedBytes += uint64(m.Length)
			mustEqual(r.t, "address", []any{m.Index, m.Offset, m.Length, m.Shared, m.Epoch, m.StoredMillis},
				[]any{d.Index, d.Offset, d.Length, d.Shared, d.Epoch, d.StoredMillis})
		}
		if from <= m.Index && m.Index < to {
			want = append(want, m.Seq)
		}
	}
	err := rows.EachLive(from, to, func(m *storage.Placed) {
		if !m.IsShared() {
			live = append(live, m.Seq)
		}
	})
	slices.Sort(live)
	mustEqual(r.t, "live messages", []any{live, err}, []any{want, nil})
	mustEqual(r.t, "counts", []uint64{s.Waiting(), s.Bytes, s.Shared, s.Features.Retained.Bytes, r.m.LiveBytes()},
		[]uint64{uint64(len(all)), bytes, shared, retainedBytes, bytes - shared})
	for _, m := range all {
		id, found := sessionID(uint64(minutes(m.StoredMillis))), m.Seq%16 != 0
		if !found {
			err = rows.Sessions(1, [][16]byte{id}, r.log.now, func(int, storage.Session) { found = true })
		}
		if !found {
			r.t.Fatalf("message %d has lost its session header: %v", m.Seq, err)
		}
	}
}

func TestRetentionAgainstItsModel(t *testing.T) {
	for seed := range uint64(testkit.Size(t, 2, 10, 100)) {
		r := &retentionRun{
			limitBox: &limitBox{t: t, m: newMail(t), log: testLog{now: testNow}}, Rand: rand.New(rand.NewPCG(seed, 2)),
			settings: map[uint8]uint64{SettingKeep: keepFor(95).Value},
			sealed:   map[uint64]uint32{}, retained: map[uint64]modelRetained{},
		}
		r.run(&Raise{Level})
		r.run(&MailboxCreate{"ada", []MailboxCreateItem{{"box", boxID(1)}}})
		r.run(&MailboxSet{Principal: "ada", Mailbox: boxID(1), Settings: []storage.Setting{keepFor(95)}})
		for range 300 {
			if r.step(); r.IntN(10) == 0 {
				r.check()
			}
		}
		want := rows(t, r.m)
		compareRows(t, applyAnew(t, r.entries, math.MaxInt32, false), want)
		compareRows(t, applyAnew(t, r.entries, 60, true), want)

		r.run(&MailboxDelete{Principal: "ada", Mailbox: boxID(1)})
		for k := range rows(t, r.m) {
			if k[4] == '3' { // These tables have the messages.
				t.Fatalf("row %s outlives its mailbox", k)
			}
		}
		mustEqual(t, "live bytes", r.m.LiveBytes(), uint64(0))
	}
}
