package receipts

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

// shipmentPuts limits the commands of a shipment.
const shipmentPuts = 1024

// shipment is a question that takes receipts from the leader of an outbox's group to the leader of their targets'
// group, which stores them.
type shipment struct {
	puts []machine.ReceiptsPut

	results []putResult // one for each command
}

// putResult is the result of a [machine.ReceiptsPut].
type putResult struct {
	passed uint32 // the number of receipts that the target's cursor has passed
	waits  bool   // the target has refused the next receipt for now
	gone   bool   // the target was deleted
}

// shipmentState is the state of the shipments for one group.
type shipmentState struct {
	underWay bool
	retry    time.Time // after a failure
	pause    time.Duration
}

// dispatchShipments sends a shipment to each group that receipts wait for, unless one is under way. It does not wait
// for the answers, so a group that is down delays no other.
func (c *carrier) dispatchShipments(ctx context.Context, queues []targetQueue) (err error) {
	g, byGroup := c.group, map[uint16][]targetQueue{}
	for _, q := range queues {
		byGroup[q.target.Group] = append(byGroup[q.target.Group], q)
	}
	for id, queues := range byGroup {
		c.mu.Lock()
		t := c.shipments[id]
		c.mu.Unlock()
		if t.underWay || time.Now().Before(t.retry) {
			continue
		}
		p, more, failed := c.packShipment(queues)
		err = cmp.Or(err, failed)
		if len(p.puts) == 0 {
			continue
		}
		c.mu.Lock()
		c.shipments[id] = shipmentState{underWay: true, pause: t.pause}
		c.mu.Unlock()
		c.sending.Go(func() { c.sendShipment(ctx, g.service.mail[id-1], p, more) })
	}
	return err
}

// packShipment returns a shipment with the next receipts of some queues, and for each command whether its queue has
// more. Packing begins at a random queue, so that busy targets do not starve the others.
func (c *carrier) packShipment(queues []targetQueue) (p *shipment, more []bool, err error) {
	g, room, start := c.group, question.Room, rand.N(len(queues))
	p = new(shipment)
	for i := 0; i < len(queues) && room > 0 && len(p.puts) < shipmentPuts; i++ {
		q := &queues[(start+i)%len(queues)]
		c.mu.Lock()
		last, taken := c.refused[q.target], c.taken[q.target]
		c.mu.Unlock()
		if taken.gone || time.Now().Before(last.retry) {
			continue
		}
		put := machine.ReceiptsPut{Target: q.target, Source: g.ID(), First: max(q.First, taken.through+1)}
		size, failed := c.addReceipts(&put, min(q.Next, put.First+uint64(cmp.Or(last.batch, receiptsPerCommand))), room)
		err = cmp.Or(err, failed)
		if failed == nil && len(put.Items) > 0 {
			p.puts = append(p.puts, put)
			more = append(more, put.First+uint64(len(put.Items)) < q.Next)
			room -= size
		}
	}
	return p, more, err
}

