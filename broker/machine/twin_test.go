package machine

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// twin has the same rules as the machine, written as simply as possible. It looks at every message by itself and keeps
// nothing that it can work out. It shares no code with the machine but the types of commands and outcomes.
type twin struct {
	now    int64
	ticked int64 // when the last tick was applied
	boxes  map[[16]byte]*twinBox
	keys   map[[16]byte]map[uint32][32]byte
	names  map[string][16]byte
	ended  storage.Ended
	raised []uint64 // the entries that raised the group to level 2, to 3 and so on
	shared uint64   // the size of all shared bodies that a message was stored with
}

// twinRecord says where a body record is in its entry. In a fan-out that is the own part, and shared is the rest.
type twinRecord struct{ own, shared storage.Extent }

type twinBox struct {
	name, owner string
	messages    []*twinMessage // all that were ever stored; number 1 is at index 0
	head        uint64
	sessions    map[[16]byte]twinSession
	live        map[twinSender][]uint32
	producers   map[twinProducerID]*twinProducer
	keyed, kept map[twinKeyedID]*twinKeyed // kept are those that are known for longer than others
	version     uint64
	hash        [32]byte
	identity    [32]byte
	set         map[uint8]uint64 // settings that are not the default
	keyring     storage.Keyring
	labels      string
	ended       storage.Ended
	all         *storage.Ended // of the group
	level       int            // at the command
	full        bool           // a message of the command was refused for lack of room
	passed      [4]int         // by rank
	lanes       [4]twinLanes   // likewise
}

// end ends a message that nobody has acknowledged.
func (b *twinBox) end(m *twinMessage, reason *uint64) {
	m.state = twinDone
	if b.level < 3 {
		return
	}
	if *reason++; reason == &b.ended.Expired {
		b.all.Expired++
	} else {
		b.all.Dropped++
	}
}

// diesOnExpiry reports whether a message becomes a dead letter when it expires.
func (b *twinBox) diesOnExpiry(m *twinMessage) bool {
	return b.level >= 4 && m.state != twinDead && m.Attempts > 0 && !m.senderTTL
}

// expire ends a message whose not-after has passed.
func (t *twin) expire(b *twinBox, m *twinMessage) {
	if !b.diesOnExpiry(m) {
		b.end(m, &b.ended.Expired)
		return
	}
	t.failed(b, m)
	m.state, m.parked, m.NotAfterMinutes, m.id, m.Crashes = twinDead, true, t.deadUntil(b), [16]byte{}, 0
}

func (b *twinBox) setting(number uint8, byDefault uint64) uint64 {
	return cmp.Or(b.set[number], byDefault)
}

func (b *twinBox) paused(bit uint64) bool { return b.set[SettingPause]&bit != 0 }

// ready counts the messages that a receiver could get.
func (b *twinBox) ready() uint64 {
	if b.paused(PauseReceiving) {
		return 0
	}
	return b.count(twinReady)
}

type twinSender struct {
	principal string
	day       int64
}

type twinSession struct {
	principal string
	day       int64
	notAfter  uint32
	byNeed    bool // its header is kept for as long as a message needs it
}

type twinProducerID struct {
	principal string
	producer  [8]byte
}

type twinProducer struct {
	floor  uint64
	seqs   map[uint64]uint64
	window int64
}

type twinKeyedID struct {
	principal string
	id        [16]byte
}

type twinKeyed struct {
	window int64
	seq    uint64
	tag    [16]byte
}

type twinState string

const (
	twinReady   twinState = "ready"
	twinLeased  twinState = "leased"
	twinDelayed twinState = "delayed"
	twinDead    twinState = "dead"
	twinDone    twinState = "done"
)

type twinMessage struct {
	Delivery
	state     twinState
	lease     [8]byte
	principal string
	receiver  [16]byte
	attempt   [16]byte
	workers   int // of the lease; -1 if its messages only waited
	blame     storage.Blame
	until     int64 // deadline or end of delay
	ackedBy   [8]byte

	lastError *storage.LastError

	rules      storage.Rules
	senderTTL  bool
	justFailed bool
	parked     bool     // it has left the queue
	spilled    bool     // its last lease was
	atLease    Delivery // as its last lease delivered it
	handedBack bool     // a receiver has postponed it, and it has neither failed nor crashed since
	lane       int      // 1 or 2 in a retry lane
	first      int64
	last       int64 // when it failed, unix seconds
	session    [16]byte
	sender     string
	id         [16]byte // while it waits to be due for the first time
}

func newTwin() *twin {
	return &twin{boxes: map[[16]byte]*twinBox{}, keys: map[[16]byte]map[uint32][32]byte{}, names: map[string][16]byte{}}
}

// level returns the level of the group at an entry.
func (t *twin) level(index uint64) int {
	level := 1
	for _, raised := range t.raised {
		if raised < index {
			level++
		}
	}
	return level
}

func (t *twin) past(notAfter uint32) bool { return int64(notAfter)*60_000 <= t.now }

func (b *twinBox) count(state twinState) (n uint64) {
	for _, m := range b.messages {
		if m.state == state {
			n++
		}
	}
	return n
}

func (b *twinBox) advance() {
	for int(b.head) <= len(b.messages) && (b.messages[b.head-1].state == twinDone || b.messages[b.head-1].parked) {
		b.head++
	}
}

