package server

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/quotas"
	"github.com/sealmq/sealmq/broker/internal/receipts"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// mailGroup is a mail group, with the receivers that wait here and the deadlines of its leases. Both matter only while
// this node leads the group.
type mailGroup struct {
	Mail
	server    *Server
	waits     *waitList[*receiver]
	patterns  patterns
	keyless   chan keylessBatch
	takeovers takeovers
	followers followers
	lastAcks  lastAcks
	spared    sparedTries
	pacing    pacing
	growth    *quotas.Growth
	writeOuts sharedWriteOut
	deadlines *deadlines
	outages   outages
	cached    receipts.CacheLeases
	search    search // for deadlines in the rows, when this node has begun to lead

	reservations reservations
	// blocked has, by principal, the time of the last block after which this node gave its leases back, or did not have
	// to. Only watchBlocks uses it.
	blocked map[string]int64
}

func newMailGroup(s *Server, g Mail) *mailGroup {
	m := &mailGroup{Mail: g, server: s, waits: newWaitList[*receiver](), deadlines: new(deadlines),
		blocked: map[string]int64{}, keyless: make(chan keylessBatch, keylessWaiting)}
	m.waits.onWake = m.wakePatterns
	g.OnFreed(m.wakeFreed)
	return m
}

// handleMailboxDeleted stops the receivers of a deleted mailbox.
func (g *mailGroup) handleMailboxDeleted(id [16]byte) {
	g.waits.forEachOf(id, func(r *receiver) { r.fail(errNoMailbox) })
	g.patterns.dropMailbox(id)
	g.lastAcks.forget(id)
	g.pacing.remove(id)
	g.followers.wake(id)
}

// WakeReceivers offers receivers the messages that a command has made ready, and tells followers of new ones.
func (g *mailGroup) WakeReceivers(o *machine.Outcome) {
	if o.Wake && !g.pacing.isExhausted(o.Mailbox) {
		g.waits.wakeAfterLease(o.Mailbox, o.Ready)
	}
	if len(o.Sends) > 0 {
		g.followers.wake(o.Mailbox)
	}
}

// wakeFreed offers receivers the messages whose ordering keys a tick has freed.
func (g *mailGroup) wakeFreed(o *machine.Outcome) {
	for i := range o.Fanout {
		g.WakeReceivers(&o.Fanout[i])
	}
}

// leasePerKey returns the value of [machine.Lease.PerKey] for a receiver that has asked for n messages of each key.
func leasePerKey(n uint16) uint16 {
	if n < 2 {
		return 0
	}
	return n
}

// browse returns some messages of a mailbox from a new snapshot, and the number at which the search continues, or 0.
func (g *mailGroup) browse(mb *storage.Mailbox, q storage.Query) (found []storage.Peeked, next uint64, err error) {
	rows, closer, err := g.Messages()
	if err != nil {
		return nil, 0, err
	}
	defer closer.Close()
	state, err := rows.MailboxState(mb.Number)
	if err != nil {
		return nil, 0, err
	}
	found, next, err = rows.Browse(mb.Number, q)
	if next >= state.Next {
		next = 0
	}
	return found, next, err
}

// slotGroup returns the mail group of a slot. Each group has one run of slots, and all runs are about equally long.
func slotGroup(slot uint16, groups int) uint16 { return 1 + uint16(int(slot)*groups/wire.Slots) }

// slotRanges returns the run of slots of each mail group. It is the inverse of slotGroup.
func slotRanges(groups int) []wire.SlotRange {
	first := func(i int) int { return (i*wire.Slots + groups - 1) / groups }
	ranges := make([]wire.SlotRange, groups)
	for i := range ranges {
		ranges[i] = wire.SlotRange{First: uint16(first(i)), Last: uint16(first(i+1) - 1), Group: uint16(1 + i)}
	}
	return ranges
}

// confirmedMillis returns the confirmed time of a mailbox's group, against which its messages expire.
func (s *Server) confirmedMillis(mailbox string) int64 { return confirmedNow(s.groupOf(mailbox)) }

// confirmedNow returns the group's time without any unconfirmed jump of the clock. Messages expire against this time.
// It also leaves out a jump that the group will hold with its next entry, as after a long outage.
func confirmedNow(g Group) (unixMillis int64) {
	return g.NowMillis() - g.TimeState().Held.Milliseconds()
}

