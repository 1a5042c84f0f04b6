package server

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// timeToLive is the default TTL that senders give a message. The state machine enforces a shorter TTL of the mailbox.
const timeToLive = schema.DefaultTTLMillis * time.Millisecond

// clockSkewMinutes is how far a message's expiry time may differ from this node's time plus the TTL. The node cannot
// correct the expiry time, because the seal authenticates it.
const clockSkewMinutes = 5

// handleSend decodes a send request and proposes its messages. The reply follows when the command has been applied.
func (c *conn) handleSend(request uint32, payload []byte) error {
	c.server.traffic.markActive()
	m := &c.decoded.send
	if err := m.Decode(payload); err != nil {
		return err
	}
	done := &sendDone{conn: c, request: request}
	if err := c.proposeSend(m, c.newIntake(), done); err != nil {
		done.fail(err)
	}
	return nil
}

// intake is what the sends of one request have in common, so that they share its allocations and readings of clocks.
type intake struct {
	on      grantsState // taken before any decision, so that stands notices every later removal of a permission
	stands  func() bool
	append  func(dst []byte) []byte // appends the connection's command
	group   *mailGroup
	minutes uint32 // the time of group
}

// newIntake records the current state of the grants for the sends of one request.
func (c *conn) newIntake() *intake {
	on := c.server.readGrantsState()
	return &intake{
		on: on, stands: func() bool { return c.server.grantsUnchanged(on) }, append: c.decoded.command.Append,
	}
}

// nowMinutes returns the group's time in Unix minutes.
func (g *mailGroup) nowMinutes() uint32 { return uint32(g.NowMillis() / 60_000) }

// proposeSend checks a send, proposes its command and wakes waiting receivers. The command is appended to the group's
// open entry directly from the frame, which is the only copy of the bodies. Unless proposeSend returns an error, done
// receives the outcome.
func (c *conn) proposeSend(m *wire.Send, in *intake, done *sendDone) error {
	g, err := c.server.requireSlotLeader(m.Mailbox.Slot)
	done.group = g
	if err != nil {
		return err
	}
	if err := c.server.mayStore(g); err != nil {
		return err
	}
	if in.group != g {
		in.group, in.minutes = g, g.nowMinutes()
	}
	u, err := c.lookUpAccess(g, m.Mailbox.ID)
	if err == nil {
		err = u.mayByID(in.on, wire.ActionSend)
	}
	if err != nil {
		return err
	}
	mb := u.mailbox
	command := &c.decoded.command
	done.stat = u.isAllowed(machine.ActionStat)
	if err := c.buildSendCommand(command, m, &u, in.minutes, done); err != nil {
		return err
	}
	if err := c.server.sessions.admitSessions(c.principal, mb.ID, len(command.NewSessions)); err != nil {
		return err
	}
	if len(command.Items) == 0 {
		done.Done(&machine.Outcome{}, nil)
		return nil
	}
	reserved := g.reserveReplies(command, m, mb, done.refused)
	add := func(stands func() bool) error { return g.Propose(stands, node.NewCommand(in.append, done)) }
	if err = add(in.stands); err == node.ErrMoved {
		err = c.proposeAuthorized(func() error { return u.may(wire.ActionSend) }, add)
	}
	if err != nil {
		return err
	}
	if len(reserved) > 0 {
		g.offerReserved(reserved)
	}
	// Wake receivers that wait already: their lease command then goes into the same entry, and a delivery costs one
	// commit instead of two.
	busy := done.many != nil && len(done.many.sends) > fewSends
	if busy && !g.waits.hasTakers(mb.ID) {
		return nil
	}
	if ready := countUndelayed(command); ready > 0 && machine.DeliversFreely(mb) {
		if busy {
			g.waits.wakeListed(mb.ID, ready)
		} else {
			g.waits.wake(mb.ID, ready)
		}
	}
	return nil
}

// countUndelayed counts the messages that have no delay.
func countUndelayed(command *machine.Send) (n uint64) {
	for i := range command.Items {
		if command.Items[i].DueMillis == 0 && !command.Items[i].Link.IsPiece() {
			n++
		}
	}
	return n
}