func (b *twinBox) epochs() []uint32 {
	var out []uint32
	for _, m := range b.messages {
		if m.state != twinDone && !slices.Contains(out, m.Epoch) {
			out = append(out, m.Epoch)
		}
	}
	return out
}

func addCode(codes []CodeRun, c Code) []CodeRun {
	if n := len(codes); n > 0 && codes[n-1].Code == c {
		codes[n-1].Count++
		return codes
	}
	return append(codes, CodeRun{1, c})
}

// apply applies a command of an entry. at has the address of the body record of each item of a send or fan-out.
func (t *twin) apply(c command, e *Entry, at []twinRecord) Outcome {
	o := Outcome{TimeMillis: t.now}
	switch c := c.(type) {
	case *KeyPut:
		o.Mailbox = c.Mailbox
		if t.keys[c.Mailbox] == nil {
			t.keys[c.Mailbox] = map[uint32][32]byte{}
		}
		if _, ok := t.keys[c.Mailbox][c.Generation]; !ok {
			t.keys[c.Mailbox][c.Generation] = c.Key
		}
		return o
	case *KeyDelete:
		o.Mailbox = c.Mailbox
		delete(t.keys, c.Mailbox)
		return o
	case *MailboxCreate:
		for _, item := range c.Items {
			o.Codes = addCode(o.Codes, t.create(c.Principal, item))
		}
		return o
	case *CreateWithKeys:
		if t.level(e.Index) < 3 {
			o.Code = CodeUnsupported
			return o
		}
		for _, item := range c.Items {
			o.Codes = addCode(o.Codes, t.createWithKeys(c, item))
		}
		return o
	case *Fanout:
		if t.level(e.Index) < 3 || t.level(e.Index) < 4 && slices.ContainsFunc(c.Sends, hasRules) {
			o.Code = CodeUnsupported
			return o
		}
		o.Fanout = t.fanout(c, e, at)
		return o
	case *Tick:
		t.ticked = t.now
		t.tick(t.level(e.Index))
		return o
	case *Raise:
		for len(t.raised)+1 < int(c.Level) {
			t.raised = append(t.raised, e.Index)
		}
		return o
	case *Checksum:
		if t.level(e.Index) < 2 {
			o.Code = CodeUnsupported
		}
		return o
	case *Lease:
		if c.Workers > 0 && t.level(e.Index) < 3 || c.Blame > 0 && t.level(e.Index) < 4 {
			o.Code = CodeUnsupported
			return o
		}
	case *Extend:
		if c.Alone && t.level(e.Index) < 4 {
			o.Code = CodeUnsupported
			return o
		}
	case *Nack:
		if c.Reason == NackFinal && t.level(e.Index) < 3 {
			o.Code = CodeUnsupported
			return o
		}
	case *NackError:
		if t.level(e.Index) < 4 {
			o.Code = CodeUnsupported
			return o
		}
	case *Prolong:
		if t.level(e.Index) < 6 {
			o.Code = CodeUnsupported
			return o
		}
	case *Requeue, *Purge, *LabelsPut:
		if t.level(e.Index) < 4 {
			o.Code = CodeUnsupported
			return o
		}
	case *MailboxSet, *KeyringPut, *Move, *Cancel:
		if t.level(e.Index) < 3 {
			o.Code = CodeUnsupported
			return o
		}
	case *Send:
		rules := slices.ContainsFunc(c.Items, func(it SendItem) bool { return it.DueMillis != 0 })
		if rules && t.level(e.Index) < 3 || hasRules(*c) && t.level(e.Index) < 4 {
			o.Code = CodeUnsupported
			return o
		}
	}
	id := mailboxOf(c)
	o.Mailbox = id
	b := t.boxes[id]
	if b == nil {
		o.Code = CodeNoMailbox
		return o
	}
	t.onBox(b, c, e, at, &o)
	b.forgetPassed()
	return o
}

// fanout applies each send like any other. Only the outcome of the whole has a time.
func (t *twin) fanout(c *Fanout, e *Entry, at []twinRecord) (out []Outcome) {
	stored := false
	for i := range c.Sends {
		o := t.apply(&c.Sends[i], e, at[i:i+1])
		o.TimeMillis = 0
		stored = stored || o.Code == CodeOK && o.Sends[0].Code == CodeOK && !o.Sends[0].Duplicate
		out = append(out, o)
	}
	if stored {
		t.shared += uint64(len(c.Shared))
	}
	return out
}

func mailboxOf(c command) [16]byte {
	switch c := c.(type) {
	case *MailboxDelete:
		return c.Mailbox
	case *KeyRecordPublish:
		return c.Mailbox
	case *SessionPut:
		return c.Mailbox
	case *MailboxSet:
		return c.Mailbox
	case *KeyringPut:
		return c.Mailbox
	case *LabelsPut:
		return c.Mailbox
	case *Move:
		return c.Mailbox
	case *Requeue:
		return c.Mailbox
	case *Prolong:
		return c.Mailbox
	case *Purge:
		return c.Mailbox
	case *Cancel:
		return c.Mailbox
	case *Send:
		return c.Mailbox
	case *Lease:
		return c.Mailbox
	case *Ack:
		return c.Mailbox
	case *Nack:
		return c.Mailbox
	case *NackError:
		return c.Mailbox
	case *Extend:
		return c.Mailbox
	case *Release:
		return c.Mailbox
	case *Expire:
		return c.Mailbox
	}
	panic("no mailbox")
}

