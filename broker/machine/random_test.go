package machine

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// generator makes random commands. Most of them make sense, because it looks at the twin, for example to name leases
// that exist. Many do not.
type generator struct {
	*rand.Rand
	twin    *twin
	log     testLog
	leases  uint64
	counter map[string]uint64
	known   []SessionItem // sessions that were put of late
	fanned  *Fanout       // the last new fan-out
	bulk    bool          // many messages that live long, so that heads cross pages
}

func newGenerator(seed uint64) *generator {
	return &generator{
		Rand: rand.New(rand.NewPCG(seed, 1)), twin: newTwin(), log: testLog{now: testNow},
		counter: map[string]uint64{}, bulk: seed%2 == 1,
	}
}

var (
	principals = []string{"ada", "bob", "cyd"}
	epochs     = []uint32{3, 4, 9}
)

var everyMessage = []SeqRange{{1, MaxRangeMessages}}

func (g *generator) principal() string  { return principals[g.IntN(len(principals))] }
func (g *generator) box() [16]byte      { return boxID(uint64(g.IntN(4))) }
func (g *generator) receiver() [16]byte { return [16]byte{1 + byte(g.IntN(3))} }

func (g *generator) advanceTime() {
	switch n := g.IntN(100); {
	case n < 50:
		g.log.now += int64(g.IntN(2_000))
	case n < 60:
		g.log.now += int64(g.IntN(60_000))
	case n < 63:
		g.log.now += int64(g.IntN(20 * 60_000))
	case n < 64:
		g.log.now += int64(g.IntN(8 * 86_400_000))
	case n < 66:
		g.log.now -= int64(g.IntN(5_000)) // a leader whose clock is behind
	}
}

func (g *generator) command() command {
	switch n := g.IntN(100); {
	case n < 3 && g.IntN(3) == 0:
		return g.createWithKeys(g.Uint64N(8), g.Uint64N(8), g.Uint64N(8))
	case n < 3:
		return g.create()
	case n < 4 && g.IntN(8) == 0:
		return &MailboxDelete{Principal: g.principal(), Mailbox: g.box()}
	case n < 5:
		if g.IntN(2) == 0 {
			return g.cancel()
		}
		if g.IntN(2) == 0 {
			if g.IntN(2) == 0 {
				return g.requeue()
			}
			return &Move{Principal: g.principal(), Mailbox: g.box(), To: MoveTo(1 + g.IntN(2)),
				Ranges: []SeqRange{{1 + g.Uint64N(300), 1 + uint32(g.IntN(300))}}}
		}
		return g.set()
	case n < 6:
		return g.publish()
	case n < 7:
		return g.putLabels()
	case n < 10:
		return &SessionPut{Principal: g.principal(), Mailbox: g.box(), Items: g.sessions(1 + g.IntN(3))}
	case n < 11 && g.IntN(2) == 0:
		return g.purge()
	case n < 12:
		return g.prolong()
	case n < 29:
		return g.send()
	case n < 35:
		return g.fanout()
	case n < 58:
		return g.lease()
	case n < 75:
		lease, principal, ranges, box := g.held()
		return &Ack{Principal: principal, Mailbox: box, Lease: lease, Ranges: ranges}
	case n < 84:
		lease, principal, ranges, box := g.held()
		c := &Nack{Principal: principal, Mailbox: box, Lease: lease, Ranges: ranges}
		c.Reason = NackReason(1 + g.IntN(7))
		if g.IntN(2) == 0 {
			c.DelayMillis = uint32(g.IntN(30_000))
		}
		if c.DelayMillis%3 == 1 || c.Reason == NackReject && lease[7]%4 == 0 {
			return &NackError{*c, c.DelayMillis, lease[:c.Reason]}
		}
		return c
	case n < 89:
		lease, principal, ranges, box := g.held()
		return &Extend{
			Principal: principal, Mailbox: box, Lease: lease, Ranges: ranges, LeaseMillis: uint32(g.IntN(60_000)),
		}
	case n < 91:
		c := &Release{Mailbox: g.box(), Receiver: g.receiver()}
		if g.IntN(2) == 0 {
			c.Principal = g.principal()
		}
		return c
	case n < 96:
		_, _, ranges, box := g.held()
		if g.IntN(4) == 0 {
			ranges = everyMessage
		}
		return &Expire{Mailbox: box, Ranges: ranges}
	default:
		if g.IntN(4) == 0 {
			return &KeyDelete{Mailbox: g.box()}
		}
		return &KeyPut{Mailbox: g.box(), Generation: uint32(g.IntN(2)), Key: [32]byte{byte(g.IntN(9))}}
	}
}

