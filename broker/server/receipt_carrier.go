package server

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// receiptsEvery is the least time between two announcements of a group's receipts. Each forces a write-out.
	receiptsEvery = 20 * time.Millisecond
	// A carrier offers receipts to a target that has refused them after a pause that doubles within these limits.
	receiptRetryLeast = 250 * time.Millisecond
	receiptRetryMost  = 8 * time.Second
	// While nothing changes, a carrier rests for receiptRest times as long as its last look at the queues took.
	receiptRest = 50
	// receiptsPerCommand and receiptBytesPerCommand limit one command that stores receipts.
	receiptsPerCommand     = 1024
	receiptBytesPerCommand = 512 << 10
)

// carrier moves receipts while this node leads its group. It stores the receipts for the group's mailboxes, which it
// reads from this node's replicas of all outboxes. It also deletes from the group's own outbox what the targets have
// taken. Package machine explains why that stores each receipt once. The carrier's memory only saves work, so a new
// leader starts without any.
type carrier struct {
	group *mailGroup
	wake  chan struct{} // has room for one signal
	leads atomic.Bool

	// For the metrics: what the group's outbox had in the last round.
	waiting, oldestMillis atomic.Int64

	commands sync.WaitGroup // of the present round
	proposed bool           // the present round has commands
	mu       sync.Mutex
	refused  map[route]refusedRoute
	again    bool // a command of the present round has left work that can be done at once
}

// route is the way from the outbox of a group to a target.
type route struct {
	source uint16
	target storage.ReceiptTarget
}

// refusedRoute is a route whose target has refused a receipt.
type refusedRoute struct {
	retry time.Time
	pause time.Duration
	batch int // how many receipts to offer next, so that a full target does not fill the log with refused ones
}

func newCarrier(g *mailGroup) *carrier {
	return &carrier{group: g, wake: make(chan struct{}, 1), refused: map[route]refusedRoute{}}
}

// follow is told whether this node leads the group.
func (c *carrier) follow(leading bool) {
	c.leads.Store(leading)
	c.signal()
}

func (c *carrier) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// announceReceipts makes the changes of the group's outbox and cursors readable, and wakes all carriers of this node.
func (g *mailGroup) announceReceipts(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.ReceiptsChanged():
		}
		if g.WriteOut() != nil {
			return
		}
		for _, other := range g.server.mail {
			other.carrier.signal()
		}
		idle(ctx, receiptsEvery)
	}
}

// run makes rounds until ctx ends. It uses no timer while no receipt waits.
func (c *carrier) run(ctx context.Context) {
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		case <-retry:
		}
		switch retry = nil; {
		case ctx.Err() != nil: // Commands of the last round may still be running.
			return
		case !c.leads.Load():
			clear(c.refused)
			c.waiting.Store(0)
			c.oldestMillis.Store(0)
		case c.group.MustLead() != nil:
			retry = time.After(receiptRetryLeast)
		default:
			if waiting, worked := c.round(ctx); waiting {
				retry = time.After(min(max(receiptRetryLeast, receiptRest*worked), receiptRetryMost))
			}
		}
	}
}

// round proposes at most one command for each route, and waits for all of them. It reports whether receipts wait,
// and how long it took to look at them.
func (c *carrier) round(ctx context.Context) (waiting bool, worked time.Duration) {
	g, seen, began := c.group, map[route]bool{}, time.Now()
	var err error
	for _, source := range g.server.mail {
		err = cmp.Or(err, c.collect(source, seen))
	}
	owing, sweepErr := c.sweep()
	err = cmp.Or(err, sweepErr, c.tidy(ctx))
	worked = time.Since(began)
	if !c.await(ctx) {
		return false, 0
	}
	if err != nil {
		g.server.repeated.Error("cannot read the receipts that wait to be stored", "group", g.ID(), "err", err)
	}
	maps.DeleteFunc(c.refused, func(r route, _ refusedRoute) bool { return !seen[r] })
	if c.again {
		c.again = false
		c.signal()
	}
	return err != nil || owing || len(seen) > 0 || c.waiting.Load() > 0, worked
}

// await waits for the commands of a round, and makes their effects readable for the next one. It returns false if the
// node is stopping.
func (c *carrier) await(ctx context.Context) bool {
	if !c.proposed {
		return true
	}
	c.proposed = false
	done := make(chan struct{})
	go func() {
		c.commands.Wait()
		close(done)
	}()
	select {
	case <-ctx.Done():
		return false
	case <-done:
		return c.group.WriteOut() == nil
	}
}