func (t *twin) onBox(b *twinBox, c command, e *Entry, at []twinRecord, o *Outcome) {
	ready, leased := b.ready(), b.count(twinLeased)
	b.level = t.level(e.Index)
	wake := func() {
		b.advance()
		o.Ready, o.Held = b.ready(), b.count(twinLeased)+b.count(twinDelayed)
		o.Wake = o.Ready > ready || o.Ready > 0 && leased >= MaxResident && b.count(twinLeased) < MaxResident
	}
	switch c := c.(type) {
	case *MailboxDelete:
		delete(t.names, b.name)
		delete(t.boxes, c.Mailbox)
	case *KeyRecordPublish:
		o.Code = b.publish(c)
	case *SessionPut:
		for i := range c.Items {
			o.Codes = addCode(o.Codes, t.putSession(b, c.Principal, &c.Items[i]))
		}
	case *Send:
		stored := len(b.messages)
		b.full = false
		t.send(b, c, e, at, o)
		b.advance()
		o.Ready = b.ready()
		o.Wake = o.Ready > 0 && len(b.messages) > stored
	case *KeyringPut:
		o.Code = b.putKeyring(c)
	case *LabelsPut:
		o.Code = b.putLabels(c)
	case *MailboxSet:
		keys := slices.IndexFunc(c.Settings, func(s storage.Setting) bool { return s.Number == SettingKeys })
		if keys >= 0 && c.Settings[keys].Value != KeysCluster && b.set[SettingKeys] == KeysCluster && b.version > 0 {
			o.Code = CodePrecondition
			return
		}
		for _, s := range c.Settings {
			b.set[s.Number] = s.Value
		}
		if b.set[SettingKeys] != KeysCluster {
			b.keyring = storage.Keyring{}
		}
		o.Ready = b.ready()
		o.Wake = o.Ready > ready
	case *Lease:
		t.lease(b, c, o)
	case *Ack:
		t.each(b, c.Ranges, CodeLeaseLost, o, func(m *twinMessage) Code {
			switch {
			case m.heldBy(c.Lease, c.Principal):
				m.state, m.ackedBy, o.Receiver = twinDone, c.Lease, m.receiver
			case m.state != twinDone || m.ackedBy != c.Lease || m.ackedBy == [8]byte{}:
				return CodeLeaseLost
			}
			return CodeOK
		})
		wake()
	case *Nack:
		t.nack(b, c, o)
		wake()
	case *NackError:
		t.nackError(b, c, o)
		wake()
	case *Extend:
		t.each(b, c.Ranges, CodeLeaseLost, o, func(m *twinMessage) Code {
			if !m.heldBy(c.Lease, c.Principal) {
				return CodeLeaseLost
			}
			m.until = t.now + b.leaseMillis(c.LeaseMillis)
			o.Deadline = m.until
			if c.Alone && m.blame == storage.BlameNone {
				m.blame = storage.BlameAlone
			}
			return CodeOK
		})
		wake()
	case *Release:
		for _, m := range b.messages {
			if m.state == twinLeased && m.receiver == c.Receiver && (c.Principal == "" || m.principal == c.Principal) {
				t.back(b, m, twinReady, 0)
			}
		}
		wake()
	case *Move:
		t.each(b, c.Ranges, CodeNotFound, o, func(m *twinMessage) Code {
			if m.state != twinDead {
				return CodeNotFound
			}
			m.Failures, m.first, m.last, m.handedBack = 0, 0, 0, false
			if c.To == MoveReady && t.past(m.NotAfterMinutes) {
				b.end(m, &b.ended.Expired)
				return CodeNotFound
			}
			if c.To == MoveReady {
				t.back(b, m, twinReady, 0)
			} else {
				m.state = twinDone
			}
			return CodeOK
		})
		wake()
	case *Requeue: // the generator makes one range
		t.each(b, c.Ranges, CodeNotFound, o, func(m *twinMessage) Code {
			sealed := c.SealedMinutes[m.Seq-c.Ranges[0].First]
			if m.state == twinDead && t.past(m.NotAfterMinutes) {
				b.end(m, &b.ended.Expired)
			}
			if m.state != twinDead || m.parked && sealed == 0 {
				return CodeNotFound
			}
			if m.parked {
				m.NotAfterMinutes = max(m.NotAfterMinutes, sealed)
			}
			m.state, m.Failures, m.first, m.last, m.handedBack = twinReady, 0, 0, 0, false
			return CodeOK
		})
		wake()
	case *Prolong:
		t.prolong(b, c, o)
	case *Purge:
		b.purge(c, o)
		wake()
	case *Cancel:
		cancel := func(m *twinMessage) Code {
			if m.state != twinDelayed || m.Attempts > 0 {
				return CodeNotFound
			}
			m.state = twinDone
			return CodeOK
		}
		if len(c.Ranges) > 0 {
			t.each(b, c.Ranges, CodeNotFound, o, cancel)
		}
		for _, id := range c.IDs {
			code := CodeNotFound
			for _, m := range b.messages {
				if m.sender == c.Principal && m.id == id && id != ([16]byte{}) {
					if cancel(m) == CodeOK {
						code = CodeOK
					}
				}
			}
			o.Codes = addCode(o.Codes, code)
		}
		wake()
		o.Wake = false
	case *Expire:
		atWork := map[twinReceiver][]*twinMessage{}
		t.each(b, c.Ranges, CodeNotDue, o, func(m *twinMessage) Code {
			if m.state != twinLeased && m.state != twinDelayed || m.until > t.now {
				return CodeNotDue
			}
			if m.state == twinLeased && !b.paused(PauseReceiving) {
				if delay := t.lapse(b, c.Mailbox, m, atWork); delay > 0 {
					if !m.justFailed || uint64(m.Failures) < b.setting(SettingFailures, 20) {
						o.Deadline = min(cmp.Or(o.Deadline, t.now+delay), t.now+delay)
					}
					t.back(b, m, twinDelayed, t.now+delay)
					return CodeOK
				}
			}
			t.back(b, m, twinReady, 0)
			return CodeOK
		})
		wake()
	}
}