// cancel cancels some messages by number, and some by id.
func (g *generator) requeue() command {
	c := &Requeue{Principal: g.principal(), Mailbox: g.box(), Ranges: []SeqRange{{1 + g.Uint64N(30), 300}}}
	for range c.Ranges[0].Count {
		c.SealedMinutes = append(c.SealedMinutes, uint32(min(g.IntN(5), 1))*(minutes(g.log.now)+g.Uint32N(30_000)))
	}
	return c
}

func (g *generator) cancel() command {
	c := &Cancel{Principal: g.principal(), Mailbox: g.box()}
	if b := g.twin.boxes[c.Mailbox]; b != nil {
		for _, m := range b.messages {
			if m.id != ([16]byte{}) && g.IntN(4) == 0 {
				c.Principal, c.IDs = m.sender, append(c.IDs, m.id)
			}
		}
	}
	if len(c.IDs) == 0 || g.IntN(2) == 0 {
		c.Ranges = []SeqRange{{1 + g.Uint64N(300), 1 + uint32(g.IntN(300))}}
	}
	return c
}

func (g *generator) create() command {
	c := &MailboxCreate{Principal: g.principal()}
	for range 1 + g.IntN(3) {
		n := g.IntN(4)
		name := fmt.Sprintf("box.%d", n)
		if g.IntN(5) == 0 {
			name = fmt.Sprintf("box.%d", g.IntN(6))
		}
		c.Items = append(c.Items, MailboxCreateItem{name, boxID(uint64(n))})
	}
	return c
}

// createWithKeys creates the mailboxes with these numbers, now and then under the name of the next one.
func (g *generator) createWithKeys(boxes ...uint64) command {
	c := &CreateWithKeys{Principal: g.principal(), Identity: [32]byte{byte(g.IntN(2))}}
	for _, n := range boxes {
		item := MailboxWithKeys{Hash: [32]byte{byte(g.IntN(200))}, Record: []byte("record")}
		item.Name, item.ID = fmt.Sprintf("box.%d", n+g.Uint64N(5)/4), boxID(n)
		item.Settings = slices.DeleteFunc(g.set().Settings, func(s storage.Setting) bool {
			return s.Number == SettingKeys
		})
		if g.IntN(2) == 0 {
			item.Settings = append(item.Settings, storage.Setting{Number: SettingKeys, Value: KeysCluster})
			item.Keyring = []byte{byte(g.IntN(3))}
		}
		c.Items = append(c.Items, item)
	}
	return c
}

// set changes some settings. It often sets them back to their defaults, because little else happens under tight limits.
func (g *generator) set() *MailboxSet {
	c := &MailboxSet{Principal: g.principal(), Mailbox: g.box()}
	for n, most := range []int{
		SettingLife: 30 * 60_000, SettingLease: 60_000, SettingFailures: 5, SettingMaxMessages: 60,
		SettingMaxBytes: 9_000, SettingOverflow: 1, SettingPause: 3, SettingDeadKeep: 90 * 60_000,
		SettingDedupWindow: 3 * 86_400_000, SettingKeys: KeysLocal,
	} {
		if most == 0 {
			continue
		}
		number := uint8(n)
		s := storage.Setting{Number: number}
		if g.IntN(4) == 0 {
			least := settingBounds[number].min
			s.Value = least + g.Uint64N(uint64(most)-least+1)
		}
		if s.Value != 0 || g.IntN(2) == 0 {
			c.Settings = append(c.Settings, s)
		}
	}
	if len(c.Settings) == 0 {
		c.Settings = []storage.Setting{{Number: SettingPause}}
	}
	return c
}

// putKeyring replaces the keys that a mailbox keeps. Often it does that as the owner, and with the right version.
func (g *generator) putKeyring(box [16]byte) command {
	c := &KeyringPut{Principal: g.principal(), Mailbox: box, Version: 1, Keyring: []byte{byte(g.IntN(3))}}
	if b := g.twin.boxes[box]; b != nil && g.IntN(8) > 0 {
		c.Principal, c.Version = b.owner, max(b.keyring.Version+uint64(g.IntN(4)/2), 1)
	}
	return c
}

// putLabels replaces the labels of a mailbox. Each precondition is usually met.
func (g *generator) putLabels() command {
	c := &LabelsPut{Principal: g.principal(), Mailbox: g.box(), Labels: []byte{byte(g.IntN(3))}}
	if b := g.twin.boxes[c.Mailbox]; b != nil {
		if g.IntN(6) > 0 {
			c.Principal = b.owner
		}
		if c.Identity = b.identity; g.IntN(6) == 0 {
			c.Identity[0]++
		}
		if g.IntN(4) > 0 {
			c.Previous = sha256.Sum256([]byte(b.labels))
		}
	}
	return c
}

