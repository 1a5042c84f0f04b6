package server

import (
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// keyedFrom separates counted message ids from keyed ones by their second half. A counter never reaches it, and one
// keyed id in 65,536 is below it. Taking one for the other costs only a few bytes on the wire.
const keyedFrom = 1 << 48

// initRoom is how many bytes a delivery leaves free for each session header that it may have to carry.
const initRoom = wire.SessionInitBytes + 24 + originRoom

// buildDelivery builds one frame from the messages at the front of rest, which the lease of o holds, and returns how
// many of them it has consumed. m is nil if none of those can be sent, because the lease has ended or their bodies
// cannot be read. They stay leased until the lease ends, and are then delivered again.
func (g *mailGroup) buildDelivery(c *conn, ref wire.MailboxRef, o *machine.Outcome, rest []machine.Delivery) (
	m *wire.Deliver, n int, err error) {
	left := g.millisLeft(o.Deadline)
	if left == 0 {
		return nil, len(rest), nil
	}
	if _, err := g.requireMailbox(ref.ID); err != nil {
		return nil, 0, err
	}
	m = &wire.Deliver{Mailbox: ref, Lease: o.Lease, LeaseMillis: left, Items: make([]wire.DeliverItem, 0, len(rest))}
	n, err = g.fillDelivery(c, m, rest)
	if len(m.Items) == 0 {
		return nil, n, err
	}
	return m, n, err
}

// fillDelivery adds messages from the front of rest and their session headers to m, which has only its mailbox and
// lease yet. It returns how many messages it has consumed, including those that cannot be sent.
func (g *mailGroup) fillDelivery(c *conn, m *wire.Deliver, rest []machine.Delivery) (n int, err error) {
	if m.LeaseMillis == 0 {
		return len(rest), nil
	}
	n = g.addDeliveryItems(m, rest)
	if len(m.Items) > 0 && rest[0].Key == storage.StrictTag {
		m.SetStrict()
	}
	return n, g.attachHeaders(c, m)
}

// requireMailbox returns a mailbox, or errNoMailbox if it was deleted.
func (g *mailGroup) requireMailbox(id [16]byte) (*storage.Mailbox, error) {
	mb, err := g.Lookup(id)
	if errors.Is(err, storage.ErrNotFound) {
		return nil, errNoMailbox
	}
	return mb, err
}

// millisLeft returns how much longer a lease lasts, 0 if it has ended.
func (g *mailGroup) millisLeft(deadline int64) uint32 {
	return leaseMillisLeft(deadline, g.NowMillis())
}

// leaseMillisLeft returns the time from nowMillis until a lease's deadline, or 0 if that has passed.
func leaseMillisLeft(deadline, nowMillis int64) uint32 {
	return uint32(min(max(deadline-nowMillis, 0), wire.LeaseMaxMillis))
}

// addDeliveryItems adds messages to m until it is full, and returns how many it has dealt with. That includes those
// whose bodies cannot be read, which it leaves out together with the later messages of their ordering keys.
func (g *mailGroup) addDeliveryItems(m *wire.Deliver, messages []machine.Delivery) (n int) {
	size, bodies := m.SizeBound(), 0
	var short wire.DeliverItem // the last one that ends early; others of its minute share its option
	var unreadable []storage.KeyTag
	full := func(n int) int {
		for i := n; i < len(messages) && len(unreadable) > 0; i++ {
			if slices.Contains(unreadable, messages[i].Key) {
				return len(messages) // The next frame would deliver that message out of order.
			}
		}
		return n
	}
	for i := range messages {
		d := &messages[i]
		if len(unreadable) > 0 && slices.Contains(unreadable, d.Key) {
			continue
		}
		bodies += int(d.Length)
		if bodies > leaseBytes && len(m.Items) > 0 {
			return full(i)
		}
		item, err := g.readDeliveryItem(d)
		if errors.Is(err, storage.ErrAbsent) {
			return len(messages) // The group has moved. Its new leader delivers them.
		} else if err != nil {
			g.server.repeated.Error("a message cannot be delivered because its body is unreadable", "group", g.ID(),
				"index", d.Index, "term", d.Term, "offset", d.Offset, "length", d.Length, "err", err)
			if d.Key != 0 {
				unreadable = append(unreadable, d.Key)
			}
			continue
		}
		switch {
		case d.NotAfterMinutes >= item.Header.NotAfterMinutes:
		case len(item.Options) > 0:
			item.SetEnd(d.NotAfterMinutes)
		case short.Options != nil && short.End() == d.NotAfterMinutes:
			item.Options = short.Options
		default:
			item.SetEnd(d.NotAfterMinutes)
			short = item
		}
		sessions, producers := len(m.Sessions), len(m.Producers)
		if !m.Place(&item, item.Header.Counter() >= keyedFrom) {
			return full(i)
		}
		size += item.SizeBound() + (len(m.Sessions)-sessions)*initRoom
		if size > wire.FrameBytes && len(m.Items) > 0 {
			m.Sessions, m.Producers = m.Sessions[:sessions], m.Producers[:producers]
			return full(i)
		}
		m.Items = append(m.Items, item)
	}
	return len(messages)
}

// readDeliveryItem reads a message's body and separates its clear header.
func (g *mailGroup) readDeliveryItem(d *machine.Delivery) (wire.DeliverItem, error) {
	record, err := g.Body(storage.Address{Index: d.Index, Term: d.Term, Offset: d.Offset, Length: d.Length,
		Digest: d.Digest, Shared: d.Shared})
	if err != nil {
		return wire.DeliverItem{}, err
	}
	header, sealed, err := wire.CutClearHeader(record[1:])
	if err != nil {
		return wire.DeliverItem{}, err
	}
	item := wire.DeliverItem{
		Seq: g.server.numbers.toClient(d.Seq), Attempts: d.Attempts, StoredMillis: d.StoredMillis,
		Header: header, Sealed: sealed,
	}
	history := wire.History{
		Failures: d.Failures, Suspect: d.Crashes >= machine.SuspectCrashes, LastTry: d.LastTry,
		Stage: wire.SuspectStage(d.Stage), AfterGap: d.AfterGap,
	}
	if d.Attempts > 1 || history != (wire.History{}) {
		item.SetHistory(history)
	}
	if d.FirstReceived != 0 {
		item.SetFirstReceived(d.FirstReceived)
	}
	return item, nil
}

// attachHeaders adds the session headers that the client was not yet sent on this connection.
func (g *mailGroup) attachHeaders(c *conn, m *wire.Deliver) error {
	var missing [][16]byte
	for i := range m.Sessions {
		if id := m.Sessions[i].ID; id != ([16]byte{}) && !c.window.hasHeader(id) { // The cluster's receipts have none.
			missing = append(missing, m.Sessions[i].ID)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	mb, err := g.requireMailbox(m.Mailbox.ID)
	if err != nil {
		return err
	}
	headers, err := g.Headers(mb, missing)
	if err != nil {
		return err
	}
	for i := range m.Sessions {
		var origin wire.Origin
		origin, m.Sessions[i].Init = cutOrigin(headers[m.Sessions[i].ID])
		if !isEmptyOrigin(origin) {
			m.SetOrigin(i, origin)
		}
	}
	return nil
}

// releaseMessages proposes to return leased messages that were not delivered to their mailbox. It calls on.done when
// the command has completed or could not be proposed.
func (g *mailGroup) releaseMessages(principal string, mailbox [16]byte, lease [8]byte, messages []machine.Delivery,
	on pending) {
	command := machine.Nack{Principal: principal, Mailbox: mailbox, Lease: lease, Reason: machine.NackRelease}
	for i := range messages {
		command.Ranges = appendSeq(command.Ranges, messages[i].Seq)
	}
	// An error means that this node no longer leads the group, or is stopping. The messages then come free when the
	// lease ends.
	if g.ProposeNow(node.NewCommand(command.Append, releaseDone{g, on})) != nil {
		on.done()
	}
}

// appendSeq adds a sequence number to the last of some ranges if it follows that, and otherwise as a new range.
func appendSeq(ranges []machine.SeqRange, seq uint64) []machine.SeqRange {
	if n := len(ranges); n > 0 && ranges[n-1].First+uint64(ranges[n-1].Count) == seq {
		ranges[n-1].Count++
		return ranges
	}
	return append(ranges, machine.SeqRange{First: seq, Count: 1})
}

// releaseDone is told when a release is complete, and wakes receivers for its messages.
type releaseDone struct {
	group *mailGroup
	on    pending
}

func (d releaseDone) Done(o *machine.Outcome, err error) {
	d.on.done()
	if err == nil {
		d.group.WakeReceivers(o)
	}
}

// readHeldMessages returns the messages of a mailbox that a receiver holds now under leases of the connection's
// principal, lease by lease and in the order of the messages. It leaves out those that wanted does not accept.
func (g *mailGroup) readHeldMessages(c *conn, mb *storage.Mailbox, receiver [16]byte,
	wanted func(lease [8]byte, m *storage.Message) bool) ([]*leasedMessages, error) {
	snapshot, closer, err := g.Messages()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	leases, err := snapshot.Leased(mb.Number, receiver, c.principal)
	if err != nil {
		return nil, err
	}
	return g.describeHeld(mb, leases, wanted), nil
}

// describeHeld returns the wanted messages of some leases as deliveries.
func (g *mailGroup) describeHeld(mb *storage.Mailbox, leases []storage.Leased,
	wanted func(lease [8]byte, m *storage.Message) bool) (all []*leasedMessages) {
	failures := machine.SettingsOf(mb)[machine.SettingFailures]
	if current, err := g.Lookup(mb.ID); err == nil {
		mb = current // Its settings may have changed since the receiver began.
	}
	for _, l := range leases {
		o := &machine.Outcome{Mailbox: mb.ID, Lease: l.Lease, Deadline: l.DeadlineMillis}
		for i := range l.Messages {
			m := &l.Messages[i]
			if !wanted(l.Lease, m) {
				continue
			}
			if machine.Strict(mb) {
				m.Key = storage.StrictTag
			}
			spared := g.spared.hasAny(mb.ID, l.Lease, machine.SeqRange{First: m.Seq, Count: 1})
			o.Deliveries = append(o.Deliveries, machine.Delivery{
				Seq: m.Seq, Index: m.Index, Term: m.Term, Offset: m.Offset, Length: m.Length, Digest: m.Digest,
				StoredMillis: m.StoredMillis, Epoch: m.Epoch, NotAfterMinutes: m.NotAfterMinutes,
				Attempts: m.Attempts, Failures: m.Failures, Shared: m.Shared, Crashes: m.Crashes,
				LastTry: uint64(m.Failures)+1 >= failures && !spared, Key: m.Key,
				Stage: machine.StageOf(m.Crashes, failures), AfterGap: m.AfterGap,
			})
		}
		if len(o.Deliveries) > 0 {
			all = append(all, &leasedMessages{o, true})
		}
	}
	return all
}

// inheritLeases takes over from the receiver's earlier connections, and records the messages that they have leased. It
// first waits until the commands that they have proposed are complete. From then on those connections lease and release
// nothing, so the record stays valid.
func (r *receiver) inheritLeases() (err error) {
	select {
	case <-r.group.takeovers.takeOver(r):
	case <-r.conn.ctx.Done():
		return errStopping
	}
	if r.pull {
		return nil // the machine answers a repeated attempt with the same messages
	}
	r.held, err = r.group.readHeldMessages(r.conn, r.row, r.id, func(_ [8]byte, m *storage.Message) bool {
		return containsEpoch(r.epochs, m.Epoch)
	})
	return err
}

// filterStillHeld returns those of the messages that the receiver still holds under the lease, from the first one on,
// as far as they have the same deadline. It returns nil if there are none: the client has settled them all before they
// were delivered again.
func (r *receiver) filterStillHeld(lease [8]byte, messages []machine.Delivery) (*machine.Outcome, error) {
	seqs := make([]uint64, len(messages))
	for i := range messages {
		seqs[i] = messages[i].Seq
	}
	leases, err := r.group.readLease(r.row, r.conn.principal, lease, seqs)
	all := r.group.describeHeld(r.row, leases, func(_ [8]byte, m *storage.Message) bool {
		_, named := slices.BinarySearch(seqs, m.Seq)
		return named
	})
	if err != nil || len(all) == 0 {
		return nil, err
	}
	return all[0].Outcome, nil
}

// readLease is [storage.Reader.LeasedUnder] on the current rows.
func (g *mailGroup) readLease(mb *storage.Mailbox, principal string, lease [8]byte, seqs []uint64) (
	[]storage.Leased, error) {
	snapshot, closer, err := g.Messages()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	return snapshot.LeasedUnder(mb.Number, lease, principal, seqs)
}

// readLeasedEpochs returns the key epochs of those messages in ranges that a principal holds under a lease.
func (g *mailGroup) readLeasedEpochs(mb *storage.Mailbox, principal string, lease [8]byte, ranges []machine.SeqRange) (
	[]uint32, error) {
	var seqs []uint64
	for _, r := range ranges {
		for i := uint64(0); i < uint64(r.Count) && len(seqs) < machine.MaxResident; i++ {
			seqs = append(seqs, r.First+i)
		}
	}
	leases, err := g.readLease(mb, principal, lease, seqs)
	if err != nil {
		return nil, err
	}
	var epochs []uint32
	for _, l := range leases {
		for _, m := range l.Messages {
			named := slices.ContainsFunc(ranges, func(s machine.SeqRange) bool {
				return m.Seq-s.First < uint64(s.Count)
			})
			if named && !slices.Contains(epochs, m.Epoch) {
				epochs = append(epochs, m.Epoch)
			}
		}
	}
	return epochs, nil
}