// lapse counts what the end of its lease costs a message, and returns its delay.
func (t *twin) lapse(b *twinBox, id [16]byte, m *twinMessage, known map[twinReceiver][]*twinMessage) int64 {
	b.forgetWorkOrder(m)
	first, most := b.setting(SettingBackOff, 1000), b.setting(SettingBackOffMost, 300_000)
	if m.blame == storage.BlameAlone {
		t.fail(b, m)
		return int64(first)
	}
	atWork := m.workers == 0 || slices.Contains(b.atWork(known, m), m)
	if !atWork && (b.level < 6 || m.blame == storage.BlameUnknown) {
		m.Attempts--
	}
	switch {
	case m.blame == storage.BlameNone, m.blame == storage.BlameShared && !atWork:
		if m.Crashes < 3 {
			m.Crashes++
		}
	case !atWork:
	case m.blame == storage.BlameUnknown:
		t.fail(b, m)
	default:
		if m.Crashes++; m.Crashes > 5 {
			t.fail(b, m)
		}
		if m.Crashes > 1 {
			return suspectDelay(id, m.Seq, m.Crashes, first, most)
		}
	}
	return 0
}

// delivered returns a message as a lease command lists it.
func (b *twinBox) delivered(m *twinMessage) Delivery {
	d := m.Delivery
	if b.setting(SettingFailures, 20) < 1_000_000 {
		d.Stage = [...]Stage{2: 1, 3: 2, 4: 2, 5: 2, 6: 3}[min(m.Crashes, 6)]
	}
	d.LastTry = uint64(m.Failures)+1 >= b.setting(SettingFailures, 20)
	return d
}

type twinReceiver struct {
	principal string
	receiver  [16]byte
}

// atWork returns what the receiver of a message was handling when its lease ran out. The first time in a command, it
// notes in the receiver's other leases that their messages only waited.
func (b *twinBox) atWork(known map[twinReceiver][]*twinMessage, of *twinMessage) []*twinMessage {
	who := twinReceiver{of.principal, of.receiver}
	if all, ok := known[who]; ok {
		return all
	}
	var all []*twinMessage
	held := slices.DeleteFunc(slices.Clone(b.messages), func(m *twinMessage) bool {
		return m.state != twinLeased || m.principal != of.principal || m.receiver != of.receiver
	})
	if of.workers > 0 {
		all = held[:min(len(held), of.workers)]
		for _, m := range held {
			if m.workers > 0 && !slices.ContainsFunc(all, func(w *twinMessage) bool { return w.lease == m.lease }) {
				m.workers = -1
			}
		}
	}
	known[who] = all
	return all
}

func (b *twinBox) leaseMillis(asked uint32) int64 {
	switch {
	case asked == 0:
		return int64(b.setting(SettingLease, 30_000))
	case asked < 1_000:
		return 1_000
	case asked > 12*3_600_000:
		return 12 * 3_600_000
	}
	return int64(asked)
}

func (m *twinMessage) heldBy(lease [8]byte, principal string) bool {
	return m.state == twinLeased && m.lease == lease && m.principal == principal
}

// fail counts a failure. back must then be called: it makes the message dead if it has failed too often.
func (t *twin) fail(b *twinBox, m *twinMessage) {
	m.Failures, m.justFailed = m.Failures+1, true
	t.failed(b, m)
}

func (t *twin) failed(b *twinBox, m *twinMessage) {
	if b.level >= 3 {
		m.last = t.now / 1000
		m.first = cmp.Or(m.first, m.last)
	}
}

func (t *twin) back(b *twinBox, m *twinMessage, to twinState, until int64) {
	failed := m.justFailed && uint64(m.Failures) >= b.setting(SettingFailures, 20)
	m.justFailed = false
	if m.state == twinLeased && b.level >= 4 {
		blameless := m.Failures == m.atLease.Failures && m.Crashes <= m.atLease.Crashes
		m.handedBack = blameless && (to == twinDelayed || m.handedBack)
	}
	switch {
	case t.past(m.NotAfterMinutes):
		t.expire(b, m)
	case failed || to == twinDead:
		m.state, m.Crashes = twinDead, 0
		if b.level >= 3 || m.parked {
			m.NotAfterMinutes = t.deadUntil(b)
		}
	default:
		m.state, m.until = to, until
	}
	if m.state != twinDelayed {
		m.id = [16]byte{}
	}
	m.parked = m.parked || b.level >= 3 && (m.state == twinDead || m.state == twinDelayed)
}