func (g *generator) publish() command {
	box := g.box()
	if g.IntN(2) == 0 {
		return g.putKeyring(box)
	}
	c := &KeyRecordPublish{
		Principal: g.principal(), Mailbox: box, Version: 1, Record: []byte("record"),
		Identity: [32]byte{byte(g.IntN(2))}, Hash: [32]byte{byte(g.IntN(200))},
	}
	if b := g.twin.boxes[box]; b != nil {
		c.Version, c.Previous = b.version+1, b.hash
		if g.IntN(3) == 0 {
			c.Version = b.version + uint64(g.IntN(3))
		}
		if g.IntN(2) == 0 {
			c.Principal = b.owner
		}
	}
	c.Version = max(c.Version, 1)
	return c
}

// newSession returns a session to put. An id belongs to one header, which has the not-after.
func (g *generator) newSession() SessionItem {
	notAfter := minutes(g.log.now) + uint32(g.IntN(1500))
	return SessionItem{sessionID(uint64(notAfter)<<8 | uint64(g.IntN(256))), notAfter, []byte("header")}
}

// sessions returns sessions to put: some new ones, and some again.
func (g *generator) sessions(n int) (items []SessionItem) {
	for range n {
		if len(g.known) > 0 && g.IntN(2) == 0 {
			items = append(items, g.known[g.IntN(len(g.known))])
			continue
		}
		item := g.newSession()
		items, g.known = append(items, item), append(g.known, item)
	}
	g.known = g.known[max(0, len(g.known)-12):]
	return items
}

func (g *generator) session() [16]byte {
	if len(g.known) == 0 || g.IntN(20) == 0 {
		return sessionID(1)
	}
	return g.known[g.IntN(len(g.known))].ID
}

func (g *generator) send() command {
	size := 1 + g.IntN(4)
	if g.bulk || g.IntN(6) == 0 {
		size = 1 + g.IntN(120)
	}
	return g.sendOf(g.principal(), g.box(), size, g.IntN(8) == 0)
}

// fanout sends to some mailboxes, also to one twice or to one that does not exist. Now and then it tries the last
// fan-out again, from any of its sends on.
func (g *generator) fanout() command {
	if last := g.fanned; last != nil && g.IntN(4) == 0 {
		return &Fanout{Shared: last.Shared, Sends: last.Sends[g.IntN(2)*g.IntN(len(last.Sends)):]}
	}
	c := &Fanout{Shared: g.sharedBody([]int{1, 200, 3_000, 12_000}[g.IntN(4)])} // up to more than limits allow
	principal, delays := g.principal(), g.IntN(3) == 0
	for range 1 + g.IntN(12) {
		if g.IntN(10) == 0 {
			principal = g.principal()
		}
		box := g.box()
		if g.IntN(10) == 0 {
			box = boxID(g.Uint64N(10))
		}
		s := g.sendOf(principal, box, 1, delays)
		if g.IntN(2) == 0 { // most sessions that are known belong to another mailbox or sender
			s.NewSessions = []SessionItem{g.newSession()}
			s.Sessions, s.Items[0].Session = [][16]byte{s.NewSessions[0].ID}, 0
		}
		s.Items[0].Digest = storage.JoinDigests(s.Items[0].Digest, StoredDigest(c.Shared))
		if c.Sends = append(c.Sends, *s); g.IntN(10) == 0 {
			c.Sends = append(c.Sends, *s)
		}
	}
	g.fanned = c
	return c
}

// sharedBody returns from 1 to most random bytes.
func (g *generator) sharedBody(most int) []byte {
	body := make([]byte, 1+g.IntN(most))
	for i := range body {
		body[i] = byte(g.Uint32())
	}
	return body
}

func (g *generator) sendOf(principal string, box [16]byte, size int, delays bool) *Send {
	c := &Send{Principal: principal, Mailbox: box, Producer: [8]byte{byte(g.IntN(2))}}
	if g.IntN(2) == 0 {
		c.NewSessions = g.sessions(1 + g.IntN(2))
		for _, s := range c.NewSessions {
			c.Sessions = append(c.Sessions, s.ID)
		}
	}
	c.Sessions = append(c.Sessions, g.session())
	next := g.counter[c.Principal]
	c.Lowest = next - min(next, uint64(g.IntN(40)))
	for range size {
		it := SendItem{
			Session: uint8(g.IntN(len(c.Sessions))), Epoch: epochs[g.IntN(len(epochs))],
			NotAfterMinutes: minutes(g.log.now) + uint32(g.IntN(40)),
			Header:          make([]byte, 44), Sealed: make([]byte, 28+g.IntN(100)),
		}
		if g.bulk || g.IntN(3) == 0 {
			it.NotAfterMinutes += uint32(g.IntN(20_000))
		}
		if len(it.Sealed)%3 == 0 {
			it.Options = SenderTTLOptions
		}
		if delays && g.IntN(2) == 0 {
			it.DueMillis = g.log.now - 1000 + int64(g.IntN(600_000))
		}
		switch n := g.IntN(10); {
		case n < 3:
			it.Keyed, it.ID, it.Tag = true, [16]byte{byte(g.IntN(60))}, [16]byte{byte(g.IntN(10) / 9)}
		case n < 5 && next > 0:
			it.Counter = uint64(g.Int64N(int64(next + 2)))
		default:
			it.Counter = next
			next++
		}
		it.Digest = RecordDigest(it.Header, it.Sealed)
		c.Items = append(c.Items, it)
	}
	g.counter[c.Principal] = next
	g.prioritize(c)
	return c
}