// handleLeaderChange is called when this node begins or ceases to lead the group. A new leader lets receivers wait
// here, and loads the deadlines of leases from the rows while it serves already. A former leader ends all receivers,
// which sends their clients to the new one.
func (g *mailGroup) handleLeaderChange(leading bool) {
	g.server.receipts.SetLeading(g.ID(), leading)
	g.outages.noteLeading(leading, g.NowMillis())
	if !leading {
		g.waits.close(func(r *receiver) { r.fail(node.ErrNotLeader) })
		for _, p := range g.patterns.receivers() {
			p.fail(node.ErrNotLeader)
		}
		g.followers.wakeAll()
		g.takeovers.takeOverAll()
		g.search.end()
		g.deadlines.clear()
		g.lastAcks.reset(0)
		g.spared.clear()
		g.pacing.clear()
		return
	}
	g.lastAcks.reset(g.NowMillis())
	g.waits.open()
	g.server.signalBlockCheck()
	g.server.storageQuotas.RequestRecount()
	g.search.begin(func(over func() bool) {
		if err := g.loadDeadlines(over); err != nil && !over() && !errors.Is(err, storage.ErrAbsent) {
			g.server.log.Error(
				"cannot read lease deadlines; existing leases will not expire until the next leader change",
				"group", g.ID(), "err", err)
		}
	})
}

// loadDeadlines reads the deadlines of all mailboxes from the rows, unless over returns true before.
func (g *mailGroup) loadDeadlines(over func() bool) error {
	if err := g.WriteOut(); err != nil {
		return err
	}
	var last storage.Mailbox
	return g.Rows().Deadlines(func(h storage.Deadline) error {
		if over() {
			return storage.ErrStop
		}
		if h.Mailbox != last.Number {
			mb, err := g.Rows().Mailbox(h.Mailbox)
			if errors.Is(err, storage.ErrNotFound) {
				return nil // deleted meanwhile
			}
			if err != nil {
				return err
			}
			last = mb
		}
		g.deadlines.push(last.ID, h.AtMillis)
		return nil
	})
}

// search runs a function in the background, until the function returns or the search is ended. Only one goroutine may
// call begin and end.
type search struct {
	stopped *atomic.Bool
	work    sync.WaitGroup
}

// begin ends the previous search and runs look in the background. look must return soon after over returns true.
func (s *search) begin(look func(over func() bool)) {
	s.end()
	s.stopped = new(atomic.Bool)
	over := s.stopped.Load
	s.work.Go(func() { look(over) })
}

// end ends the search, and waits until its function has returned.
func (s *search) end() {
	if s.stopped != nil {
		s.stopped.Store(true)
	}
	s.work.Wait()
}

// awaitDueWork returns true once the group has processed everything that is due, and false if this node does not lead
// the group or ctx ends. A clock confirmation waits for that, and so does a test cluster whose clock was moved.
func (g *mailGroup) awaitDueWork(ctx context.Context) bool {
	first := true // The first tick can join an entry that got its time before the clock moved.
	for now := g.NowMillis(); g.MustLead() == nil && g.WriteOut() == nil && ctx.Err() == nil; {
		if g.hasDeadlineBy(now) {
			time.Sleep(expireEvery / 10)
			continue
		}
		done := make(tickDone, 1)
		if g.ProposeNow(node.NewCommand(new(machine.Tick).Append, done)) != nil {
			return false
		}
		if <-done && !first {
			return true
		}
		first = false
	}
	return false
}

// hasDeadlineBy reports whether the rows have a lease or delay of an existing mailbox that ends by nowMillis.
func (g *mailGroup) hasDeadlineBy(nowMillis int64) (has bool) {
	g.Rows().Deadlines(func(h storage.Deadline) error {
		if g.Clock().Reached(h) <= nowMillis && !has {
			_, err := g.Rows().Mailbox(h.Mailbox)
			has = err == nil
		}
		return nil
	})
	return has
}

// tickDone receives whether a tick has removed everything that had expired.
type tickDone chan bool

func (t tickDone) Done(o *machine.Outcome, err error) { t <- err == nil && !o.More }