func (t *twin) deadUntil(b *twinBox) uint32 {
	return uint32((t.now + int64(b.setting(SettingDeadKeep, 14*86_400_000)) + 59_999) / 60_000)
}

// each calls fn with the messages in ranges. After each page, it makes the page forget acks, as the machine does.
func (t *twin) each(b *twinBox, ranges []SeqRange, missing Code, o *Outcome, fn func(*twinMessage) Code) {
	kept := b.head / 256
	if kept > 0 {
		kept--
	}
	end := uint64(len(b.messages)) // the highest number that a message has
	for _, r := range ranges {
		for seq := r.First; seq < r.First+uint64(r.Count); seq++ {
			if seq > end || seq/256 < kept && b.messages[seq-1].state == twinDone {
				o.Codes = addCode(o.Codes, missing)
				continue
			}
			o.Codes = addCode(o.Codes, fn(b.messages[seq-1]))
			if seq%256 == 255 || seq == end || seq+1 == r.First+uint64(r.Count) {
				b.forget(seq / 256)
			}
		}
	}
}

func (b *twinBox) forget(page uint64) {
	var ids [][8]byte
	for _, m := range b.messages {
		if m.Seq/256 == page && m.ackedBy != [8]byte{} && !slices.Contains(ids, m.ackedBy) {
			ids = append(ids, m.ackedBy)
		}
	}
	if len(ids) <= 32 {
		return
	}
	for _, m := range b.messages {
		if m.Seq/256 == page && slices.Contains(ids[:16], m.ackedBy) {
			m.ackedBy = [8]byte{}
		}
	}
}

func (t *twin) create(owner string, item MailboxCreateItem) Code {
	if b := t.boxes[item.ID]; b != nil {
		if b.name == item.Name && b.owner == owner {
			return CodeOK
		}
		return CodeExists
	}
	if _, taken := t.names[item.Name]; taken {
		return CodeExists
	}
	t.names[item.Name] = item.ID
	t.boxes[item.ID] = &twinBox{
		name: item.Name, owner: owner, head: 1,
		sessions: map[[16]byte]twinSession{}, live: map[twinSender][]uint32{},
		producers: map[twinProducerID]*twinProducer{}, keyed: map[twinKeyedID]*twinKeyed{},
		kept: map[twinKeyedID]*twinKeyed{}, set: map[uint8]uint64{},
		all: &t.ended,
	}
	return CodeOK
}

func (t *twin) createWithKeys(c *CreateWithKeys, item MailboxWithKeys) Code {
	before := t.boxes[item.ID]
	if before != nil && before.version == 0 {
		return CodeExists
	}
	if code := t.create(c.Principal, item.MailboxCreateItem); code != CodeOK || before != nil {
		return code
	}
	b := t.boxes[item.ID]
	b.version, b.hash, b.identity = 1, item.Hash, c.Identity
	for _, s := range item.Settings {
		b.set[s.Number] = s.Value
	}
	if len(item.Keyring) > 0 {
		b.keyring = storage.Keyring{Version: 1, Sealed: item.Keyring}
	}
	return CodeOK
}

func (b *twinBox) publish(c *KeyRecordPublish) Code {
	switch {
	case b.owner != c.Principal:
		return CodeNotOwner
	case c.Version == b.version && c.Hash == b.hash:
		return CodeOK
	case c.Version != b.version+1 || c.Previous != b.hash:
		return CodePrecondition
	case b.level >= 3 && b.version > 0 && c.Identity != b.identity:
		return CodeNotOwner
	}
	b.version, b.hash, b.identity = c.Version, c.Hash, c.Identity
	return CodeOK
}

func (b *twinBox) putKeyring(c *KeyringPut) Code {
	same := c.Version == b.keyring.Version && string(c.Keyring) == string(b.keyring.Sealed)
	switch {
	case b.owner != c.Principal:
		return CodeNotOwner
	case b.set[SettingKeys] != KeysCluster || !same && c.Version != b.keyring.Version+1:
		return CodePrecondition
	}
	b.keyring = storage.Keyring{Version: c.Version, Sealed: c.Keyring}
	return CodeOK
}

func (b *twinBox) putLabels(c *LabelsPut) Code {
	fits := string(c.Labels) == b.labels || c.Previous == sha256.Sum256([]byte(b.labels))
	switch {
	case b.owner != c.Principal:
		return CodeNotOwner
	case b.version == 0 || c.Identity != b.identity || !fits:
		return CodePrecondition
	}
	b.labels = string(c.Labels)
	return CodeOK
}

func (t *twin) day() int64 { return t.now / 86_400_000 }

func (t *twin) putSession(b *twinBox, principal string, item *SessionItem) Code {
	notAfter := int64(item.NotAfterMinutes) * 60_000
	if notAfter <= t.now || notAfter > t.now+86_400_000+300_000 {
		return CodeExpired
	}
	if s, ok := b.sessions[item.ID]; ok && (s.byNeed || s.day >= t.day()-1) {
		if s.principal != principal {
			return CodeSessionUnknown
		}
		return CodeOK
	}
	if b.level >= 3 {
		b.sessions[item.ID] = twinSession{principal, t.day(), item.NotAfterMinutes, true}
		return CodeOK
	}
	live := 0
	for _, day := range []int64{t.day(), t.day() - 1} {
		for _, m := range b.live[twinSender{principal, day}] {
			if !t.past(m) {
				live++
			}
		}
	}
	if live >= 64 {
		return CodeSessionLimit
	}
	key := twinSender{principal, t.day()}
	b.live[key] = append(b.live[key], item.NotAfterMinutes)
	b.sessions[item.ID] = twinSession{principal, t.day(), item.NotAfterMinutes, false}
	return CodeOK
}