func (g *generator) lease() command {
	g.leases++
	c := &Lease{
		Principal: g.principal(), Mailbox: g.box(), Receiver: g.receiver(), Lease: leaseID(g.leases),
		MaxMessages: 1 + uint32(g.IntN(70)), MaxBytes: uint64(g.IntN(20_000)), EpochHigh: 100,
		LeaseMillis: uint32(g.IntN(60_000)),
	}
	if g.bulk {
		c.MaxMessages, c.MaxBytes = 1+uint32(g.IntN(300)), 1<<20
	} else if g.IntN(2) == 0 {
		c.MaxMessages = 1 + uint32(g.IntN(3))
	}
	if g.IntN(3) == 0 {
		c.EpochLow = epochs[g.IntN(len(epochs))]
		c.EpochHigh = c.EpochLow + uint32(g.IntN(2))
	}
	if g.IntN(3) == 0 {
		c.Attempt = [16]byte{byte(1 + g.IntN(6))}
	}
	if g.IntN(40) == 0 {
		c.Lease = leaseID(1 + g.Uint64N(g.leases))
	}
	if g.IntN(3) == 0 {
		c.Workers = uint16(1 + g.IntN(20))
	}
	if len(g.twin.raised)+1 >= levelBlame {
		c.Blame = storage.Blame(g.IntN(3))
	}
	return c
}

// held returns ranges of messages with a lease and principal: mostly some that the lease holds, sometimes anything.
func (g *generator) held() (lease [8]byte, principal string, ranges []SeqRange, box [16]byte) {
	box = g.box()
	lease, principal = leaseID(1+g.Uint64N(g.leases+1)), g.principal()
	ranges = []SeqRange{{1 + g.Uint64N(300), 1 + uint32(g.IntN(300))}}
	b := g.twin.boxes[box]
	if b == nil || len(b.messages) == 0 || g.IntN(12) == 0 {
		return lease, principal, ranges, box
	}
	var some []*twinMessage
	for _, m := range b.messages {
		if m.state == twinLeased || m.state == twinDelayed || g.IntN(200) == 0 && m.ackedBy != [8]byte{} {
			some = append(some, m)
		}
	}
	if len(some) == 0 {
		return lease, principal, ranges, box
	}
	m := some[g.IntN(len(some))]
	if m.state == twinLeased {
		lease, principal = m.lease, m.principal
	} else if m.state == twinDone {
		lease = m.ackedBy
	}
	if g.IntN(20) == 0 {
		principal = g.principal()
	}
	ranges = []SeqRange{{m.Seq, 1}}
	if g.bulk && m.state == twinLeased && g.IntN(4) != 0 {
		ranges = []SeqRange{{max(m.Seq, 101) - 100, 300}}
	} else if g.IntN(2) == 0 {
		ranges = nil
		for _, o := range some {
			if o.lease == m.lease && (g.IntN(8) != 0) {
				ranges = append(ranges, SeqRange{o.Seq, 1 + uint32(g.IntN(2))})
			}
		}
		ranges = append(ranges, SeqRange{m.Seq, 1 + uint32(g.IntN(60))})
		if g.IntN(6) == 0 {
			g.Shuffle(len(ranges), func(i, j int) { ranges[i], ranges[j] = ranges[j], ranges[i] })
		}
	}
	return lease, principal, ranges, box
}

