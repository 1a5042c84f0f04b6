package model

import (
	"fmt"
	"slices"
	"time"
)

// A Receipt is what a sender is told about the end of its message.
type Receipt struct {
	Sender      string
	Mailbox, ID string // Mailbox is empty if the mailbox was deleted
	Outcome     string // as in docs/reference/messages.md, "Outcomes"
	Signed      bool
	Label       string // of the body that a signed receipt covers
}

// A receipt is one delivery of a Receipt.
type receipt struct {
	Receipt
	ack *Call
}

func (r receipt) String() string { return fmt.Sprintf("%+v with the ack %v", r.Receipt, r.ack) }

// receiptWait is how long a receipt is certain to wait for its reader (docs/reference/messages.md, "Errors and
// limits").
const receiptWait = 3 * 24 * time.Hour

// Told records that a sender has received a receipt, and begins the call that acknowledges it.
func (m *Model) Told(r Receipt) *Call {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.begin()
	m.receipts[r.ID] = append(m.receipts[r.ID], receipt{r, c})
	return c
}

// receipts returns the receipts that are about x.
func (x *message) receipts() (all []receipt) {
	if !x.WantsReceipt {
		return nil
	}
	for _, id := range x.ids() {
		for _, r := range x.box.model.receipts[id] {
			if x.mayBeAbout(r) {
				all = append(all, r)
			}
		}
	}
	return all
}

func (x *message) mayBeAbout(r receipt) bool {
	return x.WantsReceipt && r.Sender == x.Sender &&
		(r.Mailbox == x.box.name || r.Mailbox == "" && len(x.box.removals) > 0)
}

// AwaitsReceipts reports whether a receipt is still owed to any sender. All mailboxes must be drained.
func (m *Model) AwaitsReceipts() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.now()
	return slices.ContainsFunc(m.askers(), func(x *message) bool { return x.lacksReceipt(now) != "" })
}

// askers returns the messages that have asked for a receipt.
func (m *Model) askers() (all []*message) {
	for _, b := range m.mailboxes {
		for _, x := range b.messages {
			if x.WantsReceipt {
				all = append(all, x)
			}
		}
	}
	return all
}

// ReceiptsDrained records that all mailboxes are drained, and that the senders have received all receipts.
func (m *Model) ReceiptsDrained() {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, askers := m.now(), m.askers()
	for _, x := range askers {
		for rule, wrong := range map[*Rule]string{
			receiptsArrive: x.lacksReceipt(now), receiptsTrue: x.falseReceipt(), receiptsOnce: x.extraReceipt(),
		} {
			if wrong != "" {
				m.found = append(m.found, Violation{rule, x.box.name, fmt.Sprintf("%s: %v\n\treceipts %v", wrong, x,
					x.receipts())})
			}
		}
	}
	for _, all := range m.receipts {
		for _, r := range all {
			if !slices.ContainsFunc(askers, func(x *message) bool {
				unnamed := x.lastSend().outcome != Succeeded && len(x.ids()) == 0 &&
					slices.ContainsFunc(x.sends, func(s *Send) bool { return s.outcome == Unknown })
				return x.mayBeAbout(r) && (unnamed || x.hasID(r.ID))
			}) {
				m.found = append(m.found, Violation{receiptsTrue, r.Mailbox, fmt.Sprint("nobody asked for ", r)})
			}
		}
	}
}

// lacksReceipt says which receipt is owed for x at t, or returns "". x must have ended.
func (x *message) lacksReceipt(t time.Time) string {
	b, all := x.box, x.receipts()
	waits := func(since time.Time) bool {
		skew := b.model.skew(since)
		return t.Sub(since)+skew.Expiry+skew.Behind < receiptWait
	}
	has := func(outcome string) bool {
		return slices.ContainsFunc(all, func(r receipt) bool { return r.Outcome == outcome })
	}
	for _, d := range x.deliveries {
		switch {
		case d.settled == nil || x.effect(d.settled, t) != yes || !waits(d.settled.begin):
		case d.verdict == Ack && !has("acknowledged"):
			return "its acknowledgement has no receipt"
		case d.killed() == yes && waits(x.sent()) && !has("dead"):
			return "its death has no receipt"
		}
	}
	stored := slices.ContainsFunc(x.sends, func(s *Send) bool { return x.effect(s.Call, t) == yes })
	// A restore leaves out an erased mailbox, without looking at its messages.
	leftOut := len(b.model.restores) > 0 && slices.ContainsFunc(b.removals, func(r *Removal) bool { return r.erasure })
	if len(all) == 0 && stored && !leftOut && waits(x.sent()) && !x.mayBeOmitted() {
		return "it has ended without a receipt"
	}
	return ""
}