// propose proposes a command of the present round. If the command succeeds, done is called with the lock held. A failed
// command needs no handling, because a later round finds the same work.
func (c *carrier) propose(command func([]byte) []byte, done func(*machine.Outcome)) {
	c.proposed = true
	c.commands.Add(1)
	err := c.group.Propose(nil, node.NewCommand(command, completion(func(o *machine.Outcome, err error) {
		defer c.commands.Done()
		if outcomeError(o, err) != nil {
			return
		}
		c.group.wake(o)
		c.mu.Lock()
		defer c.mu.Unlock()
		done(o)
	})))
	if err != nil {
		c.commands.Done()
	}
}

// queued is the queue of a target in an outbox.
type queued struct {
	target storage.ReceiptTarget
	storage.ReceiptQueue
}

// queuesOf returns the queues of an outbox whose targets are in the groups from first to last.
func queuesOf(source *mailGroup, first, last uint16) (all []queued, err error) {
	err = source.Rows().ReceiptQueues(first, last, func(t storage.ReceiptTarget, q storage.ReceiptQueue) error {
		all = append(all, queued{t, q})
		return nil
	})
	return all, err
}

// collect offers the receipts in the outbox of source to their targets in the carrier's group.
func (c *carrier) collect(source *mailGroup, seen map[route]bool) error {
	g := c.group
	queues, err := queuesOf(source, g.ID(), g.ID())
	for _, q := range queues {
		r := route{source.ID(), q.target}
		seen[r] = true
		if g.server.mayStore(g) == nil {
			err = cmp.Or(err, c.offer(source, r, q.ReceiptQueue))
		}
	}
	return err
}

// offer proposes to store the next receipts of a queue, unless their target has refused one too recently.
func (c *carrier) offer(source *mailGroup, r route, q storage.ReceiptQueue) error {
	g := c.group
	c.mu.Lock()
	last, refused := c.refused[r]
	c.mu.Unlock()
	if refused && time.Now().Before(last.retry) {
		return nil
	}
	if mb, err := g.targetMailbox(&r.target); mb == nil {
		return err
	}
	taken, err := g.Rows().ReceiptsTaken(r.target.Number)
	if err != nil {
		return err
	}
	command := machine.ReceiptsPut{Target: r.target, Source: r.source, First: max(q.First, taken.Through(r.source)+1)}
	end := min(q.Next, command.First+uint64(cmp.Or(last.batch, receiptsPerCommand)))
	if err := c.fill(&command, source, end); err != nil || len(command.Items) == 0 {
		return err
	}
	more := command.First+uint64(len(command.Items)) < q.Next
	c.propose(command.Append, func(o *machine.Outcome) { c.offered(r, o, more) })
	return nil
}

// fill adds the receipts below the number end to a command, as far as they fit.
func (c *carrier) fill(command *machine.ReceiptsPut, source *mailGroup, end uint64) error {
	notAfter, size := c.group.nowMinutes()+uint32(timeToLive/time.Minute), 0
	for n := command.First; n < end && size < receiptBytesPerCommand; n++ {
		row, err := source.Rows().Receipt(&command.Target, n)
		if errors.Is(err, storage.ErrNotFound) {
			return nil // It was taken and deleted just now.
		} else if err != nil {
			return err
		}
		item := machine.ReceiptItem{EndedMillis: row.EndedMillis}
		if item.Cluster, err = source.clusterReceipt(&row, notAfter); err != nil {
			return err
		}
		if s := row.Sealed; s != nil {
			i := slices.IndexFunc(command.Sessions, func(have machine.SessionItem) bool { return have.ID == s.Session })
			if i < 0 {
				if i = len(command.Sessions); i == wire.BatchSessions {
					return nil
				}
				command.Sessions = append(command.Sessions, machine.SessionItem{
					ID: s.Session, NotAfterMinutes: s.SessionNotAfterMinutes, Header: s.SessionHeader,
				})
				size += len(s.SessionHeader)
			}
			item.Sealed = &machine.ReceiptForm{
				Session: uint8(i), Epoch: s.Epoch, NotAfterMinutes: s.NotAfterMinutes,
				Digest: machine.StoredDigest(s.Record), Record: s.Record,
			}
			size += len(s.Record)
		}
		command.Items, size = append(command.Items, item), size+len(item.Cluster.Record)
	}
	return nil
}

// clusterReceipt returns the cluster's own receipt for a row of the group's outbox. The row has no name, so that none
// outlasts an erasure there.
func (g *mailGroup) clusterReceipt(row *storage.Receipt, notAfterMinutes uint32) (machine.ReceiptForm, error) {
	receipt := wire.ClusterReceipt{
		Outcome: wire.ReceiptOutcome(row.Outcome), Mailbox: row.Mailbox, Message: row.Message,
		TimeMillis: row.EndedMillis,
	}
	if mb, err := g.Lookup(row.Mailbox); err == nil {
		receipt.Name = mb.Name
	} else if !errors.Is(err, storage.ErrNotFound) {
		return machine.ReceiptForm{}, err
	}
	header := receipt.Header(notAfterMinutes)
	record := receipt.Append(wire.AppendClearHeader([]byte{machine.SchemeSealed}, &header))
	return machine.ReceiptForm{
		NotAfterMinutes: notAfterMinutes, Digest: machine.StoredDigest(record), Record: record,
	}, nil
}