// entry makes an entry, applies it to the twin and returns it with the twin's outcomes. A tick is alone in its entry.
// As long as there is more for it to do, the next entry is a tick as well, because the twin has no limit of work.
func (g *generator) entry(more bool) (Entry, []Outcome) {
	if !more {
		g.advanceTime()
	}
	var commands []command
	g.twin.now = max(g.twin.now, g.log.now)
	if more || g.IntN(25) == 0 {
		commands = append(commands, &Tick{})
	} else {
		for range 1 + g.IntN(3) {
			c := g.command()
			if extend, ok := c.(*Extend); ok && len(g.twin.raised)+1 >= levelBlame {
				extend.Alone = g.IntN(2) == 0
			}
			if d, ok := c.(*MailboxDelete); ok && g.IntN(2) == 0 { // of a mailbox whose last messages have just gone
				commands = append(commands, &Cancel{Principal: d.Principal, Mailbox: d.Mailbox, Ranges: everyMessage},
					&Move{Principal: d.Principal, Mailbox: d.Mailbox, To: MoveRemoved, Ranges: everyMessage})
			}
			commands = append(commands, c)
			if _, ok := c.(*MailboxDelete); ok && g.IntN(2) == 0 { // before the deletion is written
				commands = append(commands, g.createWithKeys(0, 1, 2, 3))
			}
		}
		if g.IntN(10) == 0 {
			commands = append(commands, &Checksum{})
		}
		if g.IntN(20) == 0 {
			commands = append(commands, &Raise{1 + uint8(g.IntN(Level))})
		}
	}
	e := g.log.entry(commands...)
	var out []Outcome
	for i, c := range commands {
		out = append(out, g.twin.apply(c, &e, recordsOf(e.Data, i)))
	}
	return e, out
}

// recordsOf returns where the body records of an entry's command n are. It reads the entry from its start.
func recordsOf(data []byte, n int) []twinRecord {
	_, r, _, err := readEntry(data)
	if err != nil {
		panic(err)
	}
	for range n {
		r.Bytes(len(data))
	}
	body := r.Bytes(len(data))
	return recordsIn(body, len(data)-r.Len(), storage.Extent{})
}

// recordsIn returns where the body records of a command are, which ends at an offset of its entry.
func recordsIn(body []byte, end int, shared storage.Extent) (at []twinRecord) {
	fields := codec.NewReader(body[2:])
	switch kind := Kind(body[0]); kind {
	case KindFanout:
		length := len(fields.Bytes(len(body)))
		shared = storage.Extent{Offset: uint32(end - fields.Len() - length), Length: uint32(length)}
		for range fields.Uvarint() {
			send := fields.Bytes(len(body))
			at = append(at, recordsIn(send, end-fields.Len(), shared)...)
		}
	case KindSend, KindSendWithRules:
		c, start := Send{withRules: kind == KindSendWithRules}, uint32(end-fields.Len())
		c.decode(&fields, nil)
		for _, it := range c.Items {
			own := storage.Extent{Offset: start + it.Record.Offset, Length: it.Record.Length}
			at = append(at, twinRecord{own, shared})
		}
	}
	return at
}

func mustEqual(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s:\n got %+v\nwant %+v", what, got, want)
	}
}

func checkBoxes(t *testing.T, m *Mail, w *twin) {
	t.Helper()
	r := written(t, m)
	var allBytes, allShared uint64
	soon := minutes(w.now) + 60
	var dead storage.DeadCounts
	for id, b := range w.boxes {
		before := dead.Soon
		for _, m := range b.messages {
			if m.state == twinDead {
				if dead.All++; m.parked && m.NotAfterMinutes < soon {
					dead.Soon++
				}
			}
		}
		if dead.Soon > before {
			dead.MailboxesSoon++
		}
		row, err := r.MailboxByID(id)
		if err != nil {
			t.Fatal(err)
		}
		byName, err := r.MailboxByName(b.name)
		if err != nil || !reflect.DeepEqual(byName, row) {
			t.Fatalf("by name %+v, by id %+v, %v", byName, row, err)
		}
		s, err := r.MailboxState(row.Number)
		if err != nil {
			t.Fatal(err)
		}
		type counts struct {
			owner                                                    string
			version, head, next, ready, waiting, leased, delay, dead uint64
			bytes, shared                                            uint64
			epochs                                                   int
			ended                                                    storage.Ended
		}
		want := counts{
			b.owner, b.version, b.head, uint64(len(b.messages)) + 1, b.count(twinReady), 0, b.count(twinLeased),
			b.count(twinDelayed), b.count(twinDead), 0, 0, len(b.epochs()), b.ended,
		}
		for _, m := range b.messages {
			if m.state != twinDone {
				want.waiting++
				want.bytes += uint64(m.Length)
				want.shared += uint64(m.Shared.Length)
			}
		}
		got := counts{
			row.Owner, row.KeyVersion, s.Head, s.Next, s.Ready(), s.Waiting(), s.Leased, s.Delayed, s.Dead, s.Bytes,
			s.Shared, len(s.Epochs), s.Ended,
		}
		mustEqual(t, "counts of "+b.name, got, want)
		for n, value := range SettingsOf(&row) {
			if want := cmp.Or(b.set[uint8(n)], settingBounds[n].byDefault); value != want {
				t.Errorf("setting %d of %s is %d, want %d", n, b.name, value, want)
			}
		}
		keyring, err := r.Keyring(row.Number)
		if err != nil && !errors.Is(err, storage.ErrNotFound) {
			t.Fatal(err)
		}
		mustEqual(t, "keyring of "+b.name, keyring, b.keyring)
		labels, err := r.Labels(row.Number)
		if err != nil || string(labels) != b.labels {
			t.Errorf("the labels of %s are %q, want %q: %v", b.name, labels, b.labels, err)
		}
		allBytes, allShared = allBytes+want.bytes, allShared+want.shared
		checkPriorities(t, &s, b)
		checkHolds(t, r, row.Number, b)
		checkDead(t, r, row.Number, b)
		checkWaits(t, r, row.Number, b)
		checkLastErrors(t, r, row.Number, b)
		checkHeaders(t, r, row.Number, w, b)
	}
	group, err := r.Group()
	if err != nil && !errors.Is(err, storage.ErrNotFound) {
		t.Fatal(err)
	}
	mustEqual(t, "bytes of the group", group.Bytes, allBytes)
	mustEqual(t, "shared bytes of the group", group.Shared, allShared)
	mustEqual(t, "live bytes", m.LiveBytes(), allBytes-allShared)
	mustEqual(t, "figures of shared bodies", m.SharedBytes(), SharedBytes{Named: allShared, Stored: w.shared})
	checkSharedBodies(t, r, w)
	if got, err := r.CountDead(soon); err != nil || got != dead {
		t.Fatalf("dead messages: %+v, want %+v: %v", got, dead, err)
	}
	if m.Ended() != w.ended {
		t.Fatalf("messages that ended unread: %+v, want %+v", m.Ended(), w.ended)
	}
	if list, err := r.List("box.", "", 100); err != nil || len(list) != len(w.boxes) {
		t.Fatalf("%d mailboxes listed, want %d: %v", len(list), len(w.boxes), err)
	}
	for id, generations := range w.keys {
		for generation, want := range generations {
			if got, err := r.MailboxKey(id, generation); err != nil || got != want {
				t.Fatalf("secret is %x, %v, want %x", got, err, want)
			}
		}
	}
}