// mayBeOmitted reports whether x may have ended while a backup was running that was restored later. That backup can
// lack its body, and x then gets no receipt (docs/reference/messages.md, "Errors and limits").
func (x *message) mayBeOmitted() bool {
	return slices.ContainsFunc(x.box.model.restores, func(w rewind) bool {
		crowded := x.box.crowded()
		before, _ := x.present(w.snapshot.begin, crowded)
		after, _ := x.present(w.snapshot.end, crowded)
		return before != no && after != yes
	})
}

// falseReceipt describes a receipt that the history of x does not explain, or returns "".
func (x *message) falseReceipt() string {
	b := x.box
	for _, r := range x.receipts() {
		var explained bool
		switch t := r.ack.begin; r.Outcome {
		case "acknowledged":
			explained = x.mayHaveBeenAcked(t)
		case "expired":
			explained = x.mayHaveExpired(t, b.model.skew(x.sent()))
		case "dead":
			explained = x.mayEverHaveDied(t)
		case "removed":
			explained = x.mayEverHaveBeenRemoved(t)
		}
		if !explained || r.Signed && (!b.Signs || r.Outcome != "acknowledged" || r.Label != x.Label) {
			return fmt.Sprint("nothing explains ", r)
		}
	}
	return ""
}

// mayEverHaveDied reports whether x may have been a dead letter before t, even if a restore has undone that.
func (x *message) mayEverHaveDied(t time.Time) bool {
	return x.mayHaveDied(t) || x.mayBeRequeued(x.sent(), t) || slices.ContainsFunc(x.rewinds(), func(w rewind) bool {
		return w.begin.Before(t) && x.mayHaveDied(w.begin.Add(-time.Nanosecond))
	})
}

// mayEverHaveBeenRemoved is like mayEverHaveDied, for the causes of the outcome "removed".
func (x *message) mayEverHaveBeenRemoved(t time.Time) bool {
	b := x.box
	return b.DropOldest || b.removedBetween(x.sent(), t) || len(b.unreadable) > 0 ||
		slices.ContainsFunc(x.actions, func(a action) bool { return a.kind == Cancel && a.by(t) != no }) ||
		slices.ContainsFunc(b.purges, func(p *Purge) bool {
			return p.by(t) != no && x.purged(p, earliest(t, x.endOfEra(p.begin))) != no ||
				b.rewoundBetween(p.begin, p.end)
		})
}

// extraReceipt says why x has more receipts than it can get, or returns "". A receipt can be delivered several times,
// but each stored one has at most one confirmed ack.
func (x *message) extraReceipt() string {
	all := x.receipts()
	if len(all) < 2 || x.mayRepeat() {
		return ""
	}
	var last time.Time
	for _, r := range all {
		last = latest(last, r.ack.begin)
	}
	if x.box.rewoundBetween(x.sent(), last) {
		return ""
	}
	for i, r := range all {
		for _, o := range all[:i] {
			switch dead := r.Outcome == "dead" || o.Outcome == "dead"; {
			case r.Receipt == o.Receipt && (r.ack.outcome != Succeeded || o.ack.outcome != Succeeded):
			case r.Outcome == o.Outcome:
				return "a receipt was stored twice"
			case !dead || !x.mayBeRequeued(x.sent(), last):
				return fmt.Sprintf("it has ended as %s and as %s", o.Outcome, r.Outcome)
			}
		}
	}
	return ""
}