func (t *twin) window() int64 { return t.now / 600_000 }

func (t *twin) send(b *twinBox, c *Send, e *Entry, at []twinRecord, o *Outcome) {
	codes := map[[16]byte]Code{}
	for i := range c.NewSessions {
		codes[c.NewSessions[i].ID] = t.putSession(b, c.Principal, &c.NewSessions[i])
	}
	for i := range c.Items {
		it, length := &c.Items[i], at[i].own.Length+at[i].shared.Length
		seq, duplicate, code := t.sendOne(b, c, it, uint64(length), codes)
		if code == CodeOK && !duplicate {
			seq = uint64(len(b.messages)) + 1
			m := &twinMessage{state: twinReady, Delivery: Delivery{
				Seq: seq, Index: e.Index, Term: e.Term, Offset: at[i].own.Offset, Length: length, Shared: at[i].shared,
				Digest: it.Digest, StoredMillis: t.now, Epoch: it.Epoch, NotAfterMinutes: t.notAfter(b, it),
			}}
			m.session, m.senderTTL = c.Sessions[it.Session], b.level >= 4 && len(it.Options) > 0
			if it.DueMillis > t.now {
				m.state, m.until, m.parked = twinDelayed, it.DueMillis, true
				m.sender, m.id = c.Principal, it.ID
				if !it.Keyed {
					m.id = [16]byte(binary.BigEndian.AppendUint64(c.Producer[:], it.Counter))
				}
				for _, before := range b.messages {
					if before.sender == m.sender && before.id == m.id {
						before.id = [16]byte{}
					}
				}
				o.Deadline = min(cmp.Or(o.Deadline, m.until), m.until)
			}
			if it.Rules != nil {
				m.rules, m.parked = *it.Rules, true
			}
			b.forgetPassed()
			b.messages = append(b.messages, m)
			t.rememberSent(b, c, it, seq)
		}
		n := len(o.Sends) - 1
		if n >= 0 && o.Sends[n].Code == code && o.Sends[n].Duplicate == duplicate &&
			(code != CodeOK || o.Sends[n].Seq+uint64(o.Sends[n].Count) == seq) {
			o.Sends[n].Count++
		} else {
			o.Sends = append(o.Sends, SendRun{1, code, duplicate, seq})
		}
	}
}

func (t *twin) notAfter(b *twinBox, it *SendItem) uint32 {
	if life := b.set[SettingLife]; life != 0 && life != 14*86_400_000 {
		return min(it.NotAfterMinutes, uint32((t.now+int64(life)+59_999)/60_000))
	}
	return it.NotAfterMinutes
}

func (t *twin) sendOne(b *twinBox, c *Send, it *SendItem, size uint64, codes map[[16]byte]Code,
) (uint64, bool, Code) {
	p := &twinProducer{}
	if it.Keyed {
		k := b.keyed[twinKeyedID{c.Principal, it.ID}]
		if k == nil || k.window < t.window()-1 {
			k = b.kept[twinKeyedID{c.Principal, it.ID}] // its window is the last day on which it is known
			if k != nil && (k.window < t.day() || b.setting(SettingDedupWindow, 600_000) == 600_000) {
				k = nil
			}
		}
		if k != nil {
			if k.tag != it.Tag {
				return 0, false, CodeIDConflict
			}
			return k.seq, true, CodeOK
		}
	} else {
		id := twinProducerID{c.Principal, c.Producer}
		p = b.producers[id]
		if p == nil || p.window < t.window()-1 {
			p = &twinProducer{seqs: map[uint64]uint64{}}
			b.producers[id] = p
		}
		p.window = t.window()
		p.floor = max(p.floor, c.Lowest)
		for counter := range p.seqs {
			if counter < p.floor {
				delete(p.seqs, counter)
			}
		}
		if it.Counter < p.floor {
			return 0, false, CodeTooOld
		}
		if seq, ok := p.seqs[it.Counter]; ok {
			return seq, true, CodeOK
		}
	}
	session := c.Sessions[it.Session]
	s, ok := b.sessions[session]
	switch {
	case codes[session] != CodeOK:
		return 0, false, codes[session]
	case !ok || !s.byNeed && s.day < t.day()-1 || s.principal != c.Principal,
		int64(s.notAfter)*60_000+300_000 < t.now:
		return 0, false, CodeSessionUnknown
	case t.past(it.NotAfterMinutes) || int64(it.NotAfterMinutes)*60_000 > t.now+14*86_400_000+300_000:
		return 0, false, CodeExpired
	case it.DueMillis >= int64(t.notAfter(b, it))*60_000:
		return 0, false, CodeEndsBeforeDue
	case !it.Keyed && len(p.runs()) >= MaxProducerRuns:
		return 0, false, CodeProducerWindow
	case !slices.Contains(b.epochs(), it.Epoch) && len(b.epochs()) >= 64:
		return 0, false, CodeEpochLimit
	case b.paused(PauseSending):
		return 0, false, CodePaused
	case b.set[SettingMaxBytes] != 0 && size > b.set[SettingMaxBytes]:
		return 0, false, CodeTooLarge
	case b.full || !t.makeRoom(b, size):
		b.full = true
		return 0, false, CodeFull
	}
	return 0, false, CodeOK
}