// checkSharedBodies checks that the rows name the shared bodies of live messages, each counted once.
func checkSharedBodies(t *testing.T, r storage.Reader, w *twin) {
	t.Helper()
	want := uint64(0)
	for _, p := range w.liveBodies(t, r, 0, math.MaxUint64) {
		if p.IsShared() {
			want += uint64(p.Length)
		}
	}
	if got, err := r.SharedBytes(); err != nil || got != want {
		t.Fatalf("live shared bodies have %d bytes, want %d: %v", got, want, err)
	}
}

// checkHeaders checks that the header of every live message's session is there.
func checkHeaders(t *testing.T, r storage.Reader, number uint64, w *twin, b *twinBox) {
	t.Helper()
	if w.now-w.ticked >= dayMillis {
		return // headers that were put under a day are found again once a tick has moved them
	}
	needed := map[[16]byte]uint64{}
	for _, m := range b.messages {
		if m.state != twinDone {
			needed[m.session] = m.Seq
		}
	}
	for id, seq := range needed {
		err := r.Sessions(number, [][16]byte{id}, w.now, func(int, storage.Session) { delete(needed, id) })
		if _, missing := needed[id]; err != nil || missing {
			t.Fatalf("message %d of %s has lost the header of its session: %v", seq, b.name, err)
		}
	}
}

