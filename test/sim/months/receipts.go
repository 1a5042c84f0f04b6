package months

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
)

var (
	oldReceipt      = declare("receipt collected after more than 14 days")
	untitledReceipt = declare("receipt of another owner verified after its title was withdrawn")
)

// A receipt is one that a sender has asked for.
type receipt struct {
	message  *lifetimes.Message
	id       client.MessageID
	from, to *service
	stored   time.Time // zero unless the receipt is certain
}

// takesReceipts reports whether nothing keeps a receipt out of the receipt mailbox of s.
func (r *run) takesReceipts(s *service) bool {
	return r.Before(s.receipts.keysUntil) && !s.untitled
}

// expectReceipt is called when m has been acknowledged. A withdrawn title is proof only for the receipts of one more
// day.
func (r *run) expectReceipt(m *lifetimes.Message) {
	for _, asked := range r.receipts {
		if asked.message == m && r.takesReceipts(asked.to) &&
			(!asked.from.untitled || r.Before(asked.from.withdrawn.Add(day))) {
			asked.stored = time.Now()
			r.settle()
		}
	}
}

func (r *run) forgetReceiptsOf(s *service) {
	r.receipts = slices.DeleteFunc(r.receipts, func(asked *receipt) bool { return asked.to == s })
}

// earnReceipts has an owner acknowledge messages of another one, some of which ask for receipts.
func (r *run) earnReceipts(signer, sender *service) {
	for _, b := range r.attended() {
		if b.owner == signer {
			r.sendFrom(sender, b, host{})
			r.receiveFrom(b, host{}, r.acknowledge)
		}
	}
}

func (r *run) collectReceipts() { r.collectReceiptsOf(pick(r, r.owners...)) }

// collectReceiptsOf empties a receipt mailbox, which must have a receipt for each acknowledgement within its TTL.
func (r *run) collectReceiptsOf(s *service) {
	b, h := s.receipts, r.anyHost()
	got, signed := map[client.MessageID]bool{}, map[client.MessageID]bool{}
	var err error
	r.runAs(s, h, func(c *client.Client) {
		for more := true; more; {
			var all []*client.Receipt
			all, err = c.ReceiveReceipts(r.ctx, b.Name, client.Max(100), client.Wait(0))
			r.world.Logf("collect %d from %s on %v: %v", len(all), b.Name, h, err)
			more = len(all) > 0
			for _, one := range all {
				got[one.ID] = got[one.ID] || one.Outcome == client.ReceiptAcknowledged
				signed[one.ID] = signed[one.ID] || one.Proof != nil
				r.must("acknowledge a receipt", one.Ack(r.ctx))
			}
		}
	})
	b.noteRenewal()
	r.receipts = slices.DeleteFunc(r.receipts, func(asked *receipt) bool {
		if asked.to != s || asked.stored.IsZero() {
			return false
		}
		if !got[asked.id] && r.Before(asked.stored.Add(b.Settings.EffectiveTTL())) {
			r.Reportf(lifetimes.Receipted, "%s lacks the receipt of %s for %v: %v", b.Name,
				asked.stored.Format(time.DateTime), asked.message, err)
		}
		r.countIf(got[asked.id] && time.Since(asked.stored) > 14*day, oldReceipt)
		r.countIf(signed[asked.id] && asked.from.untitled && asked.from != s, untitledReceipt)
		return true
	})
}