// buildSendCommand converts a send into a command. It omits the items that this node rejects without the state machine,
// and records them in done.
func (c *conn) buildSendCommand(command *machine.Send, m *wire.Send, u *mailboxAccess, nowMinutes uint32,
	done *sendDone) error {
	if err := c.checkUpToDate(u, m, nowMinutes); err != nil {
		return err
	}
	g, mb := done.group, u.mailbox
	if err := c.admitGrowth(g, m, mb); err != nil {
		return err
	}
	ceiling, err := c.admitUnderQuota(g, m, mb)
	if err != nil {
		return err
	}
	allowed, bill, wait, err := c.admitUnderRateLimits(m, mb)
	if err != nil {
		return err
	}
	done.bill = bill
	if machine.Strict(mb) {
		done.answer.SetStrict()
	}
	*command = machine.Send{
		Principal: c.principal, Mailbox: mb.ID, Producer: m.Producer, Lowest: m.LowestUnanswered,
		NewSessions: command.NewSessions[:0], Sessions: command.Sessions[:0], Items: command.Items[:0],
	}
	if err := c.addSessions(command, m, mb, g); err != nil {
		return err
	}
	life, headers := sealedTTL(mb), c.decoded.headers[:0]
	var refused machine.Refusals
	for i := range allowed {
		item := &m.Items[i]
		due, code := dueMillis(item)
		if code == wire.CodeOK {
			code = c.checkItem(item, life, nowMinutes)
		}
		if code == wire.CodeOK && item.Header.Epoch == wire.ReceiptEpoch && machine.AcceptsReceipts(mb) {
			code = wire.CodeBadRequest // It would be delivered with the cluster's receipts.
		}
		var link *machine.Link
		var rules *storage.Rules
		if code == wire.CodeOK && len(item.Header.Options) > 0 {
			link, code = checkLink(item, mb, due)
			if code == wire.CodeOK {
				if rules, err = g.rulesOf(&item.Header); err == nil {
					rules, err = c.addReceiptRequest(rules, &item.Header, mb)
				}
				code = itemCode(err)
			}
		}
		if code == wire.CodeOK && (item.Keyed || len(item.Options) > 0) {
			code = c.checkDedup(g, item, mb, link)
		}
		if code == wire.CodeOK && refused.Precede(rules) && !link.IsPiece() {
			code = wire.CodePredecessorFailed
		}
		if code != wire.CodeOK {
			done.refuseItem(i, code, nowMinutes)
			if key, ordered := item.Header.OrderingKey(); !linkOf(&item.Header).IsPiece() {
				refused.Add(key, ordered, machine.Strict(mb))
			}
			continue
		}
		start := len(headers)
		headers = wire.AppendClearHeader(headers, &item.Header)
		header := headers[start:len(headers):len(headers)]
		out := machine.SendItem{
			Keyed: item.Keyed, Session: item.Session, Epoch: item.Header.Epoch,
			NotAfterMinutes: item.Header.NotAfterMinutes, DueMillis: due, Link: link, Rules: rules,
			Digest: machine.RecordDigest(header, item.Sealed), Header: header, Sealed: item.Sealed,
		}
		if len(item.Options) > 0 || ceiling != 0 || link != nil {
			c.addItemOptions(&out, item, mb, ceiling, nowMinutes)
		}
		if item.Keyed {
			out.ID, out.Tag = item.Header.ID, item.BodyTag
		} else {
			out.Counter = item.Header.Counter()
		}
		command.Items = append(command.Items, out)
	}
	done.refuseOverRate(allowed, len(m.Items), wait, nowMinutes)
	c.decoded.headers = headers[:0]
	return nil
}