// checkWaits checks that the orders of waiting messages name only messages that wait, each in its place.
func checkWaits(t *testing.T, r storage.Reader, number uint64, b *twinBox) {
	t.Helper()
	from, before := storage.ParkedKey{Order: storage.ParkedWaiting},
		storage.ParkedKey{Order: storage.ParkedHandedBack + 1}
	err := r.ParkedKeys(number, from, before, func(k storage.ParkedKey) error {
		a, err := r.Parked(number, k.Seq)
		if m := b.messages[k.Seq-1]; err == nil && (m.state == twinDead || a.Keys()[2] != k) {
			t.Errorf("%+v names a message that is %s, with %+v", k, m.state, a.Wait)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// checkDead lists the dead messages of a mailbox in pages of three.
func checkDead(t *testing.T, r storage.Reader, number uint64, b *twinBox) {
	t.Helper()
	type dead struct {
		seq         uint64
		notAfter    uint32
		first, last int64
	}
	var got, want []dead
	for after, more := uint64(0), true; more; {
		page, err := r.Dead(number, after, 3)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range page {
			got = append(got, dead{d.Seq, d.NotAfterMinutes, int64(d.FirstFailed), int64(d.LastFailed)})
			after = d.Seq
		}
		more = len(page) == 3
	}
	for _, m := range b.messages {
		if m.state == twinDead {
			want = append(want, dead{m.Seq, m.NotAfterMinutes, m.first, m.last})
		}
	}
	mustEqual(t, "dead messages", got, want)
}

func checkHolds(t *testing.T, r storage.Reader, number uint64, b *twinBox) {
	t.Helper()
	want := map[uint64]int64{}
	for _, m := range b.messages {
		if m.state == twinLeased || m.state == twinDelayed {
			want[m.Seq] = m.until
		}
	}
	got := map[uint64]int64{}
	err := r.DeadlinesOf(number, math.MaxInt64, func(h storage.Deadline) error {
		for i := range uint64(h.Count) {
			got[h.First+i] = h.AtMillis
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	mustEqual(t, "holds", got, want)
	var seqs []uint64
	for _, principal := range principals {
		for receiver := range byte(4) {
			leased, err := r.Leased(number, [16]byte{receiver}, principal)
			if err != nil {
				t.Fatal(err)
			}
			for _, l := range leased {
				for _, m := range l.Messages {
					w := b.messages[m.Seq-1]
					if !w.heldBy(l.Lease, principal) || w.Index != m.Index || w.Offset != m.Offset ||
						w.Length != m.Length || w.Shared != m.Shared || w.Digest != m.Digest ||
						w.until != l.DeadlineMillis || w.Attempts != m.Attempts {
						t.Fatalf("leased %+v of %+v, want %+v", m, l, w)
					}
					seqs = append(seqs, m.Seq)
				}
			}
		}
	}
	if slices.Sort(seqs); len(slices.Compact(seqs)) != int(b.count(twinLeased)) {
		t.Fatalf("%d messages are listed as leased, want %d", len(seqs), b.count(twinLeased))
	}
}

func digest(t *testing.T, m *Mail) [32]byte {
	t.Helper()
	d, err := written(t, m).Digest()
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// TestTwin compares every outcome of random commands with the twin's, and now and then the rows. Then it applies the
// same log again, in other runs, with a cache that holds nothing, and through restarts and power cuts. The rows must
// come out the same to the byte.
func TestTwin(t *testing.T) {
	testkit.NotUnderRace(t)
	seeds, size, ways := 6, 500, 1
	replayed := testkit.Size(t, 2, 6, 100) // Even and odd seeds generate different kinds of logs.
	before := farBehind
	t.Cleanup(func() { farBehind = before })
	farBehind = 1 // so that few messages are enough
	if testkit.Long(t) {
		seeds, size, ways = 100, 2_000, 4
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			log := compareWithTwin(t, uint64(seed), size)
			if seed >= replayed {
				return
			}
			for way := range ways {
				for _, longest := range []int{200, 30, 4, 1} {
					r := rand.New(rand.NewPCG(uint64(seed), uint64(way*1000+longest)))
					replay(t, log, r, longest, longest > 4 || testkit.Long(t))
					testkit.Tally("logs replayed to one digest")
				}
			}
		})
	}
}

// compareRows reports which rows differ, and from which byte on.
func compareRows(t *testing.T, got, want map[string]string) {
	t.Helper()
	for k := range want {
		a, b := got[k], want[k]
		if a == b {
			continue
		}
		n := 0
		for n < min(len(a), len(b)) && a[n] == b[n] {
			n++
		}
		t.Errorf("row %s of %d digits differs from digit %d on:\n got %.60s\nwant %.60s", k, len(b), n, a[n:], b[n:])
	}
	for k := range got {
		if _, ok := want[k]; !ok {
			t.Errorf("row %s should not be there", k)
		}
	}
}

func digestOf(t *testing.T, rows storage.Reader, done io.Closer) [32]byte {
	d, err := rows.Digest()
	if err := errors.Join(err, done.Close()); err != nil {
		t.Error(err)
	}
	return d
}

type recorded struct {
	entries  []Entry
	outcomes [][]Outcome
	digest   [32]byte
	rows     map[string]string
	sums     map[uint64][32]byte // digests of the rows after each entry with a Checksum
}

func rows(t *testing.T, m *Mail) map[string]string {
	t.Helper()
	out := map[string]string{}
	err := written(t, m).Rows(func(k, row []byte) error {
		out[hex.EncodeToString(k)] = hex.EncodeToString(row)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func compareWithTwin(t *testing.T, seed uint64, size int) recorded {
	g := newGenerator(seed)
	m := newMail(t)
	log := recorded{sums: map[uint64][32]byte{}}
	m.OnChecksum(func(index uint64, rows storage.Reader, done io.Closer) { log.sums[index] = digestOf(t, rows, done) })
	more := false
	for i := range size {
		e, want := g.entry(more)
		got := apply(t, m, e)[0]
		more = got[0].More
		want[0].More = more
		log.entries, log.outcomes = append(log.entries, e), append(log.outcomes, want)
		mustEqualOutcomes(t, log, i, [][]Outcome{got})
		if more {
			continue
		}
		if i%50 == 0 || i == size-1 {
			checkBoxes(t, m, g.twin)
		}
	}
	log.digest, log.rows = digest(t, m), rows(t, m)
	if len(log.sums) < size/50 {
		t.Errorf("only %d checksums", len(log.sums))
	}
	return log
}

// mustEqualOutcomes compares the outcomes of entries, the first of which is log.entries[from], with the twin's.
func mustEqualOutcomes(t *testing.T, log recorded, from int, got [][]Outcome) {
	t.Helper()
	for i := range got {
		e, want := log.entries[from+i], log.outcomes[from+i]
		if reflect.DeepEqual(got[i], want) {
			continue
		}
		for j := range want {
			mustEqual(t, fmt.Sprintf("entry %d command %d (%v)", e.Index, j, describe(e, j)), got[i][j], want[j])
		}
	}
}

// describe prints a command of an entry.
func describe(e Entry, n int) string {
	_, r, _, _ := readEntry(e.Data)
	for range n {
		r.Bytes(len(e.Data))
	}
	body := r.Bytes(len(e.Data))
	fields := codec.NewReader(body[2:])
	c := newCommand(Kind(body[0]))
	c.decode(&fields, nil)
	return fmt.Sprintf("%T %+v", c, c)
}

// newCommand returns an empty command that decodes a kind in its first format, or nil if the kind is unknown.
func newCommand(k Kind) command {
	spec := &commandTable[k]
	if spec.newCommand == nil {
		return nil
	}
	c := spec.newCommand()
	if v, ok := c.(variant); ok {
		v.selectFormat(k, spec.level)
	}
	return c
}

// replay applies a log in random runs of up to longest entries. Between runs it sometimes forgets all that is in
// memory. With crashes, it also flushes one store or all, restarts, or loses power. It then continues from what was
// durable, as Raft would.
func replay(t *testing.T, log recorded, r *rand.Rand, longest int, crashes bool) {
	fs := crashfs.NewStoreFS()
	stores := storesOn(t, fs, true)
	defer func() { stores.Close() }()
	open := func() *Mail {
		m, err := OpenMail(stores, 1, int64(r.IntN(2))*r.Int64N(100_000)+1)
		if err != nil {
			t.Fatal(err)
		}
		m.cache.leased, m.packed.limit = r.IntN(4), r.IntN(2)*r.IntN(100_000)
		m.OnChecksum(func(index uint64, rows storage.Reader, done io.Closer) {
			if got := digestOf(t, rows, done); got != log.sums[index] {
				t.Errorf("digest at %d is %x, want %x", index, got, log.sums[index])
			}
		})
		return m
	}
	restart := func() (*Mail, int) {
		m := open()
		durable, err := stores.DurableApplied(1)
		if err != nil || durable.Index != m.Applied().Index {
			t.Fatalf("durable at %d, in memory at %d, %v", durable.Index, m.Applied().Index, err)
		}
		return m, int(durable.Index)
	}
	m, at := restart()
	for at < len(log.entries) {
		n := min(1+r.IntN(longest), len(log.entries)-at)
		whole := max(m.inState.Index, m.inKeys.Index) <= uint64(at)
		out, err := m.Apply(log.entries[at:at+n], nil, r.IntN(2) == 0)
		if err != nil {
			t.Fatal(err)
		}
		if out != nil && whole { // entries that a store already had may have no outcome
			mustEqualOutcomes(t, log, at, out)
		}
		at += n
		if m.Applied().Index != uint64(at) {
			t.Fatalf("applied %d, want %d", m.Applied().Index, at)
		}
		if r.IntN(2) == 0 {
			written(t, m)
		}
		if r.IntN(2) == 0 {
			m = open() // what was not written is applied again
			at = int(m.Applied().Index)
		}
		if !crashes {
			continue
		}
		switch r.IntN(6 * (1 + len(log.entries)/longest/50)) {
		case 0:
			written(t, m)
			if err := stores.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
			if d, err := stores.DurableApplied(1); err != nil || d.Index != m.Applied().Index {
				t.Fatalf("durable at %d after a flush, %v, want %d", d.Index, err, m.Applied().Index)
			}
		case 1:
			if err := stores.FlushOne(storage.Kind(r.IntN(3))); err != nil {
				t.Fatal(err)
			}
		case 2:
			if err := stores.Close(); err != nil {
				t.Fatal(err)
			}
			stores = storesOn(t, fs, false)
			m, at = restart()
		case 3:
			crashed := fs.PowerCut(r, r.IntN(101))
			if err := stores.Close(); err != nil {
				t.Fatal(err)
			}
			fs = crashed
			stores = storesOn(t, fs, false)
			m, at = restart()
		}
	}
	compareRows(t, rows(t, m), log.rows)
	if got := digest(t, m); got != log.digest {
		t.Errorf("digest is %x, want %x", got, log.digest)
	}
}