// sendShipment takes a shipment to the leader of a group, and notes the results for the next round.
func (c *carrier) sendShipment(ctx context.Context, to *mailGroup, p *shipment, more []bool) {
	var err error
	if to.MustLead() == nil {
		err = to.AnswerLocally(ctx, p)
	} else {
		err = to.AskPeer(ctx, question.Slow, p)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil || len(p.results) != len(p.puts) {
		pause := min(max(2*c.shipments[to.ID()].pause, minReceiptRetry), maxShipmentRetry)
		c.shipments[to.ID()] = shipmentState{retry: time.Now().Add(pause), pause: pause}
		return
	}
	delete(c.shipments, to.ID())
	for i, result := range p.results {
		put := &p.puts[i]
		passed := min(uint64(result.passed), uint64(len(put.Items)))
		c.taken[put.Target] = cursor{through: put.First - 1 + passed, gone: result.gone}
		c.updateBackOff(put.Target, result, more[i])
	}
	c.signal()
}

func (*shipment) Op() peerrpc.Op { return 8 }

func (p *shipment) RequestFields(f *peerrpc.Fields) {
	form := func(m *machine.ReceiptForm) {
		peerrpc.Uvarint(f, &m.Session)
		peerrpc.Uvarint(f, &m.Epoch)
		peerrpc.Uvarint(f, &m.NotAfterMinutes)
		f.ID(&m.Digest)
		f.Bytes(&m.Record)
	}
	peerrpc.List(f, &p.puts, shipmentPuts, func(put *machine.ReceiptsPut) {
		f.Embed(put.Target.Append, put.Target.Read)
		peerrpc.Uvarint(f, &put.Source)
		peerrpc.Uvarint(f, &put.First)
		peerrpc.List(f, &put.Sessions, wire.BatchSessions, func(s *machine.SessionItem) {
			f.ID(&s.ID)
			peerrpc.Uvarint(f, &s.NotAfterMinutes)
			f.Bytes(&s.Header)
		})
		peerrpc.List(f, &put.Items, receiptsPerCommand, func(it *machine.ReceiptItem) {
			peerrpc.Uvarint(f, &it.EndedMillis)
			form(&it.Cluster)
			peerrpc.Optional(f, &it.Sealed, form)
		})
	})
}

func (p *shipment) ReplyFields(f *peerrpc.Fields) {
	peerrpc.List(f, &p.results, shipmentPuts, func(r *putResult) {
		peerrpc.Uvarint(f, &r.passed)
		f.Bool(&r.waits)
		f.Bool(&r.gone)
	})
}

// answerShipment proposes the commands that store the receipts, and waits for them. The targets' cursors make it safe
// to repeat a shipment.
func (s *Service) answerShipment(ctx context.Context, group uint16, p *shipment) error {
	g := s.mail[group-1]
	if err := cmp.Or(g.MustLead(), g.MayStore()); err != nil {
		return err
	}
	results, done := make([]putResult, len(p.puts)), make(chan error, len(p.puts))
	commands := make([]Command, len(p.puts))
	for i := range p.puts {
		if p.puts[i].Target.Group != g.ID() {
			return fmt.Errorf("%w: the receipts are for another group", question.ErrDeclined)
		}
		if err := g.dateReceipts(&p.puts[i]); err != nil {
			return err
		}
		commands[i] = Command{p.puts[i].Append, func(o *machine.Outcome, err error) {
			if err == nil {
				results[i] = g.handleStoredReceipts(o)
			}
			done <- err
		}}
	}
	if err := g.ProposeAll(commands...); err != nil {
		return err
	}
	for range commands {
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: the receipts were not stored in time", question.ErrDeclined)
		case err := <-done:
			if err != nil {
				return err
			}
		}
	}
	p.results = results
	return nil
}

// dateReceipts gives the cluster's own receipts the TTL of their target, which the leader of the outbox does not know.
func (g *mailGroup) dateReceipts(put *machine.ReceiptsPut) error {
	to, err := LookUpTarget(g, &put.Target)
	if err != nil || to == nil || g.service.o.TTLOf(to) <= defaultTTL {
		return err
	}
	notAfter := g.nowMinutes() + uint32(g.service.o.TTLOf(to)/time.Minute)
	for i := range put.Items {
		form := &put.Items[i].Cluster
		_, body, err := wire.CutClearHeader(bytes.TrimPrefix(form.Record, []byte{machine.SchemeSealed}))
		if err != nil {
			return err
		}
		receipt, err := wire.ParseClusterReceipt(body)
		if err != nil {
			return err
		}
		*form = encodeClusterReceipt(&receipt, notAfter)
	}
	return nil
}

// handleStoredReceipts wakes the receivers of the receipts that a command has stored, and counts the command's results.
func (g *mailGroup) handleStoredReceipts(o *machine.Outcome) (result putResult) {
	if o.Code != machine.CodeOK {
		return putResult{gone: o.Code == machine.CodeNoMailbox, waits: o.Code != machine.CodeNoMailbox}
	}
	g.WakeReceivers(o)
	metrics := &g.service.o.Metrics
	for _, run := range o.Codes {
		result.waits = machine.ReceiptWaits(run.Code)
		if result.waits {
			break
		}
		result.passed += uint32(run.Count)
		switch run.Code {
		case machine.CodeOK:
			metrics.stored.Add(float64(run.Count))
		case machine.CodeUnsupported:
			metrics.unwanted.Add(float64(run.Count))
		case machine.CodeExpired:
			metrics.overdue.Add(float64(run.Count))
		}
	}
	return result
}