// addItemOptions sets the TTL, quota and deduplication options of a command's item, in the order of their tags.
func (c *conn) addItemOptions(out *machine.SendItem, item *wire.SendItem, mb *storage.Mailbox, ceiling uint64,
	nowMinutes uint32,
) {
	if len(item.Options) > 0 && !out.Link.IsPiece() && senderSetsTTL(item, mb) {
		out.Options = machine.SenderTTLOptions
	}
	if ttl, ok := findReplyTTL(item, out, mb); ok {
		out.NotAfterMinutes = min(out.NotAfterMinutes, nowMinutes+ttl)
		out.Options = machine.SenderTTLOptions // Its expiry then makes no dead letter.
	}
	if ceiling != 0 || out.Link != nil {
		c.server.storageQuotas.AddTerms(out, mb, ceiling)
	}
	if id, ok := item.DedupID(); ok {
		out.Options = machine.AddDedupID(out.Options, [16]byte(id))
	}
}

// addSessions adds the sessions of a send to its command.
func (c *conn) addSessions(command *machine.Send, m *wire.Send, mb *storage.Mailbox, g *mailGroup) error {
	for i := range m.Sessions {
		s := &m.Sessions[i]
		command.Sessions = append(command.Sessions, s.ID)
		if s.Init == nil {
			continue
		}
		item, err := g.sealSessionItem(mb, s, wire.Origin{Principal: c.principal, Lineage: m.Lineage()})
		if err != nil {
			return err
		}
		command.NewSessions = append(command.NewSessions, item)
	}
	return nil
}

// refuseOverRate refuses the items after those that the rate limits have allowed.
func (d *sendDone) refuseOverRate(allowed, items int, wait time.Duration, nowMinutes uint32) {
	for i := allowed; i < items; i++ {
		d.refuseItem(i, wire.CodeRateLimited, nowMinutes)
		d.answer.RetryAfterMillis = waitMillis(wait)
	}
}

// sealedTTL returns the TTL with which messages and receipts for a mailbox are dated.
func sealedTTL(mb *storage.Mailbox) time.Duration {
	if mb.SignedTTL == nil {
		return timeToLive
	}
	return millis(machine.SettingsOf(mb)[machine.SettingLife])
}

// senderSetsTTL reports whether the sender has chosen a TTL that the mailbox's TTL does not shorten.
func senderSetsTTL(item *wire.SendItem, mb *storage.Mailbox) bool {
	ttl := item.Life()
	return ttl != 0 && ttl <= millis(machine.SettingsOf(mb)[machine.SettingLife])
}

// dueMillis returns when a message is due, or 0 if it has no delay.
func dueMillis(item *wire.SendItem) (int64, wire.Code) {
	if item.Header.Needs()&wire.CapDelay == 0 {
		return 0, wire.CodeOK
	}
	due, err := item.DueMillis()
	if err != nil {
		return 0, wire.CodeBadRequest
	}
	return due, wire.CodeOK
}

// checkItem rejects items for reasons that do not depend on replicated state. most is the maximum TTL that senders may
// give a message. Senders that are unaware of a TTL above 14 days use 14 days.
func (c *conn) checkItem(item *wire.SendItem, most time.Duration, nowMinutes uint32) wire.Code {
	minutes := int64(item.Header.NotAfterMinutes) - int64(nowMinutes)
	life := most
	if len(item.Options) > 0 && item.Life() != 0 {
		life = min(life, item.Life())
	} else if minutes <= int64(timeToLive/time.Minute)+clockSkewMinutes {
		life = timeToLive
	}
	skew := minutes - int64(life/time.Minute)
	switch {
	case item.Header.Needs()&^headerFeatures != 0, item.Header.Type != wire.BodySealed:
		return wire.CodeUnsupported
	case len(item.Sealed) > c.server.o.BodyBytes+wire.SealedBytes-wire.BodyBytes:
		return wire.CodeTooLarge
	case skew > clockSkewMinutes, skew < -clockSkewMinutes:
		return wire.CodeClockSkew
	}
	return wire.CodeOK
}

// sealSessionItem seals the header of a new session, so that it can be stored.
func (g *mailGroup) sealSessionItem(mb *storage.Mailbox, s *wire.SessionRef, o wire.Origin,
) (machine.SessionItem, error) {
	if len(o.Lineage) > lineage.MaxBytes {
		return machine.SessionItem{}, errLongLineage
	}
	notAfter, err := sessionNotAfter(s.Init)
	if err != nil {
		return machine.SessionItem{}, err
	}
	sealed, err := g.SealHeader(mb.ID, s.ID, withOrigin(o, s.Init))
	if errors.Is(err, storage.ErrNotFound) {
		return machine.SessionItem{}, refusal(wire.CodeMailboxGone, "the mailbox's storage key has been deleted")
	}
	return machine.SessionItem{ID: s.ID, NotAfterMinutes: notAfter, Header: sealed}, err
}

