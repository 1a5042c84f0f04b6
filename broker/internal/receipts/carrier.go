package receipts

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// receiptsEvery is the least time between two announcements of a group's receipts. Each forces a write-out.
	receiptsEvery = 20 * time.Millisecond
	// A carrier offers receipts to a target that has refused them after a pause that doubles within these limits.
	minReceiptRetry = 250 * time.Millisecond
	maxReceiptRetry = 8 * time.Second
	// maxShipmentRetry limits the pause after a shipment that the targets' group did not accept.
	maxShipmentRetry = time.Second
	// While nothing changes, a carrier rests for receiptRest times as long as its last look at the queues took.
	receiptRest = 50
	// receiptsPerCommand limits one command that stores receipts.
	receiptsPerCommand = 1024
	// receiptOverhead is the most that a receipt adds to a command besides its records and its session header.
	receiptOverhead = 128
)

// carrier moves receipts while this node leads its group. It sends the receipts in the group's outbox to the leaders of
// their targets' groups (see [shipment]), and deletes from the outbox what the targets have taken.
type carrier struct {
	group *mailGroup
	wake  chan struct{} // has room for one signal
	leads atomic.Bool

	// For the metrics: what the group's outbox had in the last round.
	waiting, oldestMillis atomic.Int64

	commands  sync.WaitGroup // of the present round
	proposed  bool           // the present round has commands
	sending   sync.WaitGroup // the shipments that are under way
	mu        sync.Mutex
	refused   map[storage.ReceiptTarget]backOff
	taken     map[storage.ReceiptTarget]cursor // according to the answers to shipments
	shipments map[uint16]shipmentState         // by the targets' group
	again     bool                             // a command of the present round has left work that can be done at once
}

// cursor says up to which number a target has taken its receipts, or that the target was deleted.
type cursor struct {
	through uint64
	gone    bool
}

// backOff delays the receipts for a target that has refused one.
type backOff struct {
	retry time.Time
	pause time.Duration
	batch int // how many receipts to offer next, so that a full target does not fill the log with refused ones
}

func newCarrier(g *mailGroup) *carrier {
	return &carrier{
		group: g, wake: make(chan struct{}, 1), refused: map[storage.ReceiptTarget]backOff{},
		taken: map[storage.ReceiptTarget]cursor{}, shipments: map[uint16]shipmentState{},
	}
}

// signal asks the carrier for another round. It never blocks.
func (c *carrier) signal() { background.Signal(c.wake) }

// announceReceipts makes the changes of the group's outbox readable, and wakes its carrier.
func (g *mailGroup) announceReceipts(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.ReceiptsChanged():
		}
		err := g.WriteOut()
		if err != nil && !errors.Is(err, storage.ErrAbsent) {
			return
		}
		g.carrier.signal()
		beat.Sleep(ctx, receiptsEvery)
	}
}

// run makes rounds until ctx ends. It uses no timer while no receipt waits.
func (c *carrier) run(ctx context.Context) {
	defer c.sending.Wait()
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		case <-retry:
		}
		retry = nil
		switch {
		case ctx.Err() != nil: // Commands of the last round may still be running.
			return
		case !c.leads.Load():
			c.forgetTargetsExcept(nil)
			c.waiting.Store(0)
			c.oldestMillis.Store(0)
		case c.group.MustLead() != nil:
			retry = time.After(minReceiptRetry)
		default:
			waiting, worked := c.runRound(ctx)
			if waiting {
				retry = time.After(min(max(minReceiptRetry, receiptRest*worked), maxReceiptRetry))
			}
		}
	}
}

// runRound sends shipments, proposes at most one command for each queue, and waits for these commands. It reports
// whether receipts wait, and how long it took to look at them.
func (c *carrier) runRound(ctx context.Context) (waiting bool, worked time.Duration) {
	g, seen, began := c.group, map[storage.ReceiptTarget]bool{}, time.Now()
	queues, err := g.listQueues()
	for _, q := range queues {
		seen[q.target] = true
	}
	err = cmp.Or(err, c.dispatchShipments(ctx, queues))
	owing, sweepErr := c.sweepDeletedMailboxes()
	err = cmp.Or(err, sweepErr)
	spent := c.findSpentReceipts(queues)
	worked = time.Since(began)
	c.dropSpentReceipts(ctx, spent)
	running := c.awaitCommands(ctx)
	if !running {
		return false, 0
	}
	if err != nil && !errors.Is(err, storage.ErrAbsent) {
		g.service.o.Repeated.Error("cannot read the receipts that wait to be stored", "group", g.ID(), "err", err)
	}
	c.forgetTargetsExcept(seen)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.again {
		c.again = false
		c.signal()
	}
	return err != nil || owing || len(queues) > 0, worked
}