// offered counts the results of a command that stores receipts, and decides when its route is used next. more says that
// the queue had further receipts. The caller holds the lock.
func (c *carrier) offered(r route, o *machine.Outcome, more bool) {
	metrics, passed, waits := c.group.server.metrics, 0, false
	for _, run := range o.Codes {
		if waits = machine.ReceiptWaits(run.Code); waits {
			break
		}
		passed += int(run.Count)
		switch run.Code {
		case machine.CodeOK:
			metrics.receipts.stored.Add(float64(run.Count))
		case machine.CodeUnsupported:
			metrics.receipts.unwanted.Add(float64(run.Count))
		case machine.CodeExpired:
			metrics.receipts.overdue.Add(float64(run.Count))
		}
	}
	next, refused := c.refused[r]
	if next.batch = min(2*passed+1, receiptsPerCommand); passed > 0 {
		next.pause = 0
	}
	switch {
	case waits:
		next.pause = min(max(2*next.pause, receiptRetryLeast), receiptRetryMost)
		next.retry = time.Now().Add(next.pause)
		c.refused[r] = next
	case refused && more:
		c.refused[r] = next
	default:
		delete(c.refused, r)
	}
	c.again = c.again || more && !waits
}

// sweep proposes to create the receipts that deleted mailboxes owe, and reports whether there are any.
func (c *carrier) sweep() (owing bool, err error) {
	numbers, err := c.group.Rows().MailboxesOwingReceipts()
	for _, number := range numbers {
		command := machine.ReceiptsSweep{Number: number}
		c.propose(command.Append, func(*machine.Outcome) { c.again = true })
	}
	return len(numbers) > 0, err
}

// tidy proposes to delete the receipts in the group's outbox that their targets have taken, and those whose targets
// were deleted. It notes the others for the metrics.
func (c *carrier) tidy(ctx context.Context) error {
	g := c.group
	queues, err := queuesOf(g, 1, uint16(len(g.server.mail)))
	var waiting, oldest int64
	tried := caughtUp{}
	for _, q := range queues {
		through, gone, failed := c.takenThrough(ctx, &q, tried)
		err, waiting = cmp.Or(err, failed), waiting+int64(q.Len())
		if row, err := g.Rows().Receipt(&q.target, max(q.First, through+1)); err == nil {
			oldest = min(cmp.Or(oldest, row.EndedMillis), row.EndedMillis)
		}
		if through < q.First || c.backupNeedsOutbox() {
			continue
		}
		command := machine.ReceiptsDrop{Target: q.target, Through: through}
		c.propose(command.Append, func(o *machine.Outcome) {
			if c.again = c.again || o.More; gone {
				g.server.metrics.receipts.gone.Add(float64(o.Held))
			}
		})
	}
	c.waiting.Store(waiting)
	c.oldestMillis.Store(oldest)
	return err
}

// takenThrough returns the number up to which a queue is no longer needed, and whether that is because its target was
// deleted. A replica that lags may lack a target that exists, so only one that has caught up can tell.
func (c *carrier) takenThrough(ctx context.Context, q *queued, tried caughtUp) (through uint64, gone bool, err error) {
	in := c.group.server.mail[q.target.Group-1]
	mb, err := in.targetMailbox(&q.target)
	if mb == nil && err == nil {
		if _, done := tried[in]; !done {
			tried[in] = in.CatchUp(ctx) == nil
		}
		if !tried[in] {
			return 0, false, nil
		}
		if mb, err = in.targetMailbox(&q.target); mb == nil && err == nil {
			return q.Next - 1, true, nil
		}
	}
	if err != nil {
		return 0, false, err
	}
	taken, err := in.Rows().ReceiptsTaken(q.target.Number)
	return taken.Through(c.group.ID()), false, err
}

// backupNeedsOutbox reports whether a backup has begun and has not reached this group yet. It may have captured a
// target before that took its receipts, so the outbox must keep them until the backup has captured it too.
func (c *carrier) backupNeedsOutbox() bool {
	row, err := c.group.server.control.Rows().Backups()
	if err != nil || row.Run.Node == "" {
		return false
	}
	has, err := c.group.Rows().HasPoint(row.Run.Point)
	return err == nil && !has
}