// sessionNotAfter reads the only field of a session header that nodes use: how long to keep the header.
func sessionNotAfter(init []byte) (uint32, error) {
	r := codec.NewReader(init)
	version := r.U8()
	r.Take(3)
	notAfter := r.U32()
	if r.Err() != nil || version != 1 {
		return 0, refusal(wire.CodeUnsupported, "the session header has an unknown version")
	}
	return notAfter, nil
}

// sendDone answers a send.
type sendDone struct {
	conn    *conn
	group   *mailGroup
	many    *sendManyDone // nil if the send came alone
	request uint32        // or its place among many
	stat    bool          // the sender may know sequence numbers
	bill    *bill
	refused []refusedItem
	minutes uint32 // this node's time in unix minutes, if an item was refused for its clock

	// The reply nearly always has a single run, which is stored in first.
	answer wire.SendReply
	first  [1]wire.SendRun
}

type refusedItem struct {
	index int
	code  wire.Code
}

// refuseItem records that this node has rejected the item at an index of the request.
func (d *sendDone) refuseItem(index int, code wire.Code, nowMinutes uint32) {
	d.refused = append(d.refused, refusedItem{index, code})
	if code == wire.CodeClockSkew {
		d.minutes = nowMinutes
	}
}

func (d *sendDone) Done(o *machine.Outcome, err error) {
	if d.many != nil {
		d.group.patterns.prefetch(prefetchBatchAt(d.many.mailboxIDs, int(d.request)))
	}
	if err = outcomeError(o, err); err != nil {
		d.fail(err)
		return
	}
	if o.Deadline != 0 {
		d.group.deadlines.push(o.Mailbox, o.Deadline)
	}
	d.respond(d.buildReply(o))
	d.group.WakeReceivers(o)
}

// fail answers the send with the failure for err.
func (d *sendDone) fail(err error) { d.respond(d.conn.reportFailure(d.group, err)) }

// respond sends the answer to the client, or adds it to the reply of the send_many that the send belongs to.
func (d *sendDone) respond(answer wire.Message) {
	if d.many != nil {
		d.many.recordAnswer(d.request, answer)
	} else {
		d.conn.answer(d.request, answer)
	}
}

// buildReply merges the machine's answer with the items that this node refused by itself, in the order of the request.
func (d *sendDone) buildReply(o *machine.Outcome) *wire.SendReply {
	d.answer.TimeMinutes, d.answer.Runs = d.minutes, d.first[:0]
	if o.Uploads {
		d.answer.SetUploads()
	}
	for _, original := range o.Originals {
		d.answer.AddOriginal(original.Counter, original.ID)
	}
	m := replyMaker{sendDone: d, rest: d.refused, reply: &d.answer}
	for _, s := range o.Sends {
		for s.Count > 0 {
			m.addRefusedItems()
			n := s.Count
			if len(m.rest) > 0 {
				n = min(n, uint32(m.rest[0].index-m.place))
			}
			m.addMachineRun(s, n)
			s.Count -= n
			s.Seq += uint64(n)
		}
	}
	m.addRefusedItems()
	if d.bill != nil {
		d.conn.account.settleBill(d.bill, m.reply, d.conn.server.rig.Now())
	}
	return m.reply
}

// replyMaker builds the runs of a send's answer.
type replyMaker struct {
	*sendDone
	reply *wire.SendReply
	place int           // index of the next item
	rest  []refusedItem // not yet in the reply
}

// addRefusedItems adds the refused items that come next in the request.
func (m *replyMaker) addRefusedItems() {
	for len(m.rest) > 0 && m.rest[0].index == m.place {
		m.addRun(wire.SendRun{Count: 1, Code: m.rest[0].code})
		m.rest = m.rest[1:]
	}
}