// makeRoom removes what has expired and then, if that is set and enough, the oldest messages that nobody has leased.
func (t *twin) makeRoom(b *twinBox, size uint64) bool {
	messages, bytes := cmp.Or(b.set[SettingMaxMessages], 1<<60), cmp.Or(b.set[SettingMaxBytes], 1<<60)
	held := func(only twinState) (n, sum uint64) {
		for _, m := range b.messages {
			if m.state != twinDone && (only == "" || m.state == only) {
				n, sum = n+1, sum+uint64(m.Length)
			}
		}
		return n, sum
	}
	for _, m := range b.messages {
		n, sum := held("")
		if n < messages && sum+size <= bytes {
			return true
		}
		if m.state == twinDone || m.state == twinLeased {
			continue
		}
		if t.past(m.NotAfterMinutes) && !b.diesOnExpiry(m) {
			b.end(m, &b.ended.Expired)
			continue
		}
		leased, leasedBytes := held(twinLeased)
		if b.set[SettingOverflow] != OverflowDropOldest || leased >= messages || leasedBytes+size > bytes {
			return false
		}
		b.end(m, &b.ended.Dropped)
	}
	n, sum := held("")
	return n < messages && sum+size <= bytes
}

// empty says why a lease brought nothing.
func (b *twinBox) empty(c *Lease) Empty {
	ready, others := false, false
	for _, m := range b.messages {
		if m.state == twinReady {
			wanted := c.EpochLow <= m.Epoch && m.Epoch <= c.EpochHigh
			ready, others = ready || wanted, others || !wanted
		}
	}
	for _, r := range []struct {
		is  bool
		why Empty
	}{
		{b.paused(PauseReceiving), EmptyPaused}, {b.count(twinLeased) >= MaxResident, EmptyLimit},
		{ready, EmptyNotSaid}, {others, EmptyNoKey}, {b.count(twinLeased) > 0, EmptyLeased},
		{b.count(twinDelayed) > 0, EmptyDelayed}, {b.count(twinDead) > 0, EmptyDead},
	} {
		if r.is {
			return r.why
		}
	}
	return EmptyNothing
}

func (p *twinProducer) runs() (starts []uint64) {
	for counter, seq := range p.seqs {
		if before, ok := p.seqs[counter-1]; !ok || counter == 0 || before != seq-1 {
			starts = append(starts, counter)
		}
	}
	return starts
}

func (t *twin) rememberSent(b *twinBox, c *Send, it *SendItem, seq uint64) {
	if it.Keyed {
		if window := b.setting(SettingDedupWindow, 600_000); window > 600_000 {
			b.kept[twinKeyedID{c.Principal, it.ID}] = &twinKeyed{(t.now + int64(window)) / 86_400_000, seq, it.Tag}
		}
		b.keyed[twinKeyedID{c.Principal, it.ID}] = &twinKeyed{t.window(), seq, it.Tag}
	} else {
		b.producers[twinProducerID{c.Principal, c.Producer}].seqs[it.Counter] = seq
	}
}

func (t *twin) lease(b *twinBox, c *Lease, o *Outcome) {
	defer func() {
		b.advance()
		o.Ready = b.ready()
	}()
	o.Lease = c.Lease
	if t.repeat(b, c, o) {
		return
	}
	defer func() {
		if len(o.Deliveries) == 0 && o.Code == CodeOK {
			o.Empty = b.empty(c)
		}
	}()
	for _, m := range b.messages {
		if m.state == twinLeased && m.lease == c.Lease && !m.spilled {
			o.Code = CodeLeaseConflict
			return
		}
	}
	if b.paused(PauseReceiving) {
		return
	}
	room := MaxResident - int(b.count(twinLeased))
	left := min(int(c.MaxMessages), room)
	if left == 0 {
		return
	}
	bytesLeft := c.MaxBytes
	highest := uint64(0)
	for m := range b.inLeaseOrder(c) {
		if c.Blame == storage.BlameShared && b.mustWait(m) || b.isolatesElsewhere(c, m) {
			most := uint64(min(b.leaseMillis(0), 10_000)) + 2*b.count(twinDelayed)
			o.More = true
			delay := pseudoRandom(c.Mailbox, m.Seq, codec.AppendU64(nil, uint64(t.now)), most)
			t.back(b, m, twinDelayed, t.now+delay)
			continue
		}
		if t.past(m.NotAfterMinutes) {
			t.expire(b, m)
			continue
		}
		if uint64(m.Length) > bytesLeft && len(o.Deliveries) > 0 {
			break
		}
		bytesLeft -= min(bytesLeft, uint64(m.Length))
		left--
		m.state, m.lease, m.principal = twinLeased, c.Lease, c.Principal
		m.receiver, m.attempt, m.until = c.Receiver, c.Attempt, t.now+b.leaseMillis(c.LeaseMillis)
		m.Attempts++
		m.workers, m.blame = int(c.Workers), c.Blame
		b.spill(m)
		o.Deadline = m.until
		o.Deliveries = append(o.Deliveries, b.delivered(m))
		if m.rules.Priority == storage.PriorityNormal {
			highest = max(highest, m.Seq)
		}
		m.atLease = m.Delivery
		if left == 0 {
			break
		}
	}
	if b.level >= 3 {
		t.leaveBehind(b, highest)
	}
}