// forgetTargetsExcept forgets the cursors and back-offs of all targets that are not in seen.
func (c *carrier) forgetTargetsExcept(seen map[storage.ReceiptTarget]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.refused, func(t storage.ReceiptTarget, _ backOff) bool { return !seen[t] })
	maps.DeleteFunc(c.taken, func(t storage.ReceiptTarget, _ cursor) bool { return !seen[t] })
}

// awaitCommands waits for the commands of a round, and makes their effects readable for the next one. It returns false
// if the node is stopping.
func (c *carrier) awaitCommands(ctx context.Context) bool {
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

// proposeInRound proposes a command of the present round. If the command succeeds, done is called with the lock held. A
// failed command needs no handling, because a later round finds the same work.
func (c *carrier) proposeInRound(command func([]byte) []byte, done func(*machine.Outcome)) {
	c.proposed = true
	c.commands.Add(1)
	err := c.group.ProposeAll(Command{command, func(o *machine.Outcome, err error) {
		defer c.commands.Done()
		if err != nil || o.Code != machine.CodeOK {
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		done(o)
	}})
	if err != nil {
		c.commands.Done()
	}
}

// targetQueue is the queue of a target in an outbox.
type targetQueue struct {
	target storage.ReceiptTarget
	storage.ReceiptQueue
}

// listQueues returns the queues of the group's outbox.
func (g *mailGroup) listQueues() (all []targetQueue, err error) {
	last := uint16(len(g.service.mail))
	err = g.Rows().ReceiptQueues(1, last, func(t storage.ReceiptTarget, q storage.ReceiptQueue) error {
		all = append(all, targetQueue{t, q})
		return nil
	})
	return all, err
}

// addReceipts adds receipts from the outbox to a command, from its first number to below end, until their size reaches
// room. It returns that size.
func (c *carrier) addReceipts(command *machine.ReceiptsPut, end uint64, room int) (size int, _ error) {
	notAfter := c.group.nowMinutes() + uint32(defaultTTL/time.Minute)
	for n := command.First; n < end && size < room; n++ {
		row, err := c.group.Rows().Receipt(&command.Target, n)
		if errors.Is(err, storage.ErrNotFound) {
			return size, nil // It was taken and deleted just now.
		} else if err != nil {
			return 0, err
		}
		item := machine.ReceiptItem{EndedMillis: row.EndedMillis}
		item.Cluster, err = c.group.buildClusterReceipt(&row, notAfter)
		if err != nil {
			return 0, err
		}
		if s := row.Sealed; s != nil {
			i := slices.IndexFunc(command.Sessions, func(have machine.SessionItem) bool { return have.ID == s.Session })
			if i < 0 {
				i = len(command.Sessions)
				if i == wire.BatchSessions {
					return size, nil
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
		command.Items = append(command.Items, item)
		size += len(item.Cluster.Record) + receiptOverhead
	}
	return size, nil
}

// buildClusterReceipt returns the cluster's own receipt for a row of the group's outbox. The row has no name, so that
// none outlasts an erasure there.
func (g *mailGroup) buildClusterReceipt(row *storage.Receipt, notAfterMinutes uint32) (machine.ReceiptForm, error) {
	receipt := wire.ClusterReceipt{
		Outcome: wire.ReceiptOutcome(row.Outcome), Mailbox: row.Mailbox, Message: row.Message,
		TimeMillis: row.EndedMillis,
	}
	if mb, err := g.Lookup(row.Mailbox); err == nil {
		receipt.Name = mb.Name
	} else if !errors.Is(err, storage.ErrNotFound) {
		return machine.ReceiptForm{}, err
	}
	return encodeClusterReceipt(&receipt, notAfterMinutes), nil
}

// encodeClusterReceipt encodes one of the cluster's own receipts as a stored record with an expiry time.
func encodeClusterReceipt(receipt *wire.ClusterReceipt, notAfterMinutes uint32) machine.ReceiptForm {
	header := receipt.Header(notAfterMinutes)
	record := receipt.Append(wire.AppendClearHeader([]byte{machine.SchemeSealed}, &header))
	return machine.ReceiptForm{
		NotAfterMinutes: notAfterMinutes, Digest: machine.StoredDigest(record), Record: record,
	}
}

// updateBackOff sets when a target is next offered receipts, and how many, from the result of the last offer. more says
// that the queue had further receipts. The caller holds the lock.
func (c *carrier) updateBackOff(t storage.ReceiptTarget, result putResult, more bool) {
	passed, waits := int(result.passed), result.waits
	next, refused := c.refused[t]
	next.batch = min(2*passed+1, receiptsPerCommand)
	if passed > 0 {
		next.pause = 0
	}
	switch {
	case waits:
		next.pause = min(max(2*next.pause, minReceiptRetry), maxReceiptRetry)
		next.retry = time.Now().Add(next.pause)
		c.refused[t] = next
	case refused && more:
		c.refused[t] = next
	default:
		delete(c.refused, t)
	}
}

// sweepDeletedMailboxes proposes to create the receipts that deleted mailboxes owe, and reports whether there are any.
func (c *carrier) sweepDeletedMailboxes() (owing bool, err error) {
	numbers, err := c.group.Rows().MailboxesOwingReceipts()
	for _, number := range numbers {
		command := machine.ReceiptsSweep{Number: number}
		c.proposeInRound(command.Append, func(*machine.Outcome) { c.again = true })
	}
	return len(numbers) > 0, err
}

// spentReceipts is the start of a queue that its target has taken, or the whole queue of a deleted target.
type spentReceipts struct {
	machine.ReceiptsDrop
	gone bool
}

// findSpentReceipts returns the receipts in the group's outbox that no target waits for. It notes the others for the
// metrics.
func (c *carrier) findSpentReceipts(queues []targetQueue) (all []spentReceipts) {
	g := c.group
	var waiting, oldest int64
	for _, q := range queues {
		c.mu.Lock()
		through, gone := c.taken[q.target].through, c.taken[q.target].gone
		c.mu.Unlock()
		waiting += int64(q.Len())
		if gone {
			through = q.Next - 1
		}
		if row, err := g.Rows().Receipt(&q.target, max(q.First, through+1)); err == nil {
			oldest = min(cmp.Or(oldest, row.EndedMillis), row.EndedMillis)
		}
		if through >= q.First {
			all = append(all, spentReceipts{machine.ReceiptsDrop{Target: q.target, Through: through}, gone})
		}
	}
	c.waiting.Store(waiting)
	c.oldestMillis.Store(oldest)
	return all
}

// dropSpentReceipts proposes to delete spent receipts, unless a backup needs them.
func (c *carrier) dropSpentReceipts(ctx context.Context, spent []spentReceipts) {
	if len(spent) == 0 {
		return
	}
	needed := c.backupNeedsOutbox(ctx)
	if needed {
		return
	}
	for _, s := range spent {
		c.proposeInRound(s.Append, func(o *machine.Outcome) {
			c.again = c.again || o.More
			if s.gone {
				c.group.service.o.Metrics.gone.Add(float64(o.Held))
			}
		})
	}
}

// backupNeedsOutbox reports whether a backup may have begun and not reached this group yet. It may have captured a
// target before that took its receipts, so the outbox must keep them until the backup has captured it too.
//
// The target's leader can learn of a backup before this node does. So the control group must catch up here, and the
// answer holds only for receipts that were taken before the call.
func (c *carrier) backupNeedsOutbox(ctx context.Context) bool {
	control := c.group.service.control
	if err := control.CatchUp(ctx); err != nil {
		return true
	}
	row, err := control.Rows().Backups()
	if err != nil || row.Run.Node == "" {
		return err != nil
	}
	has, err := c.group.Rows().HasPoint(row.Run.Point)
	return err != nil || !has
}