// addMachineRun adds the first n items of a run from the machine.
func (m *replyMaker) addMachineRun(s machine.SendRun, n uint32) {
	run := wire.SendRun{Count: n, Code: wireCode(s.Code), Duplicate: s.Duplicate}
	if s.Code == machine.CodeOK {
		counter := m.conn.server.metrics.sends
		if s.Duplicate {
			counter = m.conn.server.metrics.duplicates
		}
		counter.Add(float64(n))
		if m.stat {
			run.Seq = m.conn.server.numbers.toClient(s.Seq)
		}
	}
	m.addRun(run)
}

// addRun appends a run to the reply. If the run has failed, it also reports the refusal and sets the time to wait.
func (m *replyMaker) addRun(run wire.SendRun) {
	if run.Code != wire.CodeOK {
		m.conn.reportRefusal(run.Code, "", int(run.Count))
		if waitHelps(run.Code) {
			m.reply.RetryAfterMillis = max(m.reply.RetryAfterMillis, retryAfter(run.Code))
		}
	}
	m.reply.Runs = append(m.reply.Runs, run)
	m.place += int(run.Count)
}

// linkOf returns the link of a piece or a large message, or nil for any other header.
func linkOf(h *wire.ClearHeader) *machine.Link {
	l, ok := h.Link()
	if !ok {
		return nil
	}
	return &machine.Link{Piece: l.Piece, Upload: l.Upload, Index: l.Index, Previous: l.Previous, ID: h.ID}
}

// checkLink returns the link of an item, if it has one that the mailbox accepts.
func checkLink(item *wire.SendItem, mb *storage.Mailbox, dueMillis int64) (*machine.Link, wire.Code) {
	l := linkOf(&item.Header)
	switch {
	case l == nil:
	case machine.SettingsOf(mb)[machine.SettingOpens]&machine.OpensLarge == 0:
		return nil, wire.CodeUnsupported
	case !l.Valid(), l.Piece && (!item.Keyed || dueMillis != 0):
		return nil, wire.CodeBadRequest
	}
	return l, wire.CodeOK
}

// limitingGrants returns the grants that limit what the principal sends to a mailbox. Only the reading goroutine may
// call it.
func (c *conn) limitingGrants(mb *storage.Mailbox) []*storage.Grant {
	c.decoded.limiting = c.server.control.Grants().AppendLimiting(c.decoded.limiting[:0], c.principal, mb.Name)
	return c.decoded.limiting
}

// admitUnderRateLimits charges the messages of a send to the rate limits of the caller's grants, and returns how many
// at the start of the send are allowed. If some are left over, wait is the time until the next one is allowed. If none
// is allowed, it returns an error.
func (c *conn) admitUnderRateLimits(m *wire.Send, mb *storage.Mailbox) (n int, b *bill, wait time.Duration, err error) {
	grants := c.limitingGrants(mb)
	if len(grants) == 0 || len(m.Items) == 0 {
		return len(m.Items), nil, 0, nil
	}
	now, sender := c.server.rig.Now(), senderKey{mb.ID, m.Producer}
	if first, ok := c.limited[sender]; ok && now.Sub(first.due) < keepsPlace &&
		!slices.ContainsFunc(m.Items, func(it wire.SendItem) bool { return it.Header.ID == first.id }) {
		return 0, nil, 0, grantRateError(first.due.Sub(now))
	}
	delete(c.limited, sender)
	var next []charge // the first message goes together with the session headers
	for i := range m.Sessions {
		if s := &m.Sessions[i]; len(s.Init) > 0 {
			next = append(next, charge{key: paidKey{mb.ID, s.ID, paidSession}, bytes: len(s.Init)})
		}
	}
	b = &bill{slices.Clone(grants), make([]charge, 0, len(m.Items))}
	for ; n < len(m.Items); n, next = n+1, next[:0] {
		item := &m.Items[n]
		key := paidKey{mb.ID, item.Header.ID, paidMessage}
		next = append(next, charge{key: key, bytes: len(item.Sealed) + item.Header.SharedBytes()})
		wait = c.account.chargeIfAllowed(grants, now, next)
		if wait > 0 {
			if c.limited == nil || len(c.limited) >= maxLimitedSenders {
				c.limited = map[senderKey]firstRefused{}
			}
			c.limited[sender] = firstRefused{item.Header.ID, now.Add(min(wait, keepsPlace))}
			break
		}
		b.messages = append(b.messages, next[len(next)-1])
	}
	if n == 0 {
		return 0, nil, 0, grantRateError(wait)
	}
	return n, b, wait, nil
}