// spill decides whether a new lease of a message is spilled. The twin knows only the case that no lease fits in memory.
func (b *twinBox) spill(m *twinMessage) {
	apart := m.blame == storage.BlameNone && m.Crashes >= 2 ||
		m.blame == storage.BlameShared && b.delivered(m).Stage != StageNone
	m.spilled = spillFrom == 0 && b.level >= 6 && !apart
	m.parked = m.parked || m.spilled
	if m.spilled && m.workers != storage.NoneAtWork {
		m.workers = 0
	}
}

// isolatesElsewhere reports whether a message is a suspect that has to wait for another isolating receiver.
func (b *twinBox) isolatesElsewhere(c *Lease, m *twinMessage) bool {
	if b.level < 6 || c.Blame != storage.BlameNone || m.Crashes < 2 {
		return false
	}
	for _, o := range b.messages {
		isolates := o.blame == storage.BlameNone || o.blame == storage.BlameAlone
		own := o.receiver == c.Receiver && o.principal == c.Principal
		if o.state == twinLeased && o.Crashes >= 2 && isolates && !own {
			return true
		}
	}
	return false
}

// mustWait reports whether a message is a suspect that cannot join those that are leased.
func (b *twinBox) mustWait(m *twinMessage) bool {
	stage, leased := b.delivered(m).Stage, 0
	if stage == StageNone {
		return false
	}
	for _, o := range b.messages {
		if o.state == twinLeased && o.blame == storage.BlameShared && o.Crashes >= 2 {
			if leased++; leased == 100 || stage == StageTrial || b.delivered(o).Stage != stage {
				return true
			}
		}
	}
	return false
}

// parkStragglers sets parked what keeps the head more than farBehind pages behind a number: at most 4,096 messages or
// 64 pages.
func (t *twin) leaveBehind(b *twinBox, number uint64) {
	b.advance()
	for left := 4096; left > 0 && b.head/256+farBehind < number/256; left -= 64 {
		page := b.head / 256
		for _, m := range b.messages[b.head-1 : page*256+255] {
			if m.state != twinDone && !m.parked {
				if m.parked = true; m.state == twinDead {
					m.NotAfterMinutes = t.deadUntil(b)
				}
				left--
			}
		}
		b.advance()
	}
}

func (t *twin) repeat(b *twinBox, c *Lease, o *Outcome) bool {
	if c.Attempt == [16]byte{} {
		return false
	}
	held := map[[8]byte][]*twinMessage{}
	for _, m := range b.messages {
		if m.state == twinLeased && m.attempt == c.Attempt && m.principal == c.Principal && m.receiver == c.Receiver {
			held[m.lease] = append(held[m.lease], m)
		}
	}
	var ids [][8]byte
	for id, messages := range held {
		if !slices.ContainsFunc(messages, func(m *twinMessage) bool { return m.until <= t.now }) {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return false
	}
	o.Lease = slices.MinFunc(ids, func(a, b [8]byte) int { return bytes.Compare(a[:], b[:]) })
	for _, m := range held[o.Lease] {
		o.Deliveries = append(o.Deliveries, b.delivered(m))
	}
	o.Deadline = slices.MinFunc(held[o.Lease],
		func(a, b *twinMessage) int { return cmp.Compare(a.until, b.until) }).until
	return true
}

func (t *twin) nack(b *twinBox, c *Nack, o *Outcome) {
	t.each(b, c.Ranges, CodeLeaseLost, o, func(m *twinMessage) Code {
		if !m.heldBy(c.Lease, c.Principal) {
			return CodeLeaseLost
		}
		o.Receiver = m.receiver
		to, until := twinReady, int64(0)
		if c.DelayMillis > 0 {
			to, until = twinDelayed, t.now+min(int64(c.DelayMillis), 12*3_600_000)
		}
		if m.blame == storage.BlameAlone && c.Reason != NackRelease {
			m.Crashes = 0
		}
		switch c.Reason {
		case NackBadSeal:
			to = twinDead
			t.failed(b, m)
		case NackReject:
			t.fail(b, m)
		case NackFinal:
			to = twinDead
			t.fail(b, m)
		case NackRelease:
			m.Attempts--
		}
		dies := to == twinDead || m.justFailed && uint64(m.Failures) >= b.setting(SettingFailures, 20)
		if to == twinDelayed && !dies {
			o.Deadline = until
		}
		if t.back(b, m, to, until); dies {
			return CodeDied
		}
		return CodeOK
	})
}

func (t *twin) tick(level int) {
	for _, b := range t.boxes {
		b.level = level
		for _, m := range b.messages {
			ended := int64(m.NotAfterMinutes/10+1)*600_000 <= t.now
			if ended && m.state != twinDone && m.state != twinLeased {
				t.expire(b, m)
			}
		}
		b.advance()
		b.forgetPassed()
	}
}