// firstRefused is the rate-limited message that a sender must send next. Batches that were already in flight after it
// must not overtake it just because time has passed or their messages are smaller.
type firstRefused struct {
	id  [16]byte
	due time.Time
}

type senderKey struct {
	mailbox  [16]byte
	producer [8]byte
}

const (
	// keepsPlace is how long the node waits for the retry of a rate-limited message. The sender may have given up.
	keepsPlace = 2 * time.Second
	// maxLimitedSenders limits the senders of a connection for which the node waits.
	maxLimitedSenders = 1024
)

// fewSends is the maximum number of sends in a request that wake wildcard subscriptions before the commit. A client
// with more sends is busy, and fuller rounds then gain more than the extra commit costs.
const fewSends = 8

// handleSendMany proposes the sends of one request one by one, and answers them together.
func (c *conn) handleSendMany(request uint32, payload []byte) error {
	c.server.traffic.markActive()
	m := &c.decoded.sendMany
	if err := m.Decode(payload); err != nil {
		return err
	}
	defer clear(m.Sends)
	if err := c.addRequestBytes(request, len(m.Sends)*wire.SendWeight); err != nil {
		return c.fail(request, nil, err)
	}
	if len(m.Sends) == 0 {
		c.answer(request, &wire.SendManyReply{})
		return nil
	}
	all, in := newSendManyDone(c, request, m), c.newIntake()
	var busy error // after one send has timed out waiting for capacity, the others do not wait
	for i, send := range m.Sends {
		if next := prefetchBatchAt(all.mailboxIDs, i); next != nil {
			c.rights.prefetch(next)
		}
		done := &all.sends[i]
		*done = sendDone{conn: c, many: all, request: uint32(i)}
		err := c.decoded.send.Decode(send)
		if err != nil {
			if _, closes := wire.CodeOf(err); closes {
				return err
			}
			err = decodeError(err)
		} else if err = busy; err == nil {
			err = c.proposeSend(&c.decoded.send, in, done)
		}
		if errors.Is(err, node.ErrBusy) {
			busy = err
		}
		if err != nil {
			done.fail(err)
		}
	}
	return nil
}

// sendManyDone gathers the answers to the sends of one request.
type sendManyDone struct {
	conn       *conn
	request    uint32
	sends      []sendDone
	mailboxIDs [][16]byte // the mailbox of each send

	mu       sync.Mutex
	left     int
	reply    wire.SendManyReply
	payloads []byte
}

func newSendManyDone(c *conn, request uint32, m *wire.SendMany) *sendManyDone {
	const usualAnswer = 10 // bytes
	sends := len(m.Sends)
	d := &sendManyDone{
		conn: c, request: request, sends: make([]sendDone, sends), mailboxIDs: make([][16]byte, sends), left: sends,
		reply:    wire.SendManyReply{Answers: make([]wire.SendAnswer, sends)},
		payloads: make([]byte, 0, sends*usualAnswer),
	}
	for i := range d.mailboxIDs {
		d.mailboxIDs[i] = m.Mailbox(i).ID
	}
	return d
}

// recordAnswer notes the answer to one send. The last one answers the request.
func (d *sendManyDone) recordAnswer(send uint32, m wire.Message) {
	d.mu.Lock()
	start := len(d.payloads)
	d.payloads = m.Append(d.payloads)
	d.reply.Answers[send] = wire.SendAnswer{Type: m.Type(), Payload: d.payloads[start:]}
	d.left--
	last := d.left == 0
	d.mu.Unlock()
	if last {
		d.conn.answer(d.request, &d.reply)
	}
}
